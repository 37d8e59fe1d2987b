//! What every plugin must decide, whatever its language.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use oncegate_test_support::http1::Request;
use oncegate_test_support::policy::{Policy, Route};
use oncegate_test_support::{Gateway, Store, StoreKind, Upstream};
use serde_json::{Value, json};

use super::environment::{BuildEnvironment, text};

/// The configuration of the fuller example.
const CONFIG: &str = r#"{"header":"X-Order-Number","log_secret":"orders"}"#;

pub(super) fn in_plugins(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../plugins").join(path)
}

/// Compares the decisions with those in the file `expected`. `plugin check` must have no remark.
pub(super) fn compare_template(
    environment: &BuildEnvironment,
    name: &str,
    component: &Path,
    expected: &str,
) -> Result<()> {
    let folder = in_plugins("conformance/templates");
    let (component, requests) = (text(component), text(&folder.join("requests.jsonl")));
    let arguments = ["--wall-time", "3000", &component, &requests];
    let decided = environment.plugin(name, &[&["run", "--json"], &arguments[..]].concat(), 0)?;
    // An SDK has its own words for the refusal. The keys are those of the templates of 0.6.0.
    let decided = decided.printed.replace(
        r#""key-invalid","decision":"reject","detail":"Send the header X-Order once, as UTF-8.""#,
        r#""order-invalid","decision":"reject","detail":"Send one order number.""#,
    );
    same_decisions(&fs::read_to_string(folder.join(expected))?, &decided)?;

    let said = environment.plugin(name, &[&["check"], &arguments[..]].concat(), 0)?;
    ensure!(!said.besides.contains("warning: "), "{}", said.besides);
    // A snapshot cannot hold Kotlin's objects, and a note says that `configure` runs each time.
    let notes = said.printed.matches("\nnote ").count();
    // Without settings, a large interpreter that its toolchain has initialised gets no snapshot.
    let has_no_snapshot = matches!(name, "kotlin" | "python");
    ensure!(notes == usize::from(has_no_snapshot), "{}", said.printed);
    Ok(())
}

/// Two payrolls that differ only in their last row, after a megabyte, get two keys.
pub(super) fn reads_whole_body(
    environment: &BuildEnvironment,
    name: &str,
    component: &Path,
) -> Result<()> {
    let rows: String =
        (0..25_000).map(|row| format!("DE89370400440532013000,Employee {row},1000.00\n")).collect();
    let line = |last: &str| {
        format!("{}\n", json!({ "url": "/payrolls", "body": format!("{rows}{last}") }))
    };
    let requests = component.with_file_name("payrolls.jsonl");
    fs::write(&requests, ["total,1", "total,2", "total,1"].map(line).concat())?;
    let run = ["run", "--json", "--wall-time", "3000", &text(component), &text(&requests)];
    let said = environment.plugin(name, &run, 0)?;
    ensure!(!said.besides.contains("warning: "), "{}", said.besides);
    let decisions: Vec<Value> =
        said.printed.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    let keys: Vec<&str> =
        decisions.iter().filter_map(|decision| decision["key"].as_str()).collect();
    ensure!(
        keys.len() == 3 && keys[0] != keys[1] && keys[0] == keys[2],
        "the keys of three payrolls: {keys:?}"
    );
    Ok(())
}

pub(super) fn has_no_settings(
    environment: &BuildEnvironment,
    name: &str,
    component: &Path,
) -> Result<()> {
    let component = text(component);
    let check = |config: &str, code| {
        let arguments = ["check", "--wall-time", "3000", "--config", config, &component];
        environment.plugin(name, &arguments, code)
    };
    check("{ }\n", 0)?;
    let said = check(r#"{"header":"X-Cart"}"#, 2)?.besides;
    ensure!(said.contains("unknown setting"), "a setting: {said}");
    Ok(())
}

/// On the route of the payment, another request for its order is refused. On its own route, it runs.
pub(super) async fn a_refund_is_no_retry(component: &Path) {
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let route =
        |operation: &str, path: &str| Route::guarded(operation, path).set("key", "[\"own\"]");
    let policy = Policy::new()
        .upstream("payments", &[&upstream.url()])
        .plugin("own", &text(component), "{}")
        .route(route("write", "/shop/{action}"))
        .route(route("refund", "/refunds"));
    let gateway = Gateway::start(&store, policy).await;
    let order = |path: &str| Request::post(path).header("X-Order", "SO-17").json("{\"amount\":5}");
    let payment = gateway.send(order("/shop/payments")).await;
    payment.is_fresh(201);
    gateway.send(order("/shop/payments")).await.is_replay_of(&payment);
    gateway.send(order("/shop/refunds")).await.is_mismatch();
    gateway.send(order("/shop/payments?refund=true")).await.is_mismatch();
    gateway.send(order("/refunds")).await.is_fresh(201);
    assert_eq!(upstream.runs(), 2);
}

/// Compares the fuller example's decisions, a failure, and the error for a wrong configuration.
pub(super) fn compare_example(
    environment: &BuildEnvironment,
    name: &str,
    component: &Path,
) -> Result<()> {
    let folder = in_plugins("conformance");
    let requests = text(&folder.join("requests.jsonl"));
    let component = text(component);
    let run = ["run", "--json", "--wall-time", "3000", "--config", CONFIG, &component, &requests];
    let expected = fs::read_to_string(folder.join("decisions.jsonl"))?;
    let secret = ["--secret", "orders=of the test"];
    let decided = environment.plugin(name, &[&run[..], &secret].concat(), 0)?.printed;
    same_decisions(&expected, &decided)?;

    // No two of them are taken for one.
    let check = ["check", "--wall-time", "3000", "--config", CONFIG, &component, &requests];
    let said = environment.plugin(name, &[&check[..], &secret].concat(), 0)?;
    // Without an order number, the example does that on purpose.
    let others = said.besides.replace("warning: the key is made from the whole body", "");
    ensure!(!others.contains("warning: "), "{}", said.besides);
    ensure!(!said.printed.contains("`configure` is called for each"), "{}", said.printed);

    // Without the secret, a request that names an order makes the plugin fail with the gateway's
    // message.
    let failed = environment.plugin(name, &run, 1)?.printed;
    let missing = "the plugin reports: there is no secret named \\\"orders\\\"";
    let named = expected.matches("\"attributes\"").count();
    ensure!(failed.matches(missing).count() == named, "without its secret: {failed}");

    let wrong = ["check", "--config", r#"{"header":5,"log_secret":{}}"#, &component];
    let said = environment.plugin(name, &wrong, 2)?.besides;
    let problems = "/header: must be text; /log_secret: must be text";
    ensure!(said.contains(problems), "a wrong configuration: {said}");

    let misspelled = ["check", "--config", r#"{"heder":"X-Order"}"#, &component];
    let said = environment.plugin(name, &misspelled, 2)?.besides;
    ensure!(said.contains("unknown setting"), "a misspelled setting: {said}");
    Ok(())
}

/// The same for a plugin that knows the responses of an upstream, with the requests that came with it.
pub(super) fn compare_responses(environment: &BuildEnvironment, name: &str) -> Result<()> {
    let place = environment.place(name);
    let files = ["order-key.wasm", "requests.jsonl"].map(|file| text(&place.join(file)));
    let said = environment.plugin(name, &["run", "--json", &files[0], &files[1]], 0)?.printed;
    let folder = in_plugins("conformance");
    let expected = fs::read_to_string(folder.join("answers.jsonl"))?;
    ensure!(said == expected, "{said}\nexpected: {expected}");
    Ok(())
}

fn same_decisions(expected: &str, decided: &str) -> Result<()> {
    for (number, (expected, decided)) in expected.lines().zip(decided.lines()).enumerate() {
        ensure!(expected == decided, "request {}: {decided}\nexpected: {expected}", number + 1);
    }
    ensure!(expected == decided, "another number of decisions");
    Ok(())
}

pub(super) fn bench(environment: &BuildEnvironment, name: &str, component: &Path) -> Result<Value> {
    let bench = ["bench", "--json", "--calls", "300", &text(component)];
    Ok(serde_json::from_str(&environment.plugin(name, &bench, 0)?.printed)?)
}
