//! The checks with which `oncegate plugin check` and `build` look for mistakes in a plugin.
//!
//! A plugin derives the idempotency key of a request. Its worst mistake is to give different requests the same key
//! and fingerprint, because the second one then never runs. Most checks change a sample request and compare the
//! plugin's results. `expected` compares the results with those that the author has written down.

pub(crate) mod collisions;
pub(crate) mod constant_key;
pub(crate) mod content_key;
pub(crate) mod digests;
pub(crate) mod expected;
pub(crate) mod gateway;
pub(crate) mod twins;
