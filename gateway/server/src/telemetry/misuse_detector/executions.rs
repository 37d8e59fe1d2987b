//! Detects *missed retries*: writes that reach the upstream twice with the same key, although the policy was
//! not meant to allow that. A table of a fixed size remembers digests of the recent writes.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

const SLOTS: usize = 4096;
/// How long after the end of a write its retry is recognised.
const WINDOW: Duration = Duration::from_secs(10 * 60);

/// Why a key has not protected a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum RetryCause {
    /// The key is in a header that no plugin has read.
    UnreadHeader,
    /// The request calls a method or tool that the plugin's configuration does not name.
    UnlistedCall,
    NoCaller,
    OtherCaller,
    /// The route has no guard.
    Unguarded,
}

impl RetryCause {
    /// The stable name: metric label and log field.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::UnreadHeader => "unread-header",
            Self::UnlistedCall => "unlisted-call",
            Self::NoCaller => "no-caller",
            Self::OtherCaller => "other-caller",
            Self::Unguarded => "unguarded",
        }
    }
}

/// A write that the upstream may have executed. Of its content it has only digests.
#[derive(Clone, Copy)]
pub(crate) struct ExecutedWrite {
    pub(crate) body: u64,
    pub(crate) generation: u64,
    /// After this time, the policy lets the write run again anyway.
    pub(crate) retention: Duration,
    /// Its record, or why it has none.
    pub(crate) record: Result<RecordDigests, RetryCause>,
}

#[derive(Clone, Copy)]
pub(crate) struct RecordDigests {
    pub(crate) key: u64,
    pub(crate) caller: u64,
    pub(crate) fingerprint: u64,
}

impl ExecutedWrite {
    /// Why this write ran although it repeats `first`. `None` if it is a different write, or if the policy has
    /// let it run again on purpose.
    fn repeats(&self, first: &Self) -> Option<RetryCause> {
        let has_same_body = self.body == first.body;
        match (first.record, self.record) {
            (_, Err(cause)) => has_same_body.then_some(cause),
            // A reload has repaired the route, or has given up the key on purpose.
            (_, Ok(_)) if self.generation != first.generation => None,
            (Err(cause), Ok(_)) => has_same_body.then_some(cause),
            (Ok(first), Ok(second)) if second.key != first.key => {
                has_same_body.then_some(RetryCause::UnreadHeader)
            }
            // With the same caller, the store has decided: the key was freed, or had expired.
            (Ok(first), Ok(second)) => (second.caller != first.caller
                && second.fingerprint == first.fingerprint)
                .then_some(RetryCause::OtherCaller),
        }
    }
}

/// Each slot has two entries. The first stays for the whole [`WINDOW`], and the second is the newest. So
/// under heavy traffic quick retries are still seen, and a sample of the slow ones.
pub(super) struct RecentExecutions(Box<[Mutex<[Option<RecentExecution>; 2]>]>);

#[derive(Clone, Copy)]
struct RecentExecution {
    request: u64,
    execution: ExecutedWrite,
    expires: Instant,
}

impl Default for RecentExecutions {
    fn default() -> Self {
        Self((0..SLOTS).map(|_| Mutex::new([None; 2])).collect())
    }
}

impl RecentExecutions {
    /// Remembers an execution. Returns the cause if it repeats an earlier one of this `request`.
    pub(super) fn add(
        &self,
        request: u64,
        execution: ExecutedWrite,
        now: Instant,
    ) -> Option<RetryCause> {
        let slot = &self.0[(request % SLOTS as u64) as usize];
        let mut slot = slot.lock();
        let [lasting, newest] = &mut *slot;
        let is_taken = lasting.is_some_and(|other| other.request != request && other.expires > now);
        let is_newest = newest.is_some_and(|entry| entry.request == request);
        let place = if is_taken || is_newest { newest } else { lasting };
        let expires = now + WINDOW.min(execution.retention);
        let earlier = place.replace(RecentExecution { request, execution, expires });
        let first = earlier.filter(|entry| entry.request == request && entry.expires > now)?;
        execution.repeats(&first.execution)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNGUARDED: ExecutedWrite = ExecutedWrite {
        body: 1,
        generation: 1,
        retention: Duration::MAX,
        record: Err(RetryCause::Unguarded),
    };

    #[test]
    fn a_full_table_sees_quick_retries_and_a_sample_of_slow_ones() {
        let table = RecentExecutions::default();
        let now = Instant::now();
        let writes = 10 * SLOTS as u64;
        assert!((0..writes).all(|request| table.add(request, UNGUARDED, now).is_none()));
        for request in [writes - 1, 0] {
            assert_eq!(
                table.add(request, UNGUARDED, now + WINDOW / 2),
                Some(RetryCause::Unguarded)
            );
        }
        assert_eq!(table.add(1, UNGUARDED, now + WINDOW), None, "too late for a retry");
    }

    #[test]
    fn a_repeat_after_the_retention_is_no_missed_retry() {
        let table = RecentExecutions::default();
        let now = Instant::now();
        let short = ExecutedWrite { retention: Duration::from_secs(10), ..UNGUARDED };
        table.add(1, short, now);
        assert_eq!(table.add(1, short, now + short.retention), None);
    }
}
