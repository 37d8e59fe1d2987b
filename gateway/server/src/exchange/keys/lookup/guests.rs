//! Handles the *common* record that release 0.6.0 has for all guests of a machine.
//!
//! A *machine*, such as a storefront, sends its own token with each guest's cookie (see `identity/machine.rs`).
//! Each guest now has a record of its own, and the common record is reserved after it. A suffix of the owner token
//! (a *mark*) tells who made the common record:
//!
//! | the common record | the request |
//! |---|---|
//! | is not marked: 0.6.0 has made it, for any guest | gets its response |
//! | is marked as narrowed | continues, because its own record decides |
//! | is marked, and the guests share a receipt | is refused, because the upstream would replay that response |
//!
//! The mark is not that of a superseded record, because 0.6.0 refuses those on a route with `optional_scope`.

use super::plan::{Plan, PlannedRecord, Receipt, Role};
use crate::base::owner::TokenSuffix;

impl PlannedRecord {
    /// Makes this the common record. If it is already superseded for another reason, it keeps that mark.
    pub(super) fn share_among_guests(&mut self, has_optional_scope: bool) {
        self.role = self.role.max(Role::Auxiliary);
        self.is_of_all_guests = true;
        if self.superseded.is_none() {
            self.is_by_other_caller = true;
            self.superseded = Some(match has_optional_scope {
                true => TokenSuffix::OptionalScope { is_narrowed: true },
                false => TokenSuffix::Narrowed { is_derived: self.is_derived },
            });
        }
    }

    /// Whether it is the common record from which the guests' receipt is made.
    pub(crate) fn has_receipt_of_guests(&self) -> bool {
        self.is_of_all_guests && !matches!(self.superseded, Some(TokenSuffix::Superseded { .. }))
    }

    /// Whether the guests who share this record also share a receipt, so that the upstream cannot tell them apart.
    /// That is not so with a key that is derived from content, where each execution has a receipt of its own.
    pub(super) fn has_common_receipt(&self, plan: &Plan) -> bool {
        let is_its_receipt = |receipt: &Receipt| match self.role {
            Role::Old => receipt.old_records.contains(&self.identity),
            Role::Own | Role::Auxiliary => receipt.old_records.is_empty(),
        };
        self.has_receipt_of_guests()
            && plan.receipts.as_ref().is_some_and(|receipts| receipts.of_ids().any(is_its_receipt))
    }
}
