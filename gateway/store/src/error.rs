//! Why a call failed, and whether it may still have taken effect.

use std::error::Error as StdError;
use std::fmt;

type Cause = Box<dyn StdError + Send + Sync>;

/// What kind of failure it was.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ErrorKind {
    /// The store cannot be reached, is starting, is overloaded or has been closed.
    Unavailable,
    /// No response within the time allowed.
    TimedOut,
    /// The store refuses the write: it is full, is read-only, or has too few replicas.
    Refused,
    /// The credentials are wrong or lack a permission.
    Denied,
    /// Stored data or a reply is invalid.
    Corrupt,
    /// The settings are invalid.
    Misconfigured,
    /// Another process holds the store.
    Locked,
    /// The circuit breaker is open after repeated timeouts.
    HeldBack,
    /// The write happened, but too few replicas acknowledged it.
    NotReplicated,
}

/// Whether a failed call may have taken effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Certainty {
    /// The call had no effect, and will not have one later.
    NotApplied,
    /// It may have happened, or may still happen. Sending the same event again is safe.
    MaybeApplied,
}

/// A failed call. `Display` shows only the message for the operator; `Debug` adds the sources.
pub struct Error {
    kind: ErrorKind,
    certainty: Certainty,
    message: String,
    source: Option<Cause>,
}

impl Error {
    /// The cursor of a listing is not valid for this store.
    pub(crate) fn invalid_cursor() -> Self {
        let message = "the listing cannot continue from there";
        Self::new(ErrorKind::Misconfigured, Certainty::NotApplied, message)
    }

    /// The cursor of a listing is from before a change of the servers.
    pub(crate) fn outdated_cursor() -> Self {
        let message = "Redis has restarted, failed over or moved slots since the listing began, so it \
                       would skip records. Start again from the beginning";
        Self::new(ErrorKind::Misconfigured, Certainty::NotApplied, message)
    }

    /// An error with a message for the operator.
    pub fn new(kind: ErrorKind, certainty: Certainty, message: impl Into<String>) -> Self {
        Self { kind, certainty, message: message.into(), source: None }
    }

    /// Adds the source error.
    pub fn because(self, source: impl Into<Cause>) -> Self {
        Self { source: Some(source.into()), ..self }
    }

    pub(crate) fn unavailable(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Unavailable, Certainty::NotApplied, message)
    }

    pub(crate) fn closed() -> Self {
        Self::unavailable("the store is closed")
    }

    /// Marks an error that happened after the call may have taken effect.
    pub(crate) fn maybe_applied(self) -> Self {
        Self { certainty: Certainty::MaybeApplied, ..self }
    }

    /// What kind of failure it was.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Whether it may have taken effect.
    pub fn certainty(&self) -> Certainty {
        self.certainty
    }

    /// The stable name, the same in logs, metrics and tests.
    pub fn code(&self) -> &'static str {
        self.kind.code()
    }
}

impl ErrorKind {
    /// Every kind, for tables and tests.
    pub const ALL: [Self; 9] = [
        Self::Unavailable,
        Self::TimedOut,
        Self::Refused,
        Self::Denied,
        Self::Corrupt,
        Self::Misconfigured,
        Self::Locked,
        Self::HeldBack,
        Self::NotReplicated,
    ];

    /// The stable name.
    pub fn code(self) -> &'static str {
        match self {
            Self::Unavailable => "store-unavailable",
            Self::TimedOut => "store-timed-out",
            Self::Refused => "store-refused",
            Self::Denied => "store-denied",
            Self::Corrupt => "store-corrupt",
            Self::Misconfigured => "store-misconfigured",
            Self::Locked => "store-locked",
            Self::HeldBack => "store-held-back",
            Self::NotReplicated => "store-not-replicated",
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({:?}): {}", self.code(), self.certainty, self.message)?;
        let mut next = self.source();
        while let Some(source) = next {
            write!(f, ": {source}")?;
            next = source.source();
        }
        Ok(())
    }
}

impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        self.source.as_ref().map(|source| &**source as &(dyn StdError + 'static))
    }
}
