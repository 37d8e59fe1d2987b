//! Backup of a running store.
//!
//! A backup is a snapshot of records, labels, ledger and metadata: it has every write that was acknowledged before the call, and no partial
//! batch. It is a new store, written record by record, so every block is verified and no file is
//! shared with the original. The writer keeps running. A backup reads all records once, and fails
//! early if the disk fills up.

use std::fs::{self, File};
use std::io::ErrorKind as IoErrorKind;
use std::path::{Path, PathBuf};

use oncegate_core::Timestamp;

use super::disk::{self, Disk, Tree};
use super::disk_space::SpaceMonitor;
use super::privacy::private_directory;
use crate::{Certainty, Error, ErrorKind};

/// The size of one write batch of a backup.
const BATCH_BYTES: usize = 4 << 20;

/// The name of a metadata value that each backup has, so that it can be told from the original.
pub const BACKUP_METADATA: &str = crate::metadata::names::BACKUP;

/// The size of a finished backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backup {
    /// The number of records.
    pub records: u64,
    /// Their total size in bytes.
    pub bytes: u64,
}

/// Copies the store to a directory that is missing or empty. The copy appears there atomically.
pub(super) fn copy(disk: &Disk, to: &Path, mut monitor: SpaceMonitor) -> Result<Backup, Error> {
    check_target(to)?;
    let unfinished = unfinished(to)?;
    match private_directory().create(&unfinished) {
        Ok(()) => {}
        Err(error) if error.kind() == IoErrorKind::AlreadyExists => {
            return Err(refused(
                &unfinished,
                "is there already: another copy is being made, or \
                 one was cut short and can be removed",
            ));
        }
        Err(error) => return Err(write_error(&unfinished, error)),
    }
    let copied = fill(disk, &unfinished, &mut monitor).and_then(|copied| {
        fs::rename(&unfinished, to)
            .and_then(|()| File::open(to.parent().unwrap_or(to))?.sync_all())
            .map_err(|error| write_error(to, error))?;
        Ok(copied)
    });
    if copied.is_err() {
        // Best effort: the error that is returned says what went wrong.
        let _ = fs::remove_dir_all(&unfinished);
    }
    copied
}

fn check_target(to: &Path) -> Result<(), Error> {
    match fs::read_dir(to) {
        Ok(mut entries) => match entries.next() {
            None => Ok(()),
            Some(_) => Err(refused(to, "is not empty")),
        },
        Err(error) if error.kind() == IoErrorKind::NotFound => {
            let parent = to.parent().filter(|parent| !parent.as_os_str().is_empty());
            parent.map_or(Ok(()), fs::create_dir_all).map_err(|error| write_error(to, error))
        }
        Err(error) => Err(write_error(to, error)),
    }
}

/// The temporary directory. It is beside the target, so that it can be renamed.
fn unfinished(to: &Path) -> Result<PathBuf, Error> {
    let name = to.file_name().ok_or_else(|| refused(to, "has no name"))?;
    let mut name = name.to_owned();
    name.push(".unfinished");
    Ok(to.with_file_name(name))
}

/// Creates a store at `path`, and copies all entries of `from` into it.
fn fill(from: &Disk, path: &Path, monitor: &mut SpaceMonitor) -> Result<Backup, Error> {
    let to = disk::open(path, from.sizes())?.disk;
    let mut copied = Backup { records: 0, bytes: 0 };
    let mut changes = to.write_batch(0);
    let mut batch_bytes = 0;
    let latest = from.for_each_entry(|tree, key, value| {
        if tree == Tree::Records {
            copied.records += 1;
            copied.bytes += value.len() as u64;
        }
        batch_bytes += changes.copy(tree, key, value);
        if batch_bytes < BATCH_BYTES {
            return Ok(());
        }
        batch_bytes = 0;
        if let Some(shortage) = monitor.shortage() {
            let message = format!("no backup is made at {}: {shortage}", path.display());
            return Err(Error::new(ErrorKind::Refused, Certainty::NotApplied, message));
        }
        let full = std::mem::replace(&mut changes, to.write_batch(0));
        // The time to store as the clock is known only at the end. The last batch writes it.
        full.commit(Timestamp(0)).map_err(|error| write_error(path, error))
    })?;
    changes.commit(latest).map_err(|error| write_error(path, error))?;
    let mut changes = to.write_batch(1);
    changes.put_metadata(BACKUP_METADATA, &[], Timestamp(u64::MAX));
    changes.commit(latest).map_err(|error| write_error(path, error))?;
    to.sync()?;
    Ok(copied)
}

fn refused(path: &Path, why: &str) -> Error {
    let message = format!("no backup is made: {} {why}", path.display());
    Error::new(ErrorKind::Misconfigured, Certainty::NotApplied, message)
}

fn write_error(path: &Path, error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
    let message = format!("no backup is made: {} cannot be written", path.display());
    Error::new(ErrorKind::Refused, Certainty::NotApplied, message).because(error)
}
