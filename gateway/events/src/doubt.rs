//! Remembers since when an event may have run, so that no job sends it after the gateway may have
//! forgotten its key.
//!
//! The time is stored as a note at the start of the event's reason: in a row's `last_error`, or in a
//! dead letter. So it survives a crash, operators can read it, and tables need no further column. For a record that
//! is not finished, a consumer stores it with the group's offset ([`crate::offset_note`]).

use std::time::{Duration, SystemTime};

use httpdate::{fmt_http_date, parse_http_date};
use oncegate_config::time::format_duration;

/// How a note begins. An HTTP date follows.
pub(crate) const NOTE: &str = "may have run at ";
/// Stands before the note of an event that only an operator may send again.
pub(crate) const NEEDS_CHECK: &str = "check your API: ";
/// The length of both, with the date.
pub(crate) const NOTE_LENGTH_MAX: i32 = 61;

/// The most by which an event is given up early, to allow for its way to the gateway.
const MARGIN_MAX: Duration = Duration::from_secs(300);

/// What is known about the earlier attempts of an event. By default, none of them has run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Doubt {
    /// When the first attempt began that may have run.
    since: Option<SystemTime>,
    needs_check: bool,
}

impl Doubt {
    /// Reads the note at the start of a reason, if there is one.
    pub(crate) fn read(reason: &str) -> Self {
        let rest = reason.strip_prefix(NEEDS_CHECK);
        let date =
            rest.unwrap_or(reason).strip_prefix(NOTE).and_then(|rest| rest.split(';').next());
        let since = date.and_then(|date| parse_http_date(date).ok());
        Self { since, needs_check: since.is_some() && rest.is_some() }
    }

    /// The reason, after the note if there is one.
    pub(crate) fn noted(self, reason: Option<String>) -> Option<String> {
        let Some(since) = self.since else { return reason };
        let check = if self.needs_check { NEEDS_CHECK } else { "" };
        let reason = reason.map(|reason| format!("; {reason}")).unwrap_or_default();
        Some(format!("{check}{NOTE}{}{reason}", fmt_http_date(since)))
    }

    /// Notes an attempt that began at this time and may have run.
    pub(crate) fn raise(&mut self, began: SystemTime) {
        self.since.get_or_insert(began);
    }

    /// Notes that the gateway would not recognise another attempt.
    pub(crate) fn require_check(&mut self) {
        self.needs_check = true;
    }

    /// How long the event has been in doubt.
    pub(crate) fn age(self, now: SystemTime) -> Duration {
        self.since.and_then(|since| now.duration_since(since).ok()).unwrap_or_default()
    }

    /// Why the event must not be sent to a route that remembers keys for `retention`.
    pub(crate) fn objection(self, retention: Duration, now: SystemTime) -> Option<String> {
        let margin = (retention / 10).min(MARGIN_MAX);
        if self.since.is_some() && self.age(now) + margin >= retention {
            let retention = format_duration(retention);
            return Some(format!(
                "the gateway may have forgotten its key, which it keeps for {retention}. If the event has \
                 not run, send it with `--return`"
            ));
        }
        self.needs_check.then(|| "if the event has not run, send it with `--return`".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    #[test]
    fn an_event_is_not_sent_when_its_first_doubtful_attempt_is_nearly_as_old_as_the_retention() {
        let mut doubt = Doubt::default();
        assert_eq!(doubt.objection(HOUR, UNIX_EPOCH + HOUR * 100), None, "it has never run");
        doubt.raise(UNIX_EPOCH);
        doubt.raise(UNIX_EPOCH + HOUR * 23);
        assert_eq!(doubt.objection(HOUR * 24, UNIX_EPOCH + HOUR * 23), None);
        assert!(doubt.objection(HOUR * 24, UNIX_EPOCH + HOUR * 24 - MARGIN_MAX).is_some());
    }

    #[test]
    fn a_doubt_is_read_back_from_its_reason() {
        let mut doubt = Doubt::default();
        assert_eq!(doubt.noted(None), None);
        doubt.raise(UNIX_EPOCH);
        let noted = doubt.noted(Some("502; unknown".to_owned())).expect("a note");
        assert_eq!(noted, "may have run at Thu, 01 Jan 1970 00:00:00 GMT; 502; unknown");
        assert_eq!(Doubt::read(&noted), doubt);
        doubt.require_check();
        let noted = doubt.noted(None).expect("a note");
        assert_eq!((Doubt::read(&noted), noted.len()), (doubt, NOTE_LENGTH_MAX as usize));
        assert!(doubt.objection(HOUR, UNIX_EPOCH).is_some());
        assert_eq!(Doubt::read("may have run at noon"), Doubt::default());
    }
}
