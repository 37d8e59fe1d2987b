//! Access to records as stored bytes, to copy them from one store to another.
//!
//! This bypasses the protocol, so no gateway may be using the target store. Nothing is decrypted, and only a
//! record's header is parsed: encrypted (*sealed*) and unreadable records are copied as they are.
//!
//! A record is copied with its *label*, which lets operators trace its request. A *marker* is what remains of a
//! record after its retention, on routes that refuse expired keys.

use oncegate_core::{Identity, Record, State, Timestamp};

use crate::record::{HEAD_LEN, HEAD_LEN_2, StoredRecord, decode, encode};
use crate::{LedgerPage, Store, StoreFuture, label};

/// A store whose records can be read and written as bytes.
pub trait RawStore: Store {
    /// The time by the store's clock.
    fn time(&self) -> StoreFuture<'_, Timestamp>;

    /// The identity of each record and marker that exists throughout the call, in no order. Some may
    /// have expired, or be there twice.
    fn identities(&self) -> StoreFuture<'_, Vec<Identity>>;

    /// The name of each metadata value that exists throughout the call, in no order. Some may have expired,
    /// or be there twice.
    fn metadata_names(&self) -> StoreFuture<'_, Vec<String>>;

    /// The live record or marker of each identity, in the same order.
    fn export<'a>(
        &'a self,
        ids: &'a [Identity],
        extent: Extent,
    ) -> StoreFuture<'a, Vec<Option<RawRecord>>>;

    /// Replaces or removes records, each with its marker and label. They must have been exported as
    /// [`Extent::Whole`]. Each keeps its time of expiry; an unreadable one does not expire.
    ///
    /// A store that other processes can use meanwhile writes nothing after `deadline`, by its own clock,
    /// and fails instead.
    fn import(
        &self,
        records: Vec<(Identity, Option<RawRecord>)>,
        deadline: Timestamp,
    ) -> StoreFuture<'_, ()>;

    /// Replaces a page of the ledger. `deadline` is as for [`RawStore::import`].
    fn replace_page(&self, hour: u64, page: LedgerPage, deadline: Timestamp)
    -> StoreFuture<'_, ()>;
}

/// How much of a record is exported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// Enough for [`RawRecord::is_same_as`].
    Header,
    /// Everything.
    Whole,
}

impl Extent {
    /// How many bytes to read. One byte beyond the longest header shows whether a response follows it.
    pub(crate) fn bytes_max(self) -> usize {
        match self {
            Self::Header => HEAD_LEN_2 + 1,
            Self::Whole => i32::MAX as usize,
        }
    }
}

/// A record or marker with its label.
pub struct RawRecord {
    /// The length of the whole record.
    len: usize,
    pub(crate) bytes: Vec<u8>,
    pub(crate) label: Vec<u8>,
    /// The record with an empty response. `None` if it is unreadable.
    pub(crate) header: Option<Record>,
    is_running: bool,
}

impl RawRecord {
    /// The record as it is at `now`: itself, its marker, or nothing. `len` is the length of the whole record, and
    /// `bytes` may be only its beginning.
    pub(crate) fn new(bytes: &[u8], len: usize, label: &[u8], now: Timestamp) -> Option<Self> {
        let Some(header) = header_of(bytes) else {
            let bytes = bytes.to_vec();
            let label = Vec::new();
            return Some(Self { len, bytes, label, header: None, is_running: false });
        };
        if header.is_expired(now) {
            let marker = encode(&header.marker()?);
            return Self::new(&marker, marker.len(), &[], now);
        }
        let is_running = matches!(
            header.state,
            State::Claimed { lease_until } | State::Dispatched { lease_until } if now < lease_until
        );
        let bytes = bytes.to_vec();
        let label = label::kept(label, &header);
        Some(Self { len, bytes, label, header: Some(header), is_running })
    }

    /// The size of the whole record and its label, in bytes.
    pub fn size(&self) -> usize {
        self.len + self.label.len()
    }

    /// Whether its lease was valid when it was exported.
    pub fn is_running(&self) -> bool {
        self.is_running
    }

    /// Whether two exports of the same extent show the same record. The header is enough, because every change of a
    /// response also changes the header. That is not certain for an unreadable record, so it never counts as the same.
    pub fn is_same_as(&self, other: &Self) -> bool {
        self.header.is_some()
            && (self.len, &self.bytes, &self.label) == (other.len, &other.bytes, &other.label)
    }
}

/// Parses only the header of a record, by decoding it with an empty response in place of the real one.
fn header_of(bytes: &[u8]) -> Option<Record> {
    /// A sealed response without content.
    const EMPTY_RESPONSE: &[u8] = &[2];
    // The first byte of the record is its version. So is the first byte of the response: 1 is plain, 2 is sealed.
    let len = if bytes.first() == Some(&1) { HEAD_LEN } else { HEAD_LEN_2 };
    let (header, response) = bytes.split_at_checked(len)?;
    let response = match response.first() {
        Some(1 | 2) => EMPTY_RESPONSE,
        Some(_) => return None,
        None => &[],
    };
    match decode(&[header, response].concat()) {
        StoredRecord::Readable(record) => Some(record),
        StoredRecord::Unreadable => None,
    }
}

#[cfg(test)]
mod tests {
    use oncegate_core::{Fence, StoredResponse};
    use proptest::prelude::*;

    use super::*;
    use crate::record::unreadable;

    proptest! {
            /// A damaged record may be kept for too long, but it is never dropped before its time.
            #[test]
            fn fuzz_only_a_readable_header_lets_a_record_expire(
                changes in proptest::collection::vec((0..100usize, any::<u8>()), 0..3),
                len in 80..120usize,
            ) {
    let now = Timestamp(9);
    let response = StoredResponse { status: 200, headers: vec![], body: vec![7; 9] };
                let state = State::Completed { at: now, response };
                let mut record = Record { state, expires_at: Timestamp(10), ..unreadable() };
                record.claim.fence = Fence(1);
                let mut bytes = encode(&record);
                changes.into_iter().for_each(|(at, byte)| bytes[at] = byte);
                bytes.truncate(len);
                match RawRecord::new(&bytes, bytes.len(), &[], now) {
                    Some(raw) => prop_assert!(raw.bytes == bytes || bytes[0] == 2),
                    None => prop_assert!(header_of(&bytes).is_some_and(|header| header.is_expired(now))),
                }
            }
        }
}
