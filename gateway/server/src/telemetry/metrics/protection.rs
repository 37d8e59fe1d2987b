//! Counts the writes that an operation has missed since its last protected one.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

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
    pub(crate) const ALL: [Self; 7] = [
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
    /// By whether the route was expected to protect them, and then by [`Miss`].
    counts: [[AtomicU64; Miss::ALL.len()]; 2],
    /// Saves a protected write from reading all counts.
    has_any: AtomicBool,
    /// Why a recent write was not authenticated, as a whole sentence.
    pub(crate) auth_failure: Mutex<&'static str>,
    /// The prefix of a recent write with [`Miss::OtherPath`], as a pattern.
    pub(crate) prefix: Mutex<String>,
}

impl MissedWrites {
    pub(crate) fn add(&self, why: Miss, is_expected: bool) {
        self.counts[usize::from(is_expected)][why as usize].fetch_add(1, Ordering::Relaxed);
        self.has_any.store(true, Ordering::Relaxed);
    }

    /// Begins a new count. If nothing was missed, this only reads.
    pub(crate) fn reset(&self) {
        if self.has_any.load(Ordering::Relaxed) {
            self.has_any.store(false, Ordering::Relaxed);
            self.counts.iter().flatten().for_each(|count| count.store(0, Ordering::Relaxed));
        }
    }

    /// How many there are, and their most frequent cause.
    pub(crate) fn read(&self, is_expected: bool) -> (u64, Miss) {
        let counts = &self.counts[usize::from(is_expected)];
        let count = |why: &Miss| counts[*why as usize].load(Ordering::Relaxed);
        let cause = Miss::ALL.into_iter().max_by_key(count).unwrap_or(Miss::NoKey);
        (Miss::ALL.iter().map(count).sum(), cause)
    }
}
