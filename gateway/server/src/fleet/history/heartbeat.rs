//! Detects data loss. Each gateway writes a rising number to the store every second. If the store then
//! returns none, or an older one, it has lost acknowledged writes.
//!
//! A number that the replicas have not confirmed does not count as written. A reservation would not have counted
//! either, so a failover that loses only such writes has lost no record.

use std::time::{Duration, Instant};

use oncegate_store::{HEARTBEAT_TTL, Heartbeat};

use crate::fleet::handle::Handle;
use crate::telemetry::metrics::Violation;

/// A loss of less than this time may go unnoticed.
pub(super) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// No heartbeat of this gateway is left.
    Everything,
    /// The latest writes, of about this duration.
    Latest(Duration),
    /// No heartbeat is left, but the store was away for so long that it may have expired.
    Possible,
}

/// The last number that one part of the store has acknowledged, and when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct LastHeartbeat {
    number: u64,
    at: Instant,
}

/// This gateway's last heartbeat in each part of the store.
#[derive(Default)]
pub(super) struct Heartbeats {
    number: u64,
    last: Vec<Option<LastHeartbeat>>,
}

impl Heartbeats {
    /// Sends the next heartbeat. If the store has lost data, returns the losses, and whether all parts of the
    /// store are affected.
    pub(super) async fn send(&mut self, handle: &Handle) -> Option<(Vec<Loss>, bool)> {
        self.number += 1;
        let found = handle.store.heartbeat(&handle.id, self.number).await.ok()?;
        let at = Instant::now();
        self.last.resize(found.len(), None);
        let mut losses = Vec::new();
        for (last, found) in self.last.iter_mut().zip(found) {
            losses.extend(detect_loss(*last, found, at));
            if matches!(found, Heartbeat::Number(_) | Heartbeat::Nothing) {
                *last = Some(LastHeartbeat { number: self.number, at });
            }
        }
        let whole = losses.len() == self.last.len();
        (!losses.is_empty()).then_some((losses, whole))
    }
}

/// Compares the heartbeat found in one part of the store with the last one written.
fn detect_loss(last: Option<LastHeartbeat>, found: Heartbeat, now: Instant) -> Option<Loss> {
    let last = last?;
    let number = match found {
        Heartbeat::Number(number) => Some(number),
        Heartbeat::Nothing => None,
        Heartbeat::Unconfirmed(number) => number,
        Heartbeat::Away => return None,
    };
    match number {
        None if now.duration_since(last.at) >= HEARTBEAT_TTL / 2 => Some(Loss::Possible),
        None => Some(Loss::Everything),
        Some(number) if number < last.number => Some(Loss::Latest(
            HEARTBEAT_INTERVAL * u32::try_from(last.number - number).unwrap_or(u32::MAX),
        )),
        Some(_) => None,
    }
}

/// The losses that are certain. A `Possible` loss counts only if the policy history, which does not expire, has
/// also gone back to an earlier state.
pub(super) fn confirmed(losses: &[Loss], history_went_back: bool) -> Vec<Loss> {
    let confirm = |loss: &Loss| match loss {
        Loss::Possible => history_went_back.then_some(Loss::Everything),
        Loss::Everything | Loss::Latest(_) => Some(*loss),
    };
    losses.iter().filter_map(confirm).collect()
}

/// The metric and the message for a loss. `whole` is whether all parts of the store are affected.
/// `earlier` is the time of the policy history's last write, if it is still the same store.
pub(super) fn describe_loss(
    losses: &[Loss],
    whole: bool,
    earlier: Option<&str>,
) -> (Violation, String) {
    let store = if whole { "the store" } else { "a part of the store" };
    let latest = |loss: &Loss| match loss {
        Loss::Everything | Loss::Possible => None,
        Loss::Latest(span) => Some(*span),
    };
    let span = losses.iter().filter_map(latest).max().unwrap_or_default();
    match (losses.contains(&Loss::Everything), earlier.filter(|_| whole)) {
        (true, None) => (
            Violation::StoreEmptied,
            format!(
                "{store} has lost all its records: it was emptied, or has started without its files. \
                 What ran before now runs again when it is retried"
            ),
        ),
        (true, Some(time)) => (
            Violation::StoreWentBack,
            format!(
                "{store} is in an earlier state, of {time}: what ran since then runs again when it is \
                 retried"
            ),
        ),
        (false, _) => (
            Violation::StoreWentBack,
            format!(
                "{store} has lost what it acknowledged in the last {}: what ran then runs again when \
                 it is retried",
                humantime::format_duration(span)
            ),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_a_long_outage_the_history_decides_about_a_loss() {
        assert_eq!(confirmed(&[Loss::Possible], true), [Loss::Everything]);
        assert_eq!(confirmed(&[Loss::Possible], false), []);
        assert_eq!(confirmed(&[Loss::Possible, Loss::Everything], false), [Loss::Everything]);
    }

    #[test]
    fn each_loss_says_how_much_is_gone() {
        let second = Duration::from_secs(1);
        let latest = [Loss::Latest(second), Loss::Latest(3 * second)];
        let mixed = [Loss::Latest(second), Loss::Everything];
        for (losses, whole, earlier, violation, words) in [
            (&mixed, true, None, Violation::StoreEmptied, "the store has lost all its records"),
            (
                &mixed,
                false,
                Some("9:00"),
                Violation::StoreEmptied,
                "a part of the store has lost all",
            ),
            (&mixed, true, Some("9:00"), Violation::StoreWentBack, "an earlier state, of 9:00"),
            (&latest, true, Some("9:00"), Violation::StoreWentBack, "acknowledged in the last 3s"),
        ] {
            let (counted, what) = describe_loss(losses, whole, earlier);
            assert_eq!(counted, violation, "{what}");
            assert!(what.contains(words), "{what}");
        }
    }

    #[test]
    fn a_number_that_is_gone_or_too_low_is_a_loss() {
        let at = Instant::now();
        let last = Some(LastHeartbeat { number: 10, at });
        let second = Duration::from_secs(1);
        for (what, last, found, after, expected) in [
            ("the first time", None, Heartbeat::Nothing, second, None),
            ("as it was left", last, Heartbeat::Number(10), second, None),
            ("a word was lost", last, Heartbeat::Number(11), second, None),
            ("nobody answers", last, Heartbeat::Away, second, None),
            ("emptied", last, Heartbeat::Nothing, second, Some(Loss::Everything)),
            (
                "emptied without replicas",
                last,
                Heartbeat::Unconfirmed(None),
                second,
                Some(Loss::Everything),
            ),
            ("a replica lags", last, Heartbeat::Unconfirmed(Some(12)), second, None),
            ("after a long silence", last, Heartbeat::Nothing, HEARTBEAT_TTL, Some(Loss::Possible)),
            (
                "an earlier state",
                last,
                Heartbeat::Number(7),
                second,
                Some(Loss::Latest(3 * second)),
            ),
        ] {
            assert_eq!(detect_loss(last, found, at + after), expected, "{what}");
        }
    }
}
