//! Reads the policy files, merges the environment, and runs the validation.

pub use oncegate_config::files::{FILE_BYTES_MAX, FILES_MAX};

pub use super::functions::{LoadedConfig, load, load_policy_set};
pub use crate::loading::loader::Source;
pub use crate::released::deprecated::{Loaded, requests};
