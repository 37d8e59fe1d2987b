//! Notices that the store's directory was deleted, moved or replaced.
//!
//! Open files stay usable then. The store would go on writing records that no later start finds, and the engine
//! would put its next tables into whatever has that path now.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The engine writes this file once, when it creates a store.
const FILE: &str = "data/version";

pub(super) struct Placement {
    path: PathBuf,
    identity: (u64, u64),
    /// While it is open, no other file gets its inode.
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
