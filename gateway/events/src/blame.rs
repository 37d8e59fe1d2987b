//! Tells one bad event from a failure of all events.
//!
//! An event is set aside only if it fails before and after a delivery of another event. That
//! delivery must have begun after the first of these failures: a call that began earlier can end
//! well during an outage.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::backoff::backoff;
use crate::verdict::Verdict;

/// An old event is set aside only after this many failures, which take about 30 seconds.
const FAILURES_MIN: u32 = 5;
/// A job that has delivered nothing stops when this many events were refused,
const REFUSED_MAX: usize = 100;
/// and the first of them this long ago.
const REFUSED_FOR_MAX: Duration = Duration::from_secs(30);

/// What one job knows about its recent attempts.
#[derive(Debug, Default)]
pub(crate) struct Blame(Mutex<Evidence>);

#[derive(Debug, Default)]
struct Evidence {
    /// When the latest delivery of each configured route began.
    delivered: HashMap<String, Instant>,
    /// When the first event was refused, and how many were, before any delivery.
    refused: Option<(Instant, usize)>,
}

/// One attempt, with the evidence from before it began.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Attempt<'a> {
    route: &'a str,
    began: Instant,
    failures: u32,
    /// Whether its route has delivered an event since its last failure.
    has_route_delivered: bool,
    /// Whether any route has.
    has_job_delivered: bool,
}

impl Blame {
    fn evidence(&self) -> MutexGuard<'_, Evidence> {
        self.0.lock()
    }

    /// Call this before an attempt. `route` is a configured name, because one service can be down
    /// while another is up. `failures` counts the event's earlier attempts that failed.
    pub(crate) fn begin<'a>(&self, route: &'a str, failures: u32) -> Attempt<'a> {
        let began = Instant::now();
        let (mut has_route_delivered, mut has_job_delivered) = (false, false);
        if let Some(earlier) = failures.checked_sub(1) {
            // The last failure, which another process may have seen, is at least this long ago.
            let is_since = |delivery: &Instant| began.duration_since(*delivery) < backoff(earlier);
            let evidence = self.evidence();
            has_route_delivered = evidence.delivered.get(route).is_some_and(is_since);
            has_job_delivered = evidence.delivered.values().any(is_since);
        }
        Attempt { route, began, failures, has_route_delivered, has_job_delivered }
    }

    /// Decides what a verdict means. It never returns [`Verdict::Suspect`]. `is_old` says whether
    /// the event is older than `park_after` or `dead_letter_after`.
    pub(crate) fn end(&self, attempt: Attempt<'_>, verdict: Verdict, is_old: bool) -> Verdict {
        match verdict {
            Verdict::Done => {
                let delivered = &mut self.evidence().delivered;
                match delivered.get_mut(attempt.route) {
                    Some(latest) => *latest = attempt.began.max(*latest),
                    None => drop(delivered.insert(attempt.route.to_owned(), attempt.began)),
                }
                Verdict::Done
            }
            Verdict::Retry(_, reason)
                if is_old && attempt.failures >= FAILURES_MIN && attempt.has_route_delivered =>
            {
                Verdict::Reject(reason)
            }
            Verdict::Suspect(reason) if attempt.has_job_delivered => Verdict::Reject(reason),
            Verdict::Suspect(reason) if self.are_all_refused(&attempt) => {
                let reason =
                    format!("{REFUSED_MAX} events were refused and none delivered: {reason}");
                Verdict::Stop { is_done: false, reason }
            }
            Verdict::Suspect(reason) => Verdict::Retry(None, reason),
            Verdict::Retry(..)
            | Verdict::Running(_)
            | Verdict::Reject(_)
            | Verdict::Stop { .. } => verdict,
        }
    }

    fn are_all_refused(&self, attempt: &Attempt<'_>) -> bool {
        let mut evidence = self.evidence();
        if !evidence.delivered.is_empty() {
            return false;
        }
        let (since, events) = evidence.refused.get_or_insert((attempt.began, 0));
        *events += usize::from(attempt.failures == 0);
        *events >= REFUSED_MAX && since.elapsed() >= REFUSED_FOR_MAX
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    fn failure() -> Verdict {
        Verdict::Retry(None, "503".to_owned())
    }

    fn forbidden() -> Verdict {
        Verdict::Suspect("403".to_owned())
    }

    fn is_set_aside(blame: &Blame, failures: u32, verdict: Verdict, is_old: bool) -> bool {
        matches!(blame.end(blame.begin("a", failures), verdict, is_old), Verdict::Reject(_))
    }

    #[tokio::test(start_paused = true)]
    async fn an_old_event_is_set_aside_when_its_route_delivers_between_its_failures() {
        let blame = Blame::default();
        blame.end(blame.begin("b", 0), Verdict::Done, false);
        assert!(!is_set_aside(&blame, 5, failure(), true), "only another route works");
        blame.end(blame.begin("a", 0), Verdict::Done, false);
        assert!(!is_set_aside(&blame, 4, failure(), true));
        assert!(!is_set_aside(&blame, 5, failure(), false));
        assert!(is_set_aside(&blame, 5, failure(), true));
    }

    #[tokio::test(start_paused = true)]
    async fn an_outage_sets_nothing_aside() {
        let blame = Blame::default();
        let slow = blame.begin("a", 0);
        advance(backoff(4)).await;
        blame.end(slow, Verdict::Done, false);
        assert!(!is_set_aside(&blame, 5, failure(), true), "that call began before the outage");
        let hanging = blame.begin("a", 5);
        blame.end(blame.begin("a", 0), Verdict::Done, false);
        assert_eq!(blame.end(hanging, failure(), true), failure(), "the outage has just ended");
    }

    #[tokio::test(start_paused = true)]
    async fn a_forbidden_event_is_set_aside_once_another_is_delivered() {
        let blame = Blame::default();
        assert!(!is_set_aside(&blame, 3, forbidden(), true));
        blame.end(blame.begin("b", 0), Verdict::Done, false);
        assert!(!is_set_aside(&blame, 0, forbidden(), false), "the right may just have been lost");
        assert!(is_set_aside(&blame, 1, forbidden(), false));
    }

    #[tokio::test(start_paused = true)]
    async fn a_job_stops_when_all_its_events_are_refused() {
        let blame = Blame::default();
        let stops = |failures| {
            matches!(
                blame.end(blame.begin("a", failures), forbidden(), false),
                Verdict::Stop { .. }
            )
        };
        assert!(!(1..REFUSED_MAX).any(|_| stops(0)));
        advance(REFUSED_FOR_MAX).await;
        assert!(!stops(1), "a retry is no further event");
        assert!(stops(0));
    }
}
