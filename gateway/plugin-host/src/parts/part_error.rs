//! The error for a malformed *part*, which is an input of a key, scope or fingerprint, such as a header or a JSON
//! field.

/// Why a part cannot be resolved: it is not well formed. Nothing in a request causes this.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PartError {
    /// Not a pointer of RFC 6901.
    #[error(
        "{0:?} is not a JSON pointer: it must begin with /, and within a name, ~ is written as \
         ~0 and / as ~1"
    )]
    BadPointer(String),
    /// Leaving out the whole body would make all bodies equal.
    #[error("the pointer \"\" leaves out the whole body")]
    LeavesOutEverything,
    /// Not a header name.
    #[error("{0:?} is not a header name")]
    BadHeaderName(String),
}
