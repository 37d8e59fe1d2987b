//! Reserving two records against a store with injected faults: all or none, and nothing is left
//! behind.

use std::sync::Arc;

use http::{HeaderValue, Request};
use oncegate_core::{
    Claim, Ending, Fingerprint, Finish, Identity, Key, OwnerToken, Phases, Record, Release,
    Reserve, State, StoredResponse, TombstoneReason, UnknownReason as Reason,
};
use oncegate_plugin_host as plugin_host;
use oncegate_store::{Fault, FaultPlan};

use super::*;
use crate::base::outcome::Outcome;
use crate::exchange::derive;
use crate::exchange::execution::permit::tests::{gateway, gateway_of, policy};
use crate::exchange::execution::permit::{Reserved, WriteResult};
use crate::exchange::execution::stage::Buffered;
use crate::exchange::gateway::Gateway;
use crate::exchange::keys::lookup::{Access, Plan, Role};
use crate::exchange::request::telemetry::Telemetry;
use crate::records::mark::{self, Mark, Stage};

const OLD: Identity = Identity([1; 32]);
const NEW: Identity = Identity([2; 32]);
const FINGERPRINT: Fingerprint = Fingerprint { version: 1, digest: [3; 32] };
const OTHER: Fingerprint = Fingerprint { version: 1, digest: [4; 32] };
const RETENTION: Duration = Duration::from_secs(3600);

fn planned(identity: Identity) -> PlannedRecord {
    PlannedRecord {
        identity,
        fingerprint: FINGERPRINT,
        access: Access::Owner,
        role: Role::Own,
        is_derived: false,
        is_by_content: false,
        is_old_scope: false,
        refuse_for: Duration::ZERO,
        had_other_key: false,
        superseded: None,
        is_by_other_caller: false,
        is_of_all_guests: false,
        is_of_user: false,
        is_of_account: false,
        has_tenant_or_guest: false,
        has_optional_scope: false,
        scope: [0; 16],
        retention: RETENTION,
    }
}

fn single(planned: PlannedRecord) -> Plan {
    let plan = Plan::single(Key::parse("key").expect("a key"), false, planned);
    Plan { fingerprints: Vec::new().into(), ..plan }
}

fn both() -> Plan {
    Plan { before: vec![planned(OLD)], ..single(planned(NEW)) }
}

/// An empty request on the first route.
pub(in crate::exchange) fn buffered(gateway: &Arc<Gateway>) -> Buffered {
    let generation = gateway.generation.load_full();
    let route = Arc::clone(&generation.policy.routes[0]);
    let (parts, ()) = Request::post("/pay").body(()).expect("a request").into_parts();
    let telemetry = Arc::new(Telemetry::new(None));
    let context =
        Context::new(Arc::clone(gateway), generation, route, telemetry, Default::default());
    let view = Arc::new(plugin_host::Request::default());
    Buffered { context, parts: Box::new(parts), view, caller: Default::default(), capture: None }
}

fn keyed(gateway: &Arc<Gateway>, plan: Plan) -> Box<Keyed> {
    Box::new(Keyed { buffered: buffered(gateway), plan, deliveries: None, watched: None })
}

/// Here a record's response is a refusal of the permit too.
async fn reserve(keyed: Box<Keyed>) -> Result<Granted, Exit> {
    match super::reserve(keyed).await? {
        Decided::Execute(granted) => Ok(granted),
        Decided::Answered(reply) => Err(Exit::Refused(reply)),
    }
}

/// The outcome of a reservation that must be refused.
async fn refused(gateway: &Arc<Gateway>, plan: Plan) -> Outcome {
    match reserve(keyed(gateway, plan)).await {
        Ok(granted) => {
            granted.permit.release().await;
            panic!("granted")
        }
        Err(Exit::Refused(reply)) => reply.outcome,
        Err(Exit::Unprotected(..) | Exit::Streamed(..) | Exit::WithoutStore(_)) => {
            panic!("forwarded")
        }
    }
}

/// The old and the new record after all background tasks have ended.
async fn final_records(gateway: &Gateway) -> [Option<Record>; 2] {
    gateway.tasks.close();
    gateway.tasks.wait().await;
    assert_eq!(gateway.metrics.reservations_held.get(), 0, "no permit is left");
    records(gateway).await
}

async fn records(gateway: &Gateway) -> [Option<Record>; 2] {
    let old = gateway.store.peek(&OLD).await.expect("a look");
    [old, gateway.store.peek(&NEW).await.expect("a look")]
}

/// Writes another owner's reservation, and its ending if there is one.
async fn foreign_record(gateway: &Gateway, identity: Identity, ending: Option<Ending>) {
    foreign_record_with(gateway, identity, FINGERPRINT, ending).await;
}

async fn foreign_record_with(
    gateway: &Gateway,
    identity: Identity,
    fingerprint: Fingerprint,
    ending: Option<Ending>,
) {
    let owner = OwnerToken([9; 16]);
    let event = Reserve {
        owner,
        fingerprint,
        phases: Phases::One,
        lease: RETENTION,
        retention: RETENTION,
        refuse_for: Duration::ZERO,
        on_unknown: oncegate_core::OnUnknown::Hold,
    };
    let verdict = gateway.store.reserve(&identity, event, None).await.expect("a verdict");
    let ReserveVerdict::Proceed { fence, .. } = verdict else { panic!("{verdict:?}") };
    let Some(ending) = ending else { return };
    let claim = Claim { owner, fence };
    let event =
        Finish { claim, fingerprint, ending, retention: RETENTION, refuse_for: Duration::ZERO };
    gateway.store.finish(&identity, event).await.expect("stored");
}

fn completed() -> Ending {
    Ending::Completed(Arc::new(StoredResponse {
        status: 201,
        headers: Vec::new(),
        body: b"ok".to_vec(),
    }))
}

fn unknown() -> Ending {
    Ending::Unknown { reason: Reason::UpstreamTimeout, response: None }
}

fn tombstone() -> Ending {
    Ending::Tombstone { status: 201, reason: TombstoneReason::ToldNotTo }
}

/// Whichever command fails, and in whatever way, the client gets a store error.
#[tokio::test(start_paused = true)]
async fn fault_l3_a_store_that_fails_at_either_reservation_leaves_no_key_behind() {
    for position in 0..2 {
        for fault in [Fault::Refused, Fault::LostBefore, Fault::LostAfter] {
            let plan = FaultPlan::of(std::iter::repeat_n(Fault::None, position));
            // Enough faults for all retries, and for the first releases.
            plan.then([fault; 20]);
            let gateway = gateway(&plan).await;
            let outcome = refused(&gateway, both()).await;
            assert_eq!(outcome, Outcome::StoreError, "{position} {fault:?}");
            assert_eq!(final_records(&gateway).await, [None, None], "{position} {fault:?}");
        }
    }
}

/// The reservation is written, its reply is lost, and the store is then away for several leases.
#[tokio::test(start_paused = true)]
async fn a_key_whose_request_was_never_sent_is_freed_after_a_long_outage() {
    let plan = FaultPlan::of([Fault::LostAfter]);
    plan.then([Fault::Refused; 100]);
    let gateway = gateway(&plan).await;
    assert_eq!(refused(&gateway, single(planned(NEW))).await, Outcome::StoreError);
    assert_eq!(final_records(&gateway).await, [None, None]);
}

async fn put_mark(gateway: &Gateway, stage: Stage) {
    let text = Mark { stage, ..Mark::default() }.to_bytes();
    gateway.store.put_metadata(&mark::name(0), text, RETENTION).await.expect("marked");
}

#[tokio::test(start_paused = true)]
async fn a_failure_of_a_marked_store_forwards_nothing() {
    let mut loaded = policy();
    let plan = FaultPlan::default();
    loaded.policy.plugins.clear();
    // A policy shares its routes with its index, so this one comes from a policy that is dropped.
    loaded.policy.routes = policy().policy.routes;
    let route = Arc::get_mut(&mut loaded.policy.routes[0]).expect("not shared");
    route.guard.as_mut().expect("guarded").on_store_error = OnStoreError::Forward;
    let gateway = gateway_of(loaded, &plan).await;
    foreign_record(&gateway, NEW, Some(completed())).await;
    plan.then([Fault::Refused; 2]);
    let unmarked = reserve(keyed(&gateway, single(planned(NEW)))).await;
    assert!(matches!(unmarked, Err(Exit::WithoutStore(_))));

    put_mark(&gateway, Stage::Moving).await;
    gateway.store.read_mark().await.expect("read");
    assert_eq!(refused(&gateway, single(planned(NEW))).await, Outcome::StoreError);
}

/// A reservation would be delayed until the move has overwritten it and opened the target.
#[tokio::test(start_paused = true)]
async fn without_a_recent_read_of_the_mark_nothing_is_reserved_on_a_closed_target() {
    for has_read in [false, true] {
        let gateway = gateway(&FaultPlan::of([Fault::Delayed(RETENTION)])).await;
        if has_read {
            gateway.store.read_mark().await.expect("read");
            tokio::time::sleep(mark::LEASE).await;
        }
        put_mark(&gateway, Stage::Copy).await;
        let refusal = tokio::time::timeout(mark::LEASE, refused(&gateway, both())).await;
        assert_eq!(refusal.expect("no reservation is sent"), Outcome::StoreError);
    }
}

/// The gateway stalls after its first reservation, and a whole move into its store passes meanwhile.
#[tokio::test(start_paused = true)]
async fn a_reservation_that_a_move_has_overwritten_during_a_stall_is_not_acted_on() {
    for is_overwritten in [true, false] {
        let gateway = gateway(&FaultPlan::of([Fault::None, Fault::Delayed(mark::LEASE * 2)])).await;
        gateway.store.read_mark().await.expect("read");
        let last_pass = async {
            tokio::time::sleep(mark::LEASE).await;
            let owner =
                gateway.store.peek(&OLD).await.expect("read").expect("reserved").claim.owner;
            if is_overwritten {
                gateway.store.release(&OLD, Release { owner, fence: None }).await.expect("removed");
                foreign_record(&gateway, OLD, Some(completed())).await;
            }
        };
        match tokio::join!(reserve(keyed(&gateway, both())), last_pass).0 {
            Ok(granted) => {
                granted.permit.release().await;
                assert!(!is_overwritten, "granted");
            }
            Err(Exit::Refused(reply)) => {
                assert!(is_overwritten && reply.outcome == Outcome::StoreError);
            }
            Err(Exit::Unprotected(..) | Exit::Streamed(..) | Exit::WithoutStore(_)) => {
                panic!("forwarded")
            }
        }
    }
}

/// The future is dropped while it waits for the store.
#[tokio::test(start_paused = true)]
async fn fault_l3_a_drop_between_the_two_reservations_leaves_no_key_behind() {
    for position in 0..2 {
        let plan = FaultPlan::of(std::iter::repeat_n(Fault::None, position));
        plan.then([Fault::Delayed(Duration::from_secs(10))]);
        let gateway = gateway(&plan).await;
        let asking = reserve(keyed(&gateway, both()));
        let dropped = tokio::time::timeout(Duration::from_secs(1), asking).await;
        assert!(dropped.is_err(), "it still asks");
        assert_eq!(final_records(&gateway).await, [None, None], "{position}");
    }
}

/// The other record is released again.
#[tokio::test(start_paused = true)]
async fn a_record_at_either_identity_is_the_response() {
    for at in [OLD, NEW] {
        for (ending, expected) in [
            (None, Outcome::InProgress),
            (Some(completed()), Outcome::Replayed),
            (Some(tombstone()), Outcome::Tombstone),
            (Some(unknown()), Outcome::Unknown),
        ] {
            let gateway = gateway(&FaultPlan::default()).await;
            foreign_record(&gateway, at, ending).await;
            assert_eq!(refused(&gateway, both()).await, expected);
            let records = final_records(&gateway).await;
            assert_eq!(records.map(|record| record.is_some()), [at == OLD, at == NEW]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_mismatch_at_either_identity_is_a_mismatch() {
    for at in [OLD, NEW] {
        let gateway = gateway(&FaultPlan::default()).await;
        foreign_record(&gateway, at, Some(completed())).await;
        let mut plan = both();
        let differing = if at == OLD { &mut plan.before[0] } else { &mut plan.primary };
        differing.fingerprint = OTHER;
        assert_eq!(refused(&gateway, plan).await, Outcome::Mismatch);
    }
}

/// The old record is unknown, but the new one has a response.
#[tokio::test(start_paused = true)]
async fn a_stored_response_is_found_behind_an_unknown_end() {
    for (first, second, expected) in [
        (unknown(), completed(), Outcome::Replayed),
        (unknown(), tombstone(), Outcome::Tombstone),
        (unknown(), unknown(), Outcome::Unknown),
        (completed(), unknown(), Outcome::Replayed),
    ] {
        let gateway = gateway(&FaultPlan::default()).await;
        foreign_record(&gateway, OLD, Some(first)).await;
        foreign_record(&gateway, NEW, Some(second)).await;
        assert_eq!(refused(&gateway, both()).await, expected);
    }
}

/// An operator has resolved only the second record of a webhook that nobody verifies.
#[tokio::test(start_paused = true)]
async fn a_redelivery_finds_its_status_behind_an_unknown_end() {
    let of_sender = |identity| PlannedRecord { access: Access::Sender, ..planned(identity) };
    let plan = Plan { before: vec![of_sender(OLD)], ..single(of_sender(NEW)) };
    let gateway = gateway(&FaultPlan::default()).await;
    foreign_record(&gateway, OLD, Some(unknown())).await;
    foreign_record(&gateway, NEW, Some(completed())).await;

    assert_eq!(refused(&gateway, plan).await, Outcome::Replayed);
}

/// A third fingerprint is a mismatch.
#[tokio::test(start_paused = true)]
async fn one_record_fits_either_fingerprint() {
    let third = Fingerprint { version: 1, digest: [5; 32] };
    let either = |fingerprint, or| Plan {
        fingerprints: vec![(NEW, or), (OLD, FINGERPRINT)].into(),
        ..single(PlannedRecord { fingerprint, ..planned(NEW) })
    };
    for (written, or, expected) in [
        (FINGERPRINT, OTHER, Outcome::Replayed),
        (OTHER, FINGERPRINT, Outcome::Replayed),
        (OTHER, third, Outcome::Mismatch),
    ] {
        let gateway = gateway(&FaultPlan::default()).await;
        foreign_record(&gateway, NEW, Some(completed())).await;
        assert_eq!(refused(&gateway, either(written, or)).await, expected);
    }
    let gateway = gateway(&FaultPlan::default()).await;
    let granted = reserve(keyed(&gateway, either(OTHER, third))).await;
    granted.map_err(|_| "refused").expect("granted").permit.release().await;
    assert_eq!(final_records(&gateway).await, [None, None]);
}

async fn granted(gateway: &Arc<Gateway>) -> Reserved {
    let granted = reserve(keyed(gateway, both())).await;
    granted.map_err(|_| "refused").expect("granted").permit
}

/// Even if the store fails between the two writes.
#[tokio::test(start_paused = true)]
async fn fault_l3_an_ending_reaches_both_records() {
    for position in 0..3 {
        for faults in [0, 2, 12] {
            let plan = FaultPlan::default();
            let gateway = gateway(&plan).await;
            let permit = granted(&gateway).await;
            let lease_ends = permit.reservation().lease_ends.at();
            let permit = permit.dispatch(RETENTION, lease_ends);
            plan.then(std::iter::repeat_n(Fault::None, position));
            plan.then(std::iter::repeat_n(Fault::LostBefore, faults));
            let written = permit.finish(completed()).await;
            if faults < 12 || position == 2 {
                assert_eq!(written, WriteResult::Stored, "{position} {faults}");
            } else {
                assert_eq!(written, WriteResult::Pending, "{position} {faults}");
            }
            for record in final_records(&gateway).await {
                let state = record.expect("a record").state;
                assert!(matches!(state, State::Completed { .. }), "{position} {faults}: {state:?}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn fault_l3_a_release_reaches_both_records() {
    for position in 0..2 {
        let plan = FaultPlan::default();
        let gateway = gateway(&plan).await;
        let permit = granted(&gateway).await;
        assert!(records(&gateway).await.iter().all(Option::is_some), "both are held");
        plan.then(std::iter::repeat_n(Fault::None, position));
        plan.then([Fault::Refused; 3]);
        permit.release().await;
        assert_eq!(final_records(&gateway).await, [None, None], "{position}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_execution_without_an_ending_is_unknown_in_both_records() {
    let gateway = gateway(&FaultPlan::default()).await;
    let permit = granted(&gateway).await;
    let lease_ends = permit.reservation().lease_ends.at();
    drop(permit.dispatch(RETENTION, lease_ends));
    for record in final_records(&gateway).await {
        let state = record.expect("a record").state;
        assert!(matches!(state, State::Unknown { .. }), "{state:?}");
    }
}

/// On a two-phase route, both records must accept the dispatch.
#[tokio::test(start_paused = true)]
async fn a_dispatch_that_one_record_refuses_releases_the_other() {
    for lost in [OLD, NEW] {
        let gateway = gateway(&FaultPlan::default()).await;
        let mut permit = granted(&gateway).await;
        let claimed = *permit
            .reservation()
            .records
            .iter()
            .find(|claimed| claimed.identity == lost)
            .expect("it");
        let Claim { owner, fence } = claimed.claim;
        let give_back = Release { owner, fence: Some(fence) };
        gateway.store.release(&lost, give_back).await.expect("released");
        foreign_record(&gateway, lost, Some(completed())).await;
        let verdict = permit.announce(RETENTION).await.expect("a verdict");
        assert_eq!(verdict, oncegate_core::DispatchVerdict::Lost);
        permit.release().await;
        let records = final_records(&gateway).await;
        assert_eq!(records.map(|record| record.is_some()), [lost == OLD, lost == NEW]);
    }
}

/// Each attempt releases the record that it got. That must not wake its own wait.
#[tokio::test(start_paused = true)]
async fn a_waiter_is_not_woken_by_its_own_release() {
    let gateway = gateway(&FaultPlan::default()).await;
    foreign_record(&gateway, NEW, None).await;
    let started = Instant::now();
    let keyed = keyed(&gateway, both());
    let outcome = reserve_or_wait(&keyed, OnUnknown::Hold, Duration::from_secs(5)).await;
    let Ok(ReserveOutcome::Refused { verdict, identity }) = outcome else { panic!("granted") };
    assert!(matches!(verdict, ReserveVerdict::Busy { .. }), "{verdict:?}");
    assert_eq!(identity, NEW);
    assert_eq!(started.elapsed().as_secs(), 5, "it waited");
    let metrics = gateway.metrics.render(&[], &Default::default());
    let mut violations =
        metrics.lines().filter(|line| line.starts_with("oncegate_violations_total{"));
    assert!(violations.all(|line| line.ends_with(" 0")), "{metrics}");
}

#[tokio::test]
async fn a_decompressed_body_is_freed_after_derive() {
    /// `{}` as gzip.
    const BODY: &[u8] =
        b"\x1f\x8b\x08\x00\x00\x00\x00\x00\x02\x03\xab\xae\x05\x00\x43\xbf\xa6\xa3\x02\x00\x00\x00";
    let gateway = gateway_of(policy(), &FaultPlan::default()).await;
    let buffered = buffered(&gateway);
    let mut view = plugin_host::Request { body: BODY.into(), ..plugin_host::Request::default() };
    for (name, value) in
        [("idempotency-key", "k"), ("authorization", "a"), ("content-encoding", "gzip")]
    {
        view.headers.insert(name, HeaderValue::from_static(value));
    }
    let view = Arc::new(view);
    let _recording = gateway.recordings.begin(None);
    let capture = Some(buffered.context.start_capture(&view).expect("it is recorded"));
    let keyed = derive::derive(Buffered { view, capture, ..buffered }).await;
    let Ok(keyed) = keyed else { panic!("no key") };
    // A view caches its first decompression. A cached result would be returned even for this limit.
    assert!(keyed.buffered.view.decompressed(1).is_none());
    assert_eq!(keyed.buffered.body(), BODY);
}

/// The outcome of a duplicate while the store refuses its next command: `StoreError` if it was
/// asked.
async fn repeated(gateway: &Arc<Gateway>, plan: &FaultPlan, planned: PlannedRecord) -> Outcome {
    plan.then([Fault::Refused]);
    refused(gateway, single(planned)).await
}

/// A gateway whose store has a running operation.
async fn busy_gateway() -> (Arc<Gateway>, FaultPlan) {
    let plan = FaultPlan::default();
    let gateway = gateway(&plan).await;
    foreign_record(&gateway, NEW, None).await;
    (gateway, plan)
}

#[tokio::test(start_paused = true)]
async fn repeats_of_what_runs_here_ask_the_store_once_in_100_ms() {
    let (gateway, plan) = busy_gateway().await;
    let _calling = gateway.in_flight.begin(NEW, FINGERPRINT);
    assert_eq!(repeated(&gateway, &plan, planned(NEW)).await, Outcome::StoreError);
    assert_eq!(refused(&gateway, single(planned(NEW))).await, Outcome::InProgress);
    tokio::time::advance(Duration::from_millis(99)).await;
    assert_eq!(repeated(&gateway, &plan, planned(NEW)).await, Outcome::InProgress);
    tokio::time::advance(Duration::from_millis(1)).await;
    assert_eq!(repeated(&gateway, &plan, planned(NEW)).await, Outcome::StoreError);
}

#[tokio::test(start_paused = true)]
async fn a_repeat_of_what_runs_elsewhere_always_asks_the_store() {
    let (gateway, plan) = busy_gateway().await;
    assert_eq!(refused(&gateway, single(planned(NEW))).await, Outcome::InProgress);
    assert_eq!(repeated(&gateway, &plan, planned(NEW)).await, Outcome::StoreError);
}

#[tokio::test(start_paused = true)]
async fn another_request_and_a_repeat_after_the_call_ask_the_store() {
    let (gateway, plan) = busy_gateway().await;
    let calling = gateway.in_flight.begin(NEW, FINGERPRINT);
    assert_eq!(refused(&gateway, single(planned(NEW))).await, Outcome::InProgress);
    let other = PlannedRecord { fingerprint: OTHER, ..planned(NEW) };
    assert_eq!(refused(&gateway, single(other)).await, Outcome::Mismatch);
    drop(calling);
    assert_eq!(repeated(&gateway, &plan, planned(NEW)).await, Outcome::StoreError);
}

#[tokio::test(start_paused = true)]
async fn a_repeat_asks_the_store_when_the_lease_may_be_over() {
    let (gateway, plan) = busy_gateway().await;
    let _calling = gateway.in_flight.begin(NEW, FINGERPRINT);
    let lease_left = Duration::from_millis(5);
    let verdict = ReserveVerdict::Busy { running_for: RETENTION, lease_left };
    gateway.in_flight.remember(&NEW, &FINGERPRINT, &verdict, Instant::now());
    assert_eq!(repeated(&gateway, &plan, planned(NEW)).await, Outcome::InProgress);
    tokio::time::advance(lease_left).await;
    assert_eq!(repeated(&gateway, &plan, planned(NEW)).await, Outcome::StoreError);
}
