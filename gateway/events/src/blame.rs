//! Decides what a job (a relay or a consumer) does after an attempt to deliver an event: retry, set the event
//! aside, or stop.
//!
//! To *set aside* is to park an outbox row, or to write a Kafka record to the dead-letter topic. That is right only
//! if the event itself is at fault. During an outage, or with wrong settings, it would hit every event.
//!
//! So where the cause is not clear, an event is set aside only if it fails both before and after another event is
//! delivered. That delivery must have begun after the first of these failures, because a call that began earlier
//! can still succeed during an outage. A route is *unproven* until it has delivered its first event.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::backoff::backoff;
use crate::metrics::Contact;
use crate::verdict::Verdict;

/// An old event is set aside only after this many failures, which take about 30 seconds.
const FAILURES_MIN: u32 = 5;
/// A job that has delivered nothing stops when this many events were refused, and `REFUSED_FOR_MAX` has passed.
const REFUSED_MAX: usize = 100;
/// The time since the first refusal, before `REFUSED_MAX` refused events stop a job.
const REFUSED_FOR_MAX: Duration = Duration::from_secs(30);
/// A job that has delivered nothing stops when a route has refused several events for this long.
const UNPROVEN_FOR_MAX: Duration = Duration::from_secs(20);
/// The retry delay for events that an unproven route refuses, until `UNPROVEN_FOR_MAX` has passed.
const UNPROVEN_RETRY_DELAY: Duration = Duration::from_secs(5);
/// A route's refusal is reported until the event's next attempt is overdue by this much. Another process
/// may have taken over the event.
const REPORT_MARGIN: Duration = Duration::from_secs(60);
/// The delay for an operation that is still running, if the gateway sends no `Retry-After`.
const RUNNING_RETRY_DELAY: Duration = Duration::from_secs(1);

/// What a job does with an event after an attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// It has had its effect.
    Done,
    /// Ask again after this delay. Not a failure.
    Running(Duration),
    /// Retry with the same key after this delay.
    Wait(Duration, String),
    /// As `Wait`, but it does not count as a failure. So no long backoff is left once wrong settings are corrected.
    Postpone(Duration, String),
    /// Park its row, or write its dead letter.
    SetAside(String),
    /// No event can be delivered. This one is sent again when the job runs again.
    Stop(String),
    /// No event can be delivered safely, and this one must not be sent again.
    SetAsideAndStop(String),
}

/// What one job knows about its recent attempts.
#[derive(Debug, Default)]
pub(crate) struct Blame(Mutex<Evidence>);

#[derive(Debug, Default)]
struct Evidence {
    /// When the latest delivery of each configured route began.
    delivered: HashMap<String, Instant>,
    /// When the first event was refused, and how many were, before any delivery.
    refused: Option<(Instant, usize)>,
    /// The refusals of each route before its first delivery.
    unproven: HashMap<String, Refusals>,
}

/// What an unproven route has refused.
#[derive(Debug)]
struct Refusals {
    since: Instant,
    first_event: String,
    has_other_events: bool,
}

/// One attempt, with the evidence from before it began.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Attempt<'a> {
    route: &'a str,
    event: &'a str,
    began: Instant,
    failures: u32,
    /// Whether its route has delivered another event since this event last failed.
    has_route_delivered: bool,
    /// Whether any route of the job has delivered an event since then.
    has_job_delivered: bool,
}

impl Attempt<'_> {
    /// Updates the health of the job's destination with what the attempt has shown.
    pub(crate) fn report(&self, verdict: &Verdict, destination: &Contact) {
        match verdict {
            Verdict::Done | Verdict::Busy(..) | Verdict::Failed(..) => {
                destination.reached_route(self.route)
            }
            Verdict::Refused(_) if self.has_route_delivered => {}
            Verdict::Refused(reason) | Verdict::Misconfigured(reason) => {
                destination.refused(self.route, reason, backoff(self.failures) + REPORT_MARGIN);
            }
            Verdict::Unreachable(_, reason) | Verdict::Fatal(reason) => destination.failed(reason),
            // These can come about without a response of the destination.
            Verdict::Running(_)
            | Verdict::Suspect(_)
            | Verdict::Reject(_)
            | Verdict::Unguarded(_) => {}
        }
    }
}

impl Blame {
    fn evidence(&self) -> MutexGuard<'_, Evidence> {
        self.0.lock()
    }

    /// Call this before an attempt. `route` is a configured name, because one service can be down
    /// while another is up. `event` is an id, and `failures` counts its earlier attempts that failed.
    pub(crate) fn begin<'a>(&self, route: &'a str, event: &'a str, failures: u32) -> Attempt<'a> {
        let began = Instant::now();
        let mut has_route_delivered = false;
        let mut has_job_delivered = false;
        if let Some(earlier_failures) = failures.checked_sub(1) {
            // Another process may have seen the last failure, so its time is not known. But it is at least one
            // backoff ago, so a more recent delivery began after it.
            let is_after_failure =
                |delivery: &Instant| began.duration_since(*delivery) < backoff(earlier_failures);
            let evidence = self.evidence();
            has_route_delivered = evidence.delivered.get(route).is_some_and(is_after_failure);
            has_job_delivered = evidence.delivered.values().any(is_after_failure);
        }
        Attempt { route, event, began, failures, has_route_delivered, has_job_delivered }
    }

    /// Decides what a verdict means. `is_old` says whether the event is older than `park_after` or
    /// `dead_letter_after`.
    pub(crate) fn decide(&self, attempt: Attempt<'_>, verdict: Verdict, is_old: bool) -> Decision {
        let wait = |after: Option<Duration>, reason| {
            Decision::Wait(backoff(attempt.failures).max(after.unwrap_or_default()), reason)
        };
        match verdict {
            Verdict::Done => {
                self.note_delivery(&attempt);
                Decision::Done
            }
            Verdict::Running(after) => Decision::Running(after.unwrap_or(RUNNING_RETRY_DELAY)),
            Verdict::Reject(reason) => Decision::SetAside(reason),
            // This needs age and several failures too: during a rollout, one replica may refuse an event while
            // another replica delivers others.
            Verdict::Failed(_, reason) | Verdict::Refused(reason)
                if is_old && attempt.failures >= FAILURES_MIN && attempt.has_route_delivered =>
            {
                Decision::SetAside(reason)
            }
            Verdict::Suspect(reason) if attempt.has_job_delivered => Decision::SetAside(reason),
            Verdict::Suspect(reason) if self.are_all_refused(&attempt) => Decision::Stop(format!(
                "{REFUSED_MAX} events were refused and none delivered: {reason}"
            )),
            Verdict::Refused(reason) if !self.has_worked(&attempt) => {
                self.decide_unproven(&attempt, reason)
            }
            // Stop only if nothing was ever delivered. Otherwise the cause may pass, or concern only this route,
            // and a stop would hold up the other routes.
            Verdict::Misconfigured(reason) if self.evidence().delivered.is_empty() => {
                Decision::Stop(reason)
            }
            Verdict::Fatal(reason) => Decision::Stop(reason),
            Verdict::Unguarded(reason) => Decision::SetAsideAndStop(reason),
            Verdict::Suspect(reason)
            | Verdict::Refused(reason)
            | Verdict::Misconfigured(reason) => wait(None, reason),
            Verdict::Unreachable(after, reason)
            | Verdict::Busy(after, reason)
            | Verdict::Failed(after, reason) => wait(after, reason),
        }
    }

    /// Decides about a refusal by an unproven route. One refused event does not show that the settings are wrong.
    /// Nor do several, until other events have had time to succeed.
    fn decide_unproven(&self, attempt: &Attempt<'_>, reason: String) -> Decision {
        let mut evidence = self.evidence();
        let has_delivered_nothing = evidence.delivered.is_empty();
        let refusals =
            evidence.unproven.entry(attempt.route.to_owned()).or_insert_with(|| Refusals {
                since: attempt.began,
                first_event: attempt.event.to_owned(),
                has_other_events: false,
            });
        refusals.has_other_events |= refusals.first_event != attempt.event;
        if refusals.since.elapsed() < UNPROVEN_FOR_MAX {
            Decision::Postpone(UNPROVEN_RETRY_DELAY, reason)
        } else if refusals.has_other_events && has_delivered_nothing {
            Decision::Stop(reason)
        } else {
            Decision::Wait(backoff(attempt.failures), reason)
        }
    }

    fn note_delivery(&self, attempt: &Attempt<'_>) {
        let delivered = &mut self.evidence().delivered;
        match delivered.get_mut(attempt.route) {
            Some(latest) => *latest = attempt.began.max(*latest),
            None => drop(delivered.insert(attempt.route.to_owned(), attempt.began)),
        }
    }

    fn has_worked(&self, attempt: &Attempt<'_>) -> bool {
        self.evidence().delivered.contains_key(attempt.route)
    }

    /// Counts a refused event. Returns whether the job has delivered nothing, and has been refused enough to stop.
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
        Verdict::Failed(None, "503".to_owned())
    }

    fn forbidden() -> Verdict {
        Verdict::Suspect("403".to_owned())
    }

    fn unauthorized() -> Verdict {
        Verdict::Refused("401".to_owned())
    }

    fn is_set_aside(blame: &Blame, failures: u32, verdict: Verdict, is_old: bool) -> bool {
        matches!(
            blame.decide(blame.begin("a", "1", failures), verdict, is_old),
            Decision::SetAside(_)
        )
    }

    #[tokio::test(start_paused = true)]
    async fn an_old_event_is_set_aside_when_its_route_delivers_between_its_failures() {
        let blame = Blame::default();
        blame.decide(blame.begin("b", "1", 0), Verdict::Done, false);
        assert!(!is_set_aside(&blame, 5, failure(), true), "only another route works");
        blame.decide(blame.begin("a", "1", 0), Verdict::Done, false);
        assert!(!is_set_aside(&blame, 4, failure(), true));
        assert!(!is_set_aside(&blame, 5, failure(), false));
        assert!(is_set_aside(&blame, 5, failure(), true));
    }

    #[tokio::test(start_paused = true)]
    async fn an_outage_sets_nothing_aside() {
        let blame = Blame::default();
        let slow = blame.begin("a", "1", 0);
        advance(backoff(4)).await;
        blame.decide(slow, Verdict::Done, false);
        assert!(!is_set_aside(&blame, 5, failure(), true), "that call began before the outage");
        let hanging = blame.begin("a", "1", 5);
        blame.decide(blame.begin("a", "1", 0), Verdict::Done, false);
        let decision = blame.decide(hanging, failure(), true);
        assert!(matches!(decision, Decision::Wait(..)), "the outage has just ended");
    }

    #[tokio::test(start_paused = true)]
    async fn a_rate_limit_or_a_proxy_sets_nothing_aside_while_others_get_through() {
        let blame = Blame::default();
        blame.decide(blame.begin("a", "1", 0), Verdict::Done, false);
        assert!(!is_set_aside(&blame, 9, Verdict::Busy(None, "429".to_owned()), true));
        assert!(!is_set_aside(&blame, 9, Verdict::Unreachable(None, "500".to_owned()), true));
    }

    #[tokio::test(start_paused = true)]
    async fn settings_that_have_worked_are_retried_however_long_they_are_refused() {
        let blame = Blame::default();
        let stops = || {
            let refused = Verdict::Misconfigured("401".to_owned());
            matches!(blame.decide(blame.begin("a", "1", 0), refused, true), Decision::Stop(_))
        };
        assert!(stops(), "they have never worked");
        blame.decide(blame.begin("a", "1", 0), Verdict::Done, false);
        assert!(!stops());
        advance(Duration::from_secs(86_400)).await;
        assert!(!stops());
        let fatal =
            blame.decide(blame.begin("a", "1", 0), Verdict::Fatal("login".to_owned()), false);
        assert!(matches!(fatal, Decision::Stop(_)), "only a new client can continue");
    }

    #[tokio::test(start_paused = true)]
    async fn a_forbidden_event_is_set_aside_once_another_is_delivered() {
        let blame = Blame::default();
        assert!(!is_set_aside(&blame, 3, forbidden(), true));
        blame.decide(blame.begin("b", "1", 0), Verdict::Done, false);
        assert!(!is_set_aside(&blame, 0, forbidden(), false), "the right may just have been lost");
        assert!(is_set_aside(&blame, 1, forbidden(), false));
    }

    #[tokio::test(start_paused = true)]
    async fn a_refused_event_is_set_aside_only_when_one_that_fails_would_be() {
        let blame = Blame::default();
        blame.decide(blame.begin("b", "2", 0), Verdict::Done, false);
        assert!(!is_set_aside(&blame, 5, unauthorized(), true), "only another route works");
        blame.decide(blame.begin("a", "2", 0), Verdict::Done, false);
        assert!(!is_set_aside(&blame, 4, unauthorized(), true));
        assert!(!is_set_aside(&blame, 20, unauthorized(), false), "a rollout can take long");
        assert!(is_set_aside(&blame, 5, unauthorized(), true));
        advance(backoff(4)).await;
        assert!(!is_set_aside(&blame, 5, unauthorized(), true), "the credential may be revoked");
    }

    #[tokio::test(start_paused = true)]
    async fn a_route_that_refuses_several_events_stops_only_a_job_that_has_delivered_nothing() {
        let blame = Blame::default();
        let decide = |event, verdict| blame.decide(blame.begin("a", event, 1), verdict, true);
        assert!(matches!(decide("1", unauthorized()), Decision::Postpone(..)));
        advance(UNPROVEN_FOR_MAX).await;
        assert!(matches!(decide("1", unauthorized()), Decision::Wait(..)), "it is only one event");
        assert!(matches!(decide("2", unauthorized()), Decision::Stop(_)));
        blame.decide(blame.begin("b", "3", 0), Verdict::Done, false);
        for verdict in [unauthorized(), Verdict::Misconfigured("no-route".to_owned())] {
            assert!(matches!(decide("2", verdict), Decision::Wait(..)));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_job_stops_when_all_its_events_are_refused() {
        let blame = Blame::default();
        let stops = |failures| {
            matches!(
                blame.decide(blame.begin("a", "1", failures), forbidden(), false),
                Decision::Stop(_)
            )
        };
        assert!(!(1..REFUSED_MAX).any(|_| stops(0)));
        advance(REFUSED_FOR_MAX).await;
        assert!(!stops(1), "a retry is no further event");
        assert!(stops(0));
    }
}
