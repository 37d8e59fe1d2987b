//! Exports and imports the embedded store's records as bytes, for copies between stores. See [`crate::RawStore`].
//!
//! A record's label is the value of its entry in the expiry index, whose key begins with the time `due`.

use fjall::Readable;
use oncegate_core::{Identity, StateName, Timestamp};

use super::{Disk, WriteBatch, corrupt, due_key, read_error, split};
use crate::record::state_code;
use crate::{Error, Extent, RawRecord};

impl Disk {
    pub(in super::super) fn identities(&self) -> Result<Vec<Identity>, Error> {
        let identity = |item: fjall::Guard| {
            let id = <[u8; 32]>::try_from(&*item.key().map_err(read_error)?);
            id.map(Identity).map_err(|_| corrupt("a record has a name of the wrong length".into()))
        };
        self.records.iter().map(identity).collect()
    }

    pub(in super::super) fn export(
        &self,
        ids: &[Identity],
        extent: Extent,
        now: Timestamp,
    ) -> Result<Vec<Option<RawRecord>>, Error> {
        let snapshot = self.db.snapshot();
        let export = |id: &Identity| {
            let Some(stored) = snapshot.get(&self.records, id.0).map_err(read_error)? else {
                return Ok(None);
            };
            let (due, bytes) = split(&stored);
            // Byte 1 is the state. A completed record has no label, which saves most lookups.
            let label = match bytes.get(1) == Some(&state_code(StateName::Completed)) {
                true => None,
                false => snapshot.get(&self.due, due_key(due, id)).map_err(read_error)?,
            };
            let prefix = bytes.get(..extent.bytes_max()).unwrap_or(bytes);
            Ok(RawRecord::new(prefix, bytes.len(), label.as_deref().unwrap_or_default(), now))
        };
        ids.iter().map(export).collect()
    }
}

impl WriteBatch<'_> {
    /// Replaces a record, or removes it if `record` is `None`. The new index entry is never due before `now`,
    /// because the sweep does not return to times that it has passed.
    pub(in super::super) fn import(
        &mut self,
        id: &Identity,
        record: Option<&RawRecord>,
        now: Timestamp,
    ) -> Result<(), Error> {
        let due = record
            .map(|record| record.header.as_ref().map_or(now, |header| header.expires_at.max(now)));
        let before = self.disk.records.get(id.0).map_err(read_error)?;
        if let Some(before) = before.map(|stored| split(&stored).0).filter(|at| Some(*at) != due) {
            self.unindex(before, id);
        }
        match record.zip(due) {
            Some((record, due)) => {
                self.put_bytes(id, due, &record.bytes);
                self.index_labelled(due, id, &record.label);
            }
            None => self.remove(id),
        }
        Ok(())
    }
}
