//! The key rule types of the stable public API (see `released.rs`), and their conversion from (`of`) and to
//! (`to_own`) the gateway's current types in `own`.
//!
//! A *key rule* is the settings that decide under which identity a request is stored, and what a retry must match.
//! An *overlap* keeps the previous rule valid for a while after a change. These types cannot express the
//! fingerprint mode `media-type`, several old rules, or the newer fields of an overlap.

use std::time::SystemTime;

use oncegate_core::Operation;

use super::scope::ScopeSource;
use crate::routes::comparison::BodyComparison;
use crate::routes::guard::Guard as OwnGuard;
use crate::routes::key_rule::{self as own, OldKeys as OwnOldKeys};
use crate::values::json::JsonPointer;

/// The settings that determine the identity and fingerprint of a request. Two routes with equal
/// rules and equal plugins find each other's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyRule<'a> {
    /// Part of the identity.
    pub operation: &'a Operation,
    /// The names of the key plugins, in the order in which they are called.
    pub plugins: &'a [String],
    /// The source of the scope.
    pub scope: &'a ScopeSource,
    /// What must be equal in two requests with the same key.
    pub fingerprint: &'a FingerprintRule,
}

impl<'a> KeyRule<'a> {
    /// Returns this rule with another fingerprint.
    pub fn with_fingerprint(self, fingerprint: &'a FingerprintRule) -> Self {
        Self { fingerprint, ..self }
    }
}

/// What must be equal in two requests with the same key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FingerprintRule {
    /// How bodies are compared.
    pub mode: FingerprintMode,
    /// Additional headers to compare: in lower case, sorted and deduplicated.
    pub headers: Vec<String>,
}

/// How bodies are compared.
#[deprecated(since = "0.4.0", note = "it cannot express the mode `media-type`")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FingerprintMode {
    /// Byte for byte.
    Raw,
    /// As canonical JSON (RFC 8785), which ignores whitespace and the order of members.
    Json {
        /// The members that are not compared.
        ignore: Vec<JsonPointer>,
    },
    /// Part by part, ignoring the multipart boundary.
    Multipart,
}

/// How old keys are handled after a change of a route's [`KeyRule`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Overlap {
    /// `overlap` is not set, so such a change is refused.
    Unsaid,
    /// Old keys are forgotten, so a retry with one runs again.
    Forget,
    /// Requests are also looked up by the old rule.
    Until(Box<OldKeys>),
}

/// The previous key rule of a route, and the end of its overlap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OldKeys {
    /// The latest time for a retry with an old key. It is absolute, so that all gateways agree on
    /// it, also after a restart.
    pub until: SystemTime,
    /// The previous operation.
    pub operation: Operation,
    /// The previous plugins, under their current names.
    pub plugins: Vec<String>,
    /// The previous scope.
    pub scope: ScopeSource,
    /// The previous fingerprint.
    pub fingerprint: FingerprintRule,
}

impl OldKeys {
    /// The old rule.
    pub fn rule(&self) -> KeyRule<'_> {
        KeyRule {
            operation: &self.operation,
            plugins: &self.plugins,
            scope: &self.scope,
            fingerprint: &self.fingerprint,
        }
    }
}

common_fields! {
    old_keys:
    until, operation, plugins
}

impl FingerprintRule {
    pub(super) fn of(rule: &own::FingerprintRule) -> Option<Self> {
        let mode = match &rule.body {
            BodyComparison::Raw => FingerprintMode::Raw,
            BodyComparison::Json { ignore } => FingerprintMode::Json { ignore: ignore.clone() },
            BodyComparison::Multipart => FingerprintMode::Multipart,
            BodyComparison::MediaType { .. } => return None,
        };
        Some(Self { mode, headers: rule.headers.clone() })
    }

    pub(super) fn to_own(&self) -> own::FingerprintRule {
        let body = match &self.mode {
            FingerprintMode::Raw => BodyComparison::Raw,
            FingerprintMode::Json { ignore } => BodyComparison::Json { ignore: ignore.clone() },
            FingerprintMode::Multipart => BodyComparison::Multipart,
        };
        own::FingerprintRule { body, headers: self.headers.clone() }
    }
}

impl Overlap {
    /// Converts from the current type. `None` if the overlap has several old rules, or a setting that `OldKeys`
    /// cannot express. `only_forms` is the route's setting, from which the old rule must not differ.
    pub(super) fn of(overlap: &own::Overlap, only_forms: bool) -> Option<Self> {
        Some(match overlap {
            own::Overlap::Unsaid => Self::Unsaid,
            own::Overlap::Forget => Self::Forget,
            own::Overlap::Until(rules) => {
                let [old] = rules.as_slice() else { return None };
                if old.only_forms != only_forms
                    || old.scope_fallback.is_some()
                    || old.only_consecutive.is_some()
                    || old.requests != Default::default()
                    || old.retention_max.is_some()
                    || old.refuse_for.is_some()
                    || old.retention.is_some()
                {
                    return None;
                }
                let fingerprint = FingerprintRule::of(&old.fingerprint)?;
                let scope = ScopeSource::of(&old.scope);
                Self::Until(Box::new(old_keys!(old => OldKeys { scope, fingerprint })))
            }
        })
    }

    pub(super) fn to_own(&self, guard: &OwnGuard) -> own::Overlap {
        match self {
            Self::Unsaid => own::Overlap::Unsaid,
            Self::Forget => own::Overlap::Forget,
            Self::Until(old) => {
                let fingerprint = old.fingerprint.to_own();
                let scope = (&old.scope).into();
                let only_forms = guard.only_forms;
                let inherited_fallback = guard.fallback_inherited_by(&scope);
                own::Overlap::Until(vec![old_keys!(old => OwnOldKeys {
                    scope, fingerprint, only_forms, scope_fallback: None, inherited_fallback,
                    only_consecutive: None, requests: Default::default(), retention: None, retention_max: None,
                    refuse_for: None
                })])
            }
        }
    }
}
