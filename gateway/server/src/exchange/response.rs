//! Decides what an upstream's response means for the idempotency key, and converts the response for storage and
//! replay.

pub(crate) mod echo;
pub(crate) mod settle;
pub(crate) mod stored_response;
