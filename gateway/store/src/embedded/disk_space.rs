//! Monitors free disk space, so that new reservations stop before the disk is full.
//!
//! A write that fails for lack of space stops the engine until it is reopened. So reservations are
//! refused early, and running executions can finish in the remaining space. The engine also needs
//! space for compaction, which removes old tables only after it has written the new ones.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use super::disk::Disk;

/// How long the free space and the compaction needs are cached.
const CACHE_FOR: Duration = Duration::from_millis(100);
/// The caches are dropped after this many bytes were written.
const UNCOUNTED_BYTES_MAX: u64 = 1 << 20;
/// How often old tables are removed while space is low.
const REMOVE_EVERY: Duration = Duration::from_secs(1);
/// With less free space, reopening the store would fail at once.
const REOPEN_BYTES_MIN: u64 = 8 << 20;

/// The source of the free disk space.
#[derive(Clone, Default)]
pub struct DiskSpace(SpaceSource);

#[derive(Clone, Default)]
enum SpaceSource {
    #[default]
    FileSystem,
    Manual(Arc<AtomicU64>),
}

impl DiskSpace {
    /// The file system that the store is on.
    pub fn file_system() -> Self {
        Self(SpaceSource::FileSystem)
    }

    /// A value in bytes that a test sets. Clones share it.
    pub fn manual(free: u64) -> Self {
        Self(SpaceSource::Manual(Arc::new(AtomicU64::new(free))))
    }

    /// Changes a manual value. Has no effect on a file system.
    pub fn set(&self, bytes: u64) {
        match &self.0 {
            SpaceSource::FileSystem => {}
            SpaceSource::Manual(free) => free.store(bytes, Ordering::SeqCst),
        }
    }
}

impl fmt::Debug for DiskSpace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            SpaceSource::FileSystem => f.write_str("DiskSpace(file system)"),
            SpaceSource::Manual(free) => {
                write!(f, "DiskSpace({} bytes)", free.load(Ordering::SeqCst))
            }
        }
    }
}

pub(super) struct SpaceMonitor {
    space: DiskSpace,
    path: PathBuf,
    /// See `EmbeddedOptions::free_bytes_min`. Zero also disables the space for compaction.
    free_bytes_min: u64,
    cached: Option<(Instant, Option<u64>)>,
    needs: CompactionNeeds,
    /// Bytes written since the caches were last dropped.
    uncounted: u64,
    /// When old tables were last removed.
    removed_at: Option<Instant>,
}

/// The space that the engine needs for compaction, in bytes.
#[derive(Clone, Copy, Default)]
struct CompactionNeeds {
    at: Option<Instant>,
    compaction: u64,
    /// The space that an interrupted compaction has already used. Reopening frees it. It is zero
    /// while the engine runs, because old tables may then remain for a while.
    taken: u64,
}

impl CompactionNeeds {
    fn of(disk: &Disk) -> Self {
        Self { at: Some(Instant::now()), compaction: disk.compaction_bytes(), taken: 0 }
    }

    /// Whether `free` covers the compaction and `reserve`.
    fn are_met(self, free: u64, reserve: u64) -> bool {
        free.saturating_add(self.taken) >= reserve.saturating_add(self.compaction)
    }
}

impl SpaceMonitor {
    pub(super) fn new(space: DiskSpace, path: PathBuf, free_bytes_min: u64) -> Self {
        let needs = CompactionNeeds::default();
        let cached = None;
        let removed_at = None;
        Self { space, path, free_bytes_min, cached, needs, uncounted: 0, removed_at }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Counts bytes of responses that were written.
    pub(super) fn record_write(&mut self, bytes: u64) {
        self.uncounted += bytes;
        if self.uncounted > UNCOUNTED_BYTES_MAX {
            (self.cached, self.needs.at, self.uncounted) = (None, None, 0);
        }
    }

    /// The message for the operator, if free space is below the minimum.
    pub(super) fn shortage(&mut self) -> Option<String> {
        // If `statvfs` fails, assume that there is space. A full disk then shows as a write error.
        let free = self.free()?;
        (free < self.free_bytes_min).then(|| {
            format!(
                "the disk is full: {free} bytes are free, and {} are reserved for finishing \
                 running requests (store at {})",
                self.free_bytes_min,
                self.path.display()
            )
        })
    }

    /// As [`SpaceMonitor::shortage`], but also requires space for compaction.
    pub(super) fn shortage_with_compaction(&mut self, disk: &Disk) -> Option<String> {
        if self.free_bytes_min == 0 {
            return None;
        }
        let free = self.free()?;
        let reserve = self.free_bytes_min;
        if self.needs.at.is_none_or(|at| at.elapsed() >= CACHE_FOR) {
            self.needs = CompactionNeeds::of(disk);
        }
        (!self.needs.are_met(free, reserve)).then(|| {
            format!(
                "the disk is full: {free} bytes are free; {reserve} are reserved for finishing \
                 running requests, and {} for rewriting tables (store at {})",
                self.needs.compaction,
                self.path.display()
            )
        })
    }

    /// Limits the rate of removing old tables, which is slow.
    pub(super) fn may_remove(&mut self) -> bool {
        let may = self.removed_at.is_none_or(|at| at.elapsed() >= REMOVE_EVERY);
        if may {
            self.removed_at = Some(Instant::now());
        }
        may
    }

    /// Records the needs of an engine that has stopped and is about to be closed.
    pub(super) fn record_stop(&mut self, disk: &Disk) {
        self.needs =
            CompactionNeeds { taken: disk.unfinished_bytes(), ..CompactionNeeds::of(disk) };
    }

    /// Whether there is enough space to reopen the engine. Its unfinished files count as free,
    /// because reopening removes them.
    pub(super) fn may_reopen(&mut self) -> bool {
        let needs = match self.free_bytes_min {
            0 => CompactionNeeds { compaction: 0, ..self.needs },
            _ => self.needs,
        };
        let reserve = self.free_bytes_min.max(REOPEN_BYTES_MIN);
        self.free().is_none_or(|free| needs.are_met(free, reserve))
    }

    fn free(&mut self) -> Option<u64> {
        match (&self.space.0, &self.cached) {
            (SpaceSource::Manual(free), _) => Some(free.load(Ordering::SeqCst)),
            (SpaceSource::FileSystem, Some((at, free))) if at.elapsed() < CACHE_FOR => *free,
            (SpaceSource::FileSystem, Some(_) | None) => {
                let stats = nix::sys::statvfs::statvfs(&self.path).ok();
                let free = stats
                    .map(|stats| stats.blocks_available().saturating_mul(stats.fragment_size()));
                self.cached = Some((Instant::now(), free));
                free
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compaction_space_is_required_in_addition_to_the_reserve() {
        const RESERVE: u64 = 64;
        for (free, compaction, taken, enough) in [
            (64, 0, 0, true),
            (63, 0, 0, false),
            (100, 300, 0, false),
            (364, 300, 0, true),
            // Reopening after a compaction that had written 200 of its 300 bytes.
            (164, 300, 200, true),
            (163, 300, 200, false),
            (u64::MAX, 300, 200, true),
        ] {
            let needs = CompactionNeeds { at: None, compaction, taken };
            assert_eq!(
                needs.are_met(free, RESERVE),
                enough,
                "{free} free, {taken} of {compaction}"
            );
        }
    }
}
