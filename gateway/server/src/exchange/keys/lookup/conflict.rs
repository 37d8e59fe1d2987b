//! Decides what an existing record means for a request, if the record may belong to another caller or either of
//! them may come from an impostor.
//!
//! The gateway verifies no signature in a scope header, and that of a webhook only if the policy
//! says so. An impostor can therefore reach the identity of another caller's request. The impostor
//! must not get the stored response, and must not block the key with a request that the upstream
//! refuses.

use oncegate_core::evidence::Evidence;
use oncegate_core::{
    Identity, Operation, Record, ReserveVerdict, State, Timestamp, TombstoneReason, UnknownReason,
};

use super::old_rules::{Standing, WrittenFor};
use super::plan::{Access, Plan, PlannedRecord, Role};
use crate::base::owner::{self, TokenSuffix};
use crate::base::problem::Unproven;
use crate::fleet::resolution::is_unreadable;
use crate::records::label::Label;

/// The statuses with which servers refuse a signature. 400 is for a malformed one (RFC 5849,
/// SigV4).
const SIGNATURE_REFUSED: [u16; 3] = [400, 401, 403];

/// What to do about a record that refused the reservation.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// Respond by this verdict of the store.
    Respond(ReserveVerdict),
    /// The operation has ended, but the caller is not proved to be its owner.
    Withhold,
    /// An account or a tenant may be holding the record. The request gets a mismatch, unless another record is its own.
    Held,
    /// The record belongs to another request. Continue without it.
    Skip,
    /// Another request is running with a record that this one needs. It must neither wait for that response nor
    /// join it.
    Occupied,
    /// Remove the record, and reserve again.
    Replace(Evidence),
    /// The record no longer exists. Reserve again.
    Repeat,
}

/// Whether the verdict is not enough, and [`judge`] needs the record.
pub(crate) fn needs_record(plan: &Plan, planned: &PlannedRecord, verdict: &ReserveVerdict) -> bool {
    let is_granted = matches!(verdict, ReserveVerdict::Proceed { .. });
    let may_replace = plan.replaces_unsettled && *verdict == ReserveVerdict::Mismatch;
    let may_be_of_account =
        may_be_held(plan, planned, None) && *verdict != ReserveVerdict::Mismatch;
    !is_granted
        && (!matches!(planned.access, Access::Owner | Access::Sender)
            || may_replace
            || may_be_of_account
            || plan.may_be_held_by_user
            || planned.superseded.is_some())
}

/// Decides what to do after the store refused the reservation with `verdict`. `record` was read from the store at
/// about `now`. Suffixes of its owner token tell which other records its creator has: see `base/owner.rs`.
/// `written_for` is what its `label` says about the rules of its writer.
pub(crate) fn judge(
    plan: &Plan,
    planned: &PlannedRecord,
    verdict: ReserveVerdict,
    record: &Record,
    label: Option<&Label>,
    written_for: WrittenFor,
    now: Timestamp,
) -> Action {
    // Not even the fingerprint of such a record is known.
    if is_unreadable(record) {
        let reason = UnknownReason::Unreadable;
        return Action::Respond(ReserveVerdict::Unknown { reason, response: None });
    }
    // If the record's creator also has a record under the current rule, that one decides.
    let has_other_record = match planned.is_by_other_caller {
        // The two attempts may have different keys under the current rule, so only this record joins them.
        true if planned.is_old_scope && written_for.is_retry(planned) => false,
        // The route's authenticator may have known the first attempt's user, who has no record under the old rule.
        true if plan.may_be_revoked
            && planned.role == Role::Own
            && !written_for.is_retry(planned) =>
        {
            false
        }
        true => owner::is_superseded(&record.claim.owner),
        false => owner::is_by_corrected_rule(&record.claim.owner),
    };
    let is_of_a_guest = planned.is_of_all_guests && owner::is_narrowed(&record.claim.owner);
    if planned.superseded.is_some() && (has_other_record || is_of_a_guest) {
        // The receipt of an old rule is not sent if its record is passed by.
        let is_passed_by =
            planned.role == Role::Old && written_for.standing(plan, planned) == Standing::PassedBy;
        return match (planned.has_common_receipt(plan) && !is_passed_by, verdict) {
            (false, _) => Action::Skip,
            // Guests share this receipt. Report the unknown outcome, so that the guest who sent the request can
            // take the record over.
            (true, ReserveVerdict::Unknown { reason, .. }) => {
                Action::Respond(ReserveVerdict::Unknown { reason, response: None })
            }
            (true, _) => mismatch(plan, record, now),
        };
    }
    // An identified user made this record, and this request has only the credential. See `credentials.rs`.
    let is_of_credential =
        !planned.is_of_user && planned.access != Access::Closed(Unproven::NoCaller);
    if plan.may_be_held_by_user && is_of_credential && owner::is_superseded(&record.claim.owner) {
        return Action::Withhold;
    }
    match written_for.standing(plan, planned) {
        Standing::Counts => {}
        Standing::PassedBy => return Action::Skip,
        Standing::Occupied if is_running(record, now) => return Action::Occupied,
        Standing::Occupied => return Action::Respond(ReserveVerdict::Mismatch),
    }
    // A request of some account or tenant made this record, so its response is not this caller's. The
    // record of a user's credential has the same mark, so only its label can show that it is this request's.
    if may_be_held(plan, planned, label)
        && owner::is_superseded(&record.claim.owner)
        && !written_for.is_retry(planned)
    {
        return Action::Held;
    }
    // Whether an impostor may have made the record. A webhook's route has `settle` for that.
    let is_unproven = !matches!(planned.access, Access::Owner | Access::Sender);
    let is_mismatch = verdict == ReserveVerdict::Mismatch;
    // The record of a refused request is replaced. A request with exactly the same signature or token never gets
    // here: it has found its own record first.
    let is_refusal = |status: u16| match is_mismatch || planned.access.is_closed() {
        true => (400..500).contains(&status),
        false => SIGNATURE_REFUSED.contains(&status),
    };
    if is_unproven && final_status(record).is_some_and(is_refusal) {
        return Action::Replace(Evidence::RefusedSignature);
    }
    // The record's creator also has a narrower record, and that is not this request's.
    if planned.access == Access::SharedName && owner::is_narrowed(&record.claim.owner) {
        return Action::Skip;
    }
    // No reply is made from the response of a closed record. See `reserve::reply_from`.
    let may_see = planned.access.is_closed()
        || (is_callers(plan, planned, record)
            && planned.access != Access::Name { has_random_key: false });
    match verdict {
        ReserveVerdict::Mismatch => mismatch(plan, record, now),
        ReserveVerdict::Replay { .. } | ReserveVerdict::NotKept { .. } if !may_see => {
            Action::Withhold
        }
        ReserveVerdict::Unknown { reason, .. } if !may_see => {
            Action::Respond(ReserveVerdict::Unknown { reason, response: None })
        }
        ReserveVerdict::Replay { .. }
        | ReserveVerdict::NotKept { .. }
        | ReserveVerdict::Unknown { .. }
        | ReserveVerdict::Busy { .. }
        | ReserveVerdict::Expired { .. }
        | ReserveVerdict::Proceed { .. } => Action::Respond(verdict),
    }
}

/// Whether `record` is left over from an execution with this request's own token. The request holds the record of
/// that token, so an operator, a probe or a deliberate repeat has freed the key, or the request has taken it over.
/// A request that passes this record by has passed that of the token by too.
pub(crate) fn is_left_over(
    plan: &Plan,
    planned: &PlannedRecord,
    record: &Record,
    label: Option<&Label>,
    written_for: WrittenFor,
    now: Timestamp,
) -> bool {
    planned.access == Access::Closed(Unproven::OtherToken)
        && label.is_some_and(|label| label.caller == planned.scope)
        && !is_running(record, now)
        && written_for.standing(plan, planned) != Standing::PassedBy
}

/// Whether a probe with this request's key and scope would ask about the execution that left
/// `record`. For any other execution the upstream would wrongly answer "never happened".
pub(crate) fn may_probe(
    plan: &Plan,
    identity: &Identity,
    record: &Record,
    operation: &Operation,
) -> bool {
    plan.in_order().filter(|planned| planned.identity == *identity).all(|planned| {
        let is_of_0_1 = !owner::is_of(&record.claim.owner, operation);
        let has_other_key = (planned.had_other_key && is_of_0_1)
            || planned.is_superseded_with_other_key()
            || owner::is_superseded(&record.claim.owner);
        is_callers(plan, planned, record) && !has_other_key
    })
}

/// Whether an account or a tenant may be holding this record for gateways with an earlier policy. An account holds
/// only a record without an account, and a tenant only one of a user. See [`super::optional_scope`] and
/// [`super::tenants`].
fn may_be_held(plan: &Plan, planned: &PlannedRecord, label: Option<&Label>) -> bool {
    // The caller in a label includes the account, but not the tenant. No account holds a record without a caller.
    let is_without_account = label.is_some_and(|label| label.caller == planned.scope)
        || planned.access == Access::Closed(Unproven::NoCaller);
    (plan.may_be_held_by_tenant && planned.is_of_user)
        || (plan.has_optional_scope() && !planned.is_of_account && !is_without_account)
}

/// Whether the record has this request's scope, and not another one that 0.2.0 treats as the same.
fn is_callers(plan: &Plan, planned: &PlannedRecord, record: &Record) -> bool {
    match planned.access {
        Access::Owner | Access::Sender => true,
        Access::Closed(why) => why != Unproven::NoCaller,
        Access::Name { .. } => {
            !owner::is_narrowed(&record.claim.owner)
                || matches!(
                    plan.mark,
                    TokenSuffix::Narrowed { .. } | TokenSuffix::OptionalScope { is_narrowed: true }
                )
        }
        Access::SharedName | Access::UncertainName => false,
    }
}

/// Another request has the key. While it runs the upstream may still refuse it, so the client gets
/// "in progress" instead of a mismatch.
fn mismatch(plan: &Plan, record: &Record, now: Timestamp) -> Action {
    match record.state {
        State::Claimed { lease_until } | State::Dispatched { lease_until } if now < lease_until => {
            let running_for = now.since(record.reserved_at);
            let lease_left = lease_until.since(now);
            Action::Respond(ReserveVerdict::Busy { running_for, lease_left })
        }
        // The store removes it only if it is still unsettled by the store's own clock.
        State::Dispatched { .. } | State::Unknown { .. } if plan.replaces_unsettled => {
            Action::Replace(Evidence::UnsettledWebhook)
        }
        State::Claimed { .. }
        | State::Dispatched { .. }
        | State::Unknown { .. }
        | State::Completed { .. }
        | State::Tombstone { .. }
        | State::Expired { .. } => Action::Respond(ReserveVerdict::Mismatch),
    }
}

fn is_running(record: &Record, now: Timestamp) -> bool {
    matches!(
        record.state,
        State::Claimed { lease_until } | State::Dispatched { lease_until } if now < lease_until
    )
}

/// The status with which the upstream ended the operation, if that is known.
fn final_status(record: &Record) -> Option<u16> {
    match &record.state {
        State::Completed { response, .. } => Some(response.status),
        State::Tombstone { status, reason, .. } => {
            (*reason != TombstoneReason::Resolved).then_some(*status)
        }
        State::Claimed { .. }
        | State::Dispatched { .. }
        | State::Unknown { .. }
        | State::Expired { .. } => None,
    }
}
