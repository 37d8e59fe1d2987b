//! The reasons why a JSON value (`Flaw`) or a whole document (`JsonError`) has no canonical text.
//!
//! A document with a flawed value can still be read leniently. That value is then represented by a digest.

/// The deepest nesting of arrays and objects that is read.
pub(crate) const DEPTH_MAX: u32 = 128;

/// Why a value has no canonical form, from the least serious to the most. The numbers are hashed into keys, so they
/// must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Flaw {
    /// Half a surrogate pair, or an exponent above 64 bits.
    Unwritable = 0,
    /// An array or object below the deepest level that is read.
    TooDeep = 1,
    /// A field that appears several times in one object, with different values.
    Repeated = 2,
    /// `NaN`, an infinity, or a string that is not UTF-8.
    NotJson = 3,
}

/// Why some bytes have no canonical form.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum JsonError {
    #[error("not JSON")]
    NotJson,
    #[error("a field appears twice in one object")]
    DuplicateName,
    #[error("nested deeper than {DEPTH_MAX}")]
    TooDeep,
}
