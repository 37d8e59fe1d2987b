//! The errors of an upstream call.

/// Why connecting failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unreachable {
    /// Refused, name not found, or reset before anything was sent.
    NoConnection,
    /// The connection was not established in time.
    ConnectTimeout,
    /// The name resolves only to addresses that the policy does not allow.
    NotAllowed,
}

/// Why a request that may have been processed has no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LossCause {
    /// The connection ended without a response.
    Connection,
    /// The response was malformed or incomplete.
    BrokenAnswer,
    /// No response came in time.
    Timeout,
}

/// Why a call has no response. The strings are causes, for the log.
#[derive(Debug)]
pub enum CallError {
    /// The request was not sent, or provably not processed. The reservation may be released.
    NeverSent(Unreachable, String),
    /// The request was not sent, and must not be sent any more.
    LeaseRanOut,
    /// The request may have been processed.
    Ambiguous(LossCause, String),
}

impl CallError {
    /// The error for a 101 response to a request that asked for no upgrade.
    pub fn switched() -> Self {
        let cause = "it switched to a protocol that was not requested".to_owned();
        Self::Ambiguous(LossCause::BrokenAnswer, cause)
    }
}
