//! Section K of the fault matrix: the gateway is killed, paused or terminated, or panics, at each
//! step of the request path. Then a retry goes to another gateway on the same Redis.
//!
//! `ONCEGATE_FAIL_AT` names the step and the failure.

use std::collections::BTreeSet;

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::wait::patiently;
use oncegate_test_support::world::{payment, retry_until_finished};
use oncegate_test_support::{
    Connection, Gate, Gateway, Policy, Reply, Response, Route, Store, Upstream,
};

use crate::common::{observed, runs_of};

/// The outcome of a retry at the other gateway, after the lease has expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RetryResult {
    /// Nothing had been sent.
    Runs,
    Replays,
    Unknown,
}

use RetryResult::{Replays, Runs, Unknown};

/// Whether the route has `two_phase`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phases {
    One,
    Two,
}

use Phases::{One, Two};

/// The lease of the failing gateway. Long enough not to expire before the failure on a busy
/// machine.
const LEASE: &str = "2s";

/// The lease of the other gateways. It outlasts every test.
const LONG_LEASE: &str = "10m";

struct Trial {
    upstream: Upstream,
    store: Store,
    phases: Phases,
}

impl Trial {
    async fn new(phases: Phases) -> Self {
        Self { upstream: Upstream::start().await, store: Store::redis(), phases }
    }

    fn launch(&self, lease: &str) -> Launch {
        let route = Route::guarded(OPERATION, PAYMENTS)
            .set("lease", &format!("{lease:?}"))
            .set("two_phase", if self.phases == Two { "true" } else { "false" });
        Launch::new(&self.store, Policy::with(&self.upstream).route(route))
    }

    async fn gateway(&self) -> Gateway {
        self.launch(LONG_LEASE).start().await
    }

    /// Starts a gateway that fails at this step, with a short lease.
    async fn failing_with_short_lease(&self, at: &str, how: &str) -> Gateway {
        self.failing(at, how, LEASE).await
    }

    async fn failing(&self, at: &str, how: &str, lease: &str) -> Gateway {
        let launch = self.launch(lease);
        launch.env("ONCEGATE_FAIL_AT", &format!("{at}:{how}")).start().await
    }

    /// Retries at another gateway until the key is no longer in progress, and checks the outcome.
    async fn afterwards(&self, key: &str, then: RetryResult, before: usize) {
        let other = self.gateway().await;
        let response = retry_until_finished(&other, key).await;
        assert_outcome(&response, then);
        let ran = self.upstream.runs();
        assert_eq!(ran, before + usize::from(then == Runs), "executions");
        assert!(ran <= 1, "{ran} executions");
        // The outcome is final.
        let again = retry_until_finished(&other, key).await;
        let expected = if then == Unknown { "unknown" } else { "replayed" };
        assert_eq!(again.outcome(), Some(expected), "{again:?}");
        assert_eq!(self.upstream.runs(), ran);
    }
}

#[track_caller]
fn assert_outcome(response: &Response, then: RetryResult) {
    let expected = match then {
        Runs => "fresh",
        Replays => "replayed",
        Unknown => "unknown",
    };
    assert_eq!(response.outcome(), Some(expected), "{response:?}");
}

async fn send(gateway: &Gateway, key: &str) -> Connection {
    let mut client = gateway.connect().await;
    client.send(&payment(key)).await.expect("the request is sent");
    client
}

/// The response to the first attempt, if its gateway survived to send one.
async fn response(client: &mut Connection) -> Option<Response> {
    patiently("the first attempt to end", client.response("POST")).await.ok()
}

const KEY: &str = "\"k-1\"";

/// `kill -9` at a step. `executions` is the upstream's count when the gateway is dead.
async fn killed(id: &str, at: &str, phases: Phases, then: RetryResult, executions: usize) {
    let trial = Trial::new(phases).await;
    let mut gateway = trial.failing_with_short_lease(at, "kill").await;
    let mut client = send(&gateway, KEY).await;
    assert!(response(&mut client).await.is_none(), "a dead gateway answers nothing");
    gateway.exited().await;
    assert_eq!(trial.upstream.runs(), executions);
    trial.afterwards(KEY, then, executions).await;
    observed(id, &trial.upstream, &format!("killed at {at}; the retry {}", describe(then)));
}

/// SIGSTOP at a step until the lease has expired, then SIGCONT. Meanwhile a retry goes to another
/// gateway. `then` lists the allowed outcomes of the first attempt.
async fn stopped(id: &str, at: &str, phases: Phases, meanwhile: RetryResult, then: &[&str]) {
    let trial = Trial::new(phases).await;
    let other = trial.gateway().await;
    let gateway = trial.failing_with_short_lease(at, "stop").await;
    let mut client = send(&gateway, KEY).await;
    gateway.until_stopped().await;
    let answered = retry_until_finished(&other, KEY).await;
    assert_outcome(&answered, meanwhile);
    gateway.resume();
    let late = response(&mut client).await.expect("it lives");
    let outcome = late.outcome().unwrap_or("none").to_owned();
    assert!(then.contains(&outcome.as_str()), "{late:?}");
    let runs = trial.upstream.runs();
    assert!(runs <= 1, "{runs} executions");
    // Neither gateway has the key in progress any more.
    let mut last = BTreeSet::new();
    for gateway in [&gateway, &other] {
        last.insert(
            retry_until_finished(gateway, KEY).await.outcome().unwrap_or("none").to_owned(),
        );
    }
    assert!(
        last.is_subset(&["replayed".to_owned(), "unknown".to_owned(), "fresh".to_owned()].into()),
        "{last:?}"
    );
    assert!(trial.upstream.runs() <= 1, "never twice");
    let text = format!(
        "stopped at {at} beyond its lease; meanwhile: {}, then {outcome}",
        describe(meanwhile)
    );
    observed(id, &trial.upstream, &text);
}

/// SIGTERM at a step: the request finishes, and the process exits with success.
async fn terminated(id: &str, at: &str, phases: Phases) {
    let trial = Trial::new(phases).await;
    let mut gateway = trial.failing(at, "term", LONG_LEASE).await;
    let mut client = send(&gateway, KEY).await;
    let first = response(&mut client).await.expect("it is drained");
    first.is_fresh(201);
    assert!(gateway.exited().await.success());
    assert_eq!(trial.upstream.runs(), 1);
    trial.afterwards(KEY, Replays, 1).await;
    observed(id, &trial.upstream, &format!("told to stop at {at}; finished, then replayed"));
}

/// A panic at a step fails that request only.
async fn panicked(id: &str, at: &str, phases: Phases, then: RetryResult, executions: usize) {
    let trial = Trial::new(phases).await;
    let gateway = trial.failing(at, "panic", LONG_LEASE).await;
    let mut client = send(&gateway, KEY).await;
    let first = response(&mut client).await.expect("the process lives");
    first.is_problem(500, "internal", "same-key");
    gateway.send(payment("\"another\"")).await.is_fresh(201);
    let runs = trial.upstream.runs();
    assert_eq!(runs, executions + 1, "the other request's, and this one's");
    let answered = retry_until_finished(&gateway, KEY).await;
    assert_outcome(&answered, then);
    let of_key = runs_of(&trial.upstream, KEY);
    assert!(of_key <= 1, "{of_key} executions");
    println!(
        "observed {id}: executions={of_key} duplicates=0 stuck=0; panic at {at}: 500, others served; the retry {}",
        describe(then)
    );
}

fn describe(then: RetryResult) -> &'static str {
    match then {
        Runs => "runs",
        Replays => "is a replay",
        Unknown => "is unknown",
    }
}

macro_rules! points {
    ($($name:ident: $how:ident($($argument:expr),*);)*) => {$(
        #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
        async fn $name() {
            $how($($argument),*).await;
        }
    )*};
}

points! {
    fault_k1_killed_when_accepted: killed("K1.kill", "accepted", One, Runs, 0);
    fault_k2_killed_when_the_body_is_read: killed("K2.kill", "body-read", One, Runs, 0);
    fault_k3_killed_when_the_key_is_derived: killed("K3.kill", "derived", One, Runs, 0);
    fault_k5_killed_when_reserved: killed("K5.kill", "reserved", One, Unknown, 0);
    fault_k5_killed_when_claimed: killed("K5.kill-two-phase", "reserved", Two, Runs, 0);
    fault_k7_killed_when_cleared: killed("K7.kill", "cleared", Two, Unknown, 0);
    fault_k8_killed_when_sending: killed("K8.kill", "sending", One, Unknown, 0);
    fault_k10_killed_when_answered: killed("K10.kill", "answered", One, Unknown, 1);
    fault_k14_killed_when_recorded: killed("K14.kill", "recorded", One, Replays, 1);
    fault_k15_killed_when_replying: killed("K15.kill", "replying", One, Replays, 1);

    fault_k1_stopped_when_accepted: stopped("K1.stop", "accepted", One, Runs, &["replayed"]);
    fault_k3_stopped_when_derived: stopped("K3.stop", "derived", One, Runs, &["replayed"]);
    fault_k5_stopped_when_reserved: stopped("K5.stop", "reserved", One, Unknown, &["store-error"]);
    fault_k5_stopped_when_claimed:
        stopped("K5.stop-two-phase", "reserved", Two, Runs, &["in-progress", "store-error"]);
    fault_d7_stopped_between_the_go_and_the_first_byte:
        stopped("D7", "cleared", Two, Unknown, &["store-error"]);
    fault_k10_stopped_when_answered: stopped("K10.stop", "answered", One, Unknown, &["fresh"]);
    fault_k14_stopped_when_recorded: stopped("K14.stop", "recorded", One, Replays, &["fresh"]);
    fault_k15_stopped_when_replying: stopped("K15.stop", "replying", One, Replays, &["fresh"]);

    fault_k2_told_to_stop_when_the_body_is_read: terminated("K2.term", "body-read", One);
    fault_k3_told_to_stop_when_derived: terminated("K3.term", "derived", One);
    fault_k5_told_to_stop_when_reserved: terminated("K5.term", "reserved", One);
    fault_k7_told_to_stop_when_cleared: terminated("K7.term", "cleared", Two);
    fault_k8_told_to_stop_when_sending: terminated("K8.term", "sending", One);
    fault_k10_told_to_stop_when_answered: terminated("K10.term", "answered", One);
    fault_k14_told_to_stop_when_recorded: terminated("K14.term", "recorded", One);
    fault_k15_told_to_stop_when_replying: terminated("K15.term", "replying", One);

    fault_k1_panic_when_accepted: panicked("K1.panic", "accepted", One, Runs, 0);
    fault_k2_panic_when_the_body_is_read: panicked("K2.panic", "body-read", One, Runs, 0);
    fault_k3_panic_when_derived: panicked("K3.panic", "derived", One, Runs, 0);
    fault_k5_panic_when_reserved: panicked("K5.panic", "reserved", One, Runs, 0);
    fault_k7_panic_when_cleared: panicked("K7.panic", "cleared", Two, Runs, 0);
    fault_k8_panic_when_sending: panicked("K8.panic", "sending", One, Unknown, 0);
    fault_k10_panic_when_answered: panicked("K10.panic", "answered", One, Unknown, 1);
    fault_k14_panic_when_recorded: panicked("K14.panic", "recorded", One, Replays, 1);
}

/// With two phases the key is free after the lease. With one phase it is then unknown, and does not
/// stay in progress for its whole retention.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_d1_killed_between_reservation_and_call() {
    killed("D1.two-phase", "reserved", Two, Runs, 0).await;
    killed("D1.one-phase", "reserved", One, Unknown, 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_k11_killed_after_the_response_head() {
    let trial = Trial::new(One).await;
    let gate = Gate::new();
    trial.upstream.next(Reply::status(201).then_after(&gate, "{\"run\":1}"));
    let gateway = trial.launch(LEASE).start().await;
    let mut client = send(&gateway, KEY).await;
    trial.upstream.until_runs(1).await;
    gateway.kill();
    gate.open();
    assert!(response(&mut client).await.is_none());
    trial.afterwards(KEY, Unknown, 1).await;
    observed(
        "K11.kill",
        &trial.upstream,
        "killed between the answer's head and body; the retry is unknown",
    );
}
