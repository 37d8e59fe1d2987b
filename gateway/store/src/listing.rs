//! Paginated listings, for stores that are too large to scan in one call.

use std::time::{Duration, Instant};

use oncegate_core::{Identity, Record};

/// How long a store searches before it returns a part. The operators' tools time out after 30 s.
pub(crate) const PART_TIMEOUT: Duration = Duration::from_secs(5);

/// A part of a listing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    /// The records that match the filter.
    pub records: Vec<(Identity, Record)>,
    /// The cursor for the next [`Store::list`](crate::Store::list); `None` at the end.
    pub next: Option<String>,
}

/// The limits of one part.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    /// The most records to return.
    pub(crate) limit: usize,
    /// When to stop searching. At least one step is always done.
    pub(crate) until: Instant,
}

impl Bounds {
    /// Limits for one part of a paginated listing.
    pub(crate) fn part(limit: usize) -> Self {
        Self { limit, until: Instant::now() + PART_TIMEOUT }
    }

    pub(crate) fn is_late(self) -> bool {
        Instant::now() >= self.until
    }
}
