//! What the gateway's own crates share. These names may change in any release.

pub use crate::coverage::{route_of, unmatched_routes};
pub use crate::parameters::key_headers;
