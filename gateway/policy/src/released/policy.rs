//! The module `policy` of the stable public API (see `released.rs`). It re-exports the types of the validated
//! routes, which have all defaults applied.

pub use super::guard::Guard;
pub use super::key_rule::{FingerprintMode, FingerprintRule, KeyRule, OldKeys, Overlap};
pub use super::plugin::{Component, PluginSpec};
pub use super::routes::{MatchedRoute, PolicySet, Route};
pub use super::scope::ScopeSource;
pub use crate::definitions::plugin::{BUILTINS, FormerComponent, FormerVersion};
pub use crate::released::deprecated::{Counts, Matched};
pub use crate::routes::guard::{InFlight, MissingKey, Mode, OnPluginError, OnStoreError};
pub use crate::routes::key_rule::OldRuleUse;
pub use crate::values::json::JsonPointer;
pub use crate::values::method::SAFE_METHODS;
