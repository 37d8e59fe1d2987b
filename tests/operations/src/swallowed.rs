//! The second promise: a new operation is not mistaken for a retry.

use crate::apart::{is_apart_for_writer, must_be_apart, own_identity, writers_of};
use crate::exception::Exception;
use crate::history::{Attempt, Deployment, History, Lookup, Outcome};
use crate::request::{Endpoint, Request, restricted};
use crate::rule::{Caller, Identity, Key, KeySource, Rule, Scope};
use crate::unverified::{is_closed, may_share_record};
use crate::{Fault, Verdict};

/// The verdict on an attempt that got the response of the attempt at the position `execution`.
pub(crate) fn judge_replay(history: &History, attempt: &Attempt, execution: usize) -> Verdict {
    let lookups = history.lookups(attempt);
    if lookups.iter().all(|lookup| is_closed(&lookup.identity)) {
        return Verdict::Broken(Fault::Swallowed);
    }
    if history.attempts[execution].operation == attempt.operation {
        return Verdict::Kept;
    }
    let has_response = |(position, other): &(usize, &Attempt)| {
        *position == execution || other.outcome == Outcome::Replayed { execution, by_receipt: true }
    };
    let holders = history.earlier().iter().enumerate().filter(has_response).map(|(_, other)| other);
    let equal = holders.filter(|other| comparisons(history, other, attempt).contains(&true));
    let exception = equal.filter_map(|other| common_record(history, other, attempt)).min();
    exception.map_or(Verdict::Broken(Fault::Swallowed), Verdict::Excepted)
}

/// The verdict on an attempt that was told that it has run, and did not get the response.
pub(crate) fn judge_withheld(history: &History, attempt: &Attempt) -> Verdict {
    let has_closed_record =
        history.lookups(attempt).iter().any(|lookup| is_closed(&lookup.identity));
    let mut best = None;
    for other in history.earlier().iter().filter(|other| other.has_record() && !other.is_declined())
    {
        let exception = if may_share_record(history, other, attempt) {
            Some(Exception::Unverified)
        } else if has_closed_record {
            common_record(history, other, attempt)
        } else {
            None
        };
        let is_retry = other.operation == attempt.operation;
        let verdict =
            exception.map(|why| if is_retry { Verdict::Kept } else { Verdict::Excepted(why) });
        best = best.into_iter().chain(verdict).min();
    }
    best.unwrap_or(Verdict::Broken(Fault::Swallowed))
}

/// The verdict on an attempt that got 422, or the unknown outcome of an earlier attempt.
pub(crate) fn judge_conflict(history: &History, attempt: &Attempt) -> Verdict {
    let mut best = None;
    for other in history.earlier().iter().filter(|other| other.has_record()) {
        let is_retry = other.operation == attempt.operation;
        let verdict = match attempt.outcome {
            Outcome::Mismatch if is_occupied(history, other, attempt) => {
                Some(Verdict::Excepted(Exception::Occupied))
            }
            Outcome::Mismatch if finds_record_of_credential(history, other, attempt) => {
                Some(Verdict::Excepted(Exception::CredentialBecameScope))
            }
            Outcome::Mismatch if finds_record_held_for_tenant(history, other, attempt) => {
                Some(Verdict::Excepted(Exception::HeldForTenant))
            }
            Outcome::Mismatch if has_lost_its_tenant(history, other, attempt) => {
                Some(Verdict::Excepted(Exception::TenantRolledBack))
            }
            Outcome::Held if !other.is_unknown() => continue,
            Outcome::Held if is_retry => Some(Verdict::Kept),
            Outcome::Held if may_share_record(history, other, attempt) => {
                Some(Verdict::Excepted(Exception::Unverified))
            }
            Outcome::Held => common_record(history, other, attempt).map(Verdict::Excepted),
            // A reused key is refused on purpose.
            _ if comparisons(history, other, attempt).contains(&false) => {
                common_record(history, other, attempt).map(|_| Verdict::Kept)
            }
            Outcome::Ran { .. }
            | Outcome::Replayed { .. }
            | Outcome::Mismatch
            | Outcome::Withheld
            | Outcome::Refused => {
                conflict_of_equal_requests(history, other, attempt).map(Verdict::Excepted)
            }
        };
        best = best.into_iter().chain(verdict).min();
    }
    best.unwrap_or(Verdict::Broken(Fault::Swallowed))
}

/// Whether `first` may hold a record that `attempt` cannot pass by, because it has no other under its own rule.
fn is_occupied(history: &History, first: &Attempt, attempt: &Attempt) -> bool {
    let own = own_identity(history, attempt);
    let is_of_other_route = history
        .guard_of(first)
        .zip(history.guard_of(attempt))
        .is_some_and(|(one, other)| one.rule.operation != other.rule.operation);
    let is_apart = |read: &Lookup<'_>| is_apart_for_writer(history, first, attempt, &read.identity);
    let is_anothers = is_of_other_route || history.lookups(attempt).iter().any(is_apart);
    if own.is_none() && is_anothers && may_share_record(history, first, attempt) {
        return true;
    }
    let writers = writers_of(history, first);
    history.lookups(attempt).iter().any(|read| {
        let is_held = |written: &Lookup<'_>| {
            written.identity == read.identity
                || (own.as_ref() == Some(&read.identity)
                    && without_details(&written.identity) == without_details(&read.identity))
        };
        own.as_ref().is_none_or(|own| *own == read.identity)
            && history.lookups(first).iter().any(is_held)
            && writers.iter().any(|it| is_apart_for_writer(history, it, attempt, &read.identity))
    })
}

fn has_fewer_claims(caller: &Caller, other: &Caller) -> bool {
    let (Caller::User { tenant: fewer, .. }, Caller::User { tenant: all, .. }) = (caller, other)
    else {
        return false;
    };
    fewer != all && (0..all.len()).any(|claims| restricted(*all, claims) == *fewer)
}

/// Whether an old rule gives `attempt` the record that `first` holds for an earlier setting `tenant`.
fn finds_record_held_for_tenant(history: &History, first: &Attempt, attempt: &Attempt) -> bool {
    let all_read = history.lookups(attempt);
    history.lookups(first).iter().any(|written| {
        let is_held = |read: &Lookup<'_>| {
            read.until.is_some()
                && has_fewer_claims(&read.identity.caller, &written.identity.caller)
                && without_details(&written.identity) == without_details(&read.identity)
                && is_by_fewer_claims(history, &written.identity, &read.identity, true)
        };
        is_alive(history, first, written, attempt) && all_read.iter().any(is_held)
    })
}

/// Whether a rollback has taken a claim of `first` from `attempt`, which then has its record, and looks like a request
/// under an even shorter setting `tenant`. Any tenant of the user may be holding that record.
fn has_lost_its_tenant(history: &History, first: &Attempt, attempt: &Attempt) -> bool {
    let is_also_of_shorter_setting = |read: &Lookup<'_>| {
        let (Scope::Users { issuer, claims }, Caller::User { tenant, .. }) =
            (read.rule.scope, &read.identity.caller)
        else {
            return false;
        };
        let routes = history.deployments.iter().flat_map(|deployment| &deployment.policy.routes);
        routes.filter_map(|route| Some(&route.guard.as_ref()?.rule)).any(|rule| {
            let Scope::Users { issuer: of, claims: fewer } = rule.scope else { return false };
            rule.operation == read.rule.operation
                && of == issuer
                && fewer < claims
                && restricted(*tenant, fewer) == *tenant
        })
    };

    let all_read = history.lookups(attempt);
    history.lookups(first).iter().any(|written| {
        let is_held = |read: &Lookup<'_>| {
            has_fewer_claims(&read.identity.caller, &written.identity.caller)
                && without_details(&written.identity) == without_details(&read.identity)
                && is_also_of_shorter_setting(read)
        };
        is_alive(history, first, written, attempt) && all_read.iter().any(is_held)
    })
}

/// Whether the route has an `optional_scope` for which `attempt` has no value, and one of its rules gives it the second
/// record of a user's request `first`.
fn finds_record_of_credential(history: &History, first: &Attempt, attempt: &Attempt) -> bool {
    let read = history.lookups(attempt);
    let has_optional_scope = |lookup: &Lookup<'_>| {
        lookup.rule.source(&attempt.request) == Some(KeySource::KeyHeaderForShop)
    };
    let is_found = |held: &Lookup<'_>| {
        held.identity.shop.is_none()
            && read.iter().any(|read| read.identity == held.identity)
            && is_alive(history, first, held, attempt)
    };
    read.iter().any(has_optional_scope) && marked_as_credential(history, first).iter().any(is_found)
}

/// The second records of a user's request, and those of old rules whose scope is an entry of the route's fallback.
fn marked_as_credential<'a>(history: &'a History, attempt: &'a Attempt) -> Vec<Lookup<'a>> {
    let mut marked = history.lookups_of_credential(attempt);
    let own = history.guard_of(attempt).map(|guard| &guard.rule);
    if let Some(own) = own.filter(|own| own.identity_of_credential(&attempt.request).is_some()) {
        let is_entry = |old: &Lookup<'_>| {
            own.fallback.iter().any(|entry| old.rule.scope == Scope::Header(*entry))
        };
        marked.extend(history.lookups(attempt).into_iter().filter(is_entry));
    }

    // If only an old rule verifies the user, the record by the route's own fallback is the second one.
    let (of_user, of_credential): (Vec<_>, Vec<_>) =
        history.lookups(attempt).into_iter().partition(|it| it.identity.caller.is_verified());
    let is_own_fallback = |it: &Lookup<'_>| it.until.is_none() && !it.rule.fallback.is_empty();
    if !of_user.is_empty() {
        marked.extend(of_credential.into_iter().filter(is_own_fallback));
    }
    marked
}

/// Whether two requests are equal, by each fingerprint that either of their routes has or accepts.
fn comparisons(history: &History, one: &Attempt, other: &Attempt) -> Vec<bool> {
    let mut all = Vec::new();
    for attempt in [one, other] {
        let own = history.guard_of(attempt).map(|guard| &guard.rule);
        for rule in own.into_iter().chain(attempt.overlaps.iter().map(|old| &old.rule)) {
            all.push(rule.fingerprint.is_equal(&one.request, &other.request));
            // A framework may redirect a request to its path with a trailing slash, or without one.
            let [left, right] = [one, other].map(|it| it.request.without_trailing_slash());
            all.push(rule.fingerprint.is_equal(&left, &right));
            // The plugin for webhooks compares the body, whatever the route says.
            all.extend(rule.verifies_signatures().then(|| one.request.body == other.request.body));
        }
    }
    all
}

/// Why `attempt` may find a record of `first`, which is another operation. `None` if it must not.
fn common_record(history: &History, first: &Attempt, attempt: &Attempt) -> Option<Exception> {
    common_records(history, first, attempt).into_iter().min()
}

/// One exception for each record that the two may have in common.
fn common_records(history: &History, first: &Attempt, attempt: &Attempt) -> Vec<Exception> {
    // The present rule may take the two for one operation, whatever rule `first` had.
    let by_present_rule = history.guard_of(attempt).and_then(|guard| {
        let is_revoked = attempt.request.is_revoked;
        let identity = guard.rule.identity(&Request { is_revoked, ..first.request })?;
        Some(Lookup { rule: &guard.rule, identity, until: None })
    });
    let read = history.lookups(attempt);
    let mut written = history.lookups(first);
    written.extend(held_for_earlier_version(first, &written, &read));
    written.extend(by_present_rule);
    let mut exceptions = exceptions_between(history, first, &written, attempt, &read);

    // A user's credential can be the caller of the other request. Two users do not find each other by it.
    let [held, looked_for] = [first, attempt].map(|it| history.lookups_of_credential(it));
    exceptions.extend(exceptions_between(history, first, &held, attempt, &read));
    exceptions.extend(exceptions_between(history, first, &written, attempt, &looked_for));
    exceptions
}

/// A rule can get entries in `tenant`, an `optional_scope` or a cookie for guests without an overlap. A request then
/// also holds the record of the rule as it was before.
fn held_for_earlier_version<'a>(
    first: &Attempt,
    written: &[Lookup<'a>],
    read: &[Lookup<'a>],
) -> Vec<Lookup<'a>> {
    let held = |earlier: &Lookup<'a>| {
        let identity = earlier.rule.identity(&first.request);
        let identity = identity.or_else(|| earlier.rule.identity_of_machine(&first.request))?;
        // The guests of a machine have a record in common, whatever rules there were before.
        let is_of_all_guests = matches!(identity.caller, Caller::Machine { guest: None, .. });
        let later = written.iter().find(|later| {
            (later.rule.repeats(earlier.rule)
                || (is_of_all_guests && later.identity.shop == identity.shop))
                && later.identity != identity
                && without_details(&later.identity) == without_details(&identity)
        })?;
        Some(Lookup { rule: earlier.rule, identity, until: later.until })
    };
    read.iter().filter_map(held).collect()
}

fn exceptions_between(
    history: &History,
    first: &Attempt,
    all_written: &[Lookup<'_>],
    attempt: &Attempt,
    all_read: &[Lookup<'_>],
) -> Vec<Exception> {
    let mut exceptions = Vec::new();
    for written in all_written.iter().filter(|written| is_alive(history, first, written, attempt)) {
        for read in all_read {
            let exception = match written.identity == read.identity {
                true => merged_by(history, first, written, attempt, read),
                false => shared_by_callers(history, first, written, attempt, read),
            };
            let is_unmarked = exception == Some(Exception::TenantAdded)
                && is_before_transition(history, first, written.rule);
            let is_excluded = exception != Some(Exception::GuestsShareReceipt)
                && !is_unmarked
                && must_be_apart(history, first, attempt, read);
            exceptions.extend(exception.filter(|_| !is_excluded));
        }
    }
    exceptions
}

/// Whether the gateway of `first` had no reason to mark its record. That happens if another gateway removes an entry
/// of `tenant` later, and the transition begins only with its rollback.
fn is_before_transition(history: &History, first: &Attempt, rule: &Rule) -> bool {
    let routes = history.deployments[..first.deployment].iter().flat_map(|it| &it.policy.routes);
    let mut earlier = routes.filter_map(|route| Some(&route.guard.as_ref()?.rule));
    let has_shorter_tenant = |it: &Rule| {
        it.operation == rule.operation && it.scope != rule.scope && rule.scope.extends(it.scope)
    };
    first.overlaps.is_empty() && !earlier.any(has_shorter_tenant)
}

/// A key is new again after its retention. An overlap may keep a key that a client has sent for as long as the
/// longest retention of any route so far.
fn is_alive(history: &History, first: &Attempt, written: &Lookup<'_>, attempt: &Attempt) -> bool {
    let Some(guard) = history.guard_of(first) else { return false };
    // The receipt of an id stays, and during an overlap so does its record.
    if guard.has_receipts && !matches!(written.identity.key, Key::Content { .. }) {
        return true;
    }
    if matches!(written.identity.key, Key::Sent(_) | Key::Delivery { .. }) {
        let earlier = history.deployments.iter().filter(|earlier| earlier.began <= first.at);
        let routes = earlier.flat_map(|earlier| &earlier.policy.routes);
        let guards = routes.filter_map(|route| route.guard.as_ref());
        let longest = guards.map(|guard| guard.retention).max().unwrap_or_default();
        return attempt.at <= first.expiry(longest);
    }

    let is_by_receipt =
        matches!(attempt.outcome, Outcome::Replayed { by_receipt: true, .. } | Outcome::Mismatch);
    let originals =
        written.until.map(|_| history.originals(written.rule, first)).unwrap_or_default();
    let mut retentions: Vec<_> = originals.iter().map(|original| original.retention).collect();
    let keeps_its_own =
        !originals.is_empty() && written.rule.may_merge(&guard.rule) && written.rule.derives_keys();
    let may_have_grown = first.request.endpoint.is_variant()
        && history.deployments.iter().any(|earlier| earlier.has_open_overlap);
    if !keeps_its_own || may_have_grown || first.is_unknown() {
        retentions.push(guard.retention);
    }
    // `standing` decides whether the rule may have a request that it never had.
    if written.until.is_some() && originals.is_empty() {
        return true;
    }
    // A receipt counts for the longest retention of the present rules.
    retentions.extend(history.guard_of(attempt).filter(|_| is_by_receipt).map(|now| now.retention));
    let old_rules = attempt.overlaps.iter().filter(|_| is_by_receipt);
    let earlier_guards =
        old_rules.flat_map(|old| history.originals_in_any_spelling(&old.rule, attempt));
    retentions.extend(earlier_guards.map(|earlier| earlier.retention));
    retentions.into_iter().any(|retention| attempt.at <= first.expiry(retention))
}

/// The exception under which two operations have the same identity, if the rules that say so are right.
fn merged_by(
    history: &History,
    first: &Attempt,
    written: &Lookup<'_>,
    attempt: &Attempt,
    read: &Lookup<'_>,
) -> Option<Exception> {
    if written.until.is_none() && read.until.is_none() && written.rule.keys == read.rule.keys {
        return Some(match (&read.identity.caller, read.identity.key) {
            (_, Key::Content { .. }) if first.request == attempt.request => {
                Exception::DeliberateRepeat
            }
            (Caller::Everybody, _) => Exception::SharedScope,
            _ => Exception::NotCompared,
        });
    }
    if matches!(read.identity.caller, Caller::Credentials(_))
        && shares_a_fallback(history, first, attempt, read)
    {
        return None;
    }
    let of_writer = standing(history, first, written)?;
    let of_reader = standing(history, attempt, read)?;
    let is_same_rule = written.rule.keys == read.rule.keys;
    Some(of_writer.max(of_reader).max(if is_same_rule {
        Exception::OldRuleMerges
    } else {
        Exception::EqualKeys
    }))
}

/// An old rule applies only to the requests and callers that it has protected. `None` if this one must not apply.
fn standing(history: &History, attempt: &Attempt, lookup: &Lookup<'_>) -> Option<Exception> {
    let old = lookup.rule;
    if !old.protects(&attempt.request) {
        return Some(Exception::MachineUnderOldRule);
    }
    if lookup.until.is_none() || !history.originals(old, attempt).is_empty() {
        return Some(Exception::OldRuleMerges);
    }
    if has_had_other_spelling(history, old, attempt) {
        return Some(Exception::OtherSpelling);
    }
    let own = &history.guard_of(attempt)?.rule;
    let served = history.enforced_versions(old);
    // An overlap stays as it has served, even if its route changes so that it can mistake a request.
    let was_harmless = |earlier: &Deployment| {
        let guard = earlier.policy.guard_for(attempt.request.endpoint);
        earlier.has_open_overlap && guard.is_some_and(|guard| !old.can_mistake(&guard.rule))
    };
    let is_harmless = !old.can_mistake(own) || history.deployments.iter().any(was_harmless);
    if !served.is_empty() && is_harmless {
        return Some(Exception::WiderOverlap);
    }
    if history.may_continue_enforced_rule(old) && history.was_tried(old, attempt) {
        return Some(Exception::TriedVersionKept);
    }

    (!history.has_served_before_overlap(old)).then_some(Exception::OverlapAsWritten)
}

/// Whether the old rule has had the request's host, with another spelling of its path.
fn has_had_other_spelling(history: &History, old: &Rule, attempt: &Attempt) -> bool {
    let endpoints = ["POST", "PUT"].map(|method| Endpoint { method, ..attempt.request.endpoint });
    let policies = history.deployments.iter().map(|deployment| &deployment.policy);
    let mut guards = policies
        .flat_map(|policy| endpoints.iter().flat_map(|it| policy.guards_for_other_spelling(*it)));
    guards.any(|guard| !guard.is_shadow && old.repeats(&guard.rule))
}

/// Whether the routes verify two different callers, to whom an old rule gives one entry of `scope_fallback`.
fn shares_a_fallback(
    history: &History,
    first: &Attempt,
    attempt: &Attempt,
    read: &Lookup<'_>,
) -> bool {
    let verified = |attempt: &Attempt| {
        let own = history.guard_of(attempt)?.rule.identity(&attempt.request)?;
        // Under another key, only the old rule's record can recognise a retry.
        (own.key == read.identity.key).then_some(())?;
        match own.caller {
            Caller::User { issuer, name, .. } => Some((issuer, name)),
            Caller::Everybody
            | Caller::Credentials(_)
            | Caller::Partner(_)
            | Caller::Member(_)
            | Caller::Machine { .. } => None,
        }
    };
    let falls_back = |request: &Request| match read.rule.scope {
        Scope::Header(header) => request.value_of(header).is_none(),
        Scope::Shared | Scope::Partners | Scope::Members | Scope::Users { .. } => true,
    };
    let users = verified(first).zip(verified(attempt));
    users.is_some_and(|(one, other)| one != other)
        && falls_back(&first.request)
        && falls_back(&attempt.request)
}

/// Why a request may get 422 although it equals `first`.
fn conflict_of_equal_requests(
    history: &History,
    first: &Attempt,
    attempt: &Attempt,
) -> Option<Exception> {
    let exceptions = common_records(history, first, attempt);
    let mut refusals =
        [Exception::TenantAdded, Exception::GuestsShareReceipt, Exception::MachineUnderOldRule]
            .into_iter();
    let refusal = refusals.find(|refusal| exceptions.contains(refusal));
    if refusal.is_some() || exceptions.is_empty() {
        return refusal;
    }
    let written_by = history.guard_of(first)?;
    let read_by = history.guard_of(attempt)?;
    let mut old_rules = first.overlaps.iter().chain(&attempt.overlaps);
    let has_other_fingerprint = written_by.rule.fingerprint != read_by.rule.fingerprint
        || old_rules.any(|old| old.rule.fingerprint != read_by.rule.fingerprint);
    if is_during_rollback(history, first, attempt) {
        return Some(Exception::RollbackUnderWay);
    }

    let own_file = history.deployments[first.deployment].file;
    let gives_it_up = |later: &Deployment| {
        let guard = later.policy.guard_for(first.request.endpoint);
        // The file may be new, and have the rules of an earlier one.
        let joins_earlier = history.joined_by(later, first).any(|it| it.file < own_file);
        later.file < own_file || joins_earlier || guard.is_some_and(|guard| guard.forgets)
    };
    // An overlap keeps the old fingerprint for as long as the route's records can live, and a receipt lives longer.
    let is_over = first.at + written_by.retention.min(read_by.retention) <= attempt.at;
    let has_other_key =
        |written: &Lookup<'_>| written.rule.key(&attempt.request) != Some(written.identity.key);
    // An unknown outcome outlives the overlap, and refuses the request with either fingerprint.
    let is_given_up = is_over
        || first.is_unknown() && attempt.overlaps.len() < first.overlaps.len()
        || written_by.is_shadow
        || history.lookups(first).iter().any(has_other_key)
        || is_only_by_ended_overlap(history, first, attempt)
        || history.served_since(first).any(gives_it_up);
    (has_other_fingerprint && is_given_up).then_some(Exception::OtherFingerprint)
}

/// Whether each record of `first` that `attempt` looks up was made only by an overlap that has ended.
fn is_only_by_ended_overlap(history: &History, first: &Attempt, attempt: &Attempt) -> bool {
    let read = history.lookups(attempt);
    let mut common = history.lookups(first);
    common.retain(|written| read.iter().any(|read| read.identity == written.identity));

    let has_ended = |written: &Lookup<'_>| written.until.is_some_and(|until| until <= attempt.at);
    !common.is_empty() && common.iter().all(has_ended)
}

/// Whether only some gateways had returned to an earlier file when `first` came, and the gateway of `attempt` does not
/// compare the fingerprint of its record.
fn is_during_rollback(history: &History, first: &Attempt, attempt: &Attempt) -> bool {
    let [writer, reader] = [first, attempt].map(|one| &history.deployments[one.deployment]);
    let written = history.guard_of(first).map(|guard| guard.rule.fingerprint);
    let own = history.guard_of(attempt).map(|guard| &guard.rule);
    let mut compared = own.into_iter().chain(attempt.overlaps.iter().map(|old| &old.rule));

    let has_writer_returned = writer.file < reader.file && reader.began < writer.began;
    // The reader may have a new file by now, which the operator has made from the earlier one.
    let has_other_returned = history.deployments.iter().any(|other| {
        other.file < writer.file
            && writer.began < other.began
            && other.began <= reader.began
            && other.served_between(first.at, first.at)
    });
    (has_writer_returned || has_other_returned)
        && compared.all(|rule| Some(rule.fingerprint) != written)
}

/// Why two tenants of one user, two shops of one caller, or two guests of one machine, may have a record in common.
fn shared_by_callers(
    history: &History,
    first: &Attempt,
    written: &Lookup<'_>,
    attempt: &Attempt,
    read: &Lookup<'_>,
) -> Option<Exception> {
    if without_details(&written.identity) != without_details(&read.identity) {
        return None;
    }
    let has_receipts = |attempt| history.guard_of(attempt).is_some_and(|guard| guard.has_receipts);
    let has_receipts = has_receipts(first) || has_receipts(attempt);
    if written.identity.shop != read.identity.shop {
        if written.rule.source(&first.request) == Some(KeySource::KeyHeaderForShop) {
            return None;
        }
        if written.identity.caller == read.identity.caller {
            return Some(Exception::OptionalScopeAdded);
        }
    }
    if is_by_fewer_claims(history, &written.identity, &read.identity, has_receipts) {
        return Some(Exception::TenantAdded);
    }

    // One of the two rules lists nothing that tells the guests apart.
    let is_any_guest = |lookup: &Lookup<'_>| {
        matches!(lookup.identity.caller, Caller::Machine { has_subject: true, guest: None, .. })
    };
    if is_any_guest(written) || is_any_guest(read) {
        return Some(Exception::NotCompared);
    }
    let is_machine = matches!(read.identity.caller, Caller::Machine { .. });
    (is_machine && has_receipts).then_some(Exception::GuestsShareReceipt)
}

/// The identity without its shop, and without the tenant of a user or the guest of a machine.
fn without_details(identity: &Identity) -> Identity {
    let mut identity = Identity { shop: None, ..identity.clone() };
    match &mut identity.caller {
        Caller::User { tenant, .. } => *tenant = [None; 2],
        Caller::Machine { guest, .. } => *guest = None,
        Caller::Everybody | Caller::Credentials(_) | Caller::Partner(_) | Caller::Member(_) => {}
    }
    identity
}

/// Whether the operation has had a setting `tenant` by which the reader has the written record. The writer's further
/// records are marked as its own, except on a route with receipts.
fn is_by_fewer_claims(
    history: &History,
    written: &Identity,
    read: &Identity,
    has_receipts: bool,
) -> bool {
    let (Caller::User { issuer, tenant: theirs, .. }, Caller::User { tenant: own, .. }) =
        (&written.caller, &read.caller)
    else {
        return false;
    };

    let routes = history.deployments.iter().flat_map(|deployment| &deployment.policy.routes);
    let rules = routes.filter_map(|route| Some(&route.guard.as_ref()?.rule));
    rules.filter(|rule| rule.operation == read.operation).any(|rule| {
        let Scope::Users { issuer: of, claims } = rule.scope else { return false };
        let held = if has_receipts { restricted(*theirs, claims) } else { *theirs };
        of == *issuer && restricted(*own, claims) == held
    })
}
