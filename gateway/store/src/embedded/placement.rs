//! Notices that the store's directory was deleted, moved or replaced.
//!
//! Files that are already open stay usable in that case. The store would go on writing records that it cannot find
//! after a restart, and the engine would put its next tables into whatever directory now has that path.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The engine writes this file once, when it creates a store.
const FILE: &str = "data/version";

/// Remembers which file was at the path when the store was opened.
pub(super) struct Placement {
    path: PathBuf,
    /// The file's device and inode.
    identity: (u64, u64),
    /// Keeps the file open, so that no other file can get its inode.
    _file: File,
}

impl Placement {
    pub(super) fn of(directory: &Path) -> io::Result<Self> {
        let path = std::path::absolute(directory.join(FILE))?;
        Ok(Self { _file: File::open(&path)?, identity: identity(&path)?, path })
    }

    /// Whether the path no longer leads to the open store. Errors of the disk are left to the next write.
    pub(super) fn is_lost(&self) -> bool {
        match identity(&self.path) {
            Ok(found) => found != self.identity,
            Err(error) => matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory),
        }
    }
}

fn identity(path: &Path) -> io::Result<(u64, u64)> {
    fs::metadata(path).map(|file| (file.dev(), file.ino()))
}
