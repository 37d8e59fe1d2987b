//! Canonical JSON: one fixed text for each JSON value, so that a retry has the same hash even if its spaces or the
//! order of its fields differ. It follows RFC 8785, with two differences that matter for keys.
//!
//! - **Numbers are never merged through a double.** Where the ECMAScript text of the nearest
//!   double is exactly the number in the document, that text is written, as the RFC says.
//!   Otherwise (`9007199254740993`, `0.1000000000000000055`, `1e400`) the number itself is
//!   written, normalised. So `1`, `1.0` and `1e0` are one value, and two different decimal
//!   values never become one.
//! - **What the RFC leaves open is a flaw**: the same member twice, half a surrogate pair, nesting
//!   over 128, and what the usual parsers accept beyond JSON.
//!
//! JavaScript writes `"\ud83d"` for a text that was cut inside an emoji, Python writes `NaN`, and
//! .NET may begin with a byte order mark. Such a body must not lose the key that stands elsewhere in
//! it. So only the affected value becomes *opaque*: its text is a digest of what was written. Two
//! bodies that any parser reads differently therefore never get the same text.
//!
//! There is no tree. `writer` turns a body into its canonical text in one pass, and `document` finds
//! values in that text. sonic-rs and simd-json build a node for each value, and cannot keep a flaw.

mod compact;
mod copy;
mod document;
mod flaw;
mod list;
mod members;
mod number;
mod pointer;
mod string;
#[cfg(test)]
mod tests;
mod writer;

pub(crate) use self::compact::Text;
pub(crate) use self::document::Json;
pub(crate) use self::flaw::{Flaw, JsonError};
pub(crate) use self::list::List;
pub(crate) use self::pointer::{Pointer, array_index};
pub(crate) use self::writer::is_flawless;
