//! Labels: what a gateway stores beside a reservation, so that an operator can trace its request later.
//!
//! A label has *digests* of the request's key and caller, and may have a *secret*, such as the key itself.
//! It is stored in this form, with sizes in bytes:
//!
//! ```text
//! owner (16), length of the digests (4, big-endian), digests, secret
//! ```
//!
//! Empty bytes mean that there is no label. An older release that knows no labels changes records without updating
//! their labels. So the record's owner and state decide how much of a stored label is valid: see [`kept`]. The Redis
//! scripts implement the same rules.

use oncegate_core::{Fence, OwnerToken, Record, State, Timestamp, TombstoneReason};

use crate::record::StoredRecord;

/// The size limit for each part of a [`Label`], before encryption.
pub const LABEL_BYTES_MAX: usize = 16 << 10;

/// Two values that a store keeps beside a record, without reading them. See
/// [`Store::reserve`](crate::Store::reserve). Two empty values are no label.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Label {
    /// Kept until the record is completed with a response, is removed, or expires.
    pub digests: Vec<u8>,
    /// Kept only while the outcome is open: the record is claimed, dispatched or unknown. Usually empty.
    pub secret: Vec<u8>,
}

/// Shows no content, because the secret may be a client's key.
impl std::fmt::Debug for Label {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Label({} + {} bytes)", self.digests.len(), self.secret.len())
    }
}

impl Label {
    /// The stored form without the owner.
    pub(crate) fn body(&self) -> Vec<u8> {
        self.body_after(&[])
    }

    fn body_after(&self, prefix: &[u8]) -> Vec<u8> {
        if self.digests.is_empty() && self.secret.is_empty() {
            return Vec::new();
        }
        let len = u32::try_from(self.digests.len()).unwrap_or(u32::MAX).to_be_bytes();
        [prefix, &len, &self.digests, &self.secret].concat()
    }

    /// The reverse of [`Label::body`].
    pub(crate) fn from_body(body: &[u8]) -> Option<Self> {
        let (len, rest) = body.split_first_chunk()?;
        let (digests, secret) = rest.split_at_checked(u32::from_be_bytes(*len) as usize)?;
        let label = Self { digests: digests.to_vec(), secret: secret.to_vec() };
        (!rest.is_empty()).then_some(label)
    }

    /// The stored form.
    pub(crate) fn encode(&self, owner: OwnerToken) -> Vec<u8> {
        self.body_after(&owner.0)
    }
}

fn decode(stored: &[u8], owner: OwnerToken) -> Option<Label> {
    Label::from_body(stored.strip_prefix(&owner.0)?)
}

/// The part of a stored label that is valid for this record, in stored form. Empty if it belongs to another owner.
pub(crate) fn kept(stored: &[u8], record: &Record) -> Vec<u8> {
    let owner = record.claim.owner;
    let Some(label) = decode(stored, owner) else { return Vec::new() };
    match record.state {
        State::Claimed { .. } | State::Dispatched { .. } | State::Unknown { .. } => stored.to_vec(),
        State::Tombstone { .. } => Label { secret: Vec::new(), ..label }.encode(owner),
        State::Completed { .. } | State::Expired { .. } => Vec::new(),
    }
}

fn live(record: Option<&StoredRecord>, now: Timestamp) -> Option<&Record> {
    match record? {
        StoredRecord::Readable(record) => Some(record).filter(|record| !record.is_expired(now)),
        StoredRecord::Unreadable => None,
    }
}

/// See [`Store::label`](crate::Store::label).
pub(crate) fn read(
    now: Timestamp,
    record: Option<&StoredRecord>,
    stored: &[u8],
    owner: OwnerToken,
) -> Option<Label> {
    decode(&kept(stored, live(record, now)?), owner)
}

/// The arguments of [`Store::erase`](crate::Store::erase).
pub(crate) struct Erase {
    pub(crate) fence: Fence,
    pub(crate) status: u16,
    pub(crate) digests: Vec<u8>,
}

impl Erase {
    /// The record and its stored label afterwards. `None` if there is nothing to remove.
    pub(crate) fn apply(
        self,
        now: Timestamp,
        record: Option<&StoredRecord>,
        stored: &[u8],
    ) -> Option<(Record, Vec<u8>)> {
        let record = live(record, now).filter(|record| record.claim.fence == self.fence)?;
        let label = decode(stored, record.claim.owner).unwrap_or_default();
        let (state, digests) = match record.state {
            State::Completed { at, .. } => {
                let reason = TombstoneReason::ToldNotTo;
                (State::Tombstone { at, status: self.status, reason }, self.digests)
            }
            State::Unknown { at, reason, response: Some(_) } => {
                (State::Unknown { at, reason, response: None }, label.digests)
            }
            // The request is still running.
            State::Claimed { lease_until } | State::Dispatched { lease_until }
                if now < lease_until =>
            {
                return None;
            }
            State::Expired { .. } => return None,
            // These have no response, so only the label's secret can be erased.
            State::Claimed { .. }
            | State::Dispatched { .. }
            | State::Tombstone { .. }
            | State::Unknown { response: None, .. } => match label.secret.is_empty() {
                true => return None,
                false => (record.state.clone(), label.digests),
            },
        };
        let label = Label { digests, secret: Vec::new() }.encode(record.claim.owner);
        Some((Record { state, ..*record }, label))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const OWNER: OwnerToken = OwnerToken([7; 16]);

    proptest! {
        #[test]
        fn fuzz_a_label_round_trips_for_its_owner_only(digests: Vec<u8>, secret: Vec<u8>) {
            let label = Label { digests, secret };
            let stored = label.encode(OWNER);
            prop_assert_eq!(decode(&stored, OwnerToken([8; 16])), None);
            prop_assert_eq!(decode(&stored, OWNER).unwrap_or_default(), label);
        }

        #[test]
        fn fuzz_other_bytes_are_no_label_or_are_written_back_alike(
            body in proptest::collection::vec(prop_oneof![4 => Just(0), 1 => 0..9u8], 0..12),
        ) {
            if let Some(label) = Label::from_body(&body) {
                prop_assert_eq!(label.body(), body);
            }
        }
    }
}
