//! gRPC, gRPC-Web and Connect, with frames that the tests write themselves. `make clients` runs the
//! real libraries.
//!
//! Some tests name their store, because the gateway reads frames and statuses before it stores anything.

mod calls;
mod client_streams;
mod keys;
mod malformed;
mod protocol;
mod refusals;
mod statuses;

pub(crate) use protocol::Protocol;
