//! `oncegate status`.

use std::fs;
use std::process::Command;

use oncegate_test_support::gateway::{Launch, binary};
use oncegate_test_support::operator::{CommandOutput, run};
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Policy, Reply, Store, StoreKind, Upstream, World, case};

/// Runs `oncegate status --config DIRECTORY` on a directory with only these files.
fn status_with_files(files: &[(&str, String)]) -> CommandOutput {
    let directory = tempfile::tempdir().expect("a directory");
    for (name, text) in files {
        fs::write(directory.path().join(name), text).expect("written");
    }
    run(Command::new(binary()).args(["status", "--config"]).arg(directory.path()))
}

/// The runbook recommends this command when a policy is broken.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_works_while_the_policies_are_broken() {
    let world = World::payments(StoreKind::Embedded).await;
    let admin = format!("[admin]\naddress = \"{}\"\n", world.gateway.admin_address());
    let broken = [
        "[[route]]\nretension = 1\n",
        "[upstream.payments\n",
        "[plugin.p]\ncomponent = \"missing.wasm\"\n",
    ];
    world.gateway.reload_refused(broken[0], "retension").await;
    for text in broken {
        for files in [
            vec![("one.toml", format!("{admin}{text}"))],
            vec![("a.toml", admin.clone()), ("b.toml", text.to_owned())],
        ] {
            let output = status_with_files(&files);
            assert_eq!(output.code, Some(0), "{text}: {output:?}");
            assert!(
                output.out.contains("refused") && output.out.contains("retension"),
                "{output:?}"
            );
        }
    }
    // An invalid admin address is an error. No default is used.
    let output = status_with_files(&[("a.toml", "[admin]\naddress = \"nowhere\"\n".to_owned())]);
    assert_eq!(output.code, Some(2), "{output:?}");
    assert!(output.err.contains("admin.address"), "{output:?}");
}

/// An operator on the gateway's machine needs only the token.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_needs_no_policies() {
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Embedded));
    let token = "0123456789abcdef";
    let launch = Launch::new(&store, Policy::payments(&upstream));
    let gateway = launch.env("ONCEGATE_ADMIN__TOKEN", token).start().await;
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(file.path(), format!("{token}\n")).expect("written");
    let admin = gateway.admin_address().to_string();
    let status = |arguments: &[&str], environment: &[(&str, &str)]| {
        let mut command = Command::new(binary());
        command.args(["status", "--token-file"]).arg(file.path()).args(arguments);
        run(command.envs(environment.iter().copied()))
    };
    let by_flag = status(&["--admin", &admin], &[]);
    let by_environment = status(&[], &[("ONCEGATE_ADMIN__ADDRESS", &admin)]);
    for output in [by_flag, by_environment] {
        assert!(output.code == Some(0) && output.out.contains("create-payment"), "{output:?}");
    }
}

case!(on all,
    async fn status_counts_the_unknown_outcomes(store) {
        let world = World::payments(store).await;
        let admin = world.gateway.admin_address().to_string();
        let status = || run(Command::new(binary()).args(["status", "--admin", &admin])).out;
        assert!(status().contains("\nunknown      0"), "{}", status());
        world.upstream.next(Reply::status(500));
        world.gateway.send(payment(KEY)).await;
        assert!(status().contains("\nunknown      1"), "{}", status());
    }
);
