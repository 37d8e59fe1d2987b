//! Verification of webhook signatures.

use std::fs;
use std::process::Command;

use oncegate_test_support::gateway::{Launch, binary};
use oncegate_test_support::sender::{EXAMPLE_SECRETS, SECRET};
use oncegate_test_support::{
    Gateway, Policy, Response, Route, Store, StoreKind, Upstream, case, guests, sender,
};

use super::{BODY, Example, check_policy, delivery, example, signed, webhook_policy};

const OTHER_SECRET: &str = "whsec_b3RoZXI=";

fn assert_unauthenticated(response: &Response) {
    response.is_problem(401, "not-authenticated", "same-key");
}

case!(on all,
    /// Even if the forger knows the id of the event.
    async fn a_forged_delivery_takes_no_key_and_gets_no_response(store) {
        let world = Example::start(store).await;
        let standard = |secret: &str| sender::standard(secret, "webhook", "1", BODY).to_vec();
        let github = |secret: &str| sender::github(secret, "1", BODY).to_vec();
        for (path, genuine, wrong) in [
            ("/webhooks/billing", standard(SECRET), standard(OTHER_SECRET)),
            ("/github/ci", github(SECRET), github(OTHER_SECRET)),
        ] {
            let forged = [
                signed(path, &genuine[..1]),
                signed(path, &wrong),
                signed(path, &genuine).body("{}"),
                signed(path, &genuine).body(" ".repeat(100_000)),
            ];
            let forge = async || {
                for request in &forged {
                    assert_unauthenticated(&world.gateway.send(request.clone()).await);
                }
            };
            forge().await;
            let first = world.gateway.send(signed(path, &genuine)).await;
            first.is_fresh(201);
            forge().await;
            world.gateway.send(signed(path, &genuine)).await.is_replay_of(&first);
        }
        assert_eq!(world.receiver.runs(), 2);
        assert!(!world.gateway.log().contains(SECRET.trim_start_matches("whsec_")));
    }
);

/// A route for Standard Webhooks. `verify` is a line for its plugin, or empty.
fn verifying(upstream: &str, verify: &str, change: impl FnOnce(Route) -> Route) -> Policy {
    webhook_policy(upstream, "{ style = \"standard\", required = false }", change)
        .section(verify)
        .plugin("client-key", "builtin:header-key", "{ }")
}

const VERIFY: &str = "verify.secrets = [\"webhooks\"]";

async fn with_secrets(store: &Store, policy: Policy, secrets: &[(&str, &str)]) -> Gateway {
    let launch = Launch::new(store, policy);
    secrets.iter().fold(launch, |to, (name, value)| to.env(name, value)).start().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_setting_of_a_route_lets_an_unsigned_request_through() {
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let lenient = |route: Route| {
        let route = route.set("key", "[\"client-key\", \"message\"]");
        let route =
            route.set("overlap", "{ until = 2999-01-01T00:00:00Z, key = [\"client-key\"] }");
        let fields = ["missing_key", "on_plugin_error", "on_store_error"];
        fields.into_iter().fold(route, |route, field| route.set(field, "\"forward\""))
    };
    let policy = verifying(&upstream.url(), VERIFY, lenient);
    let gateway = with_secrets(&store, policy, &EXAMPLE_SECRETS).await;
    for headers in [&[][..], &[("Idempotency-Key", "1")], &[("webhook-id", "1")]] {
        assert_unauthenticated(&gateway.send(delivery("/hooks/a", headers)).await);
    }
    assert_eq!(upstream.runs(), 0);
    let genuine = signed("/hooks/a", &sender::standard(SECRET, "webhook", "1", BODY));
    gateway.send(genuine).await.is_fresh(201);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shadow_mode_passes_a_forged_delivery_on_and_records_nothing_of_it() {
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let policy = verifying(&upstream.url(), VERIFY, |route| route.set("mode", "\"shadow\""));
    let gateway = with_secrets(&store, policy, &EXAMPLE_SECRETS).await;
    assert_eq!(gateway.send(delivery("/hooks/a", &[("webhook-id", "1")])).await.status, 201);
    gateway.reload(verifying(&upstream.url(), VERIFY, |route| route)).await;
    let genuine = signed("/hooks/a", &sender::standard(SECRET, "webhook", "1", BODY));
    gateway.send(genuine).await.is_fresh(201);
    assert_eq!(upstream.runs(), 2);
}

#[test]
fn check_names_a_route_that_does_not_enforce_its_signatures() {
    let output = |change: fn(Route) -> Route| {
        check_policy(&verifying("http://127.0.0.1:9", VERIFY, change).to_string(), "webhooks.toml")
    };
    let shadow = output(|route| route.set("mode", "\"shadow\""));
    assert!(shadow.contains("route[0].mode: is \"shadow\": a request with a wrong"), "{shadow}");
    let former = output(|route| {
        let overlap = "{ until = 2999-01-01T00:00:00Z, key = [\"message\"] }";
        route.set("key", "[\"client-key\"]").set("overlap", overlap)
    });
    assert!(former.contains("route[0].key: has no plugin with `verify`"), "{former}");
}

/// The policy also has a route with a plugin from a file, whose epoch depends on all secrets.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn verifying_and_rotating_a_secret_need_no_overlap() {
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let directory = tempfile::tempdir().expect("a directory");
    let own = guests::write(directory.path(), "own.wasm", guests::header_key());
    let policy = |verify: &str| {
        verifying(&upstream.url(), verify, |route| route)
            .plugin("own", &own.display().to_string(), "{ }")
            .route(Route::guarded("pay", "/pay").set("key", "[\"own\"]"))
    };
    // The host is part of the scope, and each start has another port.
    let by = |secret| {
        let headers = sender::standard(secret, "webhook", "1", BODY);
        signed("/hooks/a", &headers).header("Host", "hooks.example.com")
    };
    let mut gateway = Gateway::start(&store, policy("")).await;
    let first = gateway.send(by(SECRET)).await;
    first.is_fresh(201);
    let (old, new) = (("ONCEGATE_SECRETS__OLD", SECRET), ("ONCEGATE_SECRETS__NEW", OTHER_SECRET));
    for (verify, secrets) in [
        ("verify.secrets = ['old']", &[old][..]),
        ("verify.secrets = ['new', 'old']", &[new, old]),
        ("verify.secrets = ['new']", &[new]),
    ] {
        let file = directory.path().join("next.toml");
        fs::write(&file, Launch::new(&store, policy(verify)).document()).expect("written");
        let running = format!("http://{}/status", gateway.admin_address());
        let mut check = Command::new(binary());
        check.args(["check", "--against", &running, "--config"]).arg(&file);
        let output = check.envs(secrets.iter().copied()).output().expect("run");
        assert_eq!(output.status.code(), Some(0), "{verify}: {output:?}");
        gateway.terminate().await;
        gateway = with_secrets(&store, policy(verify), secrets).await;
        for (_, secret) in secrets {
            gateway.send(by(secret)).await.is_replay_of(&first);
        }
    }
    assert_unauthenticated(&gateway.send(by(SECRET)).await);
    gateway.reload(policy("")).await;
    gateway.send(by(SECRET)).await.is_status_of(&first);
    gateway.reload(policy("verify.secrets = ['new']")).await;
    assert_unauthenticated(&gateway.send(by(SECRET)).await);
    assert_eq!(upstream.runs(), 1);
}

/// A reload does not read new secrets. The message does not repeat the name, which may be the
/// secret itself.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_secret_that_the_gateway_does_not_have_is_an_error() {
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let policy = |verify: &str| verifying(&upstream.url(), verify, |route| route);
    let error = "plugin.message.verify.secrets[0]: is not the name of a secret";
    let refusal = Launch::new(&store, policy(&format!("verify.secrets = [{SECRET:?}]"))).refused();
    let refusal = refusal.await;
    assert!(refusal.log.contains(error) && !refusal.log.contains(SECRET), "{refusal:?}");
    let gateway = Gateway::start(&store, policy("")).await;
    let added = policy(VERIFY).section(&format!("[secrets]\nwebhooks = {SECRET:?}\n"));
    gateway.reload_refused(added, error).await;
}

#[test]
fn explain_says_whether_the_signature_is_valid() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("webhooks.yaml");
    fs::write(&path, example()).expect("written");
    for (secret, expected) in [(SECRET, "the signature is valid"), (OTHER_SECRET, "reject: 401 ")] {
        let mut explain = Command::new(binary());
        explain.args(["explain", "/github/ci", "-d", BODY, "--config"]).arg(&path);
        for (name, value) in sender::github(secret, "1", BODY) {
            explain.args(["-H", &format!("{name}: {value}")]);
        }
        let output = explain.envs(EXAMPLE_SECRETS).output().expect("run");
        let out = String::from_utf8_lossy(&output.stdout);
        assert!(
            out.contains(&format!("github: {expected}")) && out.contains("identity"),
            "{output:?}"
        );
    }
}
