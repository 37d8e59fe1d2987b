//! The functions that only the gateway's own crates use. They are not part of this crate's stable API, and may
//! change in any release.

pub use crate::coverage::{route_of, unmatched_routes};
pub use crate::parameters::key_headers;
