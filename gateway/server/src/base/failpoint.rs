//! Fail points: steps of the request path at which a test can stop this process. Debug builds only.
//!
//! `ONCEGATE_FAIL_AT=reserved:kill` acts on the first request that reaches the step. The actions are
//! `kill` (SIGKILL), `stop` (SIGSTOP), `term` (SIGTERM) and `panic` (in the request's task).

/// The steps, in the order in which a request reaches them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// The request head has arrived.
    Accepted,
    BodyRead,
    Derived,
    Reserved,
    /// Two-phase routes: the store confirmed the dispatch.
    Cleared,
    /// After the last check, before the upstream connection is used.
    Sending,
    /// The upstream's whole response has arrived.
    Answered,
    Recorded,
    /// The client is about to be answered.
    Replying,
}

impl Step {
    #[cfg(debug_assertions)]
    fn as_str(self) -> &'static str {
        match self {
            Self::Accepted => "accepted",
            Self::BodyRead => "body-read",
            Self::Derived => "derived",
            Self::Reserved => "reserved",
            Self::Cleared => "cleared",
            Self::Sending => "sending",
            Self::Answered => "answered",
            Self::Recorded => "recorded",
            Self::Replying => "replying",
        }
    }
}

#[cfg(not(debug_assertions))]
#[inline(always)]
pub(crate) fn reached(_step: Step) {}

#[cfg(debug_assertions)]
pub(crate) fn reached(step: Step) {
    armed::fire(step);
}

#[cfg(debug_assertions)]
mod armed {
    use std::sync::LazyLock;
    use std::sync::atomic::{AtomicBool, Ordering};

    use nix::sys::signal::{Signal, raise};

    use super::Step;

    /// The configured fail point, and whether it has fired.
    static ARMED: LazyLock<Option<(String, AtomicBool)>> = LazyLock::new(|| {
        let wanted = std::env::var("ONCEGATE_FAIL_AT").ok()?;
        Some((wanted, AtomicBool::new(false)))
    });

    pub(super) fn fire(step: Step) {
        let Some((wanted, done)) = &*ARMED else { return };
        let Some((at, how)) = wanted.split_once(':') else { return };
        if at != step.as_str() || done.swap(true, Ordering::SeqCst) {
            return;
        }
        tracing::warn!(at, how, "a fail point was reached");
        let signal = match how {
            "kill" => Signal::SIGKILL,
            "stop" => Signal::SIGSTOP,
            "term" => Signal::SIGTERM,
            "panic" => panic!("a fail point was reached: {at}"),
            other => {
                tracing::error!(how = other, "no such way to fail");
                return;
            }
        };
        if let Err(error) = raise(signal) {
            tracing::error!(%error, "a fail point could not signal its own process");
        }
    }
}
