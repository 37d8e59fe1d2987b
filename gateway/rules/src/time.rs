//! Times as policies and the store write them.

use std::time::{Duration, SystemTime};

/// RFC 3339 in whole seconds, as in a policy.
pub fn format_time(time: SystemTime) -> String {
    humantime::format_rfc3339_seconds(time).to_string()
}

/// The time since the Unix epoch, or zero for a time before it.
pub fn since_1970(time: SystemTime) -> Duration {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
}

/// The time that is so many seconds after 1970.
pub fn from_seconds(seconds: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)
}
