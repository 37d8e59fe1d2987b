//! What a response of the upstream means for its key: store the response, release the key so that a retry runs,
//! or treat the outcome as unknown.

/// The meaning of an upstream response, as decided by its status, a table or a plugin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Meaning {
    /// The response is final: store it and replay it.
    Store,
    /// The request was not executed: release the key.
    Release,
    /// The request may have been executed.
    Unknown,
}

/// Whether a response with this status may release a key.
///
/// A success never may. Nor may a redirect that is followed by GET, because that is how a form's
/// POST succeeds. 307 and 308 may: they ask for the same request to be sent elsewhere.
pub fn may_release(status: u16) -> bool {
    !(200..400).contains(&status) || matches!(status, 307 | 308)
}
