//! `oncegate store`: the recipes of `docs/operations/moving.md` under traffic, and an operator's mistakes.

mod metadata;
mod mistakes;
mod recipes;

use std::process::Command;

use oncegate_test_support::gateway::binary;
use oncegate_test_support::operator::{self, CommandOutput};
use oncegate_test_support::wait::until;
use oncegate_test_support::{Gateway, Response};

/// Runs `oncegate store ARGUMENTS` without blocking the test's upstream.
fn store(arguments: &[&str]) -> impl Future<Output = CommandOutput> + use<> {
    let mut command = Command::new(binary());
    command.arg("store").args(arguments);
    let running = tokio::task::spawn_blocking(move || operator::run(&mut command));
    async { running.await.expect("the command runs") }
}

/// Starts `oncegate store copy` in the namespace of the tests.
fn copy(from: &str, to: &str, options: &[&str]) -> impl Future<Output = CommandOutput> + use<> {
    store(&[&["copy", "--from", from, "--to", to, "--namespace", "test"], options].concat())
}

#[track_caller]
fn succeeded(output: &CommandOutput, words: &str) {
    assert!(output.code == Some(0) && output.out.contains(words), "{output:?}");
}

#[track_caller]
fn refused(output: &CommandOutput, code: i32, words: &str) {
    assert!(output.code == Some(code) && output.err.contains(words), "{output:?}");
}

#[track_caller]
fn is_moving(response: &Response) {
    response.is_problem(503, "store-unavailable", "same-key");
    assert!(
        response.text().contains("being moved") && response.retry_after_s() == 1,
        "{response:?}"
    );
}

async fn until_status_says(gateway: &Gateway, words: &str) {
    until(words, async || {
        gateway.status().await["store"].to_string().contains(words).then_some(())
    })
    .await;
}

async fn until_ready(gateway: &Gateway) {
    until("a ready gateway", async || gateway.is_ready().await.then_some(())).await;
}
