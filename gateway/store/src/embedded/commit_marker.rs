//! The commit marker: a small file with the number of the last acknowledged batch.
//!
//! It is written after each sync of the journal. If the journal ends before this number,
//! acknowledged writes are lost, and the store does not open.
//!
//! The file is synced once a second under traffic, and on close. After `kill -9` it is exact,
//! because the kernel has the write. After a power loss it may be a second behind, which weakens
//! the check only for the last batch of that second.
//!
//! ```text
//! slot = number (u64) ‖ xxh3 of the number and the store's salt (u64)    big-endian
//! file = slot for even numbers at byte 0, for odd ones at byte 512: a torn write spoils one
//! ```

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use xxhash_rust::xxh3::xxh3_64;

use super::journal::Salt;

const NAME: &str = "acknowledged";
const SLOT_LEN: usize = 16;
const SLOTS: [u64; 2] = [0, 512];

pub(super) struct CommitMarker {
    file: File,
    salt: Salt,
    number: u64,
    /// The value of `number` at the last sync.
    synced: u64,
    /// Set once a write by somebody else was seen, because our next write would hide it.
    was_overwritten: bool,
}

impl CommitMarker {
    /// Creates the file, with the number zero.
    pub(super) fn create(path: &Path, salt: Salt) -> io::Result<Self> {
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .open(path.join(NAME))?;
        let commit_marker = Self { file, salt, number: 0, synced: 0, was_overwritten: false };
        // Allocate the whole file now, so that later writes succeed on a full disk.
        commit_marker.file.write_all_at(&[0; 1024], 0)?;
        commit_marker.file.write_all_at(&slot_of(0, &salt), SLOTS[0])?;
        commit_marker.file.sync_all()?;
        Ok(commit_marker)
    }

    /// `None` when neither slot can be read.
    pub(super) fn open(path: &Path, salt: Salt) -> io::Result<Option<Self>> {
        let file = OpenOptions::new().read(true).write(true).open(path.join(NAME))?;
        let read = |at: &u64| {
            let mut slot = [0; SLOT_LEN];
            file.read_exact_at(&mut slot, *at).ok()?;
            let number = u64::from_be_bytes(*slot.first_chunk()?);
            (slot_of(number, &salt) == slot).then_some(number)
        };
        let [even, odd] = SLOTS.each_ref().map(read);
        Ok(even.max(odd).map(|number| Self {
            file,
            salt,
            number,
            synced: number,
            was_overwritten: false,
        }))
    }

    pub(super) fn number(&self) -> u64 {
        self.number
    }

    /// Whether somebody else has written to the file, for example by copying a backup over the directory.
    pub(super) fn is_overwritten(&self) -> bool {
        let mut slot = [0; SLOT_LEN];
        let at = SLOTS[usize::from(self.number % 2 == 1)];
        self.was_overwritten
            || (self.file.read_at(&mut slot, at).is_ok()
                && slot != slot_of(self.number, &self.salt))
    }

    /// Records that this batch is on disk.
    pub(super) fn acknowledge(&mut self, number: u64) -> io::Result<()> {
        self.was_overwritten = self.is_overwritten();
        let at = SLOTS[usize::from(number % 2 == 1)];
        self.file.write_all_at(&slot_of(number, &self.salt), at)?;
        self.number = number;
        Ok(())
    }

    /// Syncs the file if it has changed.
    pub(super) fn sync(&mut self) -> io::Result<()> {
        if self.synced != self.number {
            self.file.sync_data()?;
            self.synced = self.number;
        }
        Ok(())
    }
}

fn slot_of(number: u64, salt: &Salt) -> [u8; SLOT_LEN] {
    let mut bytes = [0; 8 + 16];
    bytes[..8].copy_from_slice(&number.to_be_bytes());
    bytes[8..].copy_from_slice(salt);
    let mut slot = [0; SLOT_LEN];
    slot[..8].copy_from_slice(&number.to_be_bytes());
    slot[8..].copy_from_slice(&xxh3_64(&bytes).to_be_bytes());
    slot
}
