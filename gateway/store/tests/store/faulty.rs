//! The conformance clauses on `FaultyStore` without faults, and the effect of each fault.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use oncegate_core::*;
use oncegate_store::conformance::Subject;
use oncegate_store::{
    Certainty, Clock, Fault, FaultPlan, FaultyStore, MemoryStore, ScanFilter, Store,
};

use crate::support;
use crate::support::calls::{finish, id, proceed, replayed, reserve};

struct Wrapped {
    store: FaultyStore,
    inner: Arc<MemoryStore>,
    clock: Clock,
}

fn wrapped(plan: FaultPlan) -> Wrapped {
    let clock = support::clock();
    let inner = Arc::new(MemoryStore::new(clock.clone()));
    Wrapped { store: FaultyStore::new(inner.clone(), plan), inner, clock }
}

impl Subject for Wrapped {
    fn store(&self) -> &dyn Store {
        &self.store
    }

    fn pass(&self, span: Duration) {
        self.clock.pass(span);
    }

    fn plant<'a>(&'a self, id: &'a Identity, bytes: &'a [u8]) -> BoxFuture<'a, ()> {
        async move { self.inner.plant(id, bytes) }.boxed()
    }
}

async fn subject() -> Wrapped {
    wrapped(FaultPlan::default())
}

oncegate_store::conformance!(subject);

#[tokio::test]
async fn each_fault_reports_the_right_certainty() {
    for (fault, certainty, applied) in [
        (Fault::Refused, Certainty::NotApplied, false),
        (Fault::LostBefore, Certainty::MaybeApplied, false),
        (Fault::LostAfter, Certainty::MaybeApplied, true),
    ] {
        let store = wrapped(FaultPlan::of([fault])).store;
        let error = store.reserve(&id(1), reserve(1), None).await.expect_err("a planned fault");
        assert_eq!(error.certainty(), certainty, "{fault:?}");
        let record = store.peek(&id(1)).await.expect("peeking is never disturbed");
        assert_eq!(record.is_some(), applied, "{fault:?}");
    }
}

#[tokio::test]
async fn a_call_whose_response_was_lost_may_be_sent_again() {
    let plan = FaultPlan::of([Fault::LostAfter]);
    let store = wrapped(plan.clone()).store;
    store.reserve(&id(1), reserve(1), None).await.expect_err("its answer is lost");
    let claim = proceed(&store, &id(1), 1).await;
    plan.then([Fault::LostAfter, Fault::LostBefore]);
    for _ in 0..2 {
        store.finish(&id(1), finish(claim, b"done")).await.expect_err("its answer is lost");
    }
    let result = store.finish(&id(1), finish(claim, b"done")).await.expect("no fault is left");
    assert_eq!(result, FinishVerdict::Stored);
    assert_eq!(replayed(&store, &id(1)).await, b"done");
}

#[tokio::test(start_paused = true)]
async fn a_delayed_call_goes_through_late() {
    let late = Duration::from_secs(3);
    let store = wrapped(FaultPlan::of([Fault::Delayed(late)])).store;
    let start = tokio::time::Instant::now();
    proceed(&store, &id(1), 1).await;
    assert_eq!(start.elapsed(), late);
}

#[tokio::test]
async fn a_listing_continues_from_its_cursor() {
    let inner = support::Embedded::new(support::clock()).await;
    let store = FaultyStore::new(inner.store.clone(), FaultPlan::default());
    for n in 0..3 {
        proceed(&store, &id(n), 1).await;
    }
    let first = store.list(None, 2, ScanFilter::All).await.expect("a listing");
    let cursor = first.next.expect("one record is left");
    let rest = store.list(Some(&cursor), 2, ScanFilter::All).await.expect("a listing");
    let ids: Vec<Identity> = first.records.iter().chain(&rest.records).map(|(id, _)| *id).collect();
    assert_eq!(ids, [id(0), id(1), id(2)]);
}
