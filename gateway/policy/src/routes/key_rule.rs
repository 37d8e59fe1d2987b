//! Key rules and overlaps.
//!
//! A *key rule* is the settings of a route that decide which record a request belongs to: its operation, key
//! plugins, scope and fingerprint. After a change of these settings, a retry would no longer find the record of
//! its first attempt, and would run again. An *overlap* prevents that: it keeps the old rule in the policy
//! until a given time, and requests are looked up by both rules.

use std::time::{Duration, SystemTime};

use oncegate_core::Operation;

use crate::matching::requests::RequestFilter;
use crate::routes::comparison::BodyComparison;

/// The most overlaps of one route. Each can add two store commands to a first execution.
pub const OVERLAPS_MAX: usize = 8;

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
    /// Whether a derived key counts only for the submission of an HTML form.
    pub only_forms: bool,
    /// The entries of `scope_fallback`, if an overlap has its own. Otherwise those of the route apply.
    pub fallback: Option<&'a [ScopeSource]>,
    /// The overlap whose rule this is. `None` for a route's own rule.
    pub old: Option<&'a OldKeys>,
}

impl<'a> KeyRule<'a> {
    /// Returns this rule with another fingerprint.
    pub fn with_fingerprint(self, fingerprint: &'a FingerprintRule) -> Self {
        Self { fingerprint, ..self }
    }

    /// `of_route` has the entries of the route's `scope_fallback`.
    pub(crate) fn outline(
        self,
        of_route: &[ScopeSource],
    ) -> RuleOutline<'a, [Option<&'a str>; 3], FingerprintRule> {
        RuleOutline {
            operation: self.operation.as_str(),
            callers: self.scope.callers(),
            has_fallback: !self.old.map_or(of_route, OldKeys::fallback).is_empty(),
            fingerprint: self.fingerprint,
        }
    }
}

/// The settings of a key rule that decide whether an overlap is still needed after its end. The request path and
/// the judge of policy changes each have their own types for callers and fingerprints.
pub struct RuleOutline<'a, Callers, Fingerprint> {
    /// `operation`.
    pub operation: &'a str,
    /// What identifies a caller, without the name of an authenticator and without `tenant`.
    pub callers: Callers,
    /// Whether it has a `scope_fallback`.
    pub has_fallback: bool,
    /// `fingerprint`.
    pub fingerprint: &'a Fingerprint,
}

impl<Callers: PartialEq, Fingerprint: PartialEq> RuleOutline<'_, Callers, Fingerprint> {
    /// Whether this rule may find a record that the `old` rule has stored with another fingerprint. Their keys and
    /// scopes need not be equal for that: two plugins can find the same key, and two scopes can use the same entry of
    /// `scope_fallback`.
    pub fn needs_fingerprint_of(&self, old: &Self) -> bool {
        self.fingerprint != old.fingerprint
            && self.operation == old.operation
            && (self.callers == old.callers || self.has_fallback || old.has_fallback)
    }
}

/// The source of a route's scope.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScopeSource {
    /// The authenticated caller. An unauthenticated request is refused.
    Principal {
        /// The name of the authenticator.
        auth: String,
        /// The result of `AuthMethod::principal`. It is part of the identity. So equal names from
        /// two issuers are different callers, and renaming an authenticator changes no identity.
        of: String,
    },
    /// The value of this header (in lower case). Without the header the request is refused.
    Header(String),
    /// The value of a cookie, and that of a header if one is named. A request needs only one of them.
    Cookie {
        /// The name of the header, in lower case.
        header: Option<String>,
        /// The name of the cookie.
        cookie: String,
    },
    /// All clients of the route share one set of keys.
    Shared,
}

impl ScopeSource {
    /// The name of the header, in lower case, if the scope uses one.
    pub fn header(&self) -> Option<&str> {
        match self {
            Self::Header(name) => Some(name),
            Self::Cookie { header, .. } => header.as_deref(),
            Self::Principal { .. } | Self::Shared => None,
        }
    }

    /// The name of the cookie, if the scope uses one.
    pub fn cookie(&self) -> Option<&str> {
        if let Self::Cookie { cookie, .. } = self { Some(cookie) } else { None }
    }

    /// Whether the scope's value is a caller's credential, which probes and recordings must not have.
    pub fn is_credential(&self) -> bool {
        self.cookie().is_some() || self.header() == Some("authorization")
    }

    /// What identifies a caller: the kind of principal, the header and the cookie. Two authenticators that differ
    /// only in their names or in `tenant` have the same.
    pub fn callers(&self) -> [Option<&str>; 3] {
        let principal =
            if let Self::Principal { of, .. } = self { Some(of.as_str()) } else { None };
        [principal, self.header(), self.cookie()]
    }

    /// The name of the authenticator, if the scope uses one.
    pub fn auth(&self) -> Option<&str> {
        match self {
            Self::Principal { auth, .. } => Some(auth),
            Self::Header(_) | Self::Cookie { .. } | Self::Shared => None,
        }
    }
}

/// What must be equal in two requests with the same key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FingerprintRule {
    /// How bodies are compared.
    pub body: BodyComparison,
    /// Additional headers to compare: in lower case, sorted and deduplicated.
    pub headers: Vec<String>,
    /// Whether the account that a request chooses is compared.
    pub accounts: bool,
}

/// How old keys are handled after a change of a route's [`KeyRule`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Overlap {
    /// `overlap` is not set, so such a change is refused.
    Unsaid,
    /// Old keys are forgotten, so a retry with one runs again.
    Forget,
    /// Requests are also looked up by these old rules, the oldest first. Never empty.
    Until(Vec<OldKeys>),
}

impl Overlap {
    /// The old rules, also those whose overlap has ended.
    pub fn rules(&self) -> &[OldKeys] {
        match self {
            Self::Until(rules) => rules,
            Self::Unsaid | Self::Forget => &[],
        }
    }
}

/// An earlier key rule of a route, and the end of its overlap.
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
    /// The previous `scope_fallback`, if the overlap names it.
    pub scope_fallback: Option<Vec<ScopeSource>>,
    /// The entries of the route's `scope_fallback` that apply if the overlap names none.
    pub inherited_fallback: Vec<ScopeSource>,
    /// The previous fingerprint.
    pub fingerprint: FingerprintRule,
    /// The previous `only_forms`.
    pub only_forms: bool,
    /// The previous `only_consecutive`, if the overlap names it.
    pub only_consecutive: Option<bool>,
    /// The requests to which the old rule applied. It yields no key for the route's other requests.
    pub requests: RequestFilter,
    /// The previous `retention`, if the overlap names it.
    pub retention: Option<Duration>,
    /// The previous `retention_max`, if the overlap names it.
    pub retention_max: Option<Duration>,
    /// The previous `after_retention.refuse_for`, if the overlap names it.
    pub refuse_for: Option<Duration>,
}

/// How long the finished records of a key rule are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// The retention that applies unless a plugin requests another one.
    pub usual: Duration,
    /// The longest time that a plugin may request.
    pub max: Duration,
    /// How long the key is refused afterwards.
    pub refuse_for: Duration,
}

impl Retention {
    /// The usual time, or the one that a plugin requests, within its bounds.
    pub fn granted(self, requested: Option<Duration>) -> Duration {
        const SHORTEST: Duration = Duration::from_secs(1);
        requested.map_or(self.usual, |time| time.clamp(SHORTEST.min(self.max), self.max))
    }
}

impl OldKeys {
    /// Whether this old rule has the same settings as `other`, apart from the fingerprint and from the fields
    /// that only an overlap has, such as its path parameters.
    pub fn has_identities_of(&self, other: KeyRule<'_>) -> bool {
        KeyRule { fingerprint: &self.fingerprint, old: Some(self), ..other } == self.rule()
    }

    /// The entries of `scope_fallback` that apply to it.
    pub fn fallback(&self) -> &[ScopeSource] {
        self.scope_fallback.as_ref().unwrap_or(&self.inherited_fallback)
    }

    /// The old rule.
    pub fn rule(&self) -> KeyRule<'_> {
        KeyRule {
            operation: &self.operation,
            plugins: &self.plugins,
            scope: &self.scope,
            fingerprint: &self.fingerprint,
            only_forms: self.only_forms,
            fallback: self.scope_fallback.as_deref(),
            old: Some(self),
        }
    }
}

/// How an old key rule is still used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OldRuleUse {
    /// The overlap is active: a request is looked up by this rule too.
    Fully,
    /// The overlap has ended, and a rule with another fingerprint may still find its records. Those
    /// have the old fingerprint, and must match until they expire.
    AsFingerprint,
}
