//! One validated route, and the key rules that it has in use.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use oncegate_core::Operation;

use crate::definitions::upstream::Upstream;
use crate::matching::matcher::RouteMatch;
use crate::matching::path::AmbiguousPaths;
use crate::responses::contract::Contract;
use crate::responses::problem_form::ProblemForm;
use crate::routes::guard::{Guard, record_lifetime};
use crate::routes::key_rule::{KeyRule, OldKeys, OldRuleUse};
use crate::values::method::SAFE_METHODS;

/// A validated `[[route]]`.
#[derive(Debug, PartialEq, Eq)]
pub struct Route {
    /// The name of the operation, for identities, logs and metrics.
    pub operation: Operation,
    /// The requests that it matches.
    pub matcher: RouteMatch,
    /// The upstream that they are forwarded to.
    pub upstream: Arc<Upstream>,
    /// `None` for an unguarded route, whose requests are streamed. See [`Route::guard_for`].
    pub guard: Option<Guard>,
    /// How long the gateway waits for the upstream's response.
    pub upstream_timeout: Duration,
    /// The format of the gateway's own error responses: the route's own, or that of its contract's
    /// preset. With `None`, `problems.form` applies.
    pub problem_form: Option<ProblemForm>,
    /// The published contract that refusals and headers follow.
    pub contract: Option<Contract>,
    /// What it does with a path that servers read differently.
    pub ambiguous_paths: AmbiguousPaths,
}

impl Route {
    /// Whether it is guarded, and its upstream keeps receipts.
    pub fn has_receipts(&self) -> bool {
        self.guard.as_ref().is_some_and(|guard| guard.receipts)
    }

    /// The guard for a request with this method. Safe methods are never guarded.
    pub fn guard_for(&self, method: &str) -> Option<&Guard> {
        self.guard.as_ref().filter(|_| !SAFE_METHODS.contains(&method))
    }

    pub(crate) fn matcher_and_variants(&self) -> (&RouteMatch, bool) {
        (&self.matcher, self.guard.as_ref().is_some_and(|guard| guard.matches_variants))
    }

    /// The current key rule. `None` for an unguarded route.
    pub fn key_rule(&self) -> Option<KeyRule<'_>> {
        let guard = self.guard.as_ref()?;
        Some(KeyRule {
            operation: &self.operation,
            plugins: &guard.plugins,
            scope: &guard.scope,
            fingerprint: &guard.fingerprint,
            only_forms: guard.only_forms,
            fallback: None,
            old: None,
        })
    }

    /// The old key rules that are still in use, the oldest first. Most routes have no overlap, and then `now` is
    /// not called.
    pub fn old_keys(
        &self,
        now: impl FnOnce() -> SystemTime,
    ) -> impl Iterator<Item = (&OldKeys, OldRuleUse)> {
        let rules = self.guard.as_ref().map(|guard| guard.overlap.rules()).unwrap_or_default();
        let now = if rules.is_empty() { SystemTime::UNIX_EPOCH } else { now() };
        rules.iter().filter_map(move |old| Some((old, self.use_of(old, now)?)))
    }

    /// How one of the route's old rules is used at `now`. `None` if its overlap can be removed.
    pub fn use_of(&self, old: &OldKeys, now: SystemTime) -> Option<OldRuleUse> {
        if now < old.until {
            return Some(OldRuleUse::Fully);
        }
        let guard = self.guard.as_ref()?;
        // The overlap has ended. Its records have the old fingerprint, which is needed for as long as an active rule
        // may find one of them.
        let active = guard.overlap.rules().iter().filter(|other| now < other.until);
        let fallback = guard.fallback_sources();
        let ended = old.rule().outline(fallback);
        let is_looked_up = (active.map(OldKeys::rule).chain(self.key_rule()))
            .any(|rule| rule.outline(fallback).needs_fingerprint_of(&ended));
        let records_expire_at = old.until.checked_add(record_lifetime(guard))?;
        (is_looked_up && now < records_expire_at).then_some(OldRuleUse::AsFingerprint)
    }
}
