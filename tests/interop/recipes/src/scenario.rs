//! What every recipe must get through.
//!
//! The client program has two functions. `ordinary(url)` uses the API as its users do, and returns what it
//! saw. `send(url, item, intent)` asks for one piece of work, with the client's own retries. Calls with the
//! same `intent` are one action that is sent again; a new `intent` is a new action, also for the same item.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use oncegate_test_support::proxy::How;
use oncegate_test_support::score::Score;
use oncegate_test_support::wait::patiently;
use serde_json::{Value, json};

use crate::case::{AfterCrash, Case};
use crate::client::Outcome;
use crate::journal::{Fault, Planned};
use crate::stage::Stage;

/// How long the first request is held after its duplicate has left the client. Nothing signals that a
/// request waits in the gateway. One that comes later must get the same response, so no result depends on this.
const DUPLICATE_PAUSE: Duration = Duration::from_millis(400);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Scenario<'a> {
    /// Results and executions are the same with and without the gateway.
    Ordinary,
    /// The connection breaks after the work. The retry gets the response.
    LostResponse,
    /// The upstream refuses once. The retry runs.
    Overloaded,
    /// The upstream dies before the work. See [`AfterCrash`].
    CrashBefore,
    /// The upstream dies after the work.
    CrashAfter,
    /// The same action is sent during its first attempt, as by a double click, and again after it.
    Duplicate,
    /// A new action with the same content runs.
    Repeat,
    /// With derived keys, an action, another one and the first again all run.
    DoUndoDo,
    /// A function of the client program, which fails or says which counts it expects.
    Own(&'a str),
}

impl<'a> Scenario<'a> {
    /// The scenarios of a case, also those that it leaves out.
    pub(crate) fn all(case: &'a Case) -> Vec<Self> {
        let deliberate = if case.derived { Self::DoUndoDo } else { Self::Repeat };
        let usual = [
            Self::Ordinary,
            Self::LostResponse,
            Self::Overloaded,
            Self::Duplicate,
            deliberate,
            Self::CrashBefore,
            Self::CrashAfter,
        ];
        let own = case.own.iter().map(|name| Self::Own(name));
        usual.into_iter().filter(|_| !case.only_own).chain(own).collect()
    }

    pub(crate) fn name(self) -> &'a str {
        match self {
            Self::Ordinary => "ordinary",
            Self::LostResponse => "lost-answer",
            Self::Overloaded => "overloaded",
            Self::CrashBefore => "crash-before",
            Self::CrashAfter => "crash-after",
            Self::Duplicate => "duplicate",
            Self::Repeat => "repeat",
            Self::DoUndoDo => "do-undo-do",
            Self::Own(name) => name,
        }
    }

    pub(crate) async fn run(self, stage: &Stage<'_>) -> Score {
        let item = self.name();
        match self {
            Self::Ordinary => ordinary(stage).await,
            Self::LostResponse => lost_response(stage, item).await,
            Self::Overloaded => overloaded(stage, item).await,
            Self::CrashBefore => crash(stage, item, Fault::StopBefore).await,
            Self::CrashAfter => crash(stage, item, Fault::HoldAfter).await,
            Self::Duplicate => duplicate(stage, item).await,
            Self::Repeat => deliberate(stage, &[item, item]).await,
            Self::DoUndoDo => deliberate(stage, &["do", "undo", "do"]).await,
            Self::Own(name) => own(stage, name).await,
        }
    }
}

async fn ordinary(stage: &Stage<'_>) -> Score {
    let run = async |url: String| {
        stage.place.journal.take_executed();
        let seen = stage.client.call("ordinary", json!({ "url": url })).await;
        let host = url.split_once("://").map_or(url.as_str(), |(_, host)| host);
        let seen = seen.map(|seen| seen.to_string().replace(host, "HOST"));
        (seen, stage.place.journal.take_executed())
    };
    let (direct, needed) = run(stage.place.upstream_url()).await;
    let (guarded, executed) = run(stage.url()).await;
    let count = |all: &[String], item: &str| all.iter().filter(|done| *done == item).count();
    let items: BTreeSet<&String> = needed.iter().chain(&executed).collect();
    let compare =
        |score: Score, item: &String| score.and(item, count(&needed, item), count(&executed, item));
    let differs = format!("without the gateway: {direct:?}; with it: {guarded:?}");
    let score = items.into_iter().fold(Score::default(), compare);
    score.sees(direct.is_ok() && direct == guarded, differs).sees(!needed.is_empty(), "nothing ran")
}

async fn lost_response(stage: &Stage<'_>, item: &str) -> Score {
    let planned = stage.place.journal.plan(item, Fault::HoldAfter);
    let outcome = during(stage, item, &planned, async {
        stage.network.end_all(How::Reset);
        planned.release.open();
    })
    .await;
    succeeded(stage, item, 1, &outcome)
}

async fn overloaded(stage: &Stage<'_>, item: &str) -> Score {
    let planned = stage.place.journal.plan(item, Fault::Overloaded);
    let outcome = during(stage, item, &planned, async {}).await;
    succeeded(stage, item, 1, &outcome)
}

/// The work is never done twice in silence, and never lost in silence.
async fn crash(stage: &Stage<'_>, item: &str, fault: Fault) -> Score {
    let unknown_before = requests(&stage.gateway.unknown_keys().await);
    let planned = stage.place.journal.plan(item, fault);
    let outcome = during(stage, item, &planned, stage.crash_upstream()).await;
    let done = usize::from(fault == Fault::HoldAfter);
    match stage.place.case.crash {
        AfterCrash::Settled => succeeded(stage, item, 1, &outcome),
        AfterCrash::Repeated => succeeded(stage, item, done + 1, &outcome),
        AfterCrash::Refused => {
            let unknown = stage.gateway.unknown_keys().await;
            let has_key = |record: &Value| record["key"].is_string();
            let is_listed = requests(&unknown) == unknown_before + 1
                && (stage.place.case.derived || unknown.iter().all(has_key));
            Score::of(item, done, stage.place.journal.count(item))
                .sees(outcome.is_err(), format!("the client got no error: {outcome:?}"))
                .sees(is_listed, format!("the operator does not see the request: {unknown:?}"))
        }
    }
}

/// How many requests these records are about. A signed request has two records with one key.
fn requests(records: &[Value]) -> usize {
    let names = records.iter().map(|record| record["key"].as_str().or(record["identity"].as_str()));
    names.collect::<BTreeSet<_>>().len()
}

async fn duplicate(stage: &Stage<'_>, item: &str) -> Score {
    let planned = stage.place.journal.plan(item, Fault::HoldAfter);
    let mut second = Err("it was not sent".to_owned());
    let first = during(stage, item, &planned, async {
        let sent = stage.client_sent.notified();
        let release = async {
            patiently("the duplicate to be sent", sent).await;
            tokio::time::sleep(DUPLICATE_PAUSE).await;
            planned.release.open();
        };
        (second, ()) = tokio::join!(send(stage, item, item), release);
    })
    .await;
    let later = send(stage, item, item).await;
    let differs = format!("the answers differ: {first:?}, {second:?}, {later:?}");
    succeeded(stage, item, 1, &first).sees(first == second && first == later, differs)
}

/// Each of these actions runs.
async fn deliberate(stage: &Stage<'_>, items: &[&str]) -> Score {
    let mut score = Score::default();
    for (step, item) in items.iter().enumerate() {
        let outcome = send(stage, item, &format!("{item}-{step}")).await;
        score = score.sees(outcome.is_ok(), format!("{item}: {outcome:?}"));
    }
    for item in BTreeSet::from_iter(items) {
        let right = items.iter().filter(|other| *other == item).count();
        score = score.and(item, right, stage.place.journal.count(item));
    }
    score
}

async fn own(stage: &Stage<'_>, name: &str) -> Score {
    let arguments = json!({
        "url": stage.url(),
        "direct": stage.place.upstream_url(),
        "admin": format!("http://{}", stage.gateway.admin_address()),
        "policy": stage.place.policy(),
    });
    let outcome = stage.client.call(name, arguments).await;
    let expected = stage.place.journal.take_expected();
    let mut score = outcome.map_or_else(Score::failed, |_| {
        Score::default().sees(!expected.is_empty(), "it expects no count of executions")
    });
    for (item, right) in expected {
        score = score.and(&item, right, stage.place.journal.count(&item));
    }
    score
}

/// One action, sent until it succeeds or the case's attempts are used up.
async fn send(stage: &Stage<'_>, item: &str, intent: &str) -> Outcome {
    let arguments = json!({ "url": stage.url(), "item": item, "intent": intent });
    let mut outcome = stage.client.call("send", arguments.clone()).await;
    for _ in 1..stage.place.case.attempts {
        if outcome.is_err() {
            outcome = stage.client.call("send", arguments.clone()).await;
        }
    }
    outcome
}

/// Sends an action, and runs `event` when its request has met the planned fault.
async fn during(
    stage: &Stage<'_>,
    item: &str,
    planned: &Planned,
    event: impl Future<Output = ()>,
) -> Outcome {
    let mut sending = pin!(send(stage, item, item));
    tokio::select! {
        biased;
        () = planned.reached.passed() => tokio::join!(sending, event).0,
        outcome = &mut sending => panic!("the request did not reach the upstream: {outcome:?}"),
    }
}

fn succeeded(stage: &Stage<'_>, item: &str, executions: usize, outcome: &Outcome) -> Score {
    Score::of(item, executions, stage.place.journal.count(item))
        .sees(outcome.is_ok(), format!("the client got {outcome:?}"))
}
