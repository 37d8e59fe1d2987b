//! Permits against a store with injected faults. Whatever happens to the task that holds a permit,
//! a retry finds the true state of the key.

use oncegate_config::layers::Environment;
use oncegate_core::evidence::{self, Evidence, Execution, Rules, SentKey};
use oncegate_core::{
    Fingerprint, Identity, Operation, OwnerToken, Phases, Release, Reserve, ReserveVerdict, State,
    StoredResponse,
};
use oncegate_http::upstream::LeaseEnd;
use oncegate_plugin_host::{Host, Limits};
use oncegate_policy::loading::{Draft, LoadedConfig};
use oncegate_store::{Clock, Fault, FaultPlan, FaultyStore, MemoryStore};

use super::reservation::BACKOFF;
use super::*;
use crate::generation::Generation;
use crate::records::intervention;

const LEASE: Duration = Duration::from_secs(30);
const IDENTITY: Identity = Identity([7; 32]);
const OWNER: OwnerToken = OwnerToken([1; 16]);
const FINGERPRINT: Fingerprint = Fingerprint { version: 1, digest: [3; 32] };

/// A gateway without its key plugin. Compiling that takes half a second, and few tests run it.
pub(in crate::exchange) async fn gateway(plan: &FaultPlan) -> Arc<Gateway> {
    let mut loaded = policy();
    loaded.policy.plugins.clear();
    gateway_of(loaded, plan).await
}

/// Guards every write. A duplicate does not wait, so that a test sees the first verdict of the store.
const POLICY: &str = r#"
upstream.default.endpoints = ["http://127.0.0.1:9"]
plugin.client-key.component = "builtin:header-key"

[[route]]
operation = "any"
match.path = "/{*path}"
upstream = "default"
key = ["client-key"]
missing_key = "forward"
scope.header = "Authorization"
in_flight = "conflict"
"#;

pub(in crate::exchange) fn policy() -> LoadedConfig {
    let draft = Draft::of_text("policy.toml".as_ref(), POLICY.to_owned()).expect("TOML");
    draft.load(&Environment::default()).expect("a policy")
}

pub(in crate::exchange) async fn gateway_of(
    loaded: LoadedConfig,
    plan: &FaultPlan,
) -> Arc<Gateway> {
    let settings = loaded.settings.clone();
    let host = Host::new(Limits::default()).expect("an engine");
    let generation = Generation::build(1, &host, loaded).await.expect("a generation");
    let memory = Arc::new(MemoryStore::new(Clock::wall()));
    let store = Arc::new(FaultyStore::new(memory, plan.clone()));
    Arc::new(Gateway::new(store, generation, &settings))
}

fn reserve() -> Reserve {
    Reserve {
        owner: OWNER,
        fingerprint: FINGERPRINT,
        phases: Phases::One,
        lease: LEASE,
        retention: LEASE,
        refuse_for: Duration::ZERO,
        on_unknown: oncegate_core::OnUnknown::Hold,
    }
}

async fn reserved(gateway: &Arc<Gateway>) -> Reserved {
    reserved_after(gateway, false).await
}

/// `may_land_late`: an earlier copy of the reserve command is still in transit.
async fn reserved_after(gateway: &Arc<Gateway>, may_land_late: bool) -> Reserved {
    let event = reserve();
    let verdict = gateway.store.reserve(&IDENTITY, event, None).await.expect("a verdict");
    let ReserveVerdict::Proceed { fence, now } = verdict else { panic!("{verdict:?}") };
    Reserved::new(Reservation {
        gateway: Arc::clone(gateway),
        operation: Operation::parse("pay").expect("an operation"),
        keep_unknown: Duration::ZERO,
        records: vec![ClaimedRecord {
            refuse_for: Duration::ZERO,
            identity: IDENTITY,
            fingerprint: FINGERPRINT,
            claim: Claim { owner: OWNER, fence },
            retention: LEASE,
            call_ends: now.after(LEASE),
            keeps_response: true,
            may_land_late,
        }],
        lease: LEASE,
        lease_ends: LeaseEnd::new(Instant::now() + LEASE),
        scope: [0; 16],
        slot: None,
        doubt: None,
        serials: Vec::new(),
        label: Default::default(),
        memory: None,
        untimed_since: None,
        lease_has_lapsed: false.into(),
    })
}

fn completed() -> Ending {
    Ending::Completed(Arc::new(StoredResponse {
        status: 201,
        headers: Vec::new(),
        body: b"ok".to_vec(),
    }))
}

/// The state of the record after all background tasks have ended.
async fn final_state(gateway: &Gateway) -> Option<State> {
    gateway.tasks.close();
    gateway.tasks.wait().await;
    assert_eq!(gateway.metrics.reservations_held.get(), 0, "no permit is left");
    gateway.store.peek(&IDENTITY).await.expect("a look").map(|record| record.state)
}

fn violations(gateway: &Gateway, kind: &str) -> bool {
    let line = format!("oncegate_violations_total{{reason=\"{kind}\"}} 1");
    gateway.metrics.render(&[], &Default::default()).contains(&line)
}

#[tokio::test]
async fn dropped_before_sending_the_key_is_given_back_and_counted() {
    let gateway = gateway(&FaultPlan::default()).await;
    drop(reserved(&gateway).await);
    assert_eq!(final_state(&gateway).await, None);
    assert!(violations(&gateway, "reserved-dropped"));
}

#[tokio::test]
async fn dropped_before_sending_a_key_in_doubt_stays_unknown() {
    let gateway = gateway(&FaultPlan::default()).await;
    let mut permit = reserved(&gateway).await;
    permit.0.as_mut().expect("a reservation").doubt = Some(UnknownReason::ConnectionLost);
    drop(permit);
    assert!(matches!(final_state(&gateway).await, Some(State::Unknown { .. })));
}

#[tokio::test]
async fn dropped_after_sending_the_key_is_unknown_and_counted() {
    let gateway = gateway(&FaultPlan::default()).await;
    let permit = reserved(&gateway).await;
    let lease_ends = permit.reservation().lease_ends.at();
    drop(permit.dispatch(LEASE, lease_ends));
    let state = final_state(&gateway).await.expect("a record");
    let State::Unknown { reason, .. } = state else { panic!("{state:?}") };
    assert_eq!(reason, UnknownReason::GatewayFailure);
    assert!(violations(&gateway, "dispatched-dropped"));
}

#[tokio::test]
async fn dropped_by_the_drain_deadline_the_reason_says_so() {
    let gateway = gateway(&FaultPlan::default()).await;
    let permit = reserved(&gateway).await;
    let lease_ends = permit.reservation().lease_ends.at();
    let permit = permit.dispatch(LEASE, lease_ends);
    gateway.drain_over.cancel();
    drop(permit);
    let state = final_state(&gateway).await.expect("a record");
    let State::Unknown { reason, .. } = state else { panic!("{state:?}") };
    assert_eq!(reason, UnknownReason::Drain);
    assert!(!violations(&gateway, "dispatched-dropped"), "a drain is no bug");
}

/// Whether the command or its reply was lost, it is retried and stored once.
#[tokio::test(start_paused = true)]
async fn an_ending_is_written_again_until_the_store_takes_it() {
    for fault in [Fault::Refused, Fault::LostBefore, Fault::LostAfter] {
        let plan = FaultPlan::default();
        let gateway = gateway(&plan).await;
        let permit = reserved(&gateway).await;
        let lease_ends = permit.reservation().lease_ends.at();
        let permit = permit.dispatch(LEASE, lease_ends);
        plan.then([fault, fault]);
        assert_eq!(permit.finish(completed()).await, WriteResult::Stored, "{fault:?}");
        let state = final_state(&gateway).await.expect("a record");
        assert!(matches!(state, State::Completed { .. }), "{fault:?}: {state:?}");
    }
}

/// The client does not wait for an unavailable store, and the ending is still stored.
#[tokio::test(start_paused = true)]
async fn an_ending_that_takes_too_long_is_written_in_the_background() {
    let plan = FaultPlan::default();
    let gateway = gateway(&plan).await;
    let permit = reserved(&gateway).await;
    let lease_ends = permit.reservation().lease_ends.at();
    let permit = permit.dispatch(LEASE, lease_ends);
    plan.then([Fault::Refused; 12]);
    assert_eq!(permit.finish(completed()).await, WriteResult::Pending);
    let state = final_state(&gateway).await.expect("a record");
    assert!(matches!(state, State::Completed { .. }), "{state:?}");
}

/// The future that waits for the write can be dropped, for example by the drain deadline.
#[tokio::test(start_paused = true)]
async fn an_ending_is_written_also_when_nobody_waits_for_it_any_more() {
    for drains in [false, true] {
        let plan = FaultPlan::default();
        let gateway = gateway(&plan).await;
        let permit = reserved(&gateway).await;
        let lease_ends = permit.reservation().lease_ends.at();
        let permit = permit.dispatch(LEASE, lease_ends);
        plan.then([Fault::Refused]);
        let moment = Duration::from_millis(1);
        let result = tokio::time::timeout(moment, permit.finish(completed())).await;
        assert!(result.is_err(), "the store has refused it, and is to be asked again");
        if drains {
            gateway.drain_over.cancel();
        }
        let state = final_state(&gateway).await.expect("a record");
        assert!(matches!(state, State::Completed { .. }), "{state:?}");
    }
}

/// A reserve command was sent twice, and the first copy arrives after the release. Nothing executes
/// under it, so it must not block the key.
#[tokio::test(start_paused = true)]
async fn a_copy_that_lands_after_the_release_is_taken_back() {
    let gateway = gateway(&FaultPlan::default()).await;
    let permit = reserved_after(&gateway, true).await;
    permit.release().await;
    let late = gateway.store.reserve(&IDENTITY, reserve(), None).await.expect("a verdict");
    assert!(matches!(late, ReserveVerdict::Proceed { .. }), "{late:?}");
    assert_eq!(final_state(&gateway).await, None);
}

/// The release is repeated with backoff, but a drain does not wait for the next repetition.
#[tokio::test(start_paused = true)]
async fn a_drain_does_not_wait_for_a_late_copy() {
    let gateway = gateway(&FaultPlan::default()).await;
    reserved_after(&gateway, true).await.release().await;
    tokio::time::sleep(LEASE / 2).await;
    let late = gateway.store.reserve(&IDENTITY, reserve(), None).await.expect("a verdict");
    assert!(matches!(late, ReserveVerdict::Proceed { .. }), "{late:?}");
    let begun = Instant::now();
    gateway.start_draining();
    assert_eq!(final_state(&gateway).await, None, "it is taken back once more");
    assert!(begun.elapsed() < Duration::from_secs(1), "{:?}", begun.elapsed());
}

/// A permit whose dispatch was refused has sent nothing, so its records are released.
#[tokio::test(start_paused = true)]
async fn a_reservation_called_lost_is_given_back() {
    let gateway = gateway(&FaultPlan::default()).await;
    reserved(&gateway).await.release().await;
    assert_eq!(final_state(&gateway).await, None);
}

/// A key that never ran must not stay blocked by a lost release.
#[tokio::test(start_paused = true)]
async fn a_release_is_sent_again_until_the_store_takes_it() {
    let plan = FaultPlan::default();
    let gateway = gateway(&plan).await;
    let permit = reserved(&gateway).await;
    plan.then([Fault::LostBefore, Fault::Refused]);
    permit.release().await;
    assert_eq!(final_state(&gateway).await, None);
}

/// The timeout may be shorter than the time to the first renewal, or many leases long.
#[tokio::test(start_paused = true)]
async fn the_timeout_of_a_call_ends_on_time_and_renews_the_lease_until_then() {
    for (timeout, is_renewed) in [(LEASE / 10, false), (LEASE / 2, true), (LEASE * 5, true)] {
        let gateway = gateway(&FaultPlan::default()).await;
        let permit = reserved(&gateway).await;
        let began = Instant::now();
        let lease_ends = permit.reservation().lease_ends.at();
        let permit = permit.dispatch(LEASE, lease_ends);
        permit.renewing_timeout(Instant::now(), timeout).await;
        assert_eq!(began.elapsed(), timeout);
        assert_eq!(permit.reservation().lease_ends.at() > lease_ends, is_renewed, "{timeout:?}");
        assert!(!permit.reservation().lease_ends.is_over(), "{timeout:?}");
        assert_eq!(permit.finish(completed()).await, WriteResult::Stored);
    }
}

/// With `Delayed`, the call ends while the record is being restored.
#[tokio::test(start_paused = true)]
async fn a_renewal_reports_a_lost_record_even_if_it_is_cancelled_or_gets_no_reply() {
    let mut not_reported_once = Vec::new();
    for fault in [Fault::None, Fault::Refused, Fault::LostAfter, Fault::Delayed(LEASE)] {
        let plan = FaultPlan::default();
        let gateway = gateway(&plan).await;
        let permit = reserved(&gateway).await.dispatch(LEASE, Instant::now() + LEASE);
        let loss = Release { owner: OWNER, fence: None };
        gateway.store.release(&IDENTITY, loss).await.expect("removed");
        plan.then([Fault::None, fault]);
        permit.renewing_timeout(Instant::now(), LEASE).await;
        assert_eq!(permit.finish(completed()).await, WriteResult::Stored, "{fault:?}");
        if !violations(&gateway, "reasserted") {
            not_reported_once.push(fault);
        }
    }
    assert_eq!(not_reported_once, []);
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_renewal_does_not_report_a_freed_key_as_lost() {
    for fault in [Fault::LostAfter, Fault::Delayed(LEASE)] {
        let plan = FaultPlan::default();
        let gateway = gateway(&plan).await;
        let mut permit = reserved(&gateway).await.dispatch(LEASE, Instant::now() + LEASE);
        let record = gateway.store.peek(&IDENTITY).await.expect("a look").expect("a record");
        let removal = Release { owner: OWNER, fence: None };
        gateway.store.release(&IDENTITY, removal).await.expect("freed");
        intervention::note_removal(&gateway.store, &IDENTITY, &record, record.reserved_at).await;
        permit.begin_stream();
        plan.then([Fault::None, fault]);
        permit.renewing_timeout(Instant::now(), LEASE).await;
        assert_eq!(permit.finish(completed()).await, WriteResult::Stored, "{fault:?}");
        assert!(!violations(&gateway, "reasserted"), "{fault:?}");
    }
}

/// Stores an ending whose reply is lost, and lets `act` change the record before the write is repeated.
async fn with_lost_reply(ending: Ending, act: Evidence) -> Arc<Gateway> {
    let plan = FaultPlan::default();
    let gateway = gateway(&plan).await;
    let permit = reserved(&gateway).await.dispatch(LEASE, Instant::now() + LEASE);
    plan.then([Fault::LostAfter]);
    let acting = async {
        tokio::time::sleep(BACKOFF.delay() / 2).await;
        let record = gateway.store.peek(&IDENTITY).await.expect("a look").expect("a record");
        let execution = Execution::of(&record, SentKey::NoLabel);
        let event =
            evidence::free(&act, execution.fence, &execution, &Rules::default()).expect("no doubt");
        gateway.store.resolve(&IDENTITY, event).await.expect("resolved");
        intervention::note_removal(&gateway.store, &IDENTITY, &record, record.reserved_at).await;
    };
    tokio::join!(permit.finish(ending), acting);
    gateway
}

#[tokio::test(start_paused = true)]
async fn a_repeated_ending_does_not_bring_back_a_removed_record() {
    let unknown = Ending::Unknown { reason: UnknownReason::ConnectionLost, response: None };
    for (ending, act) in [(unknown, Evidence::Operator), (completed(), Evidence::OperatorForgets)] {
        let gateway = with_lost_reply(ending, act).await;
        assert_eq!(final_state(&gateway).await, None);
        assert!(!violations(&gateway, "restored"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_was_not_executed_is_no_double_execution_after_its_lease() {
    let gateway = gateway(&FaultPlan::default()).await;
    let permit = reserved(&gateway).await.dispatch(LEASE, Instant::now());
    gateway.store.release(&IDENTITY, Release { owner: OWNER, fence: None }).await.expect("freed");
    let other = Reserve { owner: OwnerToken([2; 16]), ..reserve() };
    gateway.store.reserve(&IDENTITY, other, None).await.expect("taken over");
    permit.release().await;
    assert!(final_state(&gateway).await.is_some());
    assert!(!violations(&gateway, "superseded"));
}

#[tokio::test(start_paused = true)]
async fn a_freed_key_whose_stream_has_begun_is_held_again() {
    let gateway = gateway(&FaultPlan::default()).await;
    let mut permit = reserved(&gateway).await.dispatch(LEASE, Instant::now());
    let record = gateway.store.peek(&IDENTITY).await.expect("a look").expect("a record");
    gateway.store.release(&IDENTITY, Release { owner: OWNER, fence: None }).await.expect("freed");
    intervention::note_removal(&gateway.store, &IDENTITY, &record, record.reserved_at).await;
    permit.begin_stream();
    permit.finish(Ending::Unknown { reason: UnknownReason::BrokenAnswer, response: None }).await;
    assert!(matches!(final_state(&gateway).await, Some(State::Unknown { .. })));
    assert!(!violations(&gateway, "restored"));
}

/// The erasure comes after the owner has looked for its note.
#[tokio::test(start_paused = true)]
async fn a_response_that_passes_an_erasure_is_erased_by_its_owner() {
    let gateway = gateway(&FaultPlan::default()).await;
    let permit = reserved(&gateway).await.dispatch(LEASE, Instant::now() + LEASE);
    let fence = permit.reservation().fence().expect("a fence");
    permit.finish(completed()).await;
    intervention::note_erasure(&gateway.store, &IDENTITY, fence).await.expect("noted");
    intervention::erase_if_noted(&gateway.store, &IDENTITY, fence).await.expect("erased");
    assert!(matches!(final_state(&gateway).await, Some(State::Tombstone { status: 201, .. })));
}
