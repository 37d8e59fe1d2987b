//! Metadata: named values that are stored beside the records. See [`crate::Store::metadata`].
//!
//! ```text
//! meta:     "memo", name        → expiry time (8 bytes), then the value
//! ```
//!
//! Older gateways ignore these keys.

use oncegate_core::Timestamp;

use super::{Disk, WriteBatch, read_error};
use crate::Error;

/// The prefix of metadata keys.
const PREFIX: &[u8] = b"memo";

impl Disk {
    /// The value under this name, unless it has expired.
    pub(in super::super) fn metadata(
        &self,
        name: &str,
        now: Timestamp,
    ) -> Result<Option<Vec<u8>>, Error> {
        let stored = self.meta.get(key(name)).map_err(read_error)?;
        Ok(stored.and_then(|stored| live(&stored, now).map(<[u8]>::to_vec)))
    }

    /// All names, also those of expired values.
    pub(in super::super) fn metadata_names(&self) -> Result<Vec<String>, Error> {
        let name = |item: fjall::Guard| {
            let key = item.key().map_err(read_error)?;
            Ok(String::from_utf8_lossy(&key[PREFIX.len()..]).into_owned())
        };
        self.meta.prefix(PREFIX).map(name).collect()
    }
}

impl WriteBatch<'_> {
    pub(in super::super) fn put_metadata(&mut self, name: &str, text: &[u8], until: Timestamp) {
        let stored = [&until.0.to_be_bytes(), text].concat();
        self.batch.insert(&self.disk.meta, key(name), stored);
    }

    pub(in super::super) fn remove_metadata(&mut self, name: &str) {
        self.batch.remove(&self.disk.meta, key(name));
    }

    /// Removes expired values, except the one named `except`. It reads all metadata.
    pub(in super::super) fn remove_expired_metadata(
        &mut self,
        except: &str,
        now: Timestamp,
    ) -> Result<(), Error> {
        let except = key(except);
        for item in self.disk.meta.prefix(PREFIX) {
            let (key, stored) = item.into_inner().map_err(read_error)?;
            if live(&stored, now).is_none() && *key != *except {
                self.batch.remove(&self.disk.meta, key);
            }
        }
        Ok(())
    }
}

fn key(name: &str) -> Vec<u8> {
    [PREFIX, name.as_bytes()].concat()
}

fn live(stored: &[u8], now: Timestamp) -> Option<&[u8]> {
    let (until, text) = stored.split_first_chunk()?;
    (now < Timestamp(u64::from_be_bytes(*until))).then_some(text)
}
