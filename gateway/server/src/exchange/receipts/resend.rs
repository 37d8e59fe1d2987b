//! Decides after each attempt whether a request with a receipt is sent again while its client waits.
//!
//! That is safe because the upstream recognises a request that has run by its *receipt*, and *confirms* a response
//! by repeating the receipt in it. If no confirmed response comes, the record stays unknown, and the client's
//! retry takes it over. A *doubt* is the reason why an earlier attempt may have run.

use std::ops::ControlFlow;
use std::pin::pin;
use std::time::Duration;

use http::HeaderMap;
use http::header::RETRY_AFTER;
use oncegate_core::backoff::Backoff;
use oncegate_core::{Meaning, Proof, UnknownReason};

use super::header::{Confirmation, attach, confirmation, is_confirmed};
use super::todays_route::may_resend_now;
use crate::base::problem::Problem;
use crate::exchange::execution::permit::Dispatched;
use crate::exchange::execution::stage::{CallOutcome, Keyed, Sent};
use crate::exchange::response::settle::{self, UpstreamResponse};

/// How often one request is sent again while its client waits.
const RESENDS_MAX: u32 = 6;
/// How many of its attempts may end by the upstream's timeout.
const TIMEOUTS_MAX: u32 = 2;
/// The longest pause before each resend. Together they outlast the restart of an application.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(125), Duration::from_secs(4));

/// The attempts of one request.
#[derive(Default)]
pub(crate) struct Resends {
    count: u32,
    timeouts: u32,
}

/// Whether the request has a receipt that `sent` does not confirm.
pub(crate) fn is_unconfirmed(keyed: &Keyed, permit: &Dispatched, sent: &Sent) -> bool {
    keyed.plan.receipts.is_some()
        && !headers_of(sent).is_some_and(|response| is_confirmed(keyed, permit, response))
}

impl Resends {
    /// Takes the result of an attempt. Returns what to record, or `None` when the next attempt is due. After an
    /// error, the permit is to be released.
    pub(crate) async fn after(
        &mut self,
        keyed: &mut Keyed,
        permit: &mut Dispatched,
        sent: Sent,
    ) -> Result<Option<Sent>, Problem> {
        loop {
            let serials = &permit.reservation().serials;
            match headers_of(&sent).map(|response| confirmation(keyed, serials, response)) {
                Some(Confirmation::Confirmed) => return Ok(Some(sent)),
                Some(Confirmation::OtherRequest) => {
                    // The receipt of the other request has kept every attempt of this one from running.
                    if !has_record_of_other_request(keyed, permit) {
                        permit.set_doubt(None);
                    }
                    return Err(Problem::KeyReused);
                }
                Some(Confirmation::EarlierAttempt) => {
                    permit.drop_serials();
                    continue;
                }
                Some(Confirmation::OtherExecution) => {}
                Some(Confirmation::Missing) | None => {
                    return Ok(self.unconfirmed(keyed, permit, sent).await);
                }
            }
            // The upstream has a key's receipt from another execution. Either send the request again without the
            // receipts that have expired, or accept the response as this request's in the next pass of the loop.
            if permit.renewing(pin!(drop_expired_receipts(keyed))).await? {
                attach(keyed, serials);
                return Ok(None);
            }
            permit.drop_serials();
        }
    }

    /// Handles an attempt without a confirmation. Returns what to record, or waits and returns `None` if another
    /// attempt is due.
    async fn unconfirmed(
        &mut self,
        keyed: &Keyed,
        permit: &mut Dispatched,
        sent: Sent,
    ) -> Option<Sent> {
        let context = &keyed.buffered.context;
        let doubt = permit.reservation().doubt;
        let reason = match by_transport(&sent, doubt) {
            ControlFlow::Break(reason) => reason,
            ControlFlow::Continue(response) => {
                permit.renewing(pin!(by_meaning(keyed, response, doubt))).await
            }
        };
        let Some(reason) = reason else { return Some(sent) };
        permit.set_doubt(Some(reason));
        if matches!(
            sent,
            ControlFlow::Break(CallOutcome::Ambiguous(UnknownReason::UpstreamTimeout))
        ) {
            self.timeouts += 1;
        }
        let is_due = self.count < RESENDS_MAX
            && self.timeouts < TIMEOUTS_MAX
            && may_resend_now(keyed, permit)
            && (!was_delivered(&sent)
                || context.gateway.fleet.receipts.budget.take(context.operation()));
        let is_due = is_due && permit.renewing(pin!(self.pause(keyed))).await;
        let identity = keyed.plan.primary.identity;
        let operation = context.operation();
        match (may_resend_now(keyed, permit), is_due) {
            (true, true) => {
                self.count += 1;
                tracing::info!(
                    identity = identity.short(),
                    %operation,
                    proof = Proof::Receipt.name(),
                    resends = self.count,
                    "the request is sent again"
                );
                if let Some(metrics) = context.telemetry.metrics() {
                    metrics.resent();
                }
                return None;
            }
            (true, false) => tracing::warn!(
                identity = identity.short(),
                %operation,
                resends = self.count,
                "no attempt was confirmed; if the handler no longer keeps receipts, each of them may have run"
            ),
            // As on a route without receipts.
            (false, _) if doubt.is_none() => return Some(sent),
            (false, _) => {}
        }
        Some(ControlFlow::Break(CallOutcome::Ambiguous(reason)))
    }

    /// Waits, and reads what other gateways have found meanwhile. `false` if a shutdown or the store prevents that.
    async fn pause(&self, keyed: &Keyed) -> bool {
        let gateway = &keyed.buffered.context.gateway;
        let pause = BACKOFF.delay_after(self.count).mul_f64(rand::random_range(0.5..=1.0));
        gateway.drain_began.run_until_cancelled(tokio::time::sleep(pause)).await.is_some()
            && gateway.fleet.receipts.share().await.is_ok()
    }
}

/// Whether the request has taken over a record with another fingerprint, such as that of its path with a trailing
/// slash. The upstream's receipt may then be that of this record's execution, so the record must stay.
fn has_record_of_other_request(keyed: &Keyed, permit: &Dispatched) -> bool {
    let mut records = permit.reservation().records.iter();
    records.any(|held| {
        let mut planned = keyed.plan.in_order();
        planned.any(|own| own.identity == held.identity && own.fingerprint != held.fingerprint)
    })
}

/// Drops the receipts of keys from the content that are certain to be past their retention. Returns whether there
/// was one. During an overlap each rule has its own retention, and an old rule's receipt may be another caller's.
async fn drop_expired_receipts(keyed: &mut Keyed) -> Result<bool, Problem> {
    // A key had no record. That proves the end of its retention only if the store is at least that old.
    let age = keyed.buffered.context.gateway.fleet.history.store_age().await;
    let age = age.or(Err(Problem::Unconfirmed))?;
    Ok(keyed.plan.receipts.as_mut().is_some_and(|receipts| receipts.drop_expired_after(age)))
}

/// Judges an attempt by its transport. `Break` has the doubt that another attempt could resolve, if there is one.
/// `Continue` has a response, which `by_meaning` must judge.
fn by_transport(
    sent: &Sent,
    doubt: Option<UnknownReason>,
) -> ControlFlow<Option<UnknownReason>, UpstreamResponse<'_>> {
    // A stream goes to the client, and is judged at its end.
    let ControlFlow::Break(outcome) = sent else { return ControlFlow::Break(None) };
    match outcome {
        CallOutcome::Ambiguous(reason) => ControlFlow::Break(Some(*reason)),
        CallOutcome::NeverSent(_) | CallOutcome::LeaseRanOut => ControlFlow::Break(doubt),
        CallOutcome::Whole { head, body, trailers } => ControlFlow::Continue(
            UpstreamResponse::new(head, Some(body), trailers.as_deref(), None),
        ),
        CallOutcome::TooLarge { head, .. } | CallOutcome::Streamed { head, .. } => {
            ControlFlow::Continue(UpstreamResponse::new(head, None, None, None))
        }
    }
}

/// The doubt that another attempt could resolve after this response. `None` if the response goes to the client, as
/// a refusal, a redirect, or a request for a pause does.
async fn by_meaning(
    keyed: &Keyed,
    response: UpstreamResponse<'_>,
    doubt: Option<UnknownReason>,
) -> Option<UnknownReason> {
    let head = response.head;
    let asks_for_pause = head.headers.contains_key(RETRY_AFTER);
    match settle::settle(&keyed.buffered, response).await.meaning {
        Meaning::Unknown if head.status.is_redirection() => None,
        Meaning::Unknown => Some(UnknownReason::AmbiguousStatus),
        Meaning::Release if head.status.is_server_error() && !asks_for_pause => doubt,
        Meaning::Store | Meaning::Release => None,
    }
}

fn headers_of(sent: &Sent) -> Option<&HeaderMap> {
    match sent {
        ControlFlow::Continue(response) => Some(response.headers()),
        ControlFlow::Break(
            CallOutcome::Whole { head, .. }
            | CallOutcome::TooLarge { head, .. }
            | CallOutcome::Streamed { head, .. },
        ) => Some(&head.headers),
        ControlFlow::Break(
            CallOutcome::NeverSent(_) | CallOutcome::LeaseRanOut | CallOutcome::Ambiguous(_),
        ) => None,
    }
}

/// Whether the attempt has cost the upstream any work.
fn was_delivered(sent: &Sent) -> bool {
    !matches!(sent, ControlFlow::Break(CallOutcome::NeverSent(_) | CallOutcome::LeaseRanOut))
}
