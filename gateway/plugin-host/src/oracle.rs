//! A test oracle: the body parsers of release 0.4.0, kept as a reference for the current ones.
//!
//! These parsers build trees and lists, which is simple but takes much memory. Stored records depend on their
//! results, so never change them. `tests` checks that the current parsers in `body` give the same results.

pub(crate) mod canonical;
mod disposition;
mod form;
mod inputs;
mod lenient_json;
mod multipart;
mod outline;
pub(crate) mod parts;
mod tests;
