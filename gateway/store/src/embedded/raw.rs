//! [`RawStore`] for the embedded store: exports and imports records as bytes, for copies between stores.
//!
//! Only one process has this store open, so writes ignore their deadline.

use oncegate_core::{Identity, Timestamp};

use super::EmbeddedStore;
use super::writer::Message;
use crate::{Extent, LedgerPage, RawRecord, RawStore, StoreFuture};

impl RawStore for EmbeddedStore {
    fn time(&self) -> StoreFuture<'_, Timestamp> {
        Box::pin(std::future::ready(Ok(self.now())))
    }

    fn identities(&self) -> StoreFuture<'_, Vec<Identity>> {
        Box::pin(self.read(|disk, _| disk.identities()))
    }

    fn metadata_names(&self) -> StoreFuture<'_, Vec<String>> {
        Box::pin(self.read(|disk, _| disk.metadata_names()))
    }

    fn export<'a>(
        &'a self,
        ids: &'a [Identity],
        extent: Extent,
    ) -> StoreFuture<'a, Vec<Option<RawRecord>>> {
        let ids = ids.to_vec();
        Box::pin(self.read(move |disk, now| disk.export(&ids, extent, now)))
    }

    fn import(
        &self,
        records: Vec<(Identity, Option<RawRecord>)>,
        _: Timestamp,
    ) -> StoreFuture<'_, ()> {
        Box::pin(self.call_untimed(|reply| Message::Import { records, reply }))
    }

    fn replace_page(&self, hour: u64, page: LedgerPage, _: Timestamp) -> StoreFuture<'_, ()> {
        Box::pin(self.call_untimed(move |reply| Message::ReplacePage { hour, page, reply }))
    }
}
