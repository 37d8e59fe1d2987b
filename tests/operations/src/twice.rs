//! The first promise: within its retention, a retry does not run again.

use crate::apart::{has_passed_by, is_apart_for_writer, is_rejected_by_old_authenticator};
use crate::exception::Exception;
use crate::history::{Attempt, Deployment, History, KEEP_UNKNOWN, Lookup, Outcome, STILL_SERVING};
use crate::policy::Guard;
use crate::request::{Endpoint, Signature};
use crate::rule::{Identity, KeySource, Rule};
use crate::{Fault, Seconds, Verdict, unverified};

/// Whether the latest attempt is a retry whose rule has changed since its execution, and to which no exception applies.
/// These retries are the ones that test a change of policy.
pub fn is_promised_across_change(history: &History) -> bool {
    let Some(retry) = history.attempts.last() else { return false };
    let rule_of = |attempt| history.guard_of(attempt).map(|guard| &guard.rule);
    executions_before(history, retry)
        .any(|first| rule_of(first) != rule_of(retry) && excuse(history, first, retry).is_none())
}

/// The verdict on an attempt that has run.
pub(crate) fn judge_execution(history: &History, attempt: &Attempt) -> Verdict {
    let verdicts =
        executions_before(history, attempt).map(|first| match excuse(history, first, attempt) {
            Some(exception) => Verdict::Excepted(exception),
            None => Verdict::Broken(Fault::Twice),
        });
    verdicts.max().unwrap_or(Verdict::Kept)
}

/// A request is refused only if its route finds no key or caller in it. A retry must get its record even then, because
/// its client would go on with another credential, and run the operation again.
pub(crate) fn judge_refusal(history: &History, attempt: &Attempt) -> Verdict {
    let Some(guard) = history.guard_of(attempt) else { return Verdict::Kept };
    let request = &attempt.request;
    if request.signature != Signature::Valid && guard.rule.verifies_signatures() {
        return Verdict::Kept;
    }
    let mut running = attempt.overlaps.iter().filter(|old| attempt.at < old.until);
    if request.signature == Signature::Wrong && running.any(|old| old.rule.verifies_signatures()) {
        return Verdict::Excepted(Exception::WrongSignature);
    }
    // The authenticators run first, so this does not depend on which rule finds the key.
    let by_fallback = || {
        let exception = refusal_of_fallback(history, guard, attempt);
        exception.map_or(Verdict::Broken(Fault::DeadEnd), Verdict::Excepted)
    };
    if guard.rule.protects(request) {
        return by_fallback();
    }
    let needs_caller = guard.rule.scope.has_authenticator() && guard.rule.caller(request).is_none();
    let verdict = |first: &Attempt| {
        let is_of_verified_caller = |lookup: &Lookup<'_>| {
            lookup.identity.caller.is_verified()
                && lookup.rule.identity(request).as_ref() == Some(&lookup.identity)
                && excuse_of_record(history, first, lookup, attempt).is_none()
                && !is_dropped_by_rollback(history, first, lookup, attempt)
        };
        if excuse(history, first, attempt).is_some() {
            Verdict::Kept
        } else if needs_caller && !history.lookups(first).iter().any(is_of_verified_caller) {
            Verdict::Excepted(Exception::NotAuthenticated)
        } else {
            by_fallback()
        }
    };
    executions_before(history, attempt).map(verdict).max().unwrap_or(Verdict::Kept)
}

/// Whether a rollback since `first` has removed the rule of this `lookup`, and the retry's gateway still lacks it. Only
/// the restored rule then protects the retry, and that rule may not verify its caller.
fn is_dropped_by_rollback(
    history: &History,
    first: &Attempt,
    lookup: &Lookup<'_>,
    retry: &Attempt,
) -> bool {
    let own = &history.deployments[first.deployment];
    let drops_rule = |later: &Deployment| {
        let guard = later.policy.guard_for(first.request.endpoint);
        later.file < own.file && guard.is_some_and(|guard| guard.rule != *lookup.rule)
    };
    history.served_since(first).any(drops_rule)
        && history.lookups(retry).iter().all(|other| other.identity != lookup.identity)
}

/// Why a route may refuse a caller of its `scope_fallback`, whom another rule may know as a user.
fn refusal_of_fallback(history: &History, guard: &Guard, attempt: &Attempt) -> Option<Exception> {
    let request = &attempt.request;
    if guard.rule.caller(request)?.is_verified() {
        return None;
    }
    if is_rejected_by_old_authenticator(history, attempt) {
        return Some(Exception::RefusedByOldAuthenticator);
    }
    let own = history.lookups(attempt);
    let has_left_record = |other: &Attempt| {
        let lookups = history.lookups(other);
        let is_common = |lookup: &Lookup<'_>| own.iter().any(|own| own.identity == lookup.identity);
        lookups.iter().any(|lookup| !lookup.identity.caller.is_verified() && is_common(lookup))
            && lookups.iter().any(|lookup| lookup.identity.caller.is_verified())
    };
    let has_held_credential = |other: &Attempt| {
        let held = history.lookups_of_credential(other);
        held.iter().any(|held| own.iter().any(|own| own.identity == held.identity))
    };
    if history.earlier().iter().any(has_held_credential) {
        return Some(Exception::Revoked);
    }
    let has_held_for_account = |other: &Attempt| {
        let of_account = history.lookups(other).into_iter().filter(|it| it.identity.shop.is_some());
        let mut held = of_account.map(|it| Identity { shop: None, ..it.identity });
        held.any(|held| own.iter().any(|own| own.identity == held))
    };
    let lacks_setting = !guard.rule.keys.contains(&KeySource::KeyHeaderForShop);
    if lacks_setting
        && guard.rule.scope.has_authenticator()
        && history.earlier().iter().any(has_held_for_account)
    {
        return Some(Exception::HeldForAccount);
    }
    history.earlier().iter().any(has_left_record).then_some(Exception::RecordOfUser)
}

/// Whether the retry must find the record that `first` has left under its credential, which was revoked since.
fn is_held_for_revocation(history: &History, first: &Attempt, retry: &Attempt) -> bool {
    let Some(guard) = history.guard_of(first) else { return false };
    let held = guard.rule.identity_of_credential(&first.request);
    // The same credential of another operation may have had that record.
    let mut before = history.attempts.iter().filter(|other| other.at < first.at);
    let is_new = before.all(|other| other.request.body.id != first.request.body.id);

    held.is_some()
        && held == guard.rule.identity(&retry.request)
        && is_new
        && retry.at < first.at + guard.retention
        && history.keeps_rule_of(first)
}

fn executions_before<'a>(
    history: &'a History,
    retry: &Attempt,
) -> impl Iterator<Item = &'a Attempt> {
    history.earlier().iter().filter(|first| first.operation == retry.operation && first.has_run())
}

/// Why a retry may run although `first` has run. `None` if it must not.
fn excuse(history: &History, first: &Attempt, retry: &Attempt) -> Option<Exception> {
    if unverified::is_protected(history, first, retry)
        || is_held_for_revocation(history, first, retry)
    {
        return None;
    }
    let Some(guard) = history.guard_of(first) else { return Some(Exception::Unguarded) };
    let retry_guard = history.guard_of(retry);
    if retry_guard.is_some_and(|guard| guard.is_shadow)
        || (guard.is_shadow && !counts_after_shadow(history, first, guard))
    {
        return Some(Exception::Shadow);
    }
    if !guard.is_shadow && matches!(first.outcome, Outcome::Ran { is_protected: false, .. }) {
        // The route had no right to forward a request in which one of its rules finds a key and a caller.
        let is_found = history.lookups(first).iter().any(|by| by.rule.protects(&first.request));
        return (!is_found).then_some(Exception::Unprotected);
    }
    if retry_guard.is_none() {
        return excuse_of_removal(history, first, guard, retry);
    }

    // The retry may run only if each record of the first attempt has an excuse.
    let mut exception = Exception::OtherKeyOrCaller;
    for lookup in history.lookups(first) {
        if lookup.until.is_some() && is_apart_for_writer(history, first, retry, &lookup.identity) {
            continue;
        }
        if lookup.rule.identity(&retry.request).as_ref() == Some(&lookup.identity) {
            exception = excuse_of_record(history, first, &lookup, retry)?;
        }
    }
    Some(exception)
}

/// Why a route without a guard may forward the retry.
fn excuse_of_removal(
    history: &History,
    first: &Attempt,
    guard: &Guard,
    retry: &Attempt,
) -> Option<Exception> {
    let endpoint = first.request.endpoint;
    if expiry(history, first, guard) <= retry.at {
        return Some(Exception::Expired);
    }

    let recent = || history.deployments.iter().filter(|it| it.served_between(first.at, retry.at));
    // Another gateway may have gone through shadow mode before the first attempt.
    let own = &history.deployments[first.deployment];
    let successors = history.deployments.iter().filter(|later| own.began < later.began);
    let mut guards = recent().chain(successors).filter_map(|it| it.policy.guard_for(endpoint));
    if guards.any(|guard| guard.is_shadow) {
        return Some(Exception::Shadow);
    }

    let forwarding = || recent().filter(|later| later.policy.forwards(endpoint));
    if forwarding().any(|later| is_behind(history, first, later)) {
        return Some(Exception::GatewayBehind);
    }
    // A guard is undone as a whole, even if this endpoint came to its route later.
    let typical = own.policy.typical_endpoint_beside(endpoint);
    let undoes = |later| {
        [endpoint].into_iter().chain(typical).any(|it| undoes_new_guard(history, later, it))
    };
    // The policy may have been edited since, while another gateway still had the guard.
    let since = forwarding().map(|later| handled_since(history, later, endpoint)).min()?;
    let since_removal = history.deployments.iter().filter(|later| since <= later.began);
    if since_removal.filter(|later| later.policy.forwards(endpoint)).any(undoes) {
        return Some(Exception::NewGuardUndone);
    }
    forwarding().any(|later| began_on_empty_store(history, later)).then_some(Exception::EmptyStore)
}

/// Whether `later` has the routes of the last policy before it that did not enforce a guard for this endpoint, or of
/// the last one that had no guard at all, not even in shadow mode.
fn undoes_new_guard(history: &History, later: &Deployment, endpoint: Endpoint) -> bool {
    returns_to_last(history, later, endpoint, |guard| guard.is_none_or(|guard| guard.is_shadow))
        || returns_to_last(history, later, endpoint, |guard| guard.is_none())
}

/// Whether `later` has the routes of the last policy before it whose guard for this endpoint `is_missing`.
fn returns_to_last(
    history: &History,
    later: &Deployment,
    endpoint: Endpoint,
    is_missing: fn(Option<&Guard>) -> bool,
) -> bool {
    let is_before_guard = |earlier: &&Deployment| {
        // A policy without any guard may be that of another service.
        let has_guard = earlier.policy.routes.iter().any(|route| route.guard.is_some());
        earlier.began < later.began
            && (has_guard || earlier.policy.has_routes_of(&later.policy))
            && is_missing(earlier.policy.guard_for(endpoint))
    };
    let end_of =
        |earlier: &Deployment| earlier.ended.map_or(later.began, |end| end.min(later.began));
    let without_guard = || history.deployments.iter().filter(is_before_guard);
    // A policy that has no route for the endpoint may have served since the guard was added.
    let with_route = without_guard().filter(|earlier| earlier.policy.route_for(endpoint).is_some());
    let last_end = with_route.map(end_of).max();
    without_guard().any(|earlier| {
        Some(end_of(earlier)) == last_end && earlier.policy.has_routes_of(&later.policy)
    })
}

/// Whether `other` treats the request as some gateway has without interruption, since before the policy of `first`
/// began to serve.
fn is_behind(history: &History, first: &Attempt, other: &Deployment) -> bool {
    handled_since(history, other, first.request.endpoint)
        <= history.deployments[first.deployment].began
}

/// Whether `other` has a rule from before the policy of `first`, and a gateway had returned to it before `first` was
/// sent. That rollback could not know of the request.
fn was_rolled_back_before(history: &History, first: &Attempt, other: &Deployment) -> bool {
    let endpoint = first.request.endpoint;
    let own = &history.deployments[first.deployment];
    let mut before = history.deployments.iter().filter(|earlier| earlier.began < own.began);

    handled_since(history, other, endpoint) <= first.at
        && before.any(|earlier| handling_by(earlier, endpoint) == handling_by(other, endpoint))
}

/// Since when some gateway has treated this endpoint as `deployment` does, without interruption.
fn handled_since(history: &History, deployment: &Deployment, endpoint: Endpoint) -> Seconds {
    // Go back in time, from one such deployment to the one that it has joined or replaced.
    let mut since = deployment.began;
    for earlier in history.deployments.iter().rev() {
        if earlier.served_between(since.saturating_sub(STILL_SERVING), since)
            && handling_by(earlier, endpoint) == handling_by(deployment, endpoint)
        {
            since = earlier.began;
        }
    }
    since
}

/// `None` without a route, and `Some(None)` without a guard.
fn handling_by(deployment: &Deployment, endpoint: Endpoint) -> Option<Option<&Rule>> {
    let route = deployment.policy.route_for(endpoint)?;
    Some(route.guard.as_ref().map(|guard| &guard.rule))
}

/// Whether a gateway has started with this policy while no record was promised to be alive.
fn began_on_empty_store(history: &History, deployment: &Deployment) -> bool {
    let is_alive = |attempt: &Attempt| {
        let guard = history.guard_of(attempt).filter(|guard| guard.rule.protects(&attempt.request));
        guard.is_some_and(|guard| {
            !guard.is_shadow
                && attempt.has_run()
                && (attempt.at..attempt.at + guard.retention).contains(&deployment.began)
        })
    };
    deployment.is_startup && !history.attempts.iter().any(is_alive)
}

/// A record from shadow mode counts as long as its rule stays. The request has one only if its key was new.
fn counts_after_shadow(history: &History, first: &Attempt, guard: &Guard) -> bool {
    let mut before = history.attempts.iter().filter(|other| other.at < first.at);
    let is_new = before.all(|other| other.request.body.id != first.request.body.id);
    let mut since =
        history.served_since(first).map(|later| later.policy.guard_for(first.request.endpoint));
    is_new
        && first.overlaps.is_empty()
        && since.all(|later| later.is_some_and(|later| later.rule == guard.rule))
}

/// Why the retry need not find one record of `first`, although that record's rule gives both the same identity.
fn excuse_of_record(
    history: &History,
    first: &Attempt,
    lookup: &Lookup<'_>,
    retry: &Attempt,
) -> Option<Exception> {
    let guard = history.guard_of(first)?;
    if has_passed_by(history, first, lookup) {
        return Some(Exception::PassedBy);
    }
    if first.is_declined() && unverified::is_closed(&lookup.identity) {
        return Some(Exception::Declined);
    }
    // If the route's own rule has the same record, it decides how long that is kept.
    let is_own = guard.rule.identity(&first.request).as_ref() == Some(&lookup.identity);
    let by_time = match lookup.until.filter(|_| !is_own) {
        None => (expiry(history, first, guard) <= retry.at).then_some(Exception::Expired),
        Some(until) if until <= retry.at => Some(Exception::OverlapEnded),
        Some(_) => excuse_of_old_rule(history, first, guard, lookup, retry),
    };
    if by_time.is_some() {
        return by_time;
    }

    // No change of policy excuses a gateway that still looks this record up.
    if history.lookups(retry).iter().any(|other| other.identity == lookup.identity) {
        return None;
    }
    let mut recent = history.deployments.iter().filter(|it| it.served_between(first.at, retry.at));
    recent.find_map(|later| excuse_of_deployment(history, first, lookup, later, retry))
}

/// For a record that only a running overlap has made.
fn excuse_of_old_rule(
    history: &History,
    first: &Attempt,
    guard: &Guard,
    lookup: &Lookup<'_>,
    retry: &Attempt,
) -> Option<Exception> {
    let old = lookup.rule;
    let mut originals = history.originals_in_any_spelling(old, first);
    originals.retain(|original| original.rule.key(&first.request).is_some());
    // A rule that has never had the request applies as its table is written.
    let written = || first.overlaps.iter().find(|table| table.rule == *old)?.retention;
    let original = originals.iter().map(|original| original.retention).min().or_else(written);
    if expiry(history, first, guard) <= retry.at {
        return Some(Exception::Expired);
    }
    // An unknown outcome is kept for a multiple of the route's retention, whatever the old rule had.
    let may_be_shorter = old.may_merge(&guard.rule) && old.derives_keys();
    let is_over = original.is_some_and(|original| first.at + original <= retry.at);
    let is_unknown = stays_unknown(history, first, guard) && first.resolved_at.is_none();
    (may_be_shorter && is_over && !is_unknown).then_some(Exception::OverlapRetention)
}

/// Until when a route promises to keep the record of `first`.
fn expiry(history: &History, first: &Attempt, guard: &Guard) -> Seconds {
    if !stays_unknown(history, first, guard) {
        return first.at + guard.retention;
    }
    let end = first.at + KEEP_UNKNOWN * guard.retention;
    first.resolved_at.filter(|at| *at < end).map_or(end, |at| at + guard.retention)
}

/// A receipt can resolve an unknown outcome, and shadow mode keeps none for longer than a response.
fn stays_unknown(history: &History, first: &Attempt, guard: &Guard) -> bool {
    let is_by_receipt =
        |other: &Attempt| matches!(other.outcome, Outcome::Replayed { by_receipt: true, .. });
    first.is_unknown()
        && !guard.is_shadow
        && !guard.has_receipts
        && !history.attempts.iter().any(is_by_receipt)
}

/// Why a policy that has served since `first` may have lost the record of this `lookup`.
fn excuse_of_deployment(
    history: &History,
    first: &Attempt,
    lookup: &Lookup<'_>,
    later: &Deployment,
    retry: &Attempt,
) -> Option<Exception> {
    let own = &history.deployments[first.deployment];
    let guard = later.policy.guard_for(first.request.endpoint)?;
    let identity = guard.rule.identity(&first.request);
    if std::ptr::eq(later, own) {
        return None;
    }
    if guard.forgets && guard.rule != *lookup.rule {
        return Some(Exception::Forgotten);
    }
    if identity.as_ref() == Some(&lookup.identity) {
        let is_rollback = later.file < own.file && guard.rule != *lookup.rule;
        let has_other_identity = identity != guard.rule.identity(&retry.request);
        return (is_rollback && has_other_identity).then_some(Exception::RolledBack);
    }
    if later.began <= first.at && began_on_empty_store(history, later) {
        return Some(Exception::EmptyStore);
    }

    // An earlier policy knows nothing of the newer rule, and finds a request only by its own.
    let written = history.lookups(first);
    let by_its_rule = || written.iter().filter(|other| Some(&other.identity) == identity.as_ref());
    if by_its_rule().count() > 0 && identity != guard.rule.identity(&retry.request) {
        return Some(Exception::RolledBack);
    }
    let is_over = first.at + guard.retention <= retry.at;
    let by_retention = is_over.then_some(Exception::RolledBackRetention);
    if by_its_rule().all(|other| has_passed_by(history, first, other)) {
        if is_behind(history, first, later) {
            return Some(Exception::GatewayBehind);
        }
        if was_rolled_back_before(history, first, later) {
            return Some(Exception::RollbackUnderWay);
        }
        // The earlier operation's record may have expired. Then `first` has passed nothing by, and has its own.
        return by_retention.filter(|_| by_its_rule().count() > 0);
    }
    if first.is_declined() && identity.as_ref().is_some_and(unverified::is_closed) {
        return Some(Exception::Declined);
    }
    by_retention
}
