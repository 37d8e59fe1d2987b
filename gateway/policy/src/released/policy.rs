//! The validated routes, with all defaults applied.

pub use super::guard::Guard;
pub use super::key_rule::{FingerprintMode, FingerprintRule, KeyRule, OldKeys, Overlap};
pub use super::plugin::{Component, PluginSpec};
pub use super::routes::{MatchedRoute, PolicySet, Route};
pub use super::scope::ScopeSource;
pub use crate::deprecated::{Counts, Matched};
pub use crate::guard::{InFlight, MissingKey, Mode, OnPluginError, OnStoreError};
pub use crate::json::JsonPointer;
pub use crate::key_rule::OldRuleUse;
pub use crate::method::SAFE_METHODS;
pub use crate::plugin::{BUILTINS, FormerComponent, FormerVersion};
