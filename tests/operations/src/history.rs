//! What has happened: the policies that have served, and the requests with their outcomes.

use crate::Seconds;
use crate::policy::{Guard, Policy};
use crate::request::Request;
use crate::rule::{Identity, Rule};

/// An unknown outcome is kept for this many times the retention.
pub(crate) const KEEP_UNKNOWN: Seconds = 7;
/// A policy counts as serving for this long after its last gateway has stopped.
pub(crate) const STILL_SERVING: Seconds = 72;

/// Everything that the model knows.
#[derive(Debug, Default)]
pub struct History {
    /// In the order in which they began.
    pub deployments: Vec<Deployment>,
    /// In the order in which they were sent.
    pub attempts: Vec<Attempt>,
}

/// One policy on one gateway, from a reload or a startup to the next.
#[derive(Debug)]
pub struct Deployment {
    /// Its routes.
    pub policy: Policy,
    /// A file that was written later has a higher number. A rollback deploys a lower one.
    pub file: usize,
    /// When it began to serve.
    pub began: Seconds,
    /// When the next one took its place. `None` while it serves.
    pub ended: Option<Seconds>,
    /// Whether it began with a startup, and not with a reload.
    pub is_startup: bool,
    /// Whether an overlap in its file has no `match`, as if the operator had written it.
    pub has_open_overlap: bool,
    /// The rules of all its overlaps.
    pub old_rules: Vec<Rule>,
}

/// One request, and what became of it.
#[derive(Debug)]
pub struct Attempt {
    /// The operation that its client wants. A retry has the number of its first attempt.
    pub operation: u32,
    /// What was sent.
    pub request: Request,
    /// When it was sent.
    pub at: Seconds,
    /// The position of the deployment that served it.
    pub deployment: usize,
    /// The overlaps that the gateway's file has for it. The model does not trust them to be the right ones.
    pub overlaps: Vec<OldRule>,
    /// What the gateway did.
    pub outcome: Outcome,
    /// When an operator resolved its unknown outcome as completed.
    pub resolved_at: Option<Seconds>,
}

/// One table of `overlap`.
#[derive(Debug)]
pub struct OldRule {
    /// The earlier key settings.
    pub rule: Rule,
    /// After this time, only its fingerprint counts.
    pub until: Seconds,
    /// `None` if the table leaves it out.
    pub retention: Option<Seconds>,
    /// Whether the table has `scope_fallback`, which may be empty.
    pub names_fallback: bool,
}

/// What the gateway did with a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The API executed it.
    Ran {
        /// Whether the gateway told the client that the request was protected.
        is_protected: bool,
        /// Whether the API's response was lost, so that the outcome is unknown.
        is_unknown: bool,
        /// Whether the API has declined it with a 4xx.
        is_declined: bool,
    },
    /// It got the response of an earlier attempt.
    Replayed {
        /// The position of that attempt.
        execution: usize,
        /// Whether the API took the response from a receipt. The gateway then stores it anew.
        by_receipt: bool,
    },
    /// It got 422, because its key was used for a different request.
    Mismatch,
    /// It was told that the outcome of an earlier attempt is unknown.
    Held,
    /// It was told that it has run, but that the response may be another caller's.
    Withheld,
    /// It was refused for a missing key, caller or route.
    Refused,
}

/// One rule under which a request was looked up.
pub(crate) struct Lookup<'a> {
    pub(crate) rule: &'a Rule,
    pub(crate) identity: Identity,
    /// `None` for the route's own rule.
    pub(crate) until: Option<Seconds>,
}

impl History {
    /// The attempts before the latest one.
    pub(crate) fn earlier(&self) -> &[Attempt] {
        &self.attempts[..self.attempts.len().saturating_sub(1)]
    }

    /// `None` if the attempt's route was not guarded.
    pub(crate) fn guard_of(&self, attempt: &Attempt) -> Option<&Guard> {
        self.deployments[attempt.deployment].policy.guard_for(attempt.request.endpoint)
    }

    /// A request is looked up by the rule of its route, and by those of the running overlaps.
    pub(crate) fn lookups<'a>(&'a self, attempt: &'a Attempt) -> Vec<Lookup<'a>> {
        let request = &attempt.request;
        let own = self.guard_of(attempt).and_then(|guard| {
            Some(Lookup { rule: &guard.rule, identity: guard.rule.identity(request)?, until: None })
        });
        let by_old_rule = |old: &'a OldRule| {
            let of_machine =
                || old.rule.identity_of_machine(request).filter(|_| !old.names_fallback);
            let identity = old.rule.identity(request).or_else(of_machine)?;
            Some(Lookup { rule: &old.rule, identity, until: Some(old.until) })
        };
        let running = attempt.overlaps.iter().filter(|old| attempt.at < old.until);
        own.into_iter().chain(running.filter_map(by_old_rule)).collect()
    }

    /// The second lookups of a partner or a member, whose caller is the credential itself.
    pub(crate) fn lookups_of_credential<'a>(&'a self, attempt: &'a Attempt) -> Vec<Lookup<'a>> {
        let of_credential = |lookup: Lookup<'a>| {
            let identity = lookup.rule.identity_of_credential(&attempt.request)?;
            Some(Lookup { identity, ..lookup })
        };
        self.lookups(attempt).into_iter().filter_map(of_credential).collect()
    }

    /// The enforced routes that had an old rule as their own, and gave this request the same caller.
    pub(crate) fn originals(&self, old: &Rule, attempt: &Attempt) -> Vec<&Guard> {
        let endpoint = attempt.request.endpoint;
        let guards = self.policies_until(attempt).filter_map(|policy| policy.guard_for(endpoint));
        Self::originals_among(guards, old, &attempt.request)
    }

    /// The same. If there are none, those for another spelling of the request's path, to which an old rule can apply too.
    pub(crate) fn originals_in_any_spelling(&self, old: &Rule, attempt: &Attempt) -> Vec<&Guard> {
        let exact = self.originals(old, attempt);
        if !exact.is_empty() {
            return exact;
        }

        let endpoint = attempt.request.endpoint;
        let policies = self.policies_until(attempt);
        let guards = policies.flat_map(|policy| policy.guards_for_other_spelling(endpoint));
        Self::originals_among(guards, old, &attempt.request)
    }

    /// Whether a route in shadow mode had exactly this old rule as its own, for the request's endpoint.
    pub(crate) fn was_tried(&self, old: &Rule, attempt: &Attempt) -> bool {
        let endpoint = attempt.request.endpoint;
        let mut guards =
            self.policies_until(attempt).filter_map(|policy| policy.guard_for(endpoint));
        guards.any(|guard| {
            guard.is_shadow && old.repeats(&guard.rule) && old.fallback == guard.rule.fallback
        })
    }

    fn policies_until(&self, attempt: &Attempt) -> impl Iterator<Item = &Policy> {
        let earlier = self.deployments.iter().filter(|deployment| deployment.began <= attempt.at);
        earlier.map(|deployment| &deployment.policy)
    }

    fn originals_among<'a>(
        guards: impl Iterator<Item = &'a Guard>,
        old: &Rule,
        request: &Request,
    ) -> Vec<&'a Guard> {
        let is_original = |guard: &&Guard| {
            let with_tenant = Rule { scope: old.scope, ..guard.rule.clone() };
            !guard.is_shadow
                && old.repeats(&guard.rule)
                && with_tenant.caller(request) == old.caller(request)
        };
        guards.filter(is_original).collect()
    }

    /// The deployment of `first`, that of the latest attempt, and all that have begun in between.
    pub(crate) fn served_since<'a>(
        &'a self,
        first: &'a Attempt,
    ) -> impl Iterator<Item = &'a Deployment> {
        let latest = self.attempts.last().map(|attempt| attempt.deployment);
        let has_served = move |(position, deployment): &(usize, &Deployment)| {
            *position == first.deployment
                || Some(*position) == latest
                || first.at <= deployment.began
        };
        self.deployments.iter().enumerate().filter(has_served).map(|(_, deployment)| deployment)
    }

    /// The deployments that were still serving at the startup `later`, and had its rule for the endpoint of `attempt`.
    /// Such a startup is never refused.
    pub(crate) fn joined_by<'a>(
        &'a self,
        later: &'a Deployment,
        attempt: &'a Attempt,
    ) -> impl Iterator<Item = &'a Deployment> {
        let rule_of =
            |it: &'a Deployment| Some(&it.policy.guard_for(attempt.request.endpoint)?.rule);
        self.deployments.iter().filter(move |earlier| {
            later.is_startup
                && earlier.served_between(later.began.saturating_sub(STILL_SERVING), later.began)
                && rule_of(earlier) == rule_of(later)
                && earlier.old_rules == later.old_rules
        })
    }

    /// Whether every policy since `first` has enforced its rule for its endpoint, perhaps with another fingerprint.
    pub(crate) fn keeps_rule_of(&self, first: &Attempt) -> bool {
        let Some(guard) = self.guard_of(first) else { return false };
        self.served_since(first).all(|later| {
            later.policy.guard_for(first.request.endpoint).is_some_and(|later| {
                let rule = Rule { fingerprint: guard.rule.fingerprint, ..later.rule.clone() };
                rule == guard.rule && !later.is_shadow && later.forwards == guard.forwards
            })
        })
    }

    /// The rules that routes have enforced, for any request, and that `old` repeats.
    pub(crate) fn enforced_versions(&self, old: &Rule) -> Vec<&Rule> {
        self.enforced_rules().filter(|rule| old.repeats(rule)).collect()
    }

    /// Whether a route had enforced this old rule before any overlap had it. A first `scope_fallback` is growth, and
    /// another one makes another rule.
    pub(crate) fn has_served_before_overlap(&self, old: &Rule) -> bool {
        let is_version = |rule: &Rule| {
            // A further plugin that derives keys makes another rule too.
            old.repeats(rule)
                && old.keys[rule.keys.len()..].iter().all(|source| source.is_sent())
                && rule.fingerprint == old.fingerprint
                && (rule.fallback.is_empty() || rule.fallback == old.fallback)
        };
        let before = self.deployments.iter().take_while(|it| !it.old_rules.iter().any(is_version));
        let routes = before.flat_map(|deployment| &deployment.policy.routes);
        let mut guards = routes.filter_map(|route| route.guard.as_ref());
        guards.any(|guard| !guard.is_shadow && is_version(&guard.rule))
    }

    /// Whether a route has enforced a rule with the operation and the scope of `old`.
    pub(crate) fn may_continue_enforced_rule(&self, old: &Rule) -> bool {
        self.enforced_rules().any(|it| it.operation == old.operation && old.scope.extends(it.scope))
    }

    fn enforced_rules(&self) -> impl Iterator<Item = &Rule> {
        let routes = self.deployments.iter().flat_map(|deployment| &deployment.policy.routes);
        let guards = routes.filter_map(|route| route.guard.as_ref());
        guards.filter(|guard| !guard.is_shadow).map(|guard| &guard.rule)
    }
}

impl Deployment {
    /// Whether it has served at some time from `start` to `end`.
    pub(crate) fn served_between(&self, start: Seconds, end: Seconds) -> bool {
        self.began <= end && self.ended.is_none_or(|ended| start <= ended)
    }
}

impl Attempt {
    pub(crate) fn has_run(&self) -> bool {
        matches!(self.outcome, Outcome::Ran { .. })
    }

    /// Whether the API has responded to it, so that the gateway has stored the response under its rules.
    pub(crate) fn has_record(&self) -> bool {
        self.has_run() || matches!(self.outcome, Outcome::Replayed { by_receipt: true, .. })
    }

    pub(crate) fn is_declined(&self) -> bool {
        matches!(self.outcome, Outcome::Ran { is_declined: true, .. })
    }

    pub(crate) fn is_unknown(&self) -> bool {
        matches!(self.outcome, Outcome::Ran { is_unknown: true, .. })
    }

    /// The latest time at which its record expires on a route with this retention. After a change of the route, a
    /// resolved outcome may be kept for as long as an unknown one.
    pub(crate) fn expiry(&self, retention: Seconds) -> Seconds {
        let kept = if self.is_unknown() { KEEP_UNKNOWN * retention } else { retention };
        self.resolved_at.unwrap_or(self.at) + kept
    }
}
