//! The advice on retries that the gateway sends with each of its error responses, in `Idempotency-Retry`.

/// What a client may do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Retry {
    /// Retry with the same key.
    SameKey,
    /// Correct the request and use a new key.
    NewKey,
    /// Wait until the outcome of the first attempt has been resolved.
    AfterResolution,
    /// A retry will not help.
    Never,
}

impl Retry {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::SameKey => "same-key",
            Self::NewKey => "new-key",
            Self::AfterResolution => "after-resolution",
            Self::Never => "never",
        }
    }
}
