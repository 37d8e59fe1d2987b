//! Conformance tests for clauses S24 to S26 of the store contract: labels, compare-and-swap of metadata, and erasing.
//!
//! A *label* is data that a store keeps beside a record, so that operators can trace its request. The clauses are
//! in the crate documentation, and helpers such as `reserve` and `id` are in the parent module.

use super::*;
use crate::Label;

fn label(n: u8) -> Label {
    Label { digests: vec![n, 0, 0xff], secret: vec![b'\n', n] }
}

fn without_secret(n: u8) -> Label {
    Label { secret: Vec::new(), ..label(n) }
}

/// Ends an execution with an unknown outcome.
fn lost(claim: Claim, response: Option<StoredResponse>) -> Finish {
    ending(claim, Ending::Unknown { reason: UnknownReason::AmbiguousStatus, response })
}

impl Unwrapped<'_> {
    /// Reserves with the label that has the owner's number.
    async fn labelled(&self, id: &Identity, event: Reserve) -> Claim {
        let owner = event.owner;
        let verdict = self.0.reserve(id, event, Some(label(owner.0[0]))).await;
        let Ok(ReserveVerdict::Proceed { fence, .. }) = verdict else {
            panic!("expected to proceed: {verdict:?}");
        };
        Claim { owner, fence }
    }

    /// Reads the label as owner `n`.
    async fn label(&self, id: &Identity, n: u8) -> Option<Label> {
        self.0.label(id, owner(n)).await.unwrap_or_else(|error| panic!("label: {error:?}"))
    }

    /// Erases the response. A completed record gets the status 201 and the digests of `label(9)`.
    async fn erase(&self, id: &Identity, fence: Fence) -> bool {
        let erased = self.0.erase(id, fence, 201, label(9).digests).await;
        erased.unwrap_or_else(|error| panic!("erase: {error:?}"))
    }
}

/// S24: who writes a label, and who reads it.
pub async fn s24_a_label_belongs_to_its_reservation(subject: &dyn Subject) {
    let store = unwrapped(subject);
    let id = id(1);
    assert_eq!(store.label(&id, 1).await, None);
    let first = store.labelled(&id, reserve(1)).await;
    assert_eq!(store.labelled(&id, reserve(1)).await, first);
    let refused = subject.store().reserve(&id, reserve(2), Some(label(2))).await;
    assert!(matches!(refused, Ok(ReserveVerdict::Busy { .. })), "{refused:?}");
    assert_eq!((store.label(&id, 1).await, store.label(&id, 2).await), (Some(label(1)), None));
    assert_eq!(store.list(10, ScanFilter::All).await.len(), 1, "a label is no record");

    subject.pass(LEASE);
    store.labelled(&id, retrying(2)).await;
    assert_eq!((store.label(&id, 1).await, store.label(&id, 2).await), (None, Some(label(2))));
    subject.pass(LEASE);
    let (third, _) = store.proceed(&id, retrying(3)).await;
    assert_eq!((store.label(&id, 2).await, store.label(&id, 3).await), (None, None));

    store.release(&id, release(third)).await;
    let fourth = store.labelled(&id, reserve(4)).await;
    store.release(&id, release(fourth)).await;
    store.proceed(&id, reserve(4)).await;
    assert_eq!(store.label(&id, 4).await, None, "a release removes the label");
}

/// S24: the label stays through renewals and an unknown outcome, until the record expires.
pub async fn s24_a_label_lives_as_long_as_its_record(subject: &dyn Subject) {
    let store = unwrapped(subject);
    let refusing = Reserve { refuse_for: REFUSE_FOR, ..two_phase(1) };
    let claim = store.labelled(&id(1), refusing).await;
    store.dispatch(&id(1), dispatch(claim)).await;
    subject.pass(LEASE - TICK);
    store.renew(&id(1), renew(claim)).await;
    subject.pass(RETENTION);
    assert_eq!(store.reserve(&id(1), reserve(2)).await, lease_over());
    subject.pass(LEASE - TICK);
    store.finish(&id(1), Finish { refuse_for: REFUSE_FOR, ..lost(claim, None) }).await;
    subject.pass(RETENTION - TICK);
    assert_eq!(store.label(&id(1), 1).await, Some(label(1)));
    subject.pass(TICK);
    assert_eq!(store.label(&id(1), 1).await, None, "a marker has no label");

    store.labelled(&id(2), reserve(1)).await;
    subject.plant(&id(2), b"unreadable").await;
    assert_eq!(store.label(&id(2), 1).await, None);
}

/// S24: what each ending and each resolution leaves of a label.
pub async fn s24_a_known_outcome_removes_the_secret(subject: &dyn Subject) {
    let store = unwrapped(subject);
    let tombstone = Ending::Tombstone { status: 200, reason: TombstoneReason::TooLarge };
    let endings =
        [(Ending::Completed(response(1).into()), None), (tombstone, Some(without_secret(1)))];
    for (n, (end, left)) in (1..).zip(endings) {
        let claim = store.labelled(&id(n), reserve(1)).await;
        store.finish(&id(n), ending(claim, end)).await;
        assert_eq!(store.label(&id(n), 1).await, left, "ending {n}");
    }
    let resolutions = [
        (Resolution::Done(response(1)), None),
        (Resolution::DoneNotKept { status: 200 }, Some(without_secret(1))),
        (Resolution::NeverHappened, None),
    ];
    for (n, (resolution, left)) in (3..).zip(resolutions) {
        let claim = store.labelled(&id(n), reserve(1)).await;
        store.finish(&id(n), lost(claim, None)).await;
        assert_eq!(store.resolve(&id(n), resolve(resolution)).await, ResolveVerdict::Resolved);
        assert_eq!(store.label(&id(n), 1).await, left, "resolution {n}");
    }
}

/// S25.
pub async fn s25_one_of_many_swaps_succeeds(subject: &dyn Subject) {
    let store = subject.store();
    let swap = async |expected: Option<Vec<u8>>, new: Option<Vec<u8>>| {
        store.swap_metadata("lock", expected, new, RETENTION).await.expect("an answer")
    };
    let read = async || store.metadata("lock").await.expect("looked");
    assert!(!swap(Some(Vec::new()), Some(vec![1])).await, "no value is not an empty value");
    let mut current = None;
    for round in 0..2u8 {
        let values: Vec<Vec<u8>> = (0..20).map(|number| vec![round, number, 0, 0xff]).collect();
        let swaps = values.iter().map(|value| swap(current.clone(), Some(value.clone())));
        let swapped = join_all(swaps.collect::<Vec<_>>()).await;
        let winners: Vec<_> = values.into_iter().zip(swapped).filter(|(_, won)| *won).collect();
        current = read().await;
        assert_eq!(winners, [(current.clone().expect("a value"), true)]);
    }
    assert!(swap(current, Some(Vec::new())).await);
    assert_eq!(read().await, Some(Vec::new()));
    assert!(!swap(None, None).await, "an empty value is a value");
    assert!(swap(Some(Vec::new()), None).await);
    assert_eq!(read().await, None);
    assert!(swap(None, None).await);
}

/// S26, for a completed record.
pub async fn s26_an_erased_operation_stays_done(subject: &dyn Subject) {
    let store = unwrapped(subject);
    let id = id(1);
    assert!(!store.erase(&id, Fence(1)).await);
    let claim = store.labelled(&id, with_refusal(1)).await;
    assert!(!store.erase(&id, claim.fence).await, "it is running");
    assert_eq!(store.label(&id, 1).await, Some(label(1)));
    let completed = Finish { refuse_for: REFUSE_FOR, ..done(claim, response(1)) };
    store.finish(&id, completed.clone()).await;
    let before = store.peek(&id).await.expect("a record");
    let State::Completed { at, .. } = before.state else { panic!("{before:?}") };

    subject.pass(LEASE);
    assert!(!store.erase(&id, Fence(claim.fence.0 + 1)).await, "another reservation");
    assert!(store.erase(&id, claim.fence).await);
    assert!(!store.erase(&id, claim.fence).await, "nothing is left");
    assert_eq!(store.finish(&id, completed).await, FinishVerdict::Stored, "a late repetition");
    let state = State::Tombstone { at, status: 201, reason: TombstoneReason::ToldNotTo };
    assert_eq!(store.peek(&id).await, Some(Record { state, ..before }));
    assert_eq!(store.label(&id, 1).await, Some(without_secret(9)));
    let verdict = store.reserve(&id, retrying(2)).await;
    assert!(matches!(verdict, ReserveVerdict::NotKept { status: 201, .. }), "{verdict:?}");
    subject.pass(RETENTION);
    assert!(!store.erase(&id, claim.fence).await);
    assert!(matches!(store.reserve(&id, reserve(2)).await, ReserveVerdict::Expired { .. }));
}

/// S26, for unknown outcomes: with a response, without one, and abandoned.
pub async fn s26_an_erased_unknown_outcome_stays_unknown(subject: &dyn Subject) {
    let store = unwrapped(subject);
    for (n, end) in (1..).zip([Some(Some(response(1))), Some(None), None]) {
        let claim = store.labelled(&id(n), reserve(1)).await;
        if let Some(response) = end {
            store.finish(&id(n), lost(claim, response)).await;
        }
        subject.pass(LEASE);
        let mut expected = store.peek(&id(n)).await.expect("a record");
        if let State::Unknown { response, .. } = &mut expected.state {
            *response = None;
        }
        assert!(store.erase(&id(n), claim.fence).await, "{n}");
        assert!(!store.erase(&id(n), claim.fence).await, "{n}");
        assert_eq!(store.peek(&id(n)).await, Some(expected));
        assert_eq!(store.label(&id(n), 1).await, Some(without_secret(1)), "{n}");
    }
}
