//! The *mark*: a metadata value that `oncegate store copy` sets on a store that is being copied or has moved.
//! Gateways execute nothing on a marked store.
//!
//! **A gateway acts on a reservation only if a read has found no mark, and that read began at most [`LEASE`]
//! before the store's reply to the reservation arrived, or later.** So once a mark has existed for that long,
//! every reservation that is ever acted on is already in the store, and a copy finds it. The same holds for
//! resolutions and erasures. The usual request costs no extra command, because a background task does the
//! reads.
//!
//! Without a recent read, a gateway also reads before it writes, so that it leaves a closed target alone.
//!
//! A gateway that stalls can still miss a whole move: its reservation lands on the closed target, the move's
//! last pass overwrites it, and the next read finds the store open. A mark stays for longer than the lease
//! before a pass begins, so this can only happen with a gap between two reads. After such a gap, the gateway
//! therefore reads its reservation again.
//!
//! The mark is stored [`COPIES`] times, and a gateway reads any one of them. So a cluster that has lost a
//! primary goes on serving the keys of the others.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use oncegate_store::metadata_names::MOVE_MARK_PREFIX;
use oncegate_store::{Certainty, Error, ErrorKind};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// For how long a read that found no mark counts. Gateways and `store copy` of all versions must agree
/// on it: a gateway may use less, and a copy may wait longer.
pub(crate) const LEASE: Duration = Duration::from_secs(3);
pub(crate) const COPIES: usize = 8;

/// The name of one copy in the store's metadata.
pub(crate) fn name(copy: usize) -> String {
    format!("{MOVE_MARK_PREFIX}{copy}")
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Mark {
    pub(crate) stage: Stage,
    /// Random, and the same at the source and the target of one move.
    pub(crate) id: String,
    /// The address of the other store.
    pub(crate) other: String,
    /// When a gateway first used the records' store of origin. Copies and backups have the same.
    pub(crate) origin: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Stage {
    /// A target that may still have records of its own.
    #[default]
    Checking,
    /// A target that no pass has been finished for.
    Incomplete,
    /// A target after a pass. Its source may have changed since.
    Copy,
    /// A source whose target is not open yet.
    Moving,
    /// A source whose target may be in use.
    Moved,
}

impl Mark {
    /// A value that cannot be parsed still counts as a mark, with the stage `Checking`.
    pub(crate) fn parse(text: &[u8]) -> Self {
        serde_json::from_slice(text).unwrap_or_default()
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        // Serialising strings and numbers cannot fail.
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Whether the store's records are still the current ones, so that they may be replayed.
    pub(crate) fn is_current(&self) -> bool {
        self.stage == Stage::Moving
    }

    /// For operators: the state, and the next step.
    pub(crate) fn describe(&self) -> String {
        let other = self.other.escape_debug();
        match self.stage {
            Stage::Checking | Stage::Incomplete => format!(
                "the store is an unfinished copy of {other}. If `oncegate store copy` is not running, \
                 run it again"
            ),
            Stage::Copy => format!(
                "the store is a copy of {other}, and is not open yet. Finish with `oncegate store copy \
                 --move`; after a restore, use `oncegate store unmark`"
            ),
            Stage::Moving => format!(
                "the store is being moved to {other}, and new operations are refused. If `oncegate \
                 store copy --move` is not running, run it again, or cancel with `oncegate store unmark`"
            ),
            Stage::Moved => {
                format!("the store has moved to {other}. Start the gateways on that one")
            }
        }
    }

    /// The error of a command that the mark forbids. Nothing else has this kind in a running gateway.
    pub(crate) fn refusal(&self, certainty: Certainty) -> Error {
        Error::new(ErrorKind::Locked, certainty, self.describe())
    }
}

/// What a gateway knows about its store's mark.
pub(crate) struct MarkState {
    base: Instant,
    /// Until when the store counts as unmarked, in microseconds since `base`.
    unmarked_until: AtomicU64,
    /// When the latest read after a gap ended, in the same unit.
    unmarked_since: AtomicU64,
    mark: ArcSwapOption<Mark>,
    /// When the read began that set the fields above.
    read_at: Mutex<Instant>,
    /// The copy to read. It changes when a read fails.
    copy: AtomicUsize,
}

impl Default for MarkState {
    fn default() -> Self {
        let base = Instant::now();
        let (unmarked_until, unmarked_since, mark, copy) = Default::default();
        Self { base, unmarked_until, unmarked_since, mark, read_at: Mutex::new(base), copy }
    }
}

impl MarkState {
    fn micros(&self, at: Instant) -> u64 {
        u64::try_from((at - self.base).as_micros()).unwrap_or(u64::MAX)
    }

    /// Whether a recent read has found no mark.
    pub(crate) fn is_unmarked(&self) -> bool {
        self.micros(Instant::now()) < self.unmarked_until.load(Ordering::Acquire)
    }

    /// Whether reads have found no mark from `start` until now, without a gap.
    pub(crate) fn is_unmarked_since(&self, start: Instant) -> bool {
        self.is_unmarked() && self.unmarked_since.load(Ordering::Relaxed) <= self.micros(start)
    }

    /// The mark that the latest read has found.
    pub(crate) fn known(&self) -> Option<Arc<Mark>> {
        self.mark.load_full()
    }

    /// Reads the mark with `fetch`, which fetches a metadata value. Remembers the result, unless a read that
    /// began later has already finished.
    pub(crate) async fn read<F>(
        &self,
        fetch: impl FnOnce(String) -> F,
    ) -> Result<Option<Arc<Mark>>, Error>
    where
        F: Future<Output = Result<Option<Vec<u8>>, Error>>,
    {
        let began = Instant::now();
        let copy = self.copy.load(Ordering::Relaxed);
        let text = fetch(name(copy)).await;
        let text = text.inspect_err(|_| self.copy.store((copy + 1) % COPIES, Ordering::Relaxed))?;
        let found = text.map(|text| Arc::new(Mark::parse(&text)));
        let mut read_at = self.read_at.lock();
        if began >= *read_at {
            *read_at = began;
            let until = if found.is_some() { 0 } else { self.micros(began + LEASE) };
            if !self.is_unmarked() {
                self.unmarked_since.store(self.micros(Instant::now()), Ordering::Relaxed);
            }
            self.unmarked_until.store(until, Ordering::Release);
            match (self.mark.swap(found.clone()), &found) {
                (before, Some(mark)) if before.as_ref() != Some(mark) => {
                    tracing::warn!("store: {}", mark.describe());
                }
                (Some(_), None) => tracing::info!("store: the mark is gone, and the store is open"),
                (_, _) => {}
            }
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use tokio::time::sleep;

    use super::*;

    /// A read that finds `text` and takes `time`.
    async fn read(state: &MarkState, text: Option<&[u8]>, time: Duration) -> bool {
        let fetch = |_| async move {
            sleep(time).await;
            Ok(text.map(<[u8]>::to_vec))
        };
        state.read(fetch).await.expect("read").is_some()
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_counts_from_when_it_began() {
        let state = MarkState::default();
        assert!(!state.is_unmarked(), "before the first read");
        read(&state, None, LEASE / 2).await;
        assert!(state.is_unmarked());
        sleep(LEASE / 2).await;
        assert!(!state.is_unmarked());
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_earlier_read_does_not_hide_a_mark() {
        let state = MarkState::default();
        let later = async {
            sleep(LEASE / 4).await;
            read(&state, Some(b"of a later release"), Duration::ZERO).await
        };
        assert_eq!(tokio::join!(read(&state, None, LEASE / 2), later), (false, true));
        assert!(!state.is_unmarked() && state.known().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn reads_cover_a_time_only_if_each_ends_within_the_lease_of_the_one_before() {
        let state = MarkState::default();
        read(&state, None, Duration::ZERO).await;
        let start = Instant::now();
        for _ in 0..4 {
            read(&state, None, LEASE / 3).await;
        }
        assert!(state.is_unmarked_since(start));
        read(&state, None, LEASE * 3 / 4).await;
        assert!(!state.is_unmarked_since(start) && state.is_unmarked_since(Instant::now()));
    }

    #[tokio::test]
    async fn after_a_failure_another_copy_is_read() {
        let state = MarkState::default();
        let fetch = |asked: String| async move {
            let down = Error::new(ErrorKind::Unavailable, Certainty::NotApplied, "down");
            if asked == name(0) { Err(down) } else { Ok(None) }
        };
        assert!(state.read(fetch).await.is_err());
        assert!(state.read(fetch).await.is_ok());
    }

    proptest! {
        #[test]
        fn fuzz_a_mark_is_described_in_one_line_and_a_damaged_one_allows_nothing(
            other: String,
            cut in 1..20usize,
        ) {
            let mark = Mark { stage: Stage::Moving, other, ..Mark::default() };
            let text = mark.to_bytes();
            prop_assert_eq!(&Mark::parse(&text), &mark);
            prop_assert!(!mark.describe().contains(char::is_control));
            prop_assert!(!Mark::parse(&text[..text.len() - cut]).is_current());
        }
    }
}
