//! `oncegate check`.

use std::fs;
use std::process::Command;

use oncegate_test_support::gateway::binary;
use oncegate_test_support::operator::{CommandOutput, run};
use oncegate_test_support::{heavy, large};

use super::policy_file;
use crate::common::{oncegate, read_file, repository, text};

/// Runs `oncegate check` on a directory with this policy and this component.
fn check_directory(policy: &str, component: &[u8]) -> CommandOutput {
    let directory = tempfile::tempdir().expect("a directory");
    fs::write(directory.path().join("policy.toml"), policy).expect("written");
    fs::write(directory.path().join("heavy.wasm"), component).expect("written");
    run(Command::new(binary()).args(["check", "--config"]).arg(directory.path()))
}

#[test]
fn the_first_hundred_mistakes_are_shown_and_the_others_counted() {
    let output = check_directory(&large::mistaken(20_000), b"");
    assert_eq!(output.code, Some(2));
    let lines: Vec<&str> = output.err.lines().collect();
    assert_eq!(lines.len(), 101, "{}", lines.last().unwrap_or(&""));
    assert!(lines[0].contains("route[0].upstream"), "{}", lines[0]);
    assert_eq!(lines[100], "19900 more errors are not shown");
}

#[test]
fn a_component_that_takes_too_long_to_compile_is_refused_in_one_line() {
    let output = check_directory(&heavy::policy_with("heavy.wasm"), &heavy::component(40));
    assert_eq!(output.code, Some(2), "{output:?}");
    assert_eq!(output.err.lines().count(), 1, "{output:?}");
    assert!(output.err.contains("0.5 s"), "{output:?}");
}

#[test]
fn check_prints_the_route_table_of_the_examples() {
    let examples = repository().join("policies/examples");
    let mut check = Command::new(binary());
    check
        .args(["check", "--config"])
        .arg(examples)
        .envs(oncegate_test_support::sender::EXAMPLE_SECRETS);
    let output = check.output().expect("the binary runs");
    let (out, err) = (text(&output.stdout), text(&output.stderr));
    assert_eq!(output.status.code(), Some(0), "{out}{err}");
    assert!(out.starts_with("OPERATION"), "{out}");
    let route = ["create-payment", "POST", "api.example.com/v1/payments"];
    assert!(out.lines().any(|line| line.split_whitespace().take(3).eq(route)), "{out}");
    assert!(out.lines().last().is_some_and(|line| line.starts_with("ok: ")), "{out}");
}

/// The policy reference lists the same settings.
#[test]
fn check_names_each_route_that_can_run_twice() {
    let settings = [
        "mode = \"shadow\"",
        "missing_key = \"forward\"",
        "on_unknown = \"retry\"",
        "on_store_error = \"forward\"",
        "on_plugin_error = \"forward\"",
        "on_plugin_error = \"next\"",
        "overlap = \"none\"",
        "settle.release = [502]",
        "trust_refused_stream = true",
    ];
    let route = |name: &str, upstream: &str, line: &str| {
        format!(
            "[[route]]\noperation = \"{name}\"\nmatch = {{ path = \"/{name}\" }}\nupstream = \"{upstream}\"\n\
             key = [\"key\"]\nscope = \"shared\"\n{line}\n"
        )
    };
    let mut policy = "[upstream.api]\nendpoints = [\"http://127.0.0.1:9\"]\n\
        [upstream.trusted]\nendpoints = [\"http://127.0.0.1:9\"]\ntrust_refused_stream = true\n\
        [plugin.key]\ncomponent = \"builtin:header-key\"\n"
        .to_owned();
    policy += &route("safe", "api", "settle.release = [404]");
    for (number, setting) in settings.iter().enumerate() {
        policy += &match setting.starts_with("trust") {
            true => route(&format!("weak-{number}"), "trusted", ""),
            false => route(&format!("weak-{number}"), "api", setting),
        };
    }
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("policy.toml");
    std::fs::write(&file, policy).expect("written");
    let output = oncegate(&["check", "--config", &file.display().to_string()]);
    let (out, err) = (text(&output.stdout), text(&output.stderr));
    assert_eq!(output.status.code(), Some(0), "{out}{err}");
    assert!(out.lines().last().is_some_and(|line| line.starts_with("ok: ")), "{out}");
    let notes: Vec<&str> = out.lines().filter(|line| line.contains("can run twice")).collect();
    assert_eq!(notes.len(), settings.len(), "{out}");
    let page = read_file("docs/reference/policy.md");
    for (number, (note, setting)) in notes.iter().zip(settings).enumerate() {
        let setting = format!("`{}`", setting.trim_end_matches(" = [502]"));
        let start = format!("note: `weak-{number}` can run twice, because of {setting}: ");
        assert!(note.starts_with(&start), "{note}");
        assert!(page.contains(&format!("| {setting}")), "the page lacks {setting}");
    }
}

#[test]
fn check_and_explain_show_the_level_of_each_guarded_route() {
    let directory = tempfile::tempdir().expect("a directory");
    let route = |name: &str, line: &str| {
        format!(
            "[[route]]\noperation = '{name}'\nmatch.path = '/{name}'\nupstream = 'u'\n\
             key = ['key']\nscope = 'shared'\n{line}\n"
        )
    };
    let promises = |line: &str| -> Vec<String> {
        let out = super::init::oncegate_in(directory.path(), line).out;
        assert!(out.contains("pay") || out.contains("route  "), "{out}");
        out.lines().filter(|line| line.starts_with("promise")).map(str::to_owned).collect()
    };
    policy_file(directory.path(), "oncegate.toml", "scope = 'shared'");
    assert_eq!(promises("check"), ["promise: at most once: every route that enforces keys (1)"]);

    let others = route("order", "receipts = true") + &route("watch", "mode = 'shadow'");
    policy_file(directory.path(), "oncegate.toml", &format!("scope = 'shared'\n{others}"));
    let expected = [
        "promise: exactly once, with receipts: `order`",
        "promise: at most once: every other route that enforces keys (1)",
    ];
    assert_eq!(promises("check"), expected);
    assert_eq!(promises("explain /order"), ["promise      exactly once"]);
    assert_eq!(promises("explain /pay"), ["promise      at most once"]);
    assert!(promises("explain /watch").is_empty());
}

#[test]
fn check_says_which_kind_of_key_a_route_with_receipts_has() {
    let directory = tempfile::tempdir().expect("a directory");
    for (component, config, retention, is_id) in [
        ("json-fields", "fields = ['/order']", "1m", true),
        ("fingerprint", "parts = ['body']", "48h", false),
    ] {
        let policy = format!(
            "upstream.u.endpoints = ['http://127.0.0.1:9']\n\
             plugin.order = {{ component = 'builtin:{component}', config.{config} }}\n\
             [[route]]\noperation = 'pay'\nmatch.path = '/pay'\nupstream = 'u'\nkey = ['order']\n\
             scope = 'shared'\nreceipts = true\nretention = '{retention}'\n"
        );
        std::fs::write(directory.path().join("oncegate.toml"), policy).expect("written");
        let out = super::init::oncegate_in(directory.path(), "check").out;
        assert_eq!(out.contains("key: for `pay`, a key from `order` is an id"), is_id, "{out}");
        assert_eq!(out.contains("key: for `pay`, a key that `order` makes from"), !is_id, "{out}");
        assert_eq!(out.contains("that holds only if"), !is_id, "{out}");
    }
}

#[test]
fn check_exits_with_2_and_every_error() {
    let wrong = repository().join("gateway/policy/tests/invalid/unknown-keys.toml");
    let output = oncegate(&["check", "--config", &wrong.display().to_string()]);
    let err = text(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{err}");
    assert!(
        err.contains("route[0].retension: is not a known key; did you mean `retention`?"),
        "{err}"
    );
    assert!(err.contains("route[0].colour"), "{err}");
}

#[test]
fn check_against_says_what_a_change_means_for_earlier_keys() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = |name: &str, route: &str| policy_file(directory.path(), name, route);
    let old = file("old.toml", "scope = { header = \"X-Api-Key\" }");
    let against = |new: &str| {
        let output = oncegate(&["check", "--config", new, "--against", &old]);
        (output.status.code(), text(&output.stdout), text(&output.stderr))
    };

    let (code, out, err) =
        against(&file("same.toml", "scope = { header = \"x-api-key\" }\nretention = \"48h\""));
    assert_eq!(code, Some(0), "{out}{err}");
    assert!(out.contains("  pay: unchanged\n"), "{out}");

    let scope = "scope = { header = \"X-Account\" }";
    let (code, out, err) = against(&file("unsaid.toml", scope));
    assert_eq!(code, Some(2), "{out}{err}");
    let changed = "scope changed from header x-api-key to header x-account";
    assert!(
        out.contains(&format!("pay: {changed}: retries of earlier keys would run again")),
        "{out}"
    );
    assert!(err.contains(&format!("route `pay`: {changed}")), "{err}");
    assert!(err.contains("run: oncegate overlap --config "), "{err}");

    let (code, out, err) = against(&file("none.toml", &format!("{scope}\noverlap = \"none\"")));
    assert_eq!(code, Some(0), "{out}{err}");
    assert!(out.contains("retries of earlier keys will run again"), "{out}");

    let overlap = "overlap = { until = 2999-01-01T00:00:00Z, scope = { header = \"X-Api-Key\" } }";
    let new = file("overlap.toml", &format!("{scope}\n{overlap}"));
    let (code, out, err) = against(&new);
    assert_eq!(code, Some(0), "{out}{err}");
    assert!(out.contains("earlier keys stay valid until 2999-01-01T00:00:00Z"), "{out}");

    let explained = oncegate(&["explain", "--config", &new, "/pay"]);
    let explained = text(&explained.stdout);
    let epoch_of = |output: &str, word: &str| {
        let line = output.lines().find(|line| line.starts_with(word)).expect("a line");
        line.split_whitespace().find(|word| word.len() == 12).expect("an epoch").to_owned()
    };
    assert!(explained.contains("until 2999-01-01T00:00:00Z"), "{explained}");
    let table = text(&oncegate(&["check", "--config", &old]).stdout);
    let row = table.lines().find(|line| line.starts_with("pay")).expect("a row");
    // The overlap has the epoch of the old policy.
    assert!(row.ends_with(&epoch_of(&explained, "overlap")), "{table}{explained}");
    assert_ne!(epoch_of(&explained, "epoch"), epoch_of(&explained, "overlap"));
}

/// Components, their configuration, the namespace and secrets do. Names, methods and leases do not.
#[test]
fn the_epoch_changes_only_with_what_decides_keys() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let old = policy_file(directory.path(), "old.toml", "scope = \"shared\"");
    let document = std::fs::read_to_string(&old).expect("read");
    let new = directory.path().join("new.toml").display().to_string();
    let against = |document: String, secret: &str| {
        std::fs::write(&new, document).expect("written");
        let output = Command::new(binary())
            .args(["check", "--config", &new, "--against", &old])
            .env("ONCEGATE_SECRETS__UNUSED", secret)
            .output()
            .expect("the binary runs");
        text(&output.stdout)
    };
    let changed = |from: &str, to: &str| {
        assert!(document.contains(from), "{from}");
        document.replace(from, to)
    };
    let secret = "a-secret-of-plugins";
    for (same, what) in [
        (changed("plugin.key]", "plugin.other]").replace("[\"key\"]", "[\"other\"]"), "a name"),
        (changed("[\"POST\"]", "[\"PUT\"]"), "a method"),
        (changed("scope = \"shared\"", "scope = \"shared\"\nlease = \"5s\""), "a lease"),
    ] {
        let out = against(same, secret);
        assert!(out.contains("  pay: unchanged\n"), "{what}: {out}");
    }
    for (other, what) in [
        (
            changed("config = { }", "config = { header = \"X-Key\" }"),
            "the `config` of plugin `key` changed",
        ),
        (
            changed("builtin:header-key", "builtin:fingerprint")
                .replace("config = { }", "config = { parts = [\"body\"] }"),
            "the `component` of plugin `key` changed",
        ),
        (changed("[[route]]", "[store]\nnamespace = \"b\"\n[[route]]"), "namespace changed"),
        (
            changed("[[route]]", "[secrets]\nfingerprint = \"0123456789abcdef\"\n[[route]]"),
            "`secrets.fingerprint` or a secret of a plugin changed",
        ),
    ] {
        let out = against(other, secret);
        assert!(out.contains(what), "{what}: {out}");
        assert!(!out.contains("0123456789abcdef"), "{out}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_compares_with_a_running_gateway() {
    let upstream = oncegate_test_support::Upstream::start().await;
    let store = oncegate_test_support::Store::start(oncegate_test_support::StoreKind::Embedded);
    let serving = oncegate_test_support::Policy::payments(&upstream);
    let gateway = oncegate_test_support::Gateway::start(&store, &serving).await;
    let directory = tempfile::tempdir().expect("a temporary directory");
    let url = format!("http://{}/status", gateway.admin_address());
    let against = async |policy: oncegate_test_support::Policy| {
        let path = directory.path().join("new.toml");
        let document =
            format!("[store]\nurl = \"redis://127.0.0.1:1\"\nnamespace = \"test\"\n{policy}");
        std::fs::write(&path, document).expect("written");
        let (path, url) = (path.display().to_string(), url.clone());
        let output = tokio::task::spawn_blocking(move || {
            oncegate(&["check", "--config", &path, "--against", &url])
        });
        let output = output.await.expect("it ran");
        (output.status.code(), text(&output.stdout), text(&output.stderr))
    };
    let (code, out, err) = against(serving).await;
    assert_eq!(code, Some(0), "{out}{err}");
    assert!(out.contains("create-payment: unchanged"), "{out}");
    let fingerprint = "{ mode = \"json\" }";
    let other = oncegate_test_support::Policy::payments_with(&upstream, "fingerprint", fingerprint);
    let (code, out, err) = against(other).await;
    assert_eq!(code, Some(2), "{out}{err}");
    assert!(err.contains("`create-payment`: fingerprint changed from raw to json"), "{err}");
}
