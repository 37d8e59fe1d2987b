//! Digests of a policy's routes and key rules. Two gateways with equal digests treat a request alike, so one of
//! them can tell from a record whether the other has kept two requests apart.
//!
//! A digest covers more than is needed. If it differs although nothing important has changed, a record only counts
//! as it does without digests.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::SystemTime;

use oncegate_core::{Framer, Operation};
use oncegate_plugin_host::Plugin;
use oncegate_policy::routes::{KeyRule, OldKeys, PolicySet, Route, ScopeSource};
use sha2::{Digest, Sha256};

/// The first bytes of a SHA-256.
pub(crate) type ShortDigest = [u8; 8];

/// Hashes tagged values. **The digests are stored.**
#[derive(Clone, Default)]
pub(crate) struct ShortHasher(Sha256);

impl ShortHasher {
    pub(crate) fn add(&mut self, tag: &str, value: impl AsRef<[u8]>) -> &mut Self {
        Framer::new(|bytes| self.0.update(bytes)).part(tag, Some(value.as_ref()));
        self
    }

    /// Adds bytes that have their own tags and lengths.
    pub(crate) fn add_framed(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    pub(crate) fn finish(&self) -> ShortDigest {
        let digest = self.0.clone().finalize();
        std::array::from_fn(|index| digest[index])
    }
}

/// What is computed once for a policy.
pub(crate) struct PolicyDigests {
    /// Covers everything that decides which operation gets a request.
    pub(crate) routing: ShortDigest,
    /// The component and the `config` of each plugin, by its name.
    plugins: HashMap<String, ShortDigest>,
    /// The operations that have an overlap or are named by one, each with the end of the last such overlap.
    overlaps: HashMap<Operation, SystemTime>,
}

impl PolicyDigests {
    pub(crate) fn new(policy: &PolicySet, loaded: &BTreeMap<String, Arc<Plugin>>) -> Self {
        let mut routes: Vec<ShortDigest> =
            policy.routes.iter().map(|route| route_digest(route)).collect();
        routes.sort_unstable();
        let routing = ShortHasher::default().add("routes", routes.as_flattened()).finish();

        let mut plugins = HashMap::new();
        for (name, spec) in &policy.plugins {
            let mut hasher = ShortHasher::default();
            hasher.add("component", loaded.get(name).map_or("", |plugin| plugin.digest_hex()));
            hasher.add("config", &spec.config_json);
            plugins.insert(name.clone(), hasher.finish());
        }

        let mut overlaps = HashMap::new();
        for route in &policy.routes {
            let Some((guard, own)) = route.guard.as_ref().zip(route.key_rule()) else { continue };
            // An overlap that changes only the fingerprint gives no request a second record. It counts only if it
            // would give two accounts one response.
            let is_other = |old: &&OldKeys| {
                !old.has_identities_of(own)
                    || (own.fingerprint.accounts && !old.fingerprint.accounts)
            };
            for old in guard.overlap.rules().iter().filter(is_other) {
                for operation in [&route.operation, &old.operation] {
                    let until = overlaps.entry(operation.clone()).or_insert(old.until);
                    *until = old.until.max(*until);
                }
            }
        }
        Self { routing, plugins, overlaps }
    }

    /// The end of the last overlap through which two rules can reach the records of this operation.
    pub(crate) fn overlap_end(&self, operation: &Operation) -> Option<SystemTime> {
        self.overlaps.get(operation).copied()
    }

    /// Hashes the settings by which a rule of `route` finds a request's caller and key, except for `tenant`. An
    /// overlap gives the same digest as the rule that it repeats.
    pub(crate) fn of_rule(&self, route: &Route, rule: KeyRule<'_>) -> ShortHasher {
        let mut hasher = ShortHasher::default();
        hasher.add("operation", rule.operation.as_str());
        let path = rule.old.and_then(|old| old.requests.path.as_ref());
        hasher.add("path", path.unwrap_or(&route.matcher.path).as_str());

        for name in rule.plugins {
            hasher.add("plugin", self.plugins.get(name).copied().unwrap_or_default());
        }
        hasher.add("only-forms", [u8::from(rule.only_forms)]);
        if rule.fingerprint.accounts {
            hasher.add("accounts", []);
        }

        let own_fallback = route.guard.as_ref().map(|guard| guard.fallback_sources());
        let fallback = rule.old.map(OldKeys::fallback).or(own_fallback).unwrap_or_default();
        for source in [rule.scope].into_iter().chain(fallback) {
            if let ScopeSource::Principal { of, .. } = source {
                hasher.add("principal", of);
            }
            hasher.add("header", source.header().unwrap_or_default());
            hasher.add("cookie", source.cookie().unwrap_or_default());
        }
        hasher
    }
}

fn route_digest(route: &Route) -> ShortDigest {
    let mut hasher = ShortHasher::default();
    hasher.add("host", route.matcher.host.as_deref().unwrap_or_default());
    hasher.add("methods", route.matcher.methods.join(" "));
    hasher.add("path", route.matcher.path.as_str());
    hasher.add("ambiguous-paths", [route.ambiguous_paths as u8]);
    hasher.add("upstream", &route.upstream.name);
    if let Some(guard) = &route.guard {
        hasher.add("operation", route.operation.as_str());
        hasher.add("variants", [u8::from(guard.matches_variants)]);
    }
    hasher.finish()
}
