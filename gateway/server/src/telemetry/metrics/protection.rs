//! Counts the *missed* writes of a guarded route: those that it has not protected, for example because they had
//! no key. A *run* is the missed writes since the last protected one.
//!
//! An unusually long run suggests a mistake in the policy or in the clients, and `protection_watch` reports it.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;

/// A run is reported at this length, if it is also `TIMES_LONGEST` times as long as any earlier one.
const RUN_MIN: u64 = 20;
const TIMES_LONGEST: u64 = 4;

/// Why a write was not protected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Miss {
    NoKey,
    NoCaller,
    /// It has the route's path, and an HTTP method that the route does not list.
    UnlistedMethod,
    /// It has the route's path after a prefix.
    OtherPath,
    /// It calls a method or tool that the plugin's configuration does not name.
    UnlistedCall,
    /// The route has `only_forms`.
    NoForm,
    /// Its credential or signature was refused, or could not be checked.
    NotAuthenticated,
}

impl Miss {
    const ALL: [Self; 7] = [
        Self::NoKey,
        Self::NoCaller,
        Self::UnlistedMethod,
        Self::OtherPath,
        Self::UnlistedCall,
        Self::NoForm,
        Self::NotAuthenticated,
    ];

    /// The stable name: log field and admin API value.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::NoKey => "no-key",
            Self::NoCaller => "no-caller",
            Self::UnlistedMethod => "unlisted-method",
            Self::OtherPath => "other-path",
            Self::UnlistedCall => "unlisted-call",
            Self::NoForm => "no-form",
            Self::NotAuthenticated => "not-authenticated",
        }
    }
}

#[derive(Default)]
pub(crate) struct MissedWrites {
    /// The length of the current run.
    run: AtomicU64,
    /// The longest run that a protected write has ended. Such runs are normal if only some clients send keys.
    longest: AtomicU64,
    by_cause: [AtomicU64; Miss::ALL.len()],
    /// Why a recent write was not authenticated, as a whole sentence.
    pub(crate) auth_failure: Mutex<&'static str>,
    /// The prefix of a recent write with [`Miss::OtherPath`], as a pattern.
    pub(crate) prefix: Mutex<String>,
}

impl MissedWrites {
    pub(crate) fn add(&self, why: Miss) {
        self.by_cause[why as usize].fetch_add(1, Relaxed);
        self.run.fetch_add(1, Relaxed);
    }

    /// Whether the current run has a write with this cause.
    pub(crate) fn has(&self, why: Miss) -> bool {
        self.by_cause[why as usize].load(Relaxed) > 0
    }

    /// A write was protected. If nothing was missed before it, this only reads.
    pub(crate) fn end_run(&self) {
        if self.run.load(Relaxed) > 0 {
            self.longest.fetch_max(self.reset(), Relaxed);
        }
    }

    /// Forgets the current run, and returns its length.
    pub(crate) fn reset(&self) -> u64 {
        self.by_cause.iter().for_each(|count| count.store(0, Relaxed));
        self.run.swap(0, Relaxed)
    }

    /// The length and the most frequent cause of the current run, if that is unusually long.
    pub(crate) fn unusual_run(&self) -> Option<(u64, Miss)> {
        let run = self.run.load(Relaxed);
        let count = |why: &Miss| self.by_cause[*why as usize].load(Relaxed);
        let is_unusual = run >= RUN_MIN.max(TIMES_LONGEST * self.longest.load(Relaxed));
        is_unusual.then_some((run, Miss::ALL.into_iter().max_by_key(count)?))
    }
}
