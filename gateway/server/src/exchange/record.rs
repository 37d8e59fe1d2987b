//! Step 6 of a request: stores the result of the upstream call, **before** the client sees it. If the gateway
//! responded first and crashed, a retry could run the operation again.

use std::pin::pin;
use std::time::Duration;

use axum::body::Body;
use http::response::Parts;
use oncegate_core::{Ending, Meaning, StoredResponse, TombstoneReason, UnknownReason};

use super::execution::permit::{ClaimedRecord, Dispatched, WriteResult};
use super::execution::repeats::{self, Delivery};
use super::execution::stage::{CallOutcome, Called, Keyed, Recorded, ReplyContent};
use super::request::context::Context;
use super::request::protocol::{Finding, with_trailers};
use super::response::settle::{self, Disposition, UpstreamResponse};
use super::response::stored_response::to_stored;
use super::{probe, receipts};
use crate::base::headers;
use crate::base::outcome::Outcome;
use crate::base::problem::Problem;
use crate::telemetry::metrics::Violation;
use crate::telemetry::traces::Trace;

/// How a request has ended, after its record was written.
struct Ended<'a> {
    outcome: Outcome,
    /// The upstream's response, if the client gets it.
    head: Option<&'a Parts>,
    /// For how long that response is stored.
    kept_for: Option<Duration>,
    has_client: bool,
}

/// Finishes the request's records, or releases its key, as the outcome of the call requires.
pub(crate) fn record(called: Called) -> impl Future<Output = Recorded> {
    let has_client = !called.keyed.buffered.context.telemetry.has_ended();
    record_for(called, has_client)
}

/// As [`record`], for a response that has other readers than the request's client.
pub(crate) async fn record_for(called: Called, has_client: bool) -> Recorded {
    let Called { permit, keyed, outcome } = called;
    let context = keyed.buffered.context.clone();
    let claims = permit.reservation().records.clone();
    let recorded = match outcome {
        CallOutcome::NeverSent(why) => {
            permit.release().await;
            Recorded::problem(context, Problem::UpstreamUnreachable(why))
        }
        CallOutcome::LeaseRanOut => {
            context.gateway.metrics.violation(Violation::LeaseRanOut);
            permit.release().await;
            Recorded::problem(context, Problem::StoreUnavailable)
        }
        CallOutcome::Ambiguous(reason) => {
            let problem = match receipts::is_sent_again(&keyed, &permit) {
                true => Problem::Unconfirmed,
                false => Problem::AttemptUnknown(reason),
            };
            permit.finish(Ending::Unknown { reason, response: None }).await;
            Recorded::problem(context, problem)
        }
        CallOutcome::Whole { head, body, trailers } => {
            let response = UpstreamResponse::new(&head, Some(&body), trailers.as_deref(), None);
            let (disposition, stored) = settle(&permit, &keyed, response).await;
            let body = Body::from(context.gateway.overload.fresh(body));
            let body = with_trailers(body, trailers.map(|trailers| *trailers));
            finish(&keyed, permit, disposition, stored, (head, body), has_client).await
        }
        CallOutcome::TooLarge { head, body } => {
            let response = UpstreamResponse::new(&head, None, None, None);
            let (disposition, stored) = settle(&permit, &keyed, response).await;
            finish(&keyed, permit, disposition, stored, (head, body), has_client).await
        }
        CallOutcome::Streamed { head, body, trailers, finding } => {
            let response =
                UpstreamResponse::new(&head, body.as_ref(), trailers.as_deref(), Some(finding));
            let (disposition, stored) = settle(&permit, &keyed, response).await;
            drop(body);
            finish(&keyed, permit, disposition, stored, (head, Body::empty()), has_client).await
        }
    };
    let head = match &recorded.content {
        ReplyContent::Response(head, _) => Some(&**head),
        ReplyContent::Problem(_) => None,
    };
    let ended = Ended { outcome: recorded.outcome, head, kept_for: recorded.kept_for, has_client };
    after_execution(&keyed, &claims, ended).await;
    recorded
}

/// Reports this execution to the detector of missed retries, to the caller's deliveries (see `repeats.rs`), and to
/// the probes. A request whose key was released has not been executed, and is not reported.
async fn after_execution(keyed: &Keyed, claims: &[ClaimedRecord], ended: Ended<'_>) {
    let Ended { outcome, head, kept_for, has_client } = ended;
    let is_unknown = outcome == Outcome::Unknown;
    if !is_unknown && !matches!(outcome, Outcome::Fresh | Outcome::NotStored) {
        return;
    }
    if let Some(write) = &keyed.watched {
        write.ended(&keyed.buffered.context, &keyed.buffered.parts, &keyed.plan, head);
    }
    let Some(first) = claims.first() else { return };
    // A final response without a client was noted before it was stored. See `keep_undelivered`.
    if keyed.deliveries.is_some() && (has_client || is_unknown) {
        let delivery = kept_for.map_or(Delivery::None, Delivery::Now);
        Box::pin(repeats::note_execution(keyed, &first.claim.owner, delivery)).await;
    }
    if is_unknown {
        claims.iter().for_each(|claimed| report_unknown(keyed, claimed));
    } else if let (Outcome::Fresh, Some(head)) = (outcome, head) {
        probe::answered(keyed, head.status.as_u16(), first.claim.fence);
    }
}

fn report_unknown(keyed: &Keyed, claimed: &ClaimedRecord) {
    // Log the whole identity: an operator needs it to resolve the key.
    tracing::warn!(
        identity = claimed.identity.to_hex(),
        operation = %keyed.buffered.context.operation(),
        fence = claimed.claim.fence.0,
        "execution with an unknown outcome"
    );
    probe::became_unknown(keyed, claimed.identity, claimed.claim.fence);
}

/// Decides what the response means, and renews the lease if that may take time. Also returns the response to
/// store, or why there is none.
async fn settle(
    permit: &Dispatched,
    keyed: &Keyed,
    response: UpstreamResponse<'_>,
) -> (Disposition, Result<StoredResponse, TombstoneReason>) {
    let request = &keyed.buffered;
    let settling = pin!(settle::settle(request, response));
    let disposition = match settle::may_wait(request, response) {
        true => permit.renewing(settling).await,
        false => settling.await,
    };
    let disposition = receipts::disposition(keyed, permit, response, disposition).await;
    // A stream that never answers this call is not stored, because its replay would leave a retry waiting. But
    // an upstream with receipts may have repeated the stream of an earlier attempt. Its result then only has
    // that attempt's JSON-RPC id, which a replay replaces.
    let is_unanswered = disposition.finding == Finding::Unanswered
        && !receipts::may_be_found(
            keyed,
            permit,
            &response.head.headers,
            Some(disposition.finding),
        );
    let stored = match response.body {
        None => Err(TombstoneReason::TooLarge),
        Some(_) if !disposition.keep || is_unanswered => Err(TombstoneReason::ToldNotTo),
        Some(body) => Ok(to_stored(
            &request.context,
            &request.parts.headers,
            response.head,
            body,
            response.trailers,
        )),
    };
    (disposition, stored)
}

/// Stores the response, releases the key or marks it unknown, as `disposition` says. `stored` is the response to
/// store, or why there is none.
async fn finish(
    keyed: &Keyed,
    mut permit: Dispatched,
    disposition: Disposition,
    stored: Result<StoredResponse, TombstoneReason>,
    (head, body): (Box<Parts>, Body),
    has_client: bool,
) -> Recorded {
    let context = keyed.buffered.context.clone();
    let status = head.status.as_u16();
    if let Some(requested) = disposition.retention {
        permit.keep_for(requested);
    }
    let retention = disposition.retention.unwrap_or(keyed.plan.primary.retention);
    let may_be_found = !matches!(stored, Err(TombstoneReason::TooLarge))
        && receipts::may_be_found(keyed, &permit, &head.headers, Some(disposition.finding));
    // An upstream that knows keys answers 409 while the earlier attempt runs. That is not its result.
    let may_still_run = permit.reservation().doubt.is_some()
        && keyed.plan.receipts.is_none()
        && status == settle::STILL_RUNNING;
    let is_undelivered_error = disposition.finding == Finding::FreeOnceDelivered && !has_client;
    let meaning = match disposition.meaning {
        Meaning::Store if may_still_run => Meaning::Unknown,
        Meaning::Release if is_undelivered_error => Meaning::Store,
        meaning @ (Meaning::Store | Meaning::Release | Meaning::Unknown) => meaning,
    };
    let outcome = match meaning {
        Meaning::Release => {
            permit.release().await;
            settle::outcome_of_release(&head.headers)
        }
        Meaning::Unknown => {
            let outcome = receipts::open_outcome(keyed, &permit);
            let reason = permit.reservation().doubt.unwrap_or(UnknownReason::AmbiguousStatus);
            let ending = Ending::Unknown { reason, response: stored.ok() };
            permit.finish(ending).await;
            outcome
        }
        Meaning::Store => {
            if !has_client {
                let once_delivered = if is_undelivered_error { Duration::ZERO } else { retention };
                Box::pin(keep_undelivered(keyed, &mut permit, retention, once_delivered)).await;
            }
            let ending = match stored {
                Ok(mut response) => {
                    permit.reservation().label.without_open_parts().add_to(&mut response);
                    Ending::Completed(with_trace_origin(&context, response).into())
                }
                Err(reason) => Ending::Tombstone { status, reason },
            };
            match permit.finish(ending).await {
                WriteResult::Stored => Outcome::Fresh,
                // The client still gets its response, marked as not stored.
                WriteResult::Pending | WriteResult::Superseded => Outcome::NotStored,
            }
        }
    };
    let kept_for = (outcome == Outcome::Fresh).then_some(retention);
    Recorded {
        context,
        outcome,
        content: ReplyContent::Response(head, body),
        kept_for,
        may_be_found,
    }
}

/// Applies `keep_undelivered` to a final response whose client has gone. Call it before the response is stored:
/// storing wakes the waiting duplicates, and they deliver it. `once_delivered` is how long it counts after that.
async fn keep_undelivered(
    keyed: &Keyed,
    permit: &mut Dispatched,
    retention: Duration,
    once_delivered: Duration,
) {
    let mut delivery = Delivery::None;
    let kept = retention.max(keyed.buffered.context.guard().keep_undelivered.unwrap_or_default());
    if kept > once_delivered {
        permit.keep_at_least(kept);
        delivery = Delivery::Postponed { retention: once_delivered, kept };
    }
    if let Some(claimed) = permit.reservation().records.first() {
        permit.renewing(pin!(repeats::note_execution(keyed, &claimed.claim.owner, delivery))).await;
    }
}

/// Adds the execution's trace context to the stored response, so that replays can link to it.
fn with_trace_origin(context: &Context, mut response: StoredResponse) -> StoredResponse {
    if let Some(origin) = context.telemetry.trace.as_ref().and_then(Trace::origin) {
        response.headers.push((headers::TRACE.as_str().to_owned(), origin.into_bytes()));
    }
    response
}

impl Recorded {
    fn problem(context: Context, problem: Problem) -> Self {
        let outcome = problem.outcome();
        Self {
            context,
            outcome,
            content: ReplyContent::Problem(problem),
            kept_for: None,
            may_be_found: false,
        }
    }
}
