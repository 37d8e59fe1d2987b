//! A misspelled environment variable is named with its right spelling.

use std::process::Command;

use oncegate_test_support::gateway::{Launch, binary};
use oncegate_test_support::operator::{command, run};
use oncegate_test_support::{Policy, Store, StoreKind, Upstream};

use super::policy_file;

const VALUE: &str = "embedded:not-shown-anywhere";

fn warning(name: &str, right: &str) -> String {
    format!("{name}: this variable is ignored: the setting is spelled {right}")
}

#[test]
fn check_names_misspelled_variables_and_no_others() {
    let misspelled = [
        ("ONCEGATE_STORE_URL", "ONCEGATE_STORE__URL"),
        ("ONCEGATESTORE__URL", "ONCEGATE_STORE__URL"),
        ("ONCE_GATE_STORE__URL", "ONCEGATE_STORE__URL"),
        ("ONCGATE_STORE__URL", "ONCEGATE_STORE__URL"),
        ("oncegate_store__url", "ONCEGATE_STORE__URL"),
        ("ONCEGATE_STORE_WAIT_REPLICAS", "ONCEGATE_STORE__WAIT_REPLICAS"),
        ("ONCEGATE_PLUGIN_LIMITS_WALLTIME", "ONCEGATE_PLUGIN_LIMITS__WALL_TIME"),
        ("ONCEGATE_SECRETS_FINGERPRINT", "ONCEGATE_SECRETS__FINGERPRINT"),
        ("ONCEGATE_SECRETS_STRIPE", "ONCEGATE_SECRETS__STRIPE"),
        ("ONCEGATE_SEALING_KEYS_K1", "ONCEGATE_SEALING_KEYS__K1"),
    ];
    let others = [
        "ONCEGATE_PORT",
        "ONCEGATE_ADMIN_PORT",
        "ONCEGATE_SECRETS_PORT_80_TCP_ADDR",
        "ONCEGATE_SECRETS_SERVICE_HOST",
        "ONCEGATE_STORE_SERVICE_PORT_REDIS",
        "ONCEGATE_VERSION",
        "GATEWAY_STORE__URL",
        // One is passed on to the other.
        "ONCEGATE_ADMIN_TOKEN",
        "ONCEGATE_ADMIN__TOKEN",
    ];
    let directory = tempfile::tempdir().expect("a directory");
    let policy = policy_file(directory.path(), "oncegate.toml", "scope = \"shared\"");
    let names = misspelled.iter().map(|(name, _)| name).chain(&others);
    let variables = names.map(|name| (name, VALUE));
    let check = run(Command::new(binary()).args(["check", "--config", &policy]).envs(variables));
    assert!(check.code == Some(0) && !check.out.contains(VALUE), "{check:?}");
    for (name, right) in misspelled {
        assert!(
            check.out.contains(&format!("warning: {}\n", warning(name, right))),
            "{name}: {check:?}"
        );
    }
    assert_eq!(check.out.matches("is ignored").count(), misspelled.len(), "{check:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_start_and_status_name_a_store_url_with_one_underscore() {
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let launch = Launch::new(&store, Policy::payments(&upstream));
    let gateway = launch.env("ONCEGATE_STORE_URL", VALUE).start().await;
    let expected = warning("ONCEGATE_STORE_URL", "ONCEGATE_STORE__URL");
    gateway.until_logged(&expected).await;
    let status = command(&gateway, &["status"], &[]).out;
    assert!(status.contains(&format!("warning      {expected}")), "{status}");
}
