//! A list for each caller: which responses were delivered to it, and whether it has sent another write since.
//!
//! If a key is derived from a request's content, a deliberate repeat has the same key as a duplicate. This list
//! tells them apart for two route settings:
//!
//! - `only_consecutive`: in "revoke, grant, revoke", the second revoke runs, because another write came between.
//! - `keep_undelivered`: a response that reached no client is kept for longer. Once it is delivered, the usual
//!   retention begins, and an equal request after that runs.
//!
//! The list holds only facts that stay true, each about one execution. So a list that is lost, truncated,
//! unreadable or out of date only lacks evidence, and the request counts as a duplicate. Storing only the caller's
//! latest request would be simpler. But after one failed write to the store, that would name an earlier request,
//! and a double click would run twice.

use std::time::Duration;

use super::evidence::Evidence;
use crate::record::{Record, State};
use crate::time::{Timestamp, micros};

/// The maximum number of executions in one list. Beyond it, the oldest is forgotten.
const ENTRIES_MAX: usize = 256;
const VERSION: u8 = 1;
/// A stored entry has the execution's id, `forget_at`, a letter for the kind of [`Delivery`], and its time.
const ENTRY_BYTES: usize = size_of::<ExecutionId>() + 8 + 1 + 8;

/// The part of an owner token that all records of one execution share.
pub type ExecutionId = [u8; 11];

/// The recent executions of one caller, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Deliveries(Vec<Entry>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Entry {
    execution: ExecutionId,
    /// When the entry is dropped, by a gateway's clock. It only limits the size of the list.
    forget_at: Timestamp,
    delivery: Delivery,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Delivery {
    /// No client got the response, so the record is kept for longer than its usual `retention`.
    Pending { retention: Duration },
    /// A client was handed the response.
    Done {
        /// If the delivery was pending: when the usual retention ends, by the store's clock.
        retention_ends: Option<Timestamp>,
        /// Whether the caller has sent another write since.
        is_followed: bool,
    },
}

impl Deliveries {
    /// Reads the stored form. Anything else is an empty list.
    pub fn parse(stored: &[u8]) -> Self {
        let Some((&VERSION, entries)) = stored.split_first() else { return Self::default() };
        let mut list = Vec::with_capacity(entries.len() / ENTRY_BYTES + 1);
        for bytes in entries.chunks(ENTRY_BYTES) {
            let Some(entry) = Entry::parse(bytes) else { return Self::default() };
            list.push(entry);
        }
        Self(list)
    }

    /// The stored form without what is forgotten at `now`, and how long to keep it. `None` if nothing is left.
    pub fn to_stored(&self, now: Timestamp) -> Option<(Vec<u8>, Duration)> {
        let live = || self.0.iter().filter(|entry| now < entry.forget_at);
        let keep_for = live().map(|entry| entry.forget_at).max()?.since(now);

        let mut stored = Vec::with_capacity(1 + self.0.len() * ENTRY_BYTES);
        stored.push(VERSION);
        for entry in live() {
            entry.write_to(&mut stored);
        }
        Some((stored, keep_for))
    }

    /// Notes that no client got the response of `execution`, and that it is kept for longer than `retention`.
    pub fn postpone(&mut self, execution: ExecutionId, retention: Duration, forget_at: Timestamp) {
        if self.find(&execution).is_none() {
            self.push(Entry { execution, forget_at, delivery: Delivery::Pending { retention } });
        }
    }

    /// Notes that a client is handed the response of `execution`. `now` is the store's time, which is known only
    /// if the response is a replay.
    pub fn deliver(
        &mut self,
        execution: ExecutionId,
        now: Option<Timestamp>,
        forget_at: Timestamp,
    ) {
        let done = |retention_ends| Delivery::Done { retention_ends, is_followed: false };
        match self.0.iter_mut().find(|entry| entry.execution == execution) {
            None => self.push(Entry { execution, forget_at, delivery: done(None) }),
            Some(entry) => match entry.delivery {
                Delivery::Pending { retention } => {
                    entry.delivery = done(now.map(|now| now.after(retention)));
                }
                Delivery::Done { .. } => {}
            },
        }
    }

    /// Notes that the caller has sent another write. `seen` is the list as it was when that write arrived. Only
    /// the responses that had been delivered by then are marked as followed.
    pub fn follow(&mut self, seen: &Self) {
        // Nearly all entries of a long list are followed already, so leave them out of the search.
        let latest: Vec<&ExecutionId> = seen.unfollowed().collect();
        for entry in &mut self.0 {
            if let Delivery::Done { is_followed, .. } = &mut entry.delivery {
                *is_followed = *is_followed || latest.contains(&&entry.execution);
            }
        }
    }

    /// Whether a client was handed the response of `execution`.
    pub fn is_delivered(&self, execution: &ExecutionId) -> bool {
        matches!(self.find(execution), Some(Delivery::Done { .. }))
    }

    /// Whether a write that has seen this list has anything to [follow](Deliveries::follow).
    pub fn has_unfollowed(&self) -> bool {
        self.unfollowed().next().is_some()
    }

    /// Whether [`Deliveries::evidence`] can find anything.
    pub fn may_have_evidence(&self) -> bool {
        self.0.iter().any(|entry| match entry.delivery {
            Delivery::Done { retention_ends, is_followed } => {
                is_followed || retention_ends.is_some()
            }
            Delivery::Pending { .. } => false,
        })
    }

    /// The reason to remove `record`, the result of `execution`, so that an equal request can run. `None` if that
    /// request is a duplicate. `self` is the list as it was when the request arrived, and `now` is the store's time.
    pub fn evidence(
        &self,
        execution: &ExecutionId,
        record: &Record,
        now: Timestamp,
        only_consecutive: bool,
    ) -> Option<Evidence> {
        match record.state {
            State::Completed { .. } | State::Tombstone { .. } => {}
            State::Claimed { .. }
            | State::Dispatched { .. }
            | State::Unknown { .. }
            | State::Expired { .. } => return None,
        }
        let Delivery::Done { retention_ends, is_followed } = self.find(execution)? else {
            return None;
        };
        if is_followed && only_consecutive {
            return Some(Evidence::LaterWrite);
        }
        // With `refuse_for`, the end of the retention frees no key.
        let is_over = retention_ends.is_some_and(|end| now >= end) && record.refuse_for.is_zero();
        is_over.then_some(Evidence::RetentionOver)
    }

    /// The executions whose responses were delivered after the caller's latest write.
    fn unfollowed(&self) -> impl Iterator<Item = &ExecutionId> {
        self.0
            .iter()
            .filter(|entry| matches!(entry.delivery, Delivery::Done { is_followed: false, .. }))
            .map(|entry| &entry.execution)
    }

    fn find(&self, execution: &ExecutionId) -> Option<Delivery> {
        self.0.iter().find(|entry| entry.execution == *execution).map(|entry| entry.delivery)
    }

    fn push(&mut self, entry: Entry) {
        self.0.drain(..self.0.len().saturating_sub(ENTRIES_MAX - 1));
        self.0.push(entry);
    }
}

impl Entry {
    fn write_to(&self, stored: &mut Vec<u8>) {
        let (kind, time) = match self.delivery {
            Delivery::Pending { retention } => (b'p', micros(retention)),
            Delivery::Done { retention_ends, is_followed } => {
                (if is_followed { b'f' } else { b'd' }, retention_ends.map_or(0, |end| end.0))
            }
        };
        stored.extend(self.execution);
        stored.extend(self.forget_at.0.to_be_bytes());
        stored.push(kind);
        stored.extend(time.to_be_bytes());
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let (execution, rest) = bytes.split_first_chunk()?;
        let (forget_at, rest) = rest.split_first_chunk()?;
        let (kind, time) = rest.split_first()?;
        let time = u64::from_be_bytes(time.try_into().ok()?);
        let retention_ends = (time > 0).then_some(Timestamp(time));
        let delivery = match kind {
            b'p' => Delivery::Pending { retention: Duration::from_micros(time) },
            b'd' => Delivery::Done { retention_ends, is_followed: false },
            b'f' => Delivery::Done { retention_ends, is_followed: true },
            _ => return None,
        };
        let forget_at = Timestamp(u64::from_be_bytes(*forget_at));
        Some(Self { execution: *execution, forget_at, delivery })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::identity::Fingerprint;
    use crate::record::{Claim, Fence, OwnerToken, TombstoneReason, UnknownReason};

    const A: ExecutionId = [0xaa; 11];
    const LATER: Timestamp = Timestamp(1000);
    const FINISHED: State =
        State::Tombstone { at: Timestamp(1), status: 200, reason: TombstoneReason::TooLarge };

    fn record(state: State) -> Record {
        Record {
            fingerprint: Fingerprint { version: 1, digest: [0; 32] },
            claim: Claim { owner: OwnerToken([0xaa; 16]), fence: Fence(1) },
            reserved_at: Timestamp(0),
            expires_at: LATER,
            refuse_for: Duration::ZERO,
            state,
        }
    }

    fn evidence(list: &Deliveries, now: u64) -> Option<Evidence> {
        list.evidence(&A, &record(FINISHED), Timestamp(now), true)
    }

    fn followed() -> Deliveries {
        let mut list = Deliveries::default();
        list.deliver(A, None, LATER);
        list.follow(&list.clone());
        list
    }

    #[test]
    fn a_write_follows_only_the_responses_that_were_delivered_when_it_arrived() {
        let mut list = Deliveries::default();
        list.postpone(A, Duration::from_micros(10), LATER);
        let before = list.clone();
        list.follow(&before);
        list.deliver(A, None, LATER);
        list.follow(&before);
        assert_eq!(evidence(&list, 5), None);
        list.follow(&list.clone());
        assert_eq!(evidence(&list, 5), Some(Evidence::LaterWrite));
        assert_eq!(list.evidence(&A, &record(FINISHED), Timestamp(5), false), None);
        assert_eq!(list.evidence(&[1; 11], &record(FINISHED), Timestamp(5), true), None);
    }

    #[test]
    fn only_a_finished_record_gives_way() {
        let at = Timestamp(1);
        let reason = UnknownReason::UpstreamTimeout;
        for state in [
            State::Claimed { lease_until: at },
            State::Dispatched { lease_until: at },
            State::Unknown { at, reason, response: None },
            State::Expired { at },
        ] {
            assert_eq!(followed().evidence(&A, &record(state), Timestamp(5), true), None);
        }
    }

    #[test]
    fn the_usual_retention_counts_from_the_first_delivery() {
        let mut list = Deliveries::default();
        list.postpone(A, Duration::from_micros(10), LATER);
        assert_eq!(evidence(&list, 500), None);
        list.deliver(A, Some(Timestamp(500)), LATER);
        list.deliver(A, Some(Timestamp(505)), LATER);
        assert_eq!(evidence(&list, 509), None);
        assert_eq!(evidence(&list, 510), Some(Evidence::RetentionOver));
        let refusing = Record { refuse_for: Duration::from_secs(1), ..record(FINISHED) };
        assert_eq!(list.evidence(&A, &refusing, Timestamp(510), true), None);
    }

    #[test]
    fn a_list_is_bounded_and_expires_with_its_last_entry() {
        let mut list = followed();
        for number in 0..ENTRIES_MAX {
            list.deliver([number as u8, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0], None, Timestamp(10));
        }
        assert_eq!((list.0.len(), evidence(&list, 5)), (ENTRIES_MAX, None));
        assert_eq!(list.to_stored(Timestamp(4)).expect("live").1, Duration::from_micros(6));
        assert_eq!(list.to_stored(Timestamp(10)), None);
    }

    /// Gateways of several versions share a store.
    #[test]
    fn the_stored_form_never_changes() {
        let (stored, _) = followed().to_stored(Timestamp(0)).expect("live");
        let expected = format!("01{}00000000000003e866{}", "aa".repeat(11), "00".repeat(8));
        assert_eq!(crate::hex(&stored), expected);
        assert_eq!(Deliveries::parse(&stored), followed());
        assert_eq!(Deliveries::parse(&stored[..stored.len() - 1]), Deliveries::default());
    }

    proptest! {
        #[test]
        fn fuzz_other_bytes_are_no_evidence(rest in any::<Vec<u8>>()) {
            let list = Deliveries::parse(&[&[VERSION], &rest[..]].concat());
            prop_assert_eq!(evidence(&list, 5), None);
        }
    }
}
