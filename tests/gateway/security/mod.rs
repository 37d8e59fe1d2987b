//! Authentication, and the threats of `docs/internals/threats.md`.
//!
//! Some tests name their store, because a request is checked before the store is asked.

mod auth;
mod challenges;
mod threats;
