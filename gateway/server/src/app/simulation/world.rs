//! Runs the steps of one history: holds its gateways, store and clock, sends its requests, and asks the model about each.

use std::fmt::Write as _;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::BodyExt as _;
use oncegate_core::Timestamp;
use oncegate_operations::{
    Attempt, Fault, History, OldRule, Outcome, Policy, Request, Seconds, Verdict,
    is_promised_across_change, judge,
};
use oncegate_store::metadata_names::POLICY_HISTORY;
use oncegate_store::{Clock, MemoryStore, Store as _};
use parking_lot::Mutex;
use serde_json::Value;

use super::api::{Api, Visit};
use super::clients;
use super::fixture::Fixture;
use super::node::Node;
use super::overlaps;
use super::policy_file::PolicyFile;
use super::steps::{Random, Step, StepKind};
use super::tally::Tally;
use crate::base::clock;
use crate::exchange::exchange;
use crate::fleet::history::writer::HISTORY_KEPT;

pub(super) const MINUTE: Seconds = 60;
const HOUR: Seconds = 60 * MINUTE;
pub(super) const DAY: Seconds = 24 * HOUR;
/// Every history begins on 1 January 2030.
const BEGINNING: Seconds = 1_893_456_000;
/// The manual allows a day for the roll-out of a new fingerprint, and longer for other changes.
const ROLL_OUT_MAX: Seconds = 20 * HOUR;
/// Among this many random requests, the simulation looks for one that an endpoint's route protects.
const REQUESTS_TRIED: usize = 32;
const WAITS: [Seconds; 9] =
    [MINUTE, 15 * MINUTE, 15 * MINUTE, 2 * HOUR, 2 * HOUR, 20 * HOUR, 2 * DAY, 5 * DAY, 30 * DAY];

/// The result of one history.
pub(super) struct Run {
    pub(super) log: String,
    pub(super) tally: Tally,
    pub(super) failure: Option<Failure>,
    pub(super) steps_done: usize,
}

pub(super) struct Failure {
    pub(super) fault: Fault,
}

/// Why a history ends before its last step.
pub(super) enum End {
    Failed(Failure),
    /// A route has no room for more overlaps. Tests with real processes follow that advice.
    GivenUp,
}

pub(super) struct Member {
    pub(super) node: Node,
    pub(super) file: PolicyFile,
    /// Its position in the model's history.
    pub(super) deployment: usize,
}

pub(super) struct World<'a> {
    pub(super) fixture: &'a Fixture,
    pub(super) store: Arc<MemoryStore>,
    pub(super) api: Arc<Mutex<Api>>,
    pub(super) members: Vec<Member>,
    /// The operator's current file.
    pub(super) file: PolicyFile,
    pub(super) files_written: usize,
    /// The files that have served.
    pub(super) deployed: Vec<PolicyFile>,
    /// Since when the gateways have had different files.
    pub(super) late_since: Option<Seconds>,
    pub(super) history: History,
    pub(super) tally: Tally,
    clock: Clock,
    pub(super) log: String,
}

pub(super) fn run(fixture: &Fixture, steps: &[Step]) -> Run {
    with_world(fixture, async |mut world| {
        let mut steps_done = 0;
        let mut failure = None;
        for step in steps {
            steps_done += 1;
            match world.take(*step).await {
                Ok(()) => continue,
                Err(End::Failed(found)) => failure = Some(found),
                Err(End::GivenUp) => {}
            }
            break;
        }
        world.tally.histories = 1;
        Run { log: world.log, tally: world.tally, failure, steps_done }
    })
}

/// Runs `script` in a world without gateways, on a runtime with a paused clock.
pub(super) fn with_world<'a, T>(
    fixture: &'a Fixture,
    script: impl AsyncFnOnce(World<'a>) -> T,
) -> T {
    let clock = Clock::manual(Timestamp(BEGINNING * 1_000_000));
    let for_threads = clock.clone();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .on_thread_start(move || clock::SIMULATED.set(for_threads.clone()))
        .build()
        .expect("a runtime");
    clock::SIMULATED.set(clock.clone());
    let result = runtime.block_on(async { script(World::new(fixture, clock)).await });
    clock::SIMULATED.set(Clock::wall());
    result
}

impl<'a> World<'a> {
    fn new(fixture: &'a Fixture, clock: Clock) -> Self {
        Self {
            fixture,
            store: Arc::new(MemoryStore::new(clock.clone())),
            api: Arc::default(),
            members: Vec::new(),
            file: PolicyFile::default(),
            files_written: 0,
            deployed: Vec::new(),
            late_since: None,
            history: History::default(),
            tally: Tally::default(),
            clock,
            log: String::new(),
        }
    }

    async fn take(&mut self, step: Step) -> Result<(), End> {
        let random = &mut Random::new(step.seed);
        let number = request_number(step.seed);
        match step.kind {
            StepKind::Begin => self.begin(random).await,
            StepKind::Change => self.change(random).await,
            StepKind::Rollback => self.roll_back(random).await,
            StepKind::Deploy => self.deploy(self.late_member().unwrap_or(0), random).await,
            StepKind::Resolve => {
                self.resolve_unknown(random).await;
                Ok(())
            }
            StepKind::Tidy => self.tidy(random).await,
            StepKind::Wait => self.wait(random).await,
            StepKind::NewRequest => {
                let request = self.request_with_a_route(number, random);
                self.tally.count(format!("new request: with {}", clients::caller_kind(&request)));
                self.send(number, request, format!("new: {}", clients::describe(&request)), random)
                    .await
            }
            StepKind::Retry => {
                let Some(position) = self.earlier_execution(random) else { return Ok(()) };
                let first = &self.history.attempts[position];
                let (request, kind) = clients::retry(first.request, random);
                self.tally.count(format!("retry: with {kind}"));
                self.send(
                    first.operation,
                    request,
                    format!("retry of #{position}, with {kind}"),
                    random,
                )
                .await
            }
            StepKind::Twin => {
                let Some(position) = self.earlier_execution(random) else { return Ok(()) };
                let (request, kind) =
                    clients::twin(self.history.attempts[position].request, number, random);
                self.tally.count(format!("twin: with {kind}"));
                let what =
                    format!("new, like #{position} with {kind}: {}", clients::describe(&request));
                self.send(number, request, what, random).await
            }
        }
    }

    /// Few clients go on sending requests that get 404. Some have not been updated, so only an old rule protects them.
    fn request_with_a_route(&self, number: u32, random: &mut Random) -> Request {
        let policy = self.file.policy();
        let tried: Vec<Request> = (0..16).map(|_| clients::new_request(number, random)).collect();
        let needs_overlap = |request: &&Request| self.needs_overlap(&policy, request);
        let of_old_client = random.chance(40).then(|| tried.iter().find(needs_overlap)).flatten();
        let routed = tried[..4].iter().find(|request| policy.route_for(request.endpoint).is_some());
        *of_old_client.or(routed).unwrap_or(&tried[0])
    }

    /// Whether only an old rule protects the request.
    fn needs_overlap(&self, policy: &Policy, request: &Request) -> bool {
        let guard = policy.route_for(request.endpoint).and_then(|route| route.guard.as_ref());
        guard.is_some_and(|guard| !guard.rule.protects(request))
            && self.overlaps_at(0, request).iter().any(|old| old.rule.protects(request))
    }

    fn overlaps_at(&self, member: usize, request: &Request) -> Vec<OldRule> {
        let member = &self.members[member];
        overlaps::of(member, &self.history.deployments[member.deployment].policy, request)
    }

    /// Sends a protected request to every endpoint that has a guard, before a change. Where there are requests that
    /// only an old rule protects, these come first in half of the changes. Returns the positions of the attempts.
    pub(super) async fn send_to_every_endpoint(
        &mut self,
        random: &mut Random,
    ) -> Result<Range<usize>, End> {
        let policy = self.file.policy();
        let first = self.history.attempts.len();
        let prefers_old_clients = random.chance(50);

        for endpoint in clients::all_endpoints() {
            let random = &mut Random::new(random.number());
            let Some(guard) = policy.route_for(endpoint).and_then(|route| route.guard.as_ref())
            else {
                continue;
            };
            let number = request_number(random.number());
            let tried: Vec<Request> = (0..REQUESTS_TRIED)
                .map(|_| Request { endpoint, ..clients::new_request(number, random) })
                .collect();
            let of_old_client =
                tried.iter().find(|it| prefers_old_clients && self.needs_overlap(&policy, it));
            let protected = of_old_client.or(tried.iter().find(|it| guard.rule.protects(it)));
            if let Some(&request) = protected {
                self.tally.count("new request: to each endpoint, before a change");
                let what = format!("new: {}", clients::describe(&request));
                self.send(number, request, what, random).await?;
            }
        }
        Ok(first..self.history.attempts.len())
    }

    async fn resolve_unknown(&mut self, random: &mut Random) {
        let count = self.members[random.below(2)].node.resolve_unknown().await;
        self.tally.count("resolution of all unknown outcomes");
        self.log(format!("the operator resolves {count} records as completed"));
        for attempt in &mut self.history.attempts {
            if matches!(attempt.outcome, Outcome::Ran { is_unknown: true, .. }) {
                attempt.resolved_at.get_or_insert(clock::seconds());
            }
        }
    }

    /// Repeats the attempts at these positions exactly.
    pub(super) async fn retry_all(
        &mut self,
        positions: Range<usize>,
        random: &mut Random,
    ) -> Result<(), End> {
        for position in positions {
            let Attempt { operation, request, .. } = self.history.attempts[position];
            self.send(operation, request, format!("retry of #{position}"), random).await?;
        }
        Ok(())
    }

    /// The position of an attempt that has run. Recent ones are preferred, because their records are alive.
    fn earlier_execution(&self, random: &mut Random) -> Option<usize> {
        let age_max = random.one_of(&[HOUR, 3 * DAY, 3 * DAY, Seconds::MAX]);
        let attempts = self.history.attempts.iter().enumerate();
        let executions: Vec<_> = attempts
            .filter(|(_, attempt)| matches!(attempt.outcome, Outcome::Ran { .. }))
            .collect();
        let recent =
            executions.partition_point(|(_, attempt)| clock::seconds() - attempt.at > age_max);
        let candidates =
            if recent < executions.len() { &executions[recent..] } else { &executions[..] };
        let chosen = random
            .position_among(candidates.iter().map(|(_, attempt)| attempt.operation.into()))?;
        Some(candidates[chosen].0)
    }

    async fn send(
        &mut self,
        operation: u32,
        request: Request,
        what: String,
        random: &mut Random,
    ) -> Result<(), End> {
        self.clock.pass(Duration::from_secs(1));
        let member = random.below(2);
        // With receipts, the gateway sends a request again, so one lost response is not yet an unknown outcome.
        let losses = if random.chance(15) { random.one_of(&[1, usize::MAX]) } else { 0 };
        let is_declined = random.chance(10) && losses == 0;
        let is_retry = self.history.attempts.iter().any(|other| other.operation == operation);
        if !is_retry && random.chance(5) {
            self.send_throttled(member, &request).await;
        }

        let planned = Visit { losses, is_declined, ..Visit::default() };
        self.send_to(member, operation, request, what, planned).await
    }

    /// Sends a request to one gateway, and asks the model about it. `planned` says what the API does.
    pub(super) async fn send_to(
        &mut self,
        member: usize,
        operation: u32,
        request: Request,
        what: String,
        planned: Visit,
    ) -> Result<(), End> {
        let position = self.history.attempts.len();
        let is_retry = self.history.attempts.iter().any(|other| other.operation == operation);
        self.api.lock().current =
            Visit { attempt: position, is_revoked: request.is_revoked, ..planned };
        let Member { node, deployment, .. } = &self.members[member];
        let response =
            exchange(Arc::clone(&node.gateway), clients::to_http(&request, self.fixture)).await;
        let status = response.status().as_u16();
        let header =
            response.headers().get("idempotency-status").and_then(|value| value.to_str().ok());
        let said = header.unwrap_or("unguarded").to_owned();
        let body =
            response.into_body().collect().await.map(|body| body.to_bytes()).unwrap_or_default();
        // The clock is paused, so this ends as soon as the gateway's tasks have nothing left to do.
        tokio::time::sleep(Duration::from_secs(1)).await;

        let visit = self.api.lock().current;
        let body = String::from_utf8_lossy(&body);
        let Some(outcome) = outcome_of(visit, status, &said, &body) else {
            self.log(format!("#{position} {what}\n    gateway {member}: {status} {said}: {body}"));
            return Err(self.fail(Fault::DeadEnd, "no history expects this response".to_owned()));
        };
        let overlaps = self.overlaps_at(member, &request);
        let at = clock::seconds();
        self.history.attempts.push(Attempt {
            operation,
            request,
            at,
            deployment: *deployment,
            overlaps,
            outcome,
            resolved_at: None,
        });
        self.tally.retries += u64::from(is_retry);
        self.tally.retries_across_changes += u64::from(is_promised_across_change(&self.history));

        let result = match outcome {
            Outcome::Ran { .. } if visit.losses < planned.losses => {
                "ran, and its response was lost".to_owned()
            }
            Outcome::Ran { .. } => "ran".to_owned(),
            Outcome::Replayed { execution, .. } => format!("got the response of #{execution}"),
            Outcome::Mismatch | Outcome::Held | Outcome::Withheld | Outcome::Refused => {
                "did not run".to_owned()
            }
        };
        self.log(format!("#{position} {what}\n    gateway {member}: {result} ({status} {said})"));
        self.tally.count(format!("response: {said}"));
        if visit.has_found_receipt {
            self.tally.count("response: from a receipt");
        }
        if visit.executions > 1 {
            return Err(self.fail(Fault::Twice, "the gateway itself has sent it twice".to_owned()));
        }
        match judge(&self.history) {
            Verdict::Kept => {}
            Verdict::Excepted(exception) => self.tally.count_exception(exception),
            Verdict::Broken(fault) => {
                return Err(self.fail(fault, "no exception of the model explains this".to_owned()));
            }
        }
        Ok(())
    }

    /// The API refuses the request with 429, which must leave no trace. The client then sends it again.
    pub(super) async fn send_throttled(&mut self, member: usize, request: &Request) {
        self.api.lock().current =
            Visit { is_throttled: true, is_revoked: request.is_revoked, ..Visit::default() };
        let gateway = Arc::clone(&self.members[member].node.gateway);
        let response = exchange(gateway, clients::to_http(request, self.fixture)).await;
        let status = response.status().as_u16();
        drop(response.into_body().collect().await);
        tokio::time::sleep(Duration::from_secs(1)).await;

        self.tally.count("request: first throttled by the API");
        self.log(format!(
            "the API throttles the next request once, and gateway {member} returns {status}"
        ));
    }

    /// Waits for a usual time, or until just before or after the next overlap ends.
    async fn wait(&mut self, random: &mut Random) -> Result<(), End> {
        let now = clock::seconds();
        let generation = self.members[0].node.gateway.generation.load_full();
        let guards = generation.policy.routes.iter().filter_map(|route| route.guard.as_ref());
        let ends = guards
            .flat_map(|guard| guard.overlap.rules())
            .map(|old| clock::since_1970(old.until).as_secs());
        let usual = random.one_of(&WAITS);
        let span =
            match ends.filter(|end| now + 5 * MINUTE < *end).min().filter(|_| random.chance(25)) {
                Some(end) if random.chance(50) => end - now - 3 * MINUTE,
                Some(end) => end - now + MINUTE,
                None => usual,
            };
        if self.late_member().is_some()
            && now + span > self.late_since.unwrap_or(now) + ROLL_OUT_MAX
        {
            self.finish_roll_out(random).await?;
        }
        self.tally.count(if span < DAY { "wait: less than a day" } else { "wait: days" });
        self.pass(span).await;
        self.log(format!("{} later", humantime::format_duration(Duration::from_secs(span))));
        Ok(())
    }

    /// Moves the clock, and leaves the store's history as the heartbeats of that time would.
    pub(super) async fn pass(&mut self, span: Seconds) {
        self.clock.pass(Duration::from_secs(span));
        tokio::time::advance(Duration::from_secs(span.min(MINUTE))).await;
        let stored = self
            .store
            .metadata(POLICY_HISTORY)
            .await
            .expect("a store in memory")
            .expect("a history");
        let mut history: Value = serde_json::from_slice(&stored).expect("JSON");
        for member in &self.members {
            history["sets"][&member.node.rule_set]["used"] = clock::seconds().into();
        }
        let written =
            self.store.put_metadata(POLICY_HISTORY, history.to_string().into_bytes(), HISTORY_KEPT);
        written.await.expect("a store in memory");
        for member in &self.members {
            member.node.gateway.fleet.history.write_policies().await;
        }
    }

    pub(super) fn log(&mut self, text: String) {
        let time = humantime::format_rfc3339_seconds(clock::wall()).to_string();
        let path = self.fixture.policy_path();
        let text = text.replace(&*path.to_string_lossy(), "policy.toml");
        let _ = writeln!(self.log, "{} {text}", &time[5..19]);
    }

    pub(super) fn fail(&mut self, fault: Fault, why: String) -> End {
        self.tally.count_fault(fault);
        self.log(format!("FAULT: {fault:?}: {why}"));
        End::Failed(Failure { fault })
    }
}

/// The number of a new operation. It is even, because a request also uses the next number.
fn request_number(seed: u64) -> u32 {
    (seed % 500_000_000) as u32 * 2
}

/// `said` is the response's `Idempotency-Status`. `None` for a response that no request should get here.
fn outcome_of(visit: Visit, status: u16, said: &str, body: &str) -> Option<Outcome> {
    if visit.executions > 0 {
        let is_protected = !["unprotected", "unguarded"].contains(&said);
        let is_unknown = ![201, 402].contains(&status);
        return Some(Outcome::Ran { is_protected, is_unknown, is_declined: status == 402 });
    }
    Some(match (status, said) {
        // An operator has resolved the outcome, without its response.
        (409, _) if body.contains("answer-not-kept") => Outcome::Held,
        (201 | 402, _) => Outcome::Replayed {
            execution: body.parse().expect("an attempt"),
            by_receipt: visit.has_found_receipt,
        },
        (422, _) => Outcome::Mismatch,
        (409, "tombstone") => Outcome::Withheld,
        // A retry may take over one unknown record, and be held by another. The first is then in progress until its
        // lease ends.
        (_, "unknown" | "in-progress") => Outcome::Held,
        (400 | 401 | 404, _) => Outcome::Refused,
        _ => return None,
    })
}
