//! Decides whether a retry may take over a record with an unknown outcome.
//!
//! To *take over* is to reserve the record again and resend the request. That is safe only if the first attempt
//! had a *receipt*, by which the upstream recognises a request that has run, and its handler was known to keep it.

use std::time::Duration;

use oncegate_core::Record;
use oncegate_store::Error;

use super::todays_route::may_resend;
use crate::base::owner::{self, ExecutionId};
use crate::base::problem::Unproven;
use crate::exchange::execution::stage::Keyed;
use crate::exchange::keys::lookup::{Access, PlannedRecord};
use crate::fleet::receipts::operations_of;
use crate::fleet::resolution::is_unreadable;
use crate::records::label::{self, Label, Serial};
use crate::records::provenance::Provenance;

/// What a retry inherits from the execution that it continues.
#[derive(Default)]
pub(crate) struct Takeover {
    /// The random number that gave that execution a receipt of its own. `None` if only the key's receipt can show
    /// whether it has run.
    pub(crate) serial: Option<Serial>,
    /// Whether the key of the record is made from the request's content.
    pub(crate) is_by_content: bool,
    /// `None` if its record has gone meanwhile.
    execution: Option<ExecutionId>,
    /// The retention that its first attempt was promised. Zero if the record does not say.
    pub(crate) retention: Duration,
    /// For whom its first attempt was written, if its route had old rules then.
    pub(crate) provenance: Option<Provenance>,
}

impl Takeover {
    pub(crate) fn has_record(&self) -> bool {
        self.execution.is_some()
    }

    /// Whether `record` is another one of the same execution.
    pub(crate) fn continues(&self, record: &Record) -> bool {
        self.execution == Some(owner::execution_of(&record.claim.owner))
    }
}

/// `None` if the record must stay unknown. The record itself must show that it may be sent again, because it may be
/// older than the route's setting or the handler's first confirmation. `earlier` has the request's takeovers of its
/// other records.
pub(crate) async fn takeover(
    keyed: &Keyed,
    planned: &PlannedRecord,
    earlier: &[Takeover],
) -> Result<Option<Takeover>, Error> {
    let context = &keyed.buffered.context;
    let store = &context.gateway.store;
    let follows_takeover = !earlier.is_empty();
    // The record of a JWT's subject has no receipt. It goes with the record of the token, which is taken over first.
    let is_of_subject = follows_takeover && planned.access == Access::Closed(Unproven::OtherToken);
    let has_receipt = planned.has_own_receipt() || planned.has_receipt_of_guests() || is_of_subject;
    if !has_receipt && !follows_takeover {
        return Ok(None);
    }

    let is_by_content = planned.is_by_content;
    let Some(record) = store.peek(&planned.identity).await? else {
        // It was resolved as not executed, or the store has lost it. Either way the key is free.
        return Ok(Some(Takeover { is_by_content, ..Takeover::default() }));
    };
    // Any further record, such as that of a user's credential, goes with the execution that has made it. That is so
    // even if it is an ordinary record for this request, because the execution has sent another receipt.
    let is_further_record =
        !has_receipt || (planned.superseded.is_none() && owner::is_superseded(&record.claim.owner));
    if is_further_record && !earlier.iter().any(|takeover| takeover.continues(&record)) {
        return Ok(None);
    }
    // This is the record that the guests of a machine share (see `lookup/guests.rs`). Only the guest who made it
    // may take it over. That guest also has an unknown record of its own, which is taken over first.
    if !planned.has_own_receipt() && owner::is_narrowed(&record.claim.owner) && !follows_takeover {
        return Ok(None);
    }
    let sent_as = operations_of(&context.route)
        .find(|operation| owner::has_receipt(&record.claim.owner, operation));
    let Some(sent_as) = sent_as.filter(|_| !is_unreadable(&record)) else { return Ok(None) };
    // Another gateway may have just found that the upstream keeps no receipts.
    context.gateway.fleet.receipts.share().await?;
    if !may_resend(&keyed.buffered, sent_as, record.claim.fence) {
        return Ok(None);
    }
    let Label { serial, retention, provenance, .. } =
        label::of(store, &planned.identity, &record).await?.unwrap_or_default();
    let execution = Some(owner::execution_of(&record.claim.owner));
    Ok(Some(Takeover { serial, is_by_content, execution, retention, provenance }))
}
