//! One case with one library, server and store: its calls, and the checks of what the library returned.

use std::cell::Cell;
use std::sync::atomic::{AtomicUsize, Ordering};

use oncegate_test_support::score::Score;
use oncegate_test_support::suite::Runner;
use oncegate_test_support::wait::until;
use serde_json::{Value, json};

use super::deployment::Deployment;
use super::library::{Attempt, Caller, End, Seen};
use super::server::{Service, piece};
use super::table::{Case, KeyIn, Method, USUAL_CASES, is_possible};

/// The first thing that was wrong, if any.
pub(super) type Checked<T = ()> = Result<T, String>;

pub(super) const FRESH: &[&str] = &["fresh"];
pub(super) const REPLAYED: &[&str] = &["replayed"];

pub(super) struct Trial<'a> {
    pub(super) case: Case,
    pub(super) method: Method,
    pub(super) key_in: KeyIn,
    pub(super) caller: &'a Caller,
    pub(super) service: &'a Service,
    pub(super) deployment: &'a Deployment,
    /// The name of its operation, which is also the key.
    pub(super) order: String,
    mode: &'static str,
    attempts: Cell<usize>,
}

impl<'a> Trial<'a> {
    pub(super) fn all(
        service: &'a Service,
        deployment: &'a Deployment,
        callers: &[&'a Caller],
    ) -> Vec<Self> {
        static ORDERS: AtomicUsize = AtomicUsize::new(0);
        let protocol = service.server.protocol;
        let usual = |&(method, key_in)| USUAL_CASES.map(|case| (case, method, key_in));
        let cases =
            protocol.calls.iter().flat_map(usual).chain(protocol.more_cases.iter().copied());
        let mut trials = Vec::new();
        for (case, method, key_in) in cases {
            for &caller in callers {
                let can = |mode: &&&str| is_possible(case, caller.library, mode, service.server);
                trials.extend(caller.library.modes.iter().filter(can).map(|&mode| Self {
                    case,
                    method,
                    key_in,
                    caller,
                    service,
                    deployment,
                    order: format!("order-{}", ORDERS.fetch_add(1, Ordering::Relaxed)),
                    mode,
                    attempts: Cell::default(),
                }));
            }
        }
        trials
    }

    pub(super) fn report(&self, score: &Score, runner: &Runner) {
        let Self { case, method, key_in, mode, .. } = self;
        let (server, store) = (self.service.server.name, self.deployment.kind);
        let name = format!("{mode} to {server}, {store:?}, {method:?}, key: {key_in:?}, {case:?}");
        runner.add(self.caller.library.name, name.trim_start(), score);
        if !score.passed() {
            self.deployment.save_logs();
        }
    }

    /// Lets the operation finish, and compares its executions with `right`.
    pub(super) fn score(&self, right: usize, checked: Checked) -> Score {
        self.hold_at(None);
        let score = Score::of("the operation", right, self.service.runs(&self.order));
        match checked {
            Ok(()) => score,
            Err(wrong) => score.sees(false, wrong),
        }
    }

    pub(super) fn is_stream(&self) -> bool {
        self.method.pieces() > 1
    }

    pub(super) fn hold_at(&self, piece: Option<usize>) {
        self.service.hold_at(&self.order, piece);
    }

    pub(super) async fn call(&self, url: &str) -> Attempt {
        self.call_with(url, json!({})).await
    }

    /// `changes` replaces members of the call; `library.rs` lists them.
    pub(super) async fn call_with(&self, url: &str, changes: Value) -> Attempt {
        let key = |place| if self.key_in == place { self.order.as_str() } else { "" };
        let mut call = json!({
            "url": url,
            "mode": self.mode,
            "method": format!("{:?}", self.method).to_lowercase(),
            "order": self.order,
            "amount": 1250,
            "header_key": key(KeyIn::Header),
            "message_key": key(KeyIn::Message),
            "attempt": self.attempts.replace(self.attempts.get() + 1),
            "deadline_ms": 0,
            "hedge_url": "",
        });
        for (name, value) in changes.as_object().expect("an object") {
            call[name] = value.clone();
        }
        self.caller.call(call).await
    }

    /// Makes the first call, and holds its execution before the first piece.
    pub(super) async fn begin(&self, url: &str) -> Checked<Attempt> {
        self.hold_at(Some(0));
        let first = self.call(url).await;
        let runs = async || self.service.runs(&self.order) > 0;
        waits_until(&first, "the operation to run", runs).await?;
        Ok(first)
    }

    /// Lets the server send the pieces before `count`, and checks that each reader gets them now.
    pub(super) async fn flows(&self, count: usize, readers: &[&Attempt]) -> Checked {
        self.hold_at(Some(count));
        for reader in readers {
            let seen = reader.until_pieces(count).await;
            let holds = seen.end.is_none() && seen.pieces == self.pieces(1)[..count];
            check(holds, &format!("{count} pieces of a running stream"), &seen)?;
        }
        Ok(())
    }

    /// Lets the server finish. The readers must get each piece of a stream before the next one is sent.
    pub(super) async fn finish(&self, from: usize, readers: &[&Attempt]) -> Checked {
        for count in from + 1..self.method.pieces() {
            self.flows(count, readers).await?;
        }
        self.hold_at(None);
        Ok(())
    }

    /// Checks for the whole response of the first execution, with one of these `Idempotency-Status`.
    pub(super) async fn succeeds(&self, attempt: &Attempt, outcomes: &[&str]) -> Checked {
        self.has_response(attempt, 1, outcomes).await
    }

    pub(super) async fn has_response(
        &self,
        of: &Attempt,
        run: usize,
        outcomes: &[&str],
    ) -> Checked {
        let seen = of.end().await;
        let is_right =
            |outcome: &str| !self.caller.library.shows_outcome || outcomes.contains(&outcome);
        let holds = matches!(&seen.end, Some(End::Success { outcome }) if is_right(outcome));
        let expected = format!("the answer of run {run}, {outcomes:?}");
        check(holds && seen.pieces == self.pieces(run), &expected, &seen)
    }

    /// Checks that the library reports an error, and does not take a part of the response for the whole.
    pub(super) async fn fails(&self, attempt: &Attempt) -> Checked {
        let seen = attempt.end().await;
        let holds = matches!(seen.end, Some(End::Error { .. }));
        check(holds && self.pieces(1).starts_with(&seen.pieces), "an error", &seen)
    }

    fn pieces(&self, run: usize) -> Vec<String> {
        (0..self.method.pieces()).map(|number| piece(&self.order, run, number)).collect()
    }
}

/// Checks that the library shows this code, and a message with these words of the gateway.
pub(super) async fn is_refused(attempt: &Attempt, right_code: &str, words: &str) -> Checked {
    let seen = attempt.end().await;
    let holds = matches!(
        &seen.end,
        Some(End::Error { code, message }) if code == right_code && message.contains(words)
    );
    check(holds && seen.pieces.is_empty(), &format!("{right_code} {words:?}"), &seen)
}

/// Waits for a condition. The call must not end before it.
pub(super) async fn waits_until(
    attempt: &Attempt,
    what: &str,
    holds: impl AsyncFn() -> bool,
) -> Checked {
    until(what, async || (attempt.has_ended() || holds().await).then_some(())).await;
    match attempt.has_ended() {
        true => check(false, what, &attempt.end().await),
        false => Ok(()),
    }
}

fn check(holds: bool, expected: &str, seen: &Seen) -> Checked {
    holds.then_some(()).ok_or_else(|| format!("expected {expected}; the client got {seen:?}"))
}
