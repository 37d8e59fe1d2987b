//! The disk cache of downloads: one file for each manifest and component, named by its digest.
//!
//! Several processes may share it. A file appears atomically, and is verified at each read. A process
//! holds a shared `flock` on the files that it uses, and eviction skips locked files.

use std::fs::{self, File, Permissions, TryLockError};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use bytes::Bytes;

use crate::digest::Digest;

/// Eviction touches only files with these prefixes: the directory may hold others.
const ENTRY: &str = "sha256-";
const DRAFT: &str = ".download-";

/// A *draft* is the temporary file of a write in progress. One that is older than this was left by a process
/// that died.
const DRAFT_AGE_MAX: Duration = Duration::from_secs(3600);

/// A cache directory. It is created by the first write.
#[derive(Clone, Debug)]
pub struct Cache {
    directory: PathBuf,
    bytes_max: u64,
}

/// Protects an entry from eviction until it is dropped.
#[derive(Debug)]
pub(crate) struct InUse {
    _locked: File,
}

impl Cache {
    /// Beyond `bytes_max`, the least recently used files that no process uses are removed.
    pub fn new(directory: PathBuf, bytes_max: u64) -> Self {
        Self { directory, bytes_max }
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    fn path(&self, digest: Digest) -> PathBuf {
        self.directory.join(format!("{ENTRY}{}", digest.hex()))
    }

    /// The verified content, unless it is missing or over the limit. A damaged file is removed.
    pub(crate) fn read(&self, digest: Digest, bytes_max: usize) -> Option<(Bytes, InUse)> {
        let path = self.path(digest);
        // Checked before opening, which would block on a named pipe.
        let size = fs::metadata(&path).ok().filter(fs::Metadata::is_file)?.len();
        let capacity = usize::try_from(size).ok().filter(|size| *size <= bytes_max)?;
        let file = File::open(&path).ok()?;
        // Both may fail, on a read-only volume or one without locks. The content is still good.
        drop(file.try_lock_shared());
        drop(file.set_modified(SystemTime::now()));
        let mut bytes = Vec::with_capacity(capacity);
        (&file).take(size).read_to_end(&mut bytes).ok()?;
        if Digest::of(&bytes) != digest {
            tracing::warn!(file = %path.display(), "plugin cache: a damaged download is not used");
            drop(fs::remove_file(&path));
            return None;
        }
        Some((bytes.into(), InUse { _locked: file }))
    }

    /// Stores content that has this digest.
    pub(crate) fn write(&self, digest: Digest, bytes: &[u8]) -> io::Result<InUse> {
        fs::create_dir_all(&self.directory)?;
        let mut draft = tempfile::Builder::new()
            .prefix(DRAFT)
            .permissions(Permissions::from_mode(0o644))
            .tempfile_in(&self.directory)?;
        draft.write_all(bytes)?;
        draft.as_file().sync_all()?;
        drop(draft.as_file().try_lock_shared());
        // Replace only a damaged file: the locks of other processes would stay on the old one.
        let file = match draft.persist_noclobber(self.path(digest)) {
            Ok(file) => file,
            Err(failure) if failure.error.kind() == ErrorKind::AlreadyExists => {
                match self.read(digest, bytes.len()) {
                    Some((_, in_use)) => return Ok(in_use),
                    None => failure.file.persist(self.path(digest))?,
                }
            }
            Err(failure) => return Err(failure.error),
        };
        Ok(InUse { _locked: file })
    }

    /// Removes abandoned drafts, and unused entries while the cache is over its limit.
    pub(crate) fn evict(&self) {
        let mut entries = Vec::new();
        for entry in fs::read_dir(&self.directory).into_iter().flatten().flatten() {
            let Some(metadata) = entry.metadata().ok().filter(fs::Metadata::is_file) else {
                continue;
            };
            let last_used = metadata.modified().unwrap_or(SystemTime::UNIX_EPOCH);
            let name = entry.file_name().to_string_lossy().into_owned();
            let digits = name.strip_prefix(ENTRY).unwrap_or_default();
            if Digest::parse(&format!("sha256:{digits}")).is_some() {
                entries.push((last_used, metadata.len(), entry.path()));
            } else if name.starts_with(DRAFT)
                && last_used.elapsed().is_ok_and(|age| age > DRAFT_AGE_MAX)
            {
                drop(fs::remove_file(entry.path()));
            }
        }
        entries.sort_unstable();
        let mut total: u64 = entries.iter().map(|(_, size, _)| size).sum();
        for (_, size, path) in entries {
            if total > self.bytes_max && remove_unless_in_use(&path) {
                total -= size;
            }
        }
    }
}

fn remove_unless_in_use(path: &Path) -> bool {
    // NFS grants an exclusive lock only on a file that is open for writing.
    let Ok(file) = File::options().append(true).open(path) else { return !path.exists() };
    match file.try_lock() {
        Ok(()) => fs::remove_file(path).is_ok(),
        Err(TryLockError::WouldBlock | TryLockError::Error(_)) => false,
    }
}

/// The cache of this service or user: below systemd's `CACHE_DIRECTORY`, `XDG_CACHE_HOME` or
/// `~/.cache`.
pub fn user_cache_directory() -> Option<PathBuf> {
    let below = |variable: &str, rest: &str| {
        let directory = std::env::split_paths(&std::env::var_os(variable)?).next()?;
        directory.is_absolute().then(|| directory.join(rest))
    };
    below("CACHE_DIRECTORY", "downloads")
        .or_else(|| below("XDG_CACHE_HOME", "oncegate/downloads"))
        .or_else(|| below("HOME", ".cache/oncegate/downloads"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn store(cache: &Cache, content: &[u8], age_s: u64) -> InUse {
        let in_use = cache.write(Digest::of(content), content).expect("written");
        age(&cache.path(Digest::of(content)), age_s);
        in_use
    }

    fn age(path: &Path, seconds: u64) {
        let file = File::options().append(true).create(true).open(path).expect("a file");
        file.set_modified(SystemTime::now() - Duration::from_secs(seconds)).expect("set");
    }

    #[test]
    fn eviction_takes_the_oldest_entries_that_nobody_uses() {
        let directory = tempfile::tempdir().expect("a directory");
        let cache = Cache::new(directory.path().to_owned(), 8);
        let _in_use = store(&cache, b"used", 40);
        drop([store(&cache, b"old1", 30), store(&cache, b"old2", 20), store(&cache, b"new1", 10)]);
        let others = [("notes.txt", 9000), (".download-dead", 9000), (".download-live", 1)];
        others.iter().for_each(|(name, age_s)| age(&directory.path().join(name), *age_s));
        cache.evict();
        let kept = [b"used", b"old1", b"old2", b"new1"]
            .map(|content| cache.path(Digest::of(content)).exists());
        assert_eq!(kept, [true, false, false, true]);
        assert_eq!(
            others.map(|(name, _)| directory.path().join(name).exists()),
            [true, false, true]
        );
    }

    #[test]
    fn two_writers_of_one_entry_both_protect_it() {
        let directory = tempfile::tempdir().expect("a directory");
        let cache = Cache::new(directory.path().to_owned(), 0);
        for leaves in [0, 1] {
            let mut users = vec![store(&cache, b"same", 0), store(&cache, b"same", 0)];
            drop(users.remove(leaves));
            cache.evict();
            assert_eq!(fs::read_dir(directory.path()).expect("a directory").count(), 1);
            drop(users);
            cache.evict();
            assert!(cache.read(Digest::of(b"same"), 4).is_none());
        }
    }

    #[test]
    fn a_damaged_entry_is_not_returned_and_can_be_written_again() {
        let directory = tempfile::tempdir().expect("a directory");
        let cache = Cache::new(directory.path().to_owned(), 99);
        let digest = Digest::of(b"good");
        for damaged in [&b"evil"[..], b"", b"much longer than the limit"] {
            fs::write(cache.path(digest), damaged).expect("written");
            assert!(cache.read(digest, 4).is_none());
            drop(store(&cache, b"good", 0));
            assert_eq!(cache.read(digest, 4).expect("an entry").0, &b"good"[..]);
        }
    }
}
