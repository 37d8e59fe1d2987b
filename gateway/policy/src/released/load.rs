//! The module `load` of the stable public API (see `released.rs`). It re-exports the functions and types that load
//! a policy.

pub use oncegate_config::files::{FILE_BYTES_MAX, FILES_MAX};

pub use super::functions::{LoadedConfig, load, load_policy_set};
pub use crate::loading::loader::Source;
pub use crate::released::deprecated::{Loaded, requests};
