//! `keep_unknown` of a route: how long a record with an unknown outcome is kept.

use std::time::Duration;

use oncegate_config::form::Form;
use oncegate_config::reader::{Node, Read};
use serde_json::json;

const LONGEST: Duration = Duration::from_secs(90 * 86_400);
const FACTOR_MAX: u32 = 1000;
const EXPECTED: &str =
    "a duration of up to 90d such as \"7d\", or a multiple of `retention` from \"1x\" to \"1000x\"";

/// The setting as the policy writes it: a duration such as `"7d"`, or a multiple of `retention` such as `"7x"`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeepUnknown {
    For(Duration),
    /// A multiple of `retention`, which suits any route as a default. A route that keeps responses for only
    /// seconds, to catch double clicks, must not refuse an equal request for days.
    Times(u32),
}

impl KeepUnknown {
    /// The duration for a route with this retention. It is capped at `LONGEST`, but is never less than the
    /// retention.
    pub(crate) fn with_retention(self, retention: Duration) -> Duration {
        let wanted = match self {
            Self::For(duration) => duration,
            Self::Times(factor) => retention.saturating_mul(factor),
        };
        wanted.min(LONGEST).max(retention)
    }

    fn parse(text: &str) -> Option<Self> {
        match text.strip_suffix('x') {
            Some(factor) => factor
                .parse()
                .ok()
                .filter(|factor| (1..=FACTOR_MAX).contains(factor))
                .map(Self::Times),
            None => humantime::parse_duration(text)
                .ok()
                .filter(|duration| *duration <= LONGEST)
                .map(Self::For),
        }
    }
}

impl Read for KeepUnknown {
    fn read(node: &Node<'_>) -> Option<Self> {
        node.value.as_str().and_then(Self::parse).or_else(|| node.mismatch(EXPECTED))
    }

    fn form() -> Form {
        let multiple = json!({ "type": "string", "pattern": "^([1-9][0-9]{0,2}|1000)x$" });
        Duration::form().or(Form::new("a multiple of `retention`", multiple))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_lies_between_the_retention_and_ninety_days() {
        let days = |count: u64| Duration::from_secs(count * 86_400);
        let kept =
            |text, retention| Some(KeepUnknown::parse(text)?.with_retention(days(retention)));
        assert_eq!(kept("7x", 1), Some(days(7)));
        assert_eq!(kept("7x", 30), Some(days(90)));
        assert_eq!(kept("3d", 1), Some(days(3)));
        assert_eq!(kept("3d", 5), Some(days(5)));
        for refused in ["0x", "1001x", "x", "91d", "7", ""] {
            assert_eq!(kept(refused, 1), None, "{refused}");
        }
    }
}
