//! Streamed responses, such as server-sent events, which reach the client piece by piece.
//!
//! The head goes out at once. A separate task then copies the body into a [`Buffer`]. The client reads from it
//! at its own pace, and so does each retry that *joins* the running stream. At the end of the body the task
//! stores the record (the step `record`), and **only then** do the readers get that end.
//!
//! - `pump` reads the upstream, and `live` has the buffers.
//! - `offer` makes a stream available to retries, and `join` lets a retry read it.
//! - `relay` sends a stream to another gateway, `remote` receives it there, and `message` is their protocol.
//! - `large` uses the same parts for a response that is not a stream, but is too large to be stored.

mod join;
pub(super) mod large;
pub(super) mod live;
mod message;
mod offer;
mod pump;
mod relay;
mod remote;

use std::pin::pin;

use http::response::Parts;
use http::{HeaderValue, Response, header};
use oncegate_core::UnknownReason;
use oncegate_http::upstream::ResponseBody;
use tokio::sync::oneshot;

pub(super) use self::join::Joiner;
use self::live::{Buffer, Writer};
use self::offer::{Offer, may_join};
pub(super) use self::pump::CANCEL_DELAY;
use self::pump::{Ending, pump};
use super::execution::permit::Dispatched;
use super::execution::stage::{CallOutcome, Called, Keyed, Recorded, ReplyContent};
use super::request::context::Context;
use super::request::reply::{LateOutcome, Reply};
use super::response::stored_response::{replayed_trailers, to_stored};
use super::{receipts, record, respond};
use crate::base::framing::Break;
use crate::base::headers;
use crate::base::outcome::Outcome;

/// Starts the task of a stream, and returns the reply for the client that began it.
pub(super) fn begin(
    mut permit: Dispatched,
    mut keyed: Box<Keyed>,
    response: Response<ResponseBody>,
) -> Reply {
    let context = keyed.buffered.context.clone();
    let (mut head, body) = response.into_parts();
    let is_close_delimited = pump::is_close_delimited(&head, context.route.upstream.protocol);
    oncegate_http::headers::strip_from_response(&mut head.headers);
    let may_be_found = receipts::may_be_found(&keyed, &permit, &head.headers, None);
    // With a length, the client would see the end before the record is stored.
    head.headers.remove(header::CONTENT_LENGTH);
    permit.begin_stream();
    keyed.buffered.free_body();
    let charge = context.gateway.overload.charge();
    let (writer, reader) = Buffer::open(context.guard().max_answer, charge);
    // The status, or an inner gateway, may show already that the response is not final.
    let outcome = receipts::outcome_by_head(&keyed, &permit, &head);
    let (sender, late_outcome) = oneshot::channel();
    let running = Running::new(&keyed, &permit, &head, outcome, writer, sender);
    let task_head = Box::new(head.clone());
    let kept_for = (outcome == Outcome::Fresh).then_some(keyed.plan.primary.retention);
    context.gateway.spawn_tracked(Box::pin(async move {
        let Running { context, writer, .. } = &running;
        let ending = permit
            .renewing(pin!(pump(context, &task_head, body, is_close_delimited, writer)))
            .await;
        running.settle(permit, keyed, task_head, ending).await;
    }));
    head.extensions.insert(reader.fin_watch());
    let body = join::body_of(&head.headers, join::StreamSource::Local(reader));
    let content = ReplyContent::Response(Box::new(head), body);
    let reply = respond::fresh(Recorded { context, outcome, content, kept_for, may_be_found });
    Reply { late_outcome: Some(late_outcome), ..reply }
}

/// A stream whose outcome is not stored yet. If its task is dropped, so is its reservation's permit, and the
/// outcome is unknown.
struct Running {
    context: Context,
    /// Retries can join while this is set.
    offer: Option<Offer>,
    writer: Writer,
    late_outcome: Option<oneshot::Sender<LateOutcome>>,
    /// The outcome that is reported if the stream breaks off.
    if_cut: Outcome,
}

impl Running {
    /// Counts the stream, and offers it to the retries that wait.
    fn new(
        keyed: &Keyed,
        permit: &Dispatched,
        head: &Parts,
        outcome: Outcome,
        writer: Writer,
        late_outcome: oneshot::Sender<LateOutcome>,
    ) -> Self {
        let context = keyed.buffered.context.clone();
        context.gateway.metrics.streams_running.inc();
        let offer = may_join(&context, head, outcome).then(|| {
            let stored = to_stored(&context, &keyed.buffered.parts.headers, head, &[], None);
            Offer::new(&context, permit, &stored, writer.buffer())
        });
        let if_cut = receipts::open_outcome(keyed, permit);
        Self { context, offer, writer, late_outcome: Some(late_outcome), if_cut }
    }

    /// Stores the record, and then lets the readers see the end.
    async fn settle(
        mut self,
        permit: Dispatched,
        keyed: Box<Keyed>,
        head: Box<Parts>,
        ending: Ending,
    ) {
        let operation = self.context.operation().as_str();
        let (tail, trailers, outcome, _storing) = match ending {
            Ending::Complete { tail, body, trailers, finding, storing } => {
                self.context.gateway.metrics.stream_ended(operation, "complete");
                (
                    tail,
                    trailers.clone(),
                    CallOutcome::Streamed { head, body, trailers, finding },
                    storing,
                )
            }
            Ending::Cut(cut) => {
                self.context.gateway.metrics.stream_ended(operation, cut.label());
                tracing::warn!(operation, cause = %cut, "stream ended early");
                Box::pin(receipts::stream_cut(&keyed, &permit, &head)).await;
                self.if_cut = receipts::open_outcome(&keyed, &permit);
                record::record(Called {
                    permit,
                    keyed,
                    outcome: CallOutcome::Ambiguous(cut.reason()),
                })
                .await;
                return self.end_unknown(cut.reason());
            }
        };
        let called = Called { permit, keyed, outcome };
        let outcome = record::record_for(called, self.writer.has_client()).await.outcome;
        self.offer = None;
        if let Some(sender) = self.late_outcome.take() {
            let _ = sender.send(LateOutcome { outcome, reason: None });
        }
        if outcome == Outcome::NotStored {
            return self.writer.abort(Break::Interrupted);
        }
        let mut replayed = trailers.as_deref().map(|lines| replayed_trailers(&self.context, lines));
        let mut trailers = trailers.map(|trailers| *trailers);
        // The head was sent before the outcome was known, so an outcome other than `Fresh` goes into the trailers.
        for trailers in
            trailers.iter_mut().chain(&mut replayed).filter(|_| outcome != Outcome::Fresh)
        {
            trailers.insert(headers::STATUS, HeaderValue::from_static(outcome.as_str()));
        }
        self.writer.write(&tail);
        self.writer.finish(trailers, replayed);
    }

    fn end_unknown(&mut self, reason: UnknownReason) {
        self.offer = None;
        if let Some(sender) = self.late_outcome.take() {
            let _ =
                sender.send(LateOutcome { outcome: self.if_cut, reason: Some(reason.as_str()) });
            self.writer.abort(Break::Unknown(reason));
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let gateway = &self.context.gateway;
        gateway.metrics.streams_running.dec();
        self.end_unknown(match gateway.drain_over.is_cancelled() {
            true => UnknownReason::Drain,
            false => UnknownReason::GatewayFailure,
        });
    }
}
