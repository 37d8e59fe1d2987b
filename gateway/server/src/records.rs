//! The gateway's layer above the store, which has one *record* for each idempotency key.
//!
//! `metered` wraps the store. `label`, `provenance`, `intervention`, `resolvers`, `deliveries` and `unknown_index`
//! keep details beside the records. `metadata`, `lock` and `mark` coordinate gateways through the store. `overload`
//! and `waiters` limit and queue the requests of this gateway.

pub(crate) mod deliveries;
pub(crate) mod intervention;
pub(crate) mod label;
pub(crate) mod lock;
pub(crate) mod mark;
pub(crate) mod metadata;
pub(crate) mod metered;
pub(crate) mod overload;
pub(crate) mod provenance;
pub(crate) mod resolvers;
pub(crate) mod unknown_index;
pub(crate) mod waiters;
