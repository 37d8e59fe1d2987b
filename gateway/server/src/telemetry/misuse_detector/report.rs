//! Counts the writes whose key has not protected them, by operation and cause, and describes them for operators.

use std::collections::HashMap;
use std::time::{Duration, SystemTime};

use http::{HeaderName, Method};
use oncegate_admin_api::internal::{CurrentProblem, Severity};
use oncegate_core::Operation;
use oncegate_policy::routes::{Route, ScopeSource};
use parking_lot::Mutex;

use super::executions::RetryCause;
use super::keys::recipe_for;
use super::write::WriteKeys;
use crate::rules::epoch::{describe_scope, format_time};
use crate::telemetry::path_pattern::pattern_of;
use crate::telemetry::protection_watch::{IF_INTENDED, WITH_OVERLAP, prefix_advice};

/// A warning ends after this time without a further write.
const KEPT_FOR: Duration = Duration::from_secs(24 * 60 * 60);
/// The latest different examples of one warning.
const EXAMPLES_MAX: usize = 3;
/// After the first examples, only one write in so many is described. The others are only counted.
const DESCRIBED_ONE_IN: u64 = 16;
/// The limit for a method or header name that an example takes from a request.
const NAME_BYTES_MAX: usize = 48;

#[derive(Default)]
pub(crate) struct MissedRetries(Mutex<HashMap<(Operation, RetryCause), Tallies>>);

#[derive(Default)]
struct Tallies {
    unused_keys: Option<Tally>,
    retries: Option<Tally>,
}

struct Tally {
    count: u64,
    last: SystemTime,
    examples: Vec<String>,
    advice: String,
}

/// A write with a key.
#[derive(Clone, Copy)]
pub(crate) struct KeyedWrite<'a> {
    pub(crate) route: &'a Route,
    pub(crate) method: &'a Method,
    pub(crate) path: &'a str,
    pub(crate) keys: &'a WriteKeys,
    /// The guarded route that would have taken it without a prefix, and the length of that prefix.
    pub(crate) after_prefix: Option<(&'a Route, usize)>,
}

/// A write that its key has not protected.
pub(super) struct Missed<'a> {
    pub(super) write: KeyedWrite<'a>,
    pub(super) cause: RetryCause,
    /// The header of its key or signature. `None` for a key that a plugin has found.
    pub(super) header: Option<&'a HeaderName>,
    /// Whether an earlier attempt has reached the API too.
    pub(super) is_retry: bool,
}

impl MissedRetries {
    pub(super) fn add(&self, missed: &Missed<'_>, now: SystemTime) {
        let (operation, cause) = (&missed.write.route.operation, missed.cause);
        let mut all = self.0.lock();
        let tallies = all.entry((operation.clone(), cause)).or_default();
        let tally = if missed.is_retry { &mut tallies.retries } else { &mut tallies.unused_keys };
        tally.take_if(|tally| tally.last + KEPT_FOR <= now);
        let new = || Tally { count: 0, last: now, examples: Vec::new(), advice: String::new() };
        let tally = tally.get_or_insert_with(new);
        (tally.count, tally.last) = (tally.count + 1, now);
        if tally.count < DESCRIBED_ONE_IN || tally.count.is_multiple_of(DESCRIBED_ONE_IN) {
            let example = missed.example();
            tally.examples.retain(|known| *known != example);
            tally.examples.insert(0, example);
            tally.examples.truncate(EXAMPLES_MAX);
            tally.advice = missed.advice();
        }
        let is_first = tally.count == 1;
        drop(all);
        if is_first {
            // The log takes nothing from a request.
            let what = match missed.is_retry {
                true => "a retry reached the API again",
                false => "a write had a key, and was not protected",
            };
            tracing::warn!(%operation, cause = cause.as_str(), "{what}; `oncegate status` says what to change");
        }
    }

    /// One problem for each operation and cause. A retry is the stronger evidence, so it replaces unused keys.
    pub(crate) fn problems(&self, now: SystemTime) -> Vec<CurrentProblem> {
        let all = self.0.lock();
        let mut sorted: Vec<_> = all.iter().collect();
        sorted.sort_by_key(|((operation, cause), _)| (operation.as_str(), *cause));
        let is_recent = |tally: &&Tally| tally.last + KEPT_FOR > now;
        let problems = sorted.into_iter().filter_map(|((operation, cause), tallies)| {
            let retries = tallies.retries.as_ref().filter(is_recent);
            let tally = retries.or(tallies.unused_keys.as_ref().filter(is_recent))?;
            Some(tally.problem(*cause, retries.is_some()).of_route(operation.as_str()))
        });
        problems.collect()
    }

    /// Call it when routes or plugins have changed: that may be the repair.
    pub(crate) fn clear(&self) {
        self.0.lock().clear();
    }
}

impl Tally {
    fn problem(&self, cause: RetryCause, is_retry: bool) -> CurrentProblem {
        let (code, what) = match (is_retry, self.count) {
            (true, 1) => ("ran-twice", "retry reached the API again"),
            (true, _) => ("ran-twice", "retries reached the API again"),
            (false, 1) => ("unused-key", "write had a key or signature and ran unprotected"),
            (false, _) => ("unused-key", "writes had a key or signature and ran unprotected"),
        };
        let evidence = format!(
            "{} {what}, the last at {}. For example: {}.",
            self.count,
            format_time(self.last),
            self.examples.join("; ")
        );
        let is_critical = is_retry && cause != RetryCause::Unguarded;
        let severity = if is_critical { Severity::Critical } else { Severity::Warning };
        CurrentProblem::new(severity, &format!("{code}-{}", cause.as_str()), evidence, &self.advice)
    }
}

impl Missed<'_> {
    fn example(&self) -> String {
        let with = self.header().map(|name| format!(" with `{name}`")).unwrap_or_default();
        format!("`{} {}`{with}", self.method(), self.pattern(self.write.path))
    }

    fn advice(&self) -> String {
        let KeyedWrite { route, path, after_prefix, .. } = self.write;
        // A sender's id needs the whole route of its recipe, which has no caller and keeps only a success.
        let recipe = self.header.and_then(recipe_for);
        let is_misrouted = recipe.is_some() || route.guard.is_none();
        if let Some((meant, length)) = after_prefix.filter(|_| is_misrouted) {
            return prefix_advice(meant, &self.pattern(&path[..length]));
        }
        let path = self.pattern(path);
        if let Some(recipe) = recipe {
            return format!(
                "No route reads the id of these deliveries. If the policy has a route for this sender, correct its \
                 `path` or its plugin. Otherwise copy the plugin and the first route that \
                 `oncegate init {recipe} --upstream 127.0.0.1:3000 --output -` prints, and set \
                 `upstream = \"{}\"` and `path = \"{path}\"`. {WITH_OVERLAP}",
                route.upstream.name
            );
        }
        let matching =
            format!("match = {{ methods = [\"{}\"], path = \"{path}\" }}", self.method());
        let Some(guard) = &route.guard else {
            return format!(
                "No guarded route takes these requests. To protect them, correct the `match` of a guarded \
                 route, or add a route with `key` and `{matching}`. {IF_INTENDED}"
            );
        };
        let (scope, plugins) = (describe_scope(&guard.scope), guard.plugins.join(" or "));
        match (self.cause, &guard.scope) {
            (RetryCause::UnreadHeader | RetryCause::Unguarded, _) => format!(
                "No plugin takes the key from that header. Correct the plugin {plugins}, or add one to \
                 `key`, with `component = \"builtin:header-key\"` and `config = {{ header = \"{}\" }}`.",
                self.header().as_deref().unwrap_or("NAME")
            ),
            (RetryCause::UnlistedCall, _) => format!(
                "They call a method or tool that the plugin {plugins} does not list. Add its name to the \
                 plugin's `config`."
            ),
            (RetryCause::NoCaller, _) => format!(
                "They name no caller: the route looks for {scope}. Check that no proxy removes it, or correct \
                 `scope`. {WITH_OVERLAP} If they need no protection, such as a sign-in, add a route with \
                 `{matching}` and without `key`."
            ),
            (RetryCause::OtherCaller, ScopeSource::Principal { auth, .. }) => format!(
                "The caller changed between the attempts. Let `[auth.{auth}]` name the caller by a value \
                 that stays the same, such as the claim `sub`."
            ),
            (
                RetryCause::OtherCaller,
                ScopeSource::Header(_) | ScopeSource::Cookie { .. } | ScopeSource::Shared,
            ) => format!(
                "The caller changed between the attempts: the {scope} had another value, as after the \
                 refresh of a token. Use a `scope` that stays the same, such as `scope = {{ auth = \"NAME\" }}`, \
                 which `oncegate init --caller jwt` writes. {WITH_OVERLAP}"
            ),
        }
    }

    fn method(&self) -> String {
        self.write.method.as_str().chars().take(NAME_BYTES_MAX).collect()
    }

    /// The name in its usual spelling: `X-Idempotency-Key`.
    fn header(&self) -> Option<String> {
        let mut name = String::new();
        for letter in self.header?.as_str().chars().take(NAME_BYTES_MAX) {
            let is_first = name.is_empty() || name.ends_with('-');
            name.push(if is_first { letter.to_ascii_uppercase() } else { letter });
        }
        Some(name)
    }

    fn pattern(&self, path: &str) -> String {
        let KeyedWrite { route, keys, .. } = self.write;
        pattern_of(path, route.matcher.path.segments(), |text| keys.contains(text.as_bytes()))
    }
}
