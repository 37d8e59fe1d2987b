//! Runs a suite or a case until it finishes, panics, times out or is interrupted.

use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::process::ExitCode;
use std::time::Duration;

use futures::FutureExt;
use tokio::signal::unix::{SignalKind, signal};

use crate::score::Score;

/// The timeout of one case. The longest compiles a Python plugin twice.
const CASE_TIMEOUT: Duration = Duration::from_secs(540);

/// Runs until the end, or until this process is asked to end. Either drops the run, and with it every
/// program.
pub async fn until_ended(run: impl Future<Output = ExitCode>) -> ExitCode {
    // A case reports its panics itself.
    std::panic::set_hook(Box::new(|_| ()));
    let mut ended = signal(SignalKind::terminate()).expect("signals can be waited for");
    tokio::select! {
        code = run => code,
        _ = ended.recv() => ExitCode::FAILURE,
        _ = tokio::signal::ctrl_c() => ExitCode::FAILURE,
    }
}

/// Runs a case with a timeout. A panic counts as a failure.
pub async fn to_its_end(case: impl Future<Output = Score>) -> Score {
    let case = AssertUnwindSafe(case).catch_unwind();
    match tokio::time::timeout(CASE_TIMEOUT, case).await {
        Ok(Ok(score)) => score,
        Ok(Err(panic)) => Score::failed(message(panic.as_ref())),
        Err(_) => Score::failed(format!("not over after {CASE_TIMEOUT:?}")),
    }
}

fn message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or(panic.downcast_ref::<&str>().copied()).unwrap_or("a panic without words").to_owned()
}
