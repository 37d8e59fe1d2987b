//! The *rule set* of one policy, as the store keeps it: all routes, each with its *rules* (sets of key settings). A
//! route has its own rule, and an old one for each overlap.
//!
//! Later policies are compared with it, to check that they still find its records. Gateways of other releases read
//! and write it too, so several fields are optional, or repeat others in an older form.

use std::collections::{BTreeSet, HashSet};
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use oncegate_core::hex;
use oncegate_policy::matching::{PathPattern, RouteMatch};
use oncegate_policy::routes::{Guard, Mode, Route, RouteOutline, record_lifetime};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use sha2::{Digest, Sha256};

use super::definitions::Definitions;
use super::epoch::Epoch;
use super::records_made::RecordsMade;
use super::rule_text::{Inherited, RuleText};
use crate::policy::{Policy, SecretMarks};
use crate::route::{Overlap, RouteRules};
use crate::rule::{BUILTIN_VERSION, FINGERPRINT_VERSION, Form, Rule, Scope};
use crate::time::{from_seconds, since_1970};

/// One entry of the store's history.
#[derive(Debug, Serialize, Deserialize)]
pub struct RuleSet {
    /// The versions of the built-in plugins and of the fingerprint format.
    pub(crate) versions: (u32, u8),
    /// `NAME MARK, …` for the secrets that plugins may use. A *mark* is a short digest of a secret.
    plugin_secrets: String,
    pub(crate) secrets: SecretMarks,
    routes: Vec<SharedRoute>,
    /// The plugins and authenticators that the rules name. Releases up to 0.5.0 neither write nor read them.
    #[serde(default)]
    pub(crate) definitions: Definitions,
    /// What its routes have made. The store keeps this as a value of its own, so only the admin API sends it here.
    #[serde(default, skip_serializing_if = "RecordsMade::is_unknown")]
    pub(crate) records: RecordsMade,
}

#[derive(Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct StoredRoute {
    host: Option<String>,
    methods: Vec<String>,
    path: String,
    guard: Option<StoredGuard>,
    /// For an unguarded route, the endpoints of its upstream. They show which guarded routes take variants of their
    /// paths from it. They are left out if it has the upstream of all of them. Releases up to 0.8.0 neither write nor
    /// read them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    endpoints: Option<Vec<String>>,
}

#[derive(Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct StoredGuard {
    operation: String,
    /// The settings of the route's own rule that decide identities and fingerprints.
    epoch: Epoch,
    /// The end of the latest overlap in seconds since 1970, and its epoch. This is all that releases up to 0.5.0
    /// know about overlaps.
    overlap: Option<(u64, Epoch)>,
    /// All overlaps in that form, the oldest first, and their settings. Releases up to 0.5.0 neither write nor read
    /// them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    overlaps: Vec<(u64, Epoch, RuleText)>,
    /// In seconds.
    retention_max: u64,
    /// [`RouteRules::refusal_period`], in seconds.
    known_for: u64,
    /// [`record_lifetime`], in seconds. Releases up to 0.3.0 neither write nor read it.
    record_lifetime: Option<u64>,
    /// The remaining settings of the route's own rule.
    words: RuleText,
    /// The endpoints of the route's upstream. They show which service the policy belongs to.
    endpoints: Vec<String>,
    /// Releases up to 0.4.0 neither write nor read this and the next field.
    is_shadow: Option<bool>,
    #[serde(default)]
    has_variants: bool,
}

/// A route that several rule sets can share in memory. It is stored like the route itself.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct SharedRoute(Arc<StoredRoute>);

/// The routes of the rule sets that have been read. Successive policies have most of their routes in common.
#[derive(Default)]
pub struct KnownRoutes(HashSet<SharedRoute>);

/// The scope under which a rule set has stored the records of one operation.
#[derive(Clone, Debug)]
pub struct ScopeUse {
    /// The name of the operation.
    pub operation: String,
    /// The scope.
    pub scope: Scope,
    /// In seconds since 1970: the end of the overlap that has this scope, if it is not the route's own.
    pub until: Option<u64>,
    /// How long one of the records can live, in seconds.
    pub record_lifetime: u64,
}

impl RuleSet {
    /// The rule set of a policy. It contains no secret.
    pub fn of(policy: Policy<'_>) -> Self {
        let outlines = policy.coverage.routes();
        let guarded = outlines.iter().filter(|outline| outline.mode.is_some());
        let upstreams: BTreeSet<_> = guarded.map(|outline| &outline.endpoints).collect();
        let is_apart = |outline: &RouteOutline| {
            outline.mode.is_none() && upstreams.iter().any(|other| **other != outline.endpoints)
        };

        let routes = policy.set.routes.iter().zip(outlines).map(|(route, outline)| StoredRoute {
            host: route.matcher.host.clone(),
            methods: route.matcher.methods.clone(),
            path: route.matcher.path.as_str().to_owned(),
            guard: StoredGuard::of(policy, route),
            endpoints: is_apart(outline).then(|| outline.endpoints.clone()),
        });
        Self {
            versions: (BUILTIN_VERSION, FINGERPRINT_VERSION),
            plugin_secrets: policy.settings.plugin_marks(|_| true).join(", "),
            secrets: policy.settings.secrets.clone(),
            routes: routes.map(|route| SharedRoute(Arc::new(route))).collect(),
            definitions: Definitions::of(policy.set),
            records: RecordsMade::default(),
        }
    }

    /// Adds what its routes have made.
    #[must_use]
    pub fn with_records(self, records: RecordsMade) -> Self {
        Self { records, ..self }
    }

    /// Replaces each route with an equal one of `known`, or adds it there. Each then takes memory only once.
    pub fn share_routes(&mut self, known: &mut KnownRoutes) {
        for route in &mut self.routes {
            if let Some(equal) = known.0.get(&*route) {
                *route = equal.clone();
            } else {
                known.0.insert(route.clone());
            }
        }
    }

    /// Returns the name under which the rule set is stored, which is a short digest, and its JSON text.
    pub fn text(&self) -> (String, Vec<u8>) {
        // Serialising strings, numbers and lists cannot fail.
        let text = serde_json::to_vec(self).unwrap_or_default();
        (hex(&Sha256::digest(&text)[..8]), text)
    }

    /// How long a record of any route can live, as far as that was stored.
    pub fn known_for(&self) -> Duration {
        let lifetimes = self.guards().map(|guard| guard.record_lifetime.unwrap_or(guard.known_for));
        Duration::from_secs(lifetimes.max().unwrap_or_default())
    }

    /// The scopes of all routes and their overlaps.
    pub fn scopes(&self) -> Vec<ScopeUse> {
        let mut scopes = Vec::new();
        for guard in self.guards() {
            let overlaps = guard.overlaps().map(|(until, epoch, _)| (Some(until), epoch));
            for (until, epoch) in [(None, &guard.epoch)].into_iter().chain(overlaps) {
                let Rule { operation, scope, .. } = epoch.rule(Form::Stored);
                let record_lifetime = guard.record_lifetime.unwrap_or(guard.known_for);
                scopes.push(ScopeUse { operation, scope, until, record_lifetime });
            }
        }
        scopes
    }

    /// The name and the mark of each secret that its plugins could use.
    pub(crate) fn plugin_secrets(&self) -> impl Iterator<Item = (&str, &str)> {
        self.plugin_secrets.split(", ").filter_map(|entry| entry.split_once(' '))
    }

    /// Each guarded operation, and the endpoints of its upstream.
    pub(crate) fn operations(&self) -> impl Iterator<Item = (&str, &[String])> {
        self.guards().map(|guard| (guard.operation.as_str(), guard.endpoints.as_slice()))
    }

    pub(crate) fn route_count(&self) -> usize {
        self.routes.len()
    }

    /// The routes whose paths this release can read, in the order of [`Self::outlines`].
    pub(crate) fn routes(&self) -> impl Iterator<Item = &StoredRoute> {
        self.routes.iter().map(|route| &**route).filter(|route| route.matcher().is_some())
    }

    /// The outlines of the routes. Releases up to 0.4.0 do not store `mode` and `variants`.
    /// The best guess is then the guard that `current_guard` returns for the same operation.
    pub(crate) fn outlines<'a>(
        &self,
        current_guard: impl Fn(&str) -> Option<&'a Guard>,
    ) -> Vec<RouteOutline> {
        let mode_and_variants =
            |guard: &StoredGuard| match (guard.is_shadow, current_guard(&guard.operation)) {
                (None, Some(current)) => (current.mode, current.matches_variants),
                (Some(true), _) => (Mode::Shadow, guard.has_variants),
                (Some(false) | None, _) => (Mode::Enforce, guard.has_variants),
            };
        let of_guards: BTreeSet<_> = self.guards().flat_map(|guard| &guard.endpoints).collect();

        let routes = self.routes.iter().filter_map(|route| {
            let guard = route.guard.as_ref();
            let known = guard.map(|guard| &guard.endpoints).or(route.endpoints.as_ref()).cloned();
            let (mode, has_variants) = guard.map(mode_and_variants).unzip();
            Some(RouteOutline {
                operation: guard.map(|guard| guard.operation.clone()).unwrap_or_default(),
                matcher: route.matcher()?,
                has_variants: has_variants.unwrap_or_default(),
                mode,
                endpoints: known.unwrap_or_else(|| of_guards.iter().copied().cloned().collect()),
            })
        });
        routes.collect()
    }

    fn guards(&self) -> impl Iterator<Item = &StoredGuard> {
        self.routes.iter().filter_map(|route| route.guard.as_ref())
    }
}

impl Deref for SharedRoute {
    type Target = StoredRoute;

    fn deref(&self) -> &StoredRoute {
        &self.0
    }
}

impl Serialize for SharedRoute {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        StoredRoute::serialize(self, serializer)
    }
}

impl<'de> Deserialize<'de> for SharedRoute {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        StoredRoute::deserialize(deserializer).map(|route| Self(Arc::new(route)))
    }
}

impl StoredRoute {
    /// `None` for an unguarded route. `has_variants` says whether it may get other spellings of its path.
    pub(crate) fn rules(&self, has_variants: bool) -> Option<RouteRules> {
        Some(self.guard.as_ref()?.rules(&self.path, has_variants))
    }

    fn matcher(&self) -> Option<RouteMatch> {
        let path = PathPattern::parse(&self.path).ok()?;
        Some(RouteMatch { host: self.host.clone(), methods: self.methods.clone(), path })
    }
}

impl StoredGuard {
    /// `None` for an unguarded route.
    fn of(policy: Policy<'_>, route: &Route) -> Option<Self> {
        let guard = route.guard.as_ref()?;
        let rules = RouteRules::of(policy, route, Form::Stored)?;
        let overlaps = rules.overlaps.iter().filter_map(|overlap| {
            let until = since_1970(overlap.until).as_secs();
            Some((until, Epoch::of(&overlap.rule), RuleText::of(&overlap.rule)?))
        });
        let overlaps: Vec<_> = overlaps.collect();
        Some(Self {
            operation: route.operation.to_string(),
            epoch: Epoch::of(&rules.own),
            overlap: overlaps.last().map(|(until, epoch, _)| (*until, epoch.clone())),
            overlaps,
            retention_max: guard.retention_max.as_secs(),
            known_for: rules.refusal_period.as_secs(),
            record_lifetime: Some(record_lifetime(guard).as_secs()),
            words: RuleText::of(&rules.own)?,
            endpoints: route.upstream.endpoints.iter().map(ToString::to_string).collect(),
            is_shadow: Some(guard.mode == Mode::Shadow),
            has_variants: guard.matches_variants,
        })
    }

    /// The end, the epoch and the remaining settings of each overlap. Releases up to 0.5.0 store only the latest
    /// overlap, without those settings.
    fn overlaps(&self) -> impl Iterator<Item = (u64, &Epoch, Option<&RuleText>)> {
        let all = self.overlaps.iter().map(|(until, epoch, text)| (*until, epoch, Some(text)));
        let only = self.overlap.iter().filter(|_| self.overlaps.is_empty());
        all.chain(only.map(|(until, epoch)| (*until, epoch, None)))
    }

    fn rules(&self, path: &str, has_variants: bool) -> RouteRules {
        // Up to 0.6.0, an overlap has these settings of its route.
        let inherited = Inherited {
            path,
            retention_max: Duration::from_secs(self.retention_max),
            refuse_for: Duration::from_secs(self.known_for.saturating_sub(self.retention_max)),
        };
        let rule = |epoch: &Epoch, text: Option<&RuleText>| {
            let mut rule = epoch.rule(Form::Stored);
            if let Some(text) = text {
                text.complete(&mut rule, &inherited);
            }
            rule
        };
        let overlaps = self.overlaps().enumerate().map(|(position, (until, epoch, text))| {
            Overlap { position, until: from_seconds(until), rule: rule(epoch, text) }
        });
        RouteRules {
            own: rule(&self.epoch, Some(&self.words)),
            overlaps: overlaps.collect(),
            has_variants,
            is_shadow: self.is_shadow == Some(true),
            record_lifetime: self.record_lifetime.map(Duration::from_secs),
            refusal_period: Duration::from_secs(self.known_for),
        }
    }
}
