//! The conformance levels that a tested server can reach. Each says what its clients may rely on when they retry.

use std::fmt;

use clap::ValueEnum;
use serde::Serialize;

/// What a client may rely on at a server. Each level includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Level {
    /// Retries are not safe. A retry runs the operation again, or the tests could not show that it
    /// does not.
    None,
    /// After a response, the same request can be sent again, one at a time.
    Repeat,
    /// A library may retry by itself: at any moment, also after a lost connection.
    Retry,
    /// The response to a retry is as good as the first one, and mistakes with keys do no harm.
    Trust,
    /// A client that knows only the IETF draft understands every response.
    Standard,
}

impl Level {
    /// Every level that can be reached, the lowest first.
    pub const REACHABLE: [Self; 4] = [Self::Repeat, Self::Retry, Self::Trust, Self::Standard];

    /// The name, as `--level` takes it.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Repeat => "repeat",
            Self::Retry => "retry",
            Self::Trust => "trust",
            Self::Standard => "standard",
        }
    }

    /// What a client may do, in a sentence.
    pub fn promise(self) -> &'static str {
        match self {
            Self::None => "Do not retry: it was not shown that the operation runs only once.",
            Self::Repeat => {
                "After a response, you can send the same request again with its key. It does not \
                 run twice."
            }
            Self::Retry => {
                "Your HTTP library can retry by itself, at any moment and after a lost connection. \
                 The operation runs once."
            }
            Self::Trust => {
                "The response to a retry is as good as the first response. A key that is wrong, or \
                 used for something else, is refused and does no harm."
            }
            Self::Standard => {
                "A client that knows only the IETF draft understands every response of this server."
            }
        }
    }
}

impl fmt::Display for Level {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.name())
    }
}
