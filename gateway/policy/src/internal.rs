//! What the gateway's own crates share. These names may change in any release.

pub use crate::definitions::*;
pub use crate::init::*;
pub use crate::loading::*;
pub use crate::matching::*;
pub use crate::process::*;
pub use crate::responses::*;
pub use crate::routes::*;
pub use crate::values::*;
