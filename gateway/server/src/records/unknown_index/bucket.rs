//! A *bucket* is one of the metadata values that make up the index of unknown outcomes. It contains no key,
//! label or response.
//!
//! Its header has six bytes: the format, the flag `has_gaps` and a version. Entries of a fixed size follow, in
//! the order of their identities.

use std::collections::BTreeMap;

use oncegate_core::{Fence, Identity, Record, State, Timestamp, UnknownReason};

use crate::base::owner::{self, OperationMark};

/// With 256 buckets, the index holds about a million entries. Beyond that it is incomplete.
const ENTRIES_MAX: usize = 4096;
const FORMAT: u8 = 1;
/// Identity (32), operation (4), reason (1), fence (8), `since` (8) and `expires_at` (8).
const ENTRY_BYTES: usize = 61;

/// One record with an unknown outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) identity: Identity,
    /// 0 if the record's bytes cannot be read.
    pub(crate) fence: Fence,
    pub(crate) operation: OperationMark,
    pub(crate) reason: UnknownReason,
    /// When the outcome became unknown. 0 if the record's bytes cannot be read.
    pub(crate) since: Timestamp,
    pub(crate) expires_at: Timestamp,
}

impl Entry {
    /// `None` if the outcome is not unknown at `now`.
    pub(crate) fn of(identity: Identity, record: &Record, now: Timestamp) -> Option<Self> {
        let (since, reason) = match record.state {
            State::Unknown { at, reason, .. } => (at, reason),
            State::Dispatched { lease_until } if now >= lease_until => {
                (lease_until, UnknownReason::LeaseOver)
            }
            State::Dispatched { .. }
            | State::Claimed { .. }
            | State::Completed { .. }
            | State::Tombstone { .. }
            | State::Expired { .. } => return None,
        };
        let fence = record.claim.fence;
        let operation = owner::prefix_of(&record.claim.owner);
        Some(Self { identity, fence, operation, reason, since, expires_at: record.expires_at })
    }

    /// Whether only the sealed part of the record cannot be read.
    pub(crate) fn is_sealed(&self) -> bool {
        self.reason == UnknownReason::Unreadable && self.fence.0 != 0
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.identity.0);
        out.extend_from_slice(&self.operation);
        out.extend(
            (0..)
                .zip(UnknownReason::ALL)
                .find_map(|(code, reason)| (reason == self.reason).then_some(code)),
        );
        for number in [self.fence.0, self.since.0, self.expires_at.0] {
            out.extend_from_slice(&number.to_be_bytes());
        }
    }

    fn read(bytes: &[u8; ENTRY_BYTES]) -> Option<Self> {
        let (identity, rest) = bytes.split_first_chunk()?;
        let (operation, rest) = rest.split_first_chunk()?;
        let (reason, rest) = rest.split_first()?;
        let ([fence, since, expires_at], []) = rest.as_chunks() else { return None };
        let reason = UnknownReason::ALL.get(usize::from(*reason));
        Some(Self {
            identity: Identity(*identity),
            fence: Fence(u64::from_be_bytes(*fence)),
            operation: *operation,
            reason: reason.copied().unwrap_or(UnknownReason::Unreadable),
            since: Timestamp(u64::from_be_bytes(*since)),
            expires_at: Timestamp(u64::from_be_bytes(*expires_at)),
        })
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Bucket {
    pub(crate) entries: Vec<Entry>,
    /// Whether entries are missing: there was no room, or the value could not be read. A scan resets it.
    pub(crate) has_gaps: bool,
}

impl Bucket {
    pub(crate) fn contains(&self, identity: &Identity) -> bool {
        self.entries.binary_search_by(|entry| entry.identity.cmp(identity)).is_ok()
    }

    /// Sets or removes entries, and removes those that have expired.
    pub(crate) fn apply(&mut self, changes: &[(Identity, Option<Entry>)], now: Timestamp) {
        let mut entries: BTreeMap<_, _> =
            self.entries.iter().map(|entry| (entry.identity, *entry)).collect();
        for (identity, entry) in changes {
            match entry {
                Some(entry) => entries.insert(*identity, *entry),
                None => entries.remove(identity),
            };
        }
        self.entries = entries.into_values().filter(|entry| now < entry.expires_at).collect();
        self.has_gaps |= self.entries.len() > ENTRIES_MAX;
        self.entries.truncate(ENTRIES_MAX);
    }

    /// `version` makes each write differ from the one before, even if the entries are the same.
    pub(crate) fn to_bytes(&self, version: u32) -> Vec<u8> {
        let mut out = Vec::with_capacity(6 + self.entries.len() * ENTRY_BYTES);
        out.extend([FORMAT, u8::from(self.has_gaps)]);
        out.extend(version.to_be_bytes());
        self.entries.iter().for_each(|entry| entry.write(&mut out));
        out
    }

    pub(crate) fn parse(bytes: Option<&[u8]>) -> Self {
        let read = |bytes: &[u8]| {
            let ([FORMAT, has_gaps, _, _, _, _], rest) = bytes.split_first_chunk()? else {
                return None;
            };
            let (entries, []) = rest.as_chunks() else { return None };
            let entries: Vec<Entry> = entries.iter().map(Entry::read).collect::<Option<_>>()?;
            let is_sorted = entries.is_sorted_by(|one, other| one.identity < other.identity);
            is_sorted.then_some(Self { entries, has_gaps: *has_gaps != 0 })
        };
        let damaged = || Self { entries: Vec::new(), has_gaps: true };
        bytes.map_or_else(Self::default, |bytes| read(bytes).unwrap_or_else(damaged))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn entry(n: usize, expires_at: u64) -> (Identity, Option<Entry>) {
        let mut identity = Identity([0; 32]);
        identity.0[1..9].copy_from_slice(&n.to_be_bytes());
        let entry = Entry {
            identity,
            fence: Fence(7),
            operation: [1, 2, 3, 4],
            reason: UnknownReason::ALL[n % UnknownReason::ALL.len()],
            since: Timestamp(5),
            expires_at: Timestamp(expires_at),
        };
        (identity, Some(entry))
    }

    #[test]
    fn settled_and_expired_entries_leave_and_the_rest_round_trips() {
        let mut bucket = Bucket::default();
        let all: Vec<_> = (0..20).rev().map(|number| entry(number, 10 + number as u64)).collect();
        bucket.apply(&all, Timestamp(0));
        bucket.apply(&[(entry(19, 0).0, None)], Timestamp(11));
        let left: Vec<_> = (0..20).filter(|number| bucket.contains(&entry(*number, 0).0)).collect();
        assert_eq!(left, Vec::from_iter(2..19));
        assert_eq!(Bucket::parse(Some(&bucket.to_bytes(9))), bucket);
    }

    #[test]
    fn a_bucket_without_room_says_that_entries_are_missing() {
        let mut bucket = Bucket::default();
        bucket
            .apply(&Vec::from_iter((0..ENTRIES_MAX).map(|number| entry(number, 9))), Timestamp(0));
        assert!(!bucket.has_gaps);
        bucket.apply(&[entry(ENTRIES_MAX, 9)], Timestamp(0));
        assert_eq!((bucket.entries.len(), bucket.has_gaps), (ENTRIES_MAX, true));
    }

    proptest! {
        #[test]
        fn fuzz_a_cut_value_is_read_whole_or_says_that_entries_are_missing(len in 0..200usize) {
            let mut bucket = Bucket::default();
            bucket.apply(&Vec::from_iter((0..4).map(|number| entry(number, 9))), Timestamp(0));
            let read = Bucket::parse(Some(&bucket.to_bytes(1)[..len]));
            prop_assert_eq!(read.has_gaps, len < 6 || (len - 6) % ENTRY_BYTES != 0);
        }
    }
}
