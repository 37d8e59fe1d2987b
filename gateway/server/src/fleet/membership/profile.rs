//! The profile of a policy: its effective settings, in a form that other gateways can compare.
//!
//! The settings are taken from the `Debug` output of the validated types, so a new one is compared
//! without a change here. Paths, addresses and the layout of the files are left out. Text can hold a
//! secret, so it is reduced to a [`secret_mark`], which is too short to verify a guess.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use oncegate_core::hex;
use oncegate_policy::internal::{options, upstream_options};
use oncegate_policy::{AuthMethod, Component, Overlap, PluginSpec, Route, RouteIndex};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::base::fingerprint::secret_mark;
use crate::rules::epoch::register::SecretMarks;
use crate::rules::epoch::{self, stored};
use crate::rules::generation::Generation;

/// The setting that stands for everything that decides a route's identities and fingerprints.
pub(super) const KEY_RULE: &str = "key rule";
/// The settings of a guard that [`KEY_RULE`] covers.
const IN_KEY_RULE: &[&str] = &["scope", "fingerprint", "plugins", "overlap"];
/// Settings that say where something is. They may differ between machines.
const PLACES: &[&str] = &["declared_in", "endpoints", "host", "allow_addresses", "tls"];
/// A longer value is shown as a mark.
const VALUE_BYTES_MAX: usize = 48;

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Profile {
    /// By title, such as "route `POST /v1/payments`".
    pub(super) parts: BTreeMap<String, Part>,
    pub(super) secrets: SecretMarks,
    /// Its guarded operations and its endpoints.
    pub(super) service: BTreeSet<String>,
}

/// A route, upstream, plugin or authenticator.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Part {
    pub(super) settings: BTreeMap<String, String>,
    /// Settings that 0.3.0 lacks, unless they have their default. So a policy that uses none of them has
    /// the same profile in both versions.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) options: BTreeMap<String, String>,
    /// Whether it is a route that guards requests, or could take some from a guarded one.
    pub(super) affects_guards: bool,
    /// The key rule of its overlap.
    pub(super) former_rule: Option<String>,
}

impl Profile {
    /// `wait_replicas` is the one setting of the process that decides whether a key can run twice.
    pub(crate) fn of(generation: &Generation, wait_replicas: usize) -> Self {
        let policy = &generation.policy;
        let mut profile = Self { secrets: stored::secrets_of(generation), ..Self::default() };
        let mut guarded = RouteIndex::default();
        for (at, route) in policy.routes.iter().enumerate().filter(|(_, one)| one.guard.is_some()) {
            guarded.insert(&route.matcher, at);
            profile.service.insert(route.operation.to_string());
        }
        for route in &policy.routes {
            let mut part = Part::of_route(generation, route);
            part.affects_guards =
                route.guard.is_some() || !guarded.candidates(&route.matcher).is_empty();
            profile.parts.insert(format!("route `{}`", route.matcher), part);
        }
        for (name, upstream) in &policy.upstreams {
            profile.service.extend(upstream.endpoints.iter().map(ToString::to_string));
            let mut part = Part::of(upstream, &[]);
            part.set_options(&upstream_options(policy, name), &[]);
            profile.parts.insert(format!("upstream `{name}`"), part);
        }
        for (name, spec) in &policy.plugins {
            profile.parts.insert(format!("plugin `{name}`"), Part::of_plugin(generation, spec));
        }
        for (name, auth) in &policy.auths {
            profile.parts.insert(format!("auth `{name}`"), Part::of_auth(&auth.proof));
        }
        let mut process = Part::default();
        process.set("store.wait_replicas", &wait_replicas);
        process.set("secrets", &generation.plugin_secret_marks());
        profile.parts.insert("settings".to_owned(), process);
        profile
    }

    /// Whether both have an endpoint in common, a guarded operation, or a route that one of them guards.
    /// Gateways of different services may share a store, and are not compared.
    pub(super) fn has_service_of(&self, other: &Self) -> bool {
        let is_guarded = |part: &Part| part.settings.contains_key(KEY_RULE);
        let is_shared = |(title, part): (&String, &Part)| {
            other.parts.get(title).is_some_and(|theirs| is_guarded(part) || is_guarded(theirs))
        };
        !self.service.is_disjoint(&other.service) || self.parts.iter().any(is_shared)
    }

    /// The same for the same effective policy, wherever its files and its upstreams are.
    pub(crate) fn digest(&self) -> String {
        // Serialising strings and maps of them cannot fail.
        let text = serde_json::to_vec(&(&self.parts, &self.secrets)).unwrap_or_default();
        hex(&Sha256::digest(text)[..8])
    }
}

impl Part {
    /// Every field of a struct, except these and [`PLACES`].
    fn of(value: &impl Debug, except: &[&str]) -> Self {
        let text = format!("{value:?}");
        let fields = fields(&text).into_iter();
        let kept = fields.filter(|(name, _)| !except.contains(name) && !PLACES.contains(name));
        let settings = kept.map(|(name, value)| (name.to_owned(), shown(value))).collect();
        Self { settings, ..Self::default() }
    }

    fn set(&mut self, name: &str, value: &impl Debug) {
        self.settings.insert(name.to_owned(), shown(&format!("{value:?}")));
    }

    /// Takes the fields of `value` that differ from their default, except these.
    fn set_options<T: Debug + Default>(&mut self, value: &T, except: &[&str]) {
        let defaults = Self::of(&T::default(), except).settings;
        self.options = Self::of(value, except).settings;
        self.options.retain(|name, value| defaults.get(name) != Some(value));
    }

    fn of_route(generation: &Generation, route: &Route) -> Self {
        // No `..` here: a new field must not compile until it is compared or ignored.
        let Route {
            operation,
            matcher: _,
            upstream,
            guard,
            upstream_timeout,
            problem_form,
            contract,
            ambiguous_paths,
        } = route;
        let mut part = guard.as_ref().map(|guard| Self::of(guard, IN_KEY_RULE)).unwrap_or_default();
        part.set_options(options(&generation.policy, route), IN_KEY_RULE);
        part.set("guarded", &guard.is_some());
        part.set("upstream_timeout", upstream_timeout);
        part.set("problem_form", problem_form);
        part.set("contract", contract);
        part.set("ambiguous_paths", ambiguous_paths);
        part.settings.insert("operation".to_owned(), operation.to_string());
        part.settings.insert("upstream".to_owned(), upstream.name.clone());
        if let (Some(guard), Some(epoch)) = (guard, epoch::of_route(generation, route)) {
            part.settings.insert(KEY_RULE.to_owned(), epoch.short_without_secrets());
            let until = match &guard.overlap {
                Overlap::Until(old) => {
                    let former = epoch::of_old(generation, route, old);
                    part.former_rule = Some(former.short_without_secrets());
                    epoch::format_time(old.until)
                }
                Overlap::Unsaid | Overlap::Forget => "none".to_owned(),
            };
            part.settings.insert("overlap".to_owned(), until);
        }
        part
    }

    fn of_plugin(generation: &Generation, spec: &PluginSpec) -> Self {
        let mut part = Self::of(spec, &["component", "sha256", "config_json"]);
        part.set("config", &spec.config_json);
        let component = match &spec.component {
            Component::Builtin(name) => format!("builtin:{name}"),
            Component::File(_) => {
                let digest = generation.plugin(&spec.name).map_or("", |one| one.digest_hex());
                format!("sha256 {}", digest.get(..16).unwrap_or(digest))
            }
        };
        part.settings.insert("component".to_owned(), component);
        part
    }

    fn of_auth(method: &AuthMethod) -> Self {
        let (kind, mut part) = match method {
            AuthMethod::Jwt(jwt) => ("jwt", Self::of(jwt, &["keys"])),
            AuthMethod::ApiKey(keys) => ("api_key", Self::of(keys, &["file"])),
            AuthMethod::Forward(forward) => ("forward", Self::of(forward, &["upstream"])),
            AuthMethod::ClientCertificate(_) => ("client_certificate", Self::default()),
        };
        part.settings.insert("method".to_owned(), kind.to_owned());
        part
    }
}

/// Numbers, durations and choices as they are, and anything else as a mark.
fn shown(value: &str) -> String {
    match value.len() <= VALUE_BYTES_MAX && !value.contains('"') {
        true => value.to_lowercase(),
        false => format!("#{}", secret_mark(value.as_bytes())),
    }
}

/// Splits `Name { a: 1, b: ["x, y"] }` into the names and values of its fields.
fn fields(debug: &str) -> Vec<(&str, &str)> {
    let inner = debug.split_once(" { ").and_then(|(_, rest)| rest.strip_suffix(" }"));
    let inner = inner.unwrap_or_default();
    let (mut depth, mut is_text, mut is_escaped) = (0_usize, false, false);
    let ends_field = |letter: char| {
        match letter {
            _ if std::mem::take(&mut is_escaped) => {}
            '\\' => is_escaped = true,
            '"' => is_text = !is_text,
            _ if is_text => {}
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' => depth = depth.saturating_sub(1),
            _ => return letter == ',' && depth == 0,
        }
        false
    };
    inner.split(ends_field).filter_map(|field| field.trim_start().split_once(": ")).collect()
}

#[cfg(test)]
mod tests;
