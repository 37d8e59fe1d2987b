//! Step 6: store the result of the call, **before** the client sees it. If the gateway answered
//! first and crashed, a retry could run the operation again.

use std::pin::pin;
use std::time::Duration;

use axum::body::Body;
use http::response::Parts;
use oncegate_core::{Answer, Ending, TombstoneReason, UnknownReason};
use oncegate_policy::Meaning;

use super::answer::settle::{self, Disposition, UpstreamAnswer};
use super::answer::stored_answer::to_stored;
use super::execution::labelling::label_of;
use super::execution::permit::{Dispatched, WriteResult};
use super::execution::repeats::{self, Delivery};
use super::execution::stage::{CallOutcome, Called, Keyed, Recorded, ReplyContent};
use super::request::context::Context;
use super::request::protocol::{Finding, with_trailers};
use super::{probe, receipts};
use crate::base::headers;
use crate::base::outcome::Outcome;
use crate::base::problem::Problem;
use crate::telemetry::metrics::Violation;
use crate::telemetry::traces::Trace;

/// Finishes or releases the permit, as the outcome of the call requires.
pub(crate) fn record(called: Called) -> impl Future<Output = Recorded> {
    let has_client = !called.keyed.buffered.context.telemetry.has_ended();
    record_for(called, has_client)
}

/// As [`record`], for an answer that has other readers than the request's client.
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
            let problem = match receipts::is_sent_again(&keyed, permit.reservation().fence()) {
                true => Problem::Unconfirmed,
                false => Problem::AttemptUnknown(reason),
            };
            permit.finish(Ending::Unknown { reason, answer: None }).await;
            Recorded::problem(context, problem)
        }
        CallOutcome::Whole { head, body, trailers } => {
            let answer = UpstreamAnswer::new(&head, Some(&body), trailers.as_deref(), None);
            let (disposition, stored) = settle(&permit, &keyed, answer).await;
            let body = Body::from(context.gateway.overload.fresh(body));
            let body = with_trailers(body, trailers.map(|trailers| *trailers));
            finish(&keyed, permit, disposition, stored, (head, body), has_client).await
        }
        CallOutcome::TooLarge { head, body } => {
            let answer = UpstreamAnswer::new(&head, None, None, None);
            let (disposition, stored) = settle(&permit, &keyed, answer).await;
            finish(&keyed, permit, disposition, stored, (head, body), has_client).await
        }
        CallOutcome::Streamed { head, body, trailers, finding } => {
            let answer =
                UpstreamAnswer::new(&head, body.as_ref(), trailers.as_deref(), Some(finding));
            let (disposition, stored) = settle(&permit, &keyed, answer).await;
            drop(body);
            finish(&keyed, permit, disposition, stored, (head, Body::empty()), has_client).await
        }
    };
    let is_final = matches!(recorded.outcome, Outcome::Fresh | Outcome::NotStored);
    if let Some(write) = &keyed.watched
        && (is_final || recorded.outcome == Outcome::Unknown)
    {
        let answer = match &recorded.content {
            ReplyContent::Answer(head, _) => Some(&**head),
            ReplyContent::Problem(_) => None,
        };
        write.ended(&recorded.context, &keyed.buffered.parts, answer);
    }
    // `finish` has noted a final answer without a client.
    if keyed.deliveries.is_some()
        && ((is_final && has_client) || recorded.outcome == Outcome::Unknown)
        && let Some(claimed) = claims.first()
    {
        let delivery = recorded.kept_for.map_or(Delivery::None, Delivery::Now);
        Box::pin(repeats::note_execution(&keyed, &claimed.claim.owner, delivery)).await;
    }
    if let (Outcome::Fresh, ReplyContent::Answer(head, _)) = (recorded.outcome, &recorded.content)
        && let Some(claimed) = claims.first()
    {
        probe::answered(&keyed, head.status.as_u16(), claimed.claim.fence);
    }
    if recorded.outcome == Outcome::Unknown {
        for claimed in &claims {
            // Log the whole identity: an operator needs it to resolve the key.
            tracing::warn!(
                identity = claimed.identity.to_hex(),
                operation = %recorded.context.operation(),
                fence = claimed.claim.fence.0,
                "execution with an unknown outcome"
            );
            probe::became_unknown(&keyed, claimed.identity, claimed.claim.fence);
        }
    }
    recorded
}

/// Decides what the answer means, and renews the lease if that may take time. Also returns the answer to
/// store, or why there is none.
async fn settle(
    permit: &Dispatched,
    keyed: &Keyed,
    answer: UpstreamAnswer<'_>,
) -> (Disposition, Result<Answer, TombstoneReason>) {
    let request = &keyed.buffered;
    let settling = pin!(settle::settle(request, answer));
    let disposition = match settle::may_wait(request, answer) {
        true => permit.renewing(settling).await,
        false => settling.await,
    };
    let disposition = receipts::disposition(keyed, permit, answer, disposition).await;
    // A confirmed stream lacks the answer to this call only because it has the id of an earlier one.
    let is_unanswered = disposition.finding == Finding::Unanswered
        && !receipts::may_be_found(keyed, permit, &answer.head.headers, Some(disposition.finding));
    let stored = match answer.body {
        None => Err(TombstoneReason::TooLarge),
        Some(_) if !disposition.keep || is_unanswered => Err(TombstoneReason::ToldNotTo),
        Some(body) => Ok(to_stored(
            &request.context,
            &request.parts.headers,
            answer.head,
            body,
            answer.trailers,
        )),
    };
    (disposition, stored)
}

/// Applies the disposition of an answer. `stored` is the answer to store, or why there is none.
async fn finish(
    keyed: &Keyed,
    mut permit: Dispatched,
    disposition: Disposition,
    stored: Result<Answer, TombstoneReason>,
    (head, body): (Box<Parts>, Body),
    has_client: bool,
) -> Recorded {
    let (context, status) = (keyed.buffered.context.clone(), head.status.as_u16());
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
    let is_result = disposition.meaning == Meaning::Store;
    let meaning = if may_still_run && is_result { Meaning::Unknown } else { disposition.meaning };
    let outcome = match meaning {
        Meaning::Release => {
            permit.release().await;
            settle::outcome_of_release(&head.headers)
        }
        Meaning::Unknown => {
            let outcome = receipts::open_outcome(keyed, &permit);
            let reason = permit.reservation().doubt.unwrap_or(UnknownReason::AmbiguousStatus);
            let ending = Ending::Unknown { reason, answer: stored.ok() };
            permit.finish(ending).await;
            outcome
        }
        Meaning::Store => {
            if !has_client {
                Box::pin(keep_undelivered(keyed, &mut permit, retention)).await;
            }
            let ending = match stored {
                Ok(mut answer) => {
                    label_of(keyed).add_to(&mut answer);
                    Ending::Completed(with_trace_origin(&context, answer).into())
                }
                Err(reason) => Ending::Tombstone { status, reason },
            };
            match permit.finish(ending).await {
                WriteResult::Stored => Outcome::Fresh,
                // The client still gets its answer, marked as not stored.
                WriteResult::Pending | WriteResult::Superseded => Outcome::NotStored,
            }
        }
    };
    let kept_for = (outcome == Outcome::Fresh).then_some(retention);
    Recorded { context, outcome, content: ReplyContent::Answer(head, body), kept_for, may_be_found }
}

/// For a final answer that has no client. Call it before the answer is stored: that wakes the duplicates, and
/// they deliver it.
async fn keep_undelivered(keyed: &Keyed, permit: &mut Dispatched, retention: Duration) {
    let mut delivery = Delivery::None;
    let kept = keyed.buffered.context.guard().keep_undelivered;
    if let Some(kept) = kept.filter(|kept| *kept > retention) {
        permit.keep_at_least(kept);
        delivery = Delivery::Postponed { retention, kept };
    }
    if let Some(claimed) = permit.reservation().records.first() {
        permit.renewing(pin!(repeats::note_execution(keyed, &claimed.claim.owner, delivery))).await;
    }
}

/// Adds the execution's trace context to the stored answer, so that replays can link to it.
fn with_trace_origin(context: &Context, mut answer: Answer) -> Answer {
    if let Some(origin) = context.telemetry.trace.as_ref().and_then(Trace::origin) {
        answer.headers.push((headers::TRACE.as_str().to_owned(), origin.into_bytes()));
    }
    answer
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
