//! When a record shows that it belongs to another request. See "While an overlap lasts" in
//! `docs/reference/overlaps.md`.

use crate::Seconds;
use crate::history::{Attempt, History, Lookup, OldRule, Outcome};
use crate::request::Request;
use crate::rule::{Identity, Key};
use crate::unverified::is_closed;

/// During an overlap, a record is kept for the sake of its receipt for at most this time.
const KEPT_FOR_RECEIPT: Seconds = 30 * 24 * 60 * 60;

/// Whether the gateway that served `first` would have kept `attempt` apart from it, as far as the record with the
/// identity `common` is concerned.
pub(crate) fn is_apart_for_writer(
    history: &History,
    first: &Attempt,
    attempt: &Attempt,
    common: &Identity,
) -> bool {
    let policy = &history.deployments[first.deployment].policy;
    let Some(rule) = history.guard_of(first).map(|guard| &guard.rule) else { return false };
    let other_route = policy.guard_for(attempt.request.endpoint);
    if other_route.is_some_and(|guard| guard.rule.operation != rule.operation) {
        return true;
    }

    let Some((one, other)) = rule.identity(&first.request).zip(rule.identity(&attempt.request))
    else {
        return false;
    };
    let is_old_and_derived = !matches!(common.key, Key::Sent(_) | Key::Delivery { .. })
        && own_identity(history, attempt).as_ref() != Some(common);
    // A credential that was nobody's is the same caller when it is a user's later.
    let is_revoked = first.request.is_revoked || attempt.request.is_revoked;
    rule.tells_callers_apart(&first.request, &Request { is_revoked, ..attempt.request })
        || (one.key != other.key && is_old_and_derived)
}

/// Whether the record of `first` is certain to show that. It does if both had the same policy, and an old rule.
pub(crate) fn must_be_apart(
    history: &History,
    first: &Attempt,
    attempt: &Attempt,
    read: &Lookup<'_>,
) -> bool {
    let reader = &history.deployments[attempt.deployment];
    let has_same_policy = |writer: &Attempt| {
        let writer = &history.deployments[writer.deployment];
        writer.file == reader.file && writer.policy == reader.policy
    };
    // A receipt outlives the records that say whose it is.
    let has_receipts = history.guard_of(attempt).is_some_and(|guard| guard.has_receipts);
    let is_by_receipt = matches!(attempt.outcome, Outcome::Replayed { by_receipt: true, .. })
        || (has_receipts && attempt.outcome == Outcome::Mismatch);
    let has_record_expired = first.at + KEPT_FOR_RECEIPT <= attempt.at
        || first.overlaps.iter().any(|old| old.until <= attempt.at);
    // After a 4xx, a retry removes a closed record.
    let may_be_gone = has_record_expired || (first.is_declined() && is_closed(&read.identity));

    writers_of(history, first).into_iter().all(has_same_policy)
        && !(is_by_receipt && may_be_gone)
        && !is_rejected_by_old_authenticator(history, attempt)
        && is_apart_for_writer(history, first, attempt, &read.identity)
}

/// The attempts for which the records of `attempt` may say that they were written. A retry that takes a record over
/// labels all its records as the first attempt did.
pub(crate) fn writers_of<'a>(history: &'a History, attempt: &'a Attempt) -> [&'a Attempt; 2] {
    match attempt.outcome {
        Outcome::Replayed { execution, by_receipt: true } => {
            [attempt, &history.attempts[execution]]
        }
        Outcome::Replayed { .. }
        | Outcome::Ran { .. }
        | Outcome::Mismatch
        | Outcome::Held
        | Outcome::Withheld
        | Outcome::Refused => [attempt; 2],
    }
}

/// Whether a caller of the route's `scope_fallback` has a further credential that an old authenticator rejects. The
/// request then has no caller under the route's own rule.
pub(crate) fn is_rejected_by_old_authenticator(history: &History, attempt: &Attempt) -> bool {
    let Some(own) = history.guard_of(attempt).map(|guard| &guard.rule) else { return false };
    let request = &attempt.request;
    let is_unlisted =
        |credential| request.value_of(credential).is_some() && !own.fallback.contains(&credential);
    let rejects_credential = |old: &OldRule| {
        attempt.at < old.until
            && old.rule.scope.credential().is_some_and(is_unlisted)
            && old.rule.caller(request).is_none()
    };

    own.scope.has_authenticator()
        && own.caller(request).is_some_and(|caller| !caller.is_verified())
        && attempt.overlaps.iter().any(rejects_credential)
}

/// Whether an earlier operation had the record of an old rule, so that `first` has run without it.
pub(crate) fn has_passed_by(history: &History, first: &Attempt, lookup: &Lookup<'_>) -> bool {
    let mut before = history.attempts.iter().filter(|other| other.at < first.at);
    let own = own_identity(history, first);
    let has_record = |held: &[Lookup<'_>]| held.iter().any(|held| held.identity == lookup.identity);
    // A user also passes by the record that another user holds for a credential.
    let is_user = own.as_ref().is_some_and(|own| own.caller.is_verified());

    own.as_ref() != Some(&lookup.identity)
        && before.any(|other| {
            let is_anothers = has_record(&history.lookups(other))
                && is_apart_for_writer(history, other, first, &lookup.identity);
            is_anothers || (is_user && has_record(&history.lookups_of_credential(other)))
        })
}

pub(crate) fn own_identity(history: &History, attempt: &Attempt) -> Option<Identity> {
    history.guard_of(attempt)?.rule.identity(&attempt.request)
}
