//! Shares a response that is larger than `max_answer` with the duplicates that wait for it. Such a response is
//! not stored, so they could not get it as a replay.
//!
//! The duplicates join before the first byte of the body is read, as they would join a stream. Unlike with a
//! stream, the head alone decides the outcome. So the tombstone (a record without the response) is stored
//! first, and then the body flows at the pace of the slowest reader. A response of any size therefore needs
//! only the memory of a few pieces.

use std::pin::pin;
use std::time::Duration;

use axum::body::Body;
use futures::future::join_all;
use http::header::CONTENT_LENGTH;
use http_body_util::BodyExt;
use hyper::body::Frame;
use tokio::time::{Instant, timeout, timeout_at};

use super::join::{StreamSource, body_of};
use super::live::{Buffer, Writer};
use super::offer::{Offer, may_join};
use crate::exchange::execution::stage::{CallOutcome, Called, Recorded};
use crate::exchange::receipts::outcome_by_head;
use crate::exchange::record;
use crate::exchange::request::context::Context;
use crate::exchange::response::stored_response::{replayed_trailers, to_stored};

/// How long the response waits for duplicates to join. A browser cancels its first request just before it sends
/// the second one, so a response without a client waits too.
const JOIN_TIMEOUT: Duration = Duration::from_secs(2);
/// A reader that takes nothing for this long, while another one waits, is cut off.
const STALL_TIMEOUT: Duration = Duration::from_secs(15);
/// The most that is added to the buffer at once.
const PIECE_BYTES: usize = 64 << 10;

/// Whether the call has ended with a large response that a duplicate may want.
pub(crate) fn is_wanted(called: &Called) -> bool {
    let CallOutcome::TooLarge { head, .. } = &called.outcome else { return false };
    let context = &called.keyed.buffered.context;
    let mut records = called.permit.reservation().records.iter();
    (records.any(|claimed| context.gateway.waiters.has_any(&claimed.identity))
        || context.telemetry.has_ended())
        && may_join(context, head, outcome_by_head(&called.keyed, &called.permit, head))
}

/// Replaces the step `record` for a call for which `is_wanted` is true.
pub(crate) async fn record(called: Called) -> Recorded {
    let Called { permit, keyed, outcome: CallOutcome::TooLarge { head, body } } = called else {
        return record::record(called).await;
    };
    let context = keyed.buffered.context.clone();
    // With a limit of 0, the buffer keeps only the bytes that its readers still need.
    let (writer, reader) = Buffer::open(0, context.gateway.overload.charge());
    let reader = (!context.telemetry.has_ended()).then_some(reader);
    let mut offered = to_stored(&context, &keyed.buffered.parts.headers, &head, &[], None);
    // Keep `Content-Length`: without it, an HTTP/1.0 client cannot notice a truncated body. The exception is a
    // protocol that may change the body.
    if let (Some(length), false) =
        (head.headers.get(CONTENT_LENGTH), context.protocol().inspects_responses())
    {
        offered.headers.push((CONTENT_LENGTH.to_string(), length.as_bytes().to_vec()));
    }
    let offer = Offer::new(&context, &permit, &offered, writer.buffer());
    let joining = async {
        let records = permit.reservation().records.iter();
        join_all(records.map(|claimed| context.gateway.waiters.emptied(&claimed.identity))).await;
        while !writer.has_readers() {
            writer.changed().await;
        }
    };
    let _ = permit.renewing(pin!(timeout(JOIN_TIMEOUT, joining))).await;
    let client_body = reader
        .map_or_else(Body::empty, |reader| body_of(&head.headers, StreamSource::Local(reader)));
    let called =
        Called { permit, keyed, outcome: CallOutcome::TooLarge { head, body: client_body } };
    let recorded = record::record_for(called, writer.has_readers()).await;
    drop(offer);
    recorded.context.gateway.spawn_tracked(async move { copy(&context, body, &writer).await });
    recorded
}

/// Copies the body while it has a reader. `None` if it ends early: dropping the writer tells the readers.
async fn copy(context: &Context, mut body: Body, writer: &Writer) -> Option<()> {
    let mut trailers = None;
    let mut has_stalled = false;
    let idle_timeout = context.route.upstream.idle_timeout;
    loop {
        let frame = tokio::select! {
            biased;
            () = until_unread(writer) => return None,
            frame = timeout(idle_timeout, body.frame()) => frame.ok()?,
        };
        match frame.transpose().ok()?.map(Frame::into_data) {
            None => break,
            Some(Err(frame)) => trailers = frame.into_trailers().ok(),
            Some(Ok(data)) => {
                for piece in data.chunks(PIECE_BYTES) {
                    has_stalled = wait_for_room(writer, has_stalled).await;
                    writer.write(piece);
                }
            }
        }
    }
    let replayed = trailers.as_ref().map(|lines| replayed_trailers(context, lines));
    writer.finish(trailers, replayed);
    Some(())
}

/// Completes when the last reader has left.
async fn until_unread(writer: &Writer) {
    while writer.has_readers() {
        writer.changed().await;
    }
}

/// Waits until the slowest reader has caught up, and returns `true` if it has stalled instead. A reader that
/// `has_stalled` before is not waited for again. The buffer cuts it off when the others have moved on.
async fn wait_for_room(writer: &Writer, has_stalled: bool) -> bool {
    while !writer.has_room() {
        writer.changed().await;
    }
    let deadline = Instant::now() + STALL_TIMEOUT;
    while !writer.has_room_for_all() {
        if has_stalled || timeout_at(deadline, writer.changed()).await.is_err() {
            return true;
        }
    }
    false
}
