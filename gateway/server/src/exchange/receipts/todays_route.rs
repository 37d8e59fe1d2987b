//! Decides whether a request with a receipt may be sent again after a failure. It asks the policy that serves now,
//! which may have been reloaded since the request began.

use std::sync::Arc;

use http::uri::Authority;
use oncegate_core::{Fence, Operation};

use super::handler::has_known_handler;
use crate::base::owner;
use crate::exchange::execution::permit::Dispatched;
use crate::exchange::execution::stage::{Buffered, Keyed};

/// Whether a retry is sent again if this request ends without an outcome.
pub(crate) fn is_sent_again(keyed: &Keyed, permit: &Dispatched) -> bool {
    // A retry takes over a closed record only after another one of the same execution.
    let first = permit.reservation().records.first();
    first.is_some_and(|first| first.keeps_response) && may_resend_now(keyed, permit)
}

/// Whether the gateway itself may send the request again, while it still holds the records.
pub(super) fn may_resend_now(keyed: &Keyed, permit: &Dispatched) -> bool {
    let request = &keyed.buffered;
    let operation = request.context.operation();
    let reservation = permit.reservation();
    keyed.plan.receipts.is_some()
        && reservation.records.iter().all(|it| owner::has_receipt(&it.claim.owner, operation))
        && reservation.fence().is_some_and(|fence| may_resend(request, operation, fence))
}

/// As [`is_sent_again`], for a request that has no reservation yet.
pub(crate) fn will_be_sent_again(keyed: &Keyed) -> bool {
    let request = &keyed.buffered;
    has_known_handler(keyed) && may_resend(request, request.context.operation(), Fence(u64::MAX))
}

/// Whether the current policy allows resending a request of the operation `sent_as`. For everything else, a
/// request keeps the policy that it began with. But an operator who has turned receipts off may at once roll the
/// API back to a version that keeps none.
pub(super) fn may_resend(request: &Buffered, sent_as: &Operation, fence: Fence) -> bool {
    let Buffered { context, view, .. } = request;
    let trust = &context.gateway.fleet.receipts;
    if Arc::ptr_eq(&context.gateway.generation.load(), &context.generation) {
        return trust.may_resend(&context.route, sent_as, fence);
    }
    let authority = view.authority.parse::<Authority>();
    let host = authority.as_ref().map_or("", Authority::host);
    let today = context.gateway.generation.load();
    let matched = today.policy.route(host, &view.method, &view.path);
    matched.is_some_and(|matched| trust.may_resend(matched.route, sent_as, fence))
}
