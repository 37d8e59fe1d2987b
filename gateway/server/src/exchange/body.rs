//! Step 2 of a request: reads the whole body, up to the route's limit, before the key is reserved. If the head
//! already shows that the request is forwarded without a key, the body is streamed to the upstream instead.

mod call;
mod early;
mod reader;
pub(super) mod timeout;
mod unauthenticated;
mod view;

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use http::request::Parts;
use tokio::time::timeout;

use self::early::{Unfinished, Verdict};
pub(super) use self::reader::{BodyReader, Stop, prepend};
pub(super) use self::unauthenticated::passes_unasked;
use self::view::headless_view_of;
pub(crate) use self::view::view_of;
use super::authenticate::Caller;
use super::execution::repeats;
use super::execution::stage::{Buffered, Exit, Routed, Unguarded};
use super::request::context::Context;
use super::route::head::expects_continue;
use crate::base::pass_reason::PassReason;
use crate::base::problem::Problem;

/// A body that ends within this size and time is read before the plugins run, so they run only once.
const SHORT_BODY_BYTES: usize = 64 << 10;
const SHORT_BODY_TIME: Duration = Duration::from_millis(100);

/// Reads the body. Above the limit the response is 413, with or without `Content-Length`.
pub(crate) async fn buffer(routed: Routed, caller: Caller) -> Result<Buffered, Exit> {
    let Routed { context, mut parts, params, body } = routed;
    let mut reader = BodyReader::new(&context, &parts, body);
    let body = match read(&context, &parts, &params, &caller, &mut reader).await {
        Ok(()) => reader.into_bytes(),
        Err(Stop::Refused(problem)) => return Err(context.problem(&problem).into()),
        Err(Stop::Unprotected(why)) => {
            if repeats::counts_unprotected(&context, why) {
                let operation = context.operation().as_str();
                let view =
                    Box::new(view_of(operation, &parts, params, caller.principal, Bytes::new()));
                Box::pin(repeats::note_unprotected(&context, &view)).await;
            }
            let request = Unguarded { context, parts, body: reader.into_body() };
            return Err(Exit::Streamed(Box::new(request), why));
        }
    };
    let Caller { principal, details, .. } = caller;
    let mut view = headless_view_of(context.operation().as_str(), &parts, params, principal, body);
    // The headers stay in the view until the request is sent. See `Buffered::take_headers`.
    view.headers = std::mem::take(&mut parts.headers);
    let view = context.adopt(view);
    let capture = context.start_capture(&view);
    Ok(Buffered { view, context, parts, caller: details, capture })
}

/// Reads to the end of the body, unless the request is refused or forwarded without it.
pub(super) async fn read(
    context: &Context,
    parts: &Parts,
    params: &[(String, String)],
    caller: &Caller,
    reader: &mut BodyReader,
) -> Result<(), Stop> {
    let request = Unfinished { context, parts, params, caller };
    if let Some(refusal) = &caller.refusal {
        return Box::pin(unauthenticated::read(&request, refusal, reader)).await;
    }
    if request.passes_without_scope() && !Box::pin(has_sent_key(&request, reader)).await? {
        return Err(Stop::Unprotected(PassReason::MissingScope));
    }
    // The client waits for `100 Continue`, so an early refusal saves it the upload.
    if expects_continue(&parts.headers) && !request.needs_body() {
        Box::pin(request.refuse_by_head()).await?;
    }
    let may_pass = request.may_pass();
    let has_ended = match context.protocol().envelope() {
        Some(envelope) => Box::pin(call::read(&request, envelope, reader)).await.map(|()| true),
        None if may_pass => read_if_short(context, reader).await.map_err(Stop::from),
        None => Ok(false),
    };
    // If the body is long, slow or over a limit, ask the plugins now: a request without a key can be streamed.
    let is_over_limit =
        matches!(has_ended, Err(Stop::Refused(Problem::BodyTooLarge(_) | Problem::Overloaded)));
    if may_pass && (is_over_limit || matches!(has_ended, Ok(false))) {
        Box::pin(request.pass_by_head()).await?;
    }
    if !has_ended? {
        while !reader.advance().await? {}
    }
    Ok(())
}

/// Whether the client has sent a key, in the head or in a short body. Such a key is honoured even without a caller.
async fn has_sent_key(request: &Unfinished<'_>, reader: &mut BodyReader) -> Result<bool, Problem> {
    let mut verdict = request.ask(None).await;
    if matches!(verdict, Verdict::Undecided) && request.context.protocol().envelope().is_none() {
        match read_if_short(request.context, reader).await {
            Ok(true) => verdict = request.ask(Some(Bytes::copy_from_slice(reader.bytes()))).await,
            Ok(false) | Err(Problem::BodyTooLarge(_) | Problem::Overloaded) => {}
            Err(problem) => return Err(problem),
        }
    }
    let Verdict::Key(output) = verdict else { return Ok(false) };
    Ok(output.is_chosen_by_client(&request.context.generation.policy, request.context.rule()))
}

/// Reads the start of the body, and returns whether that was all of it.
async fn read_if_short(context: &Context, reader: &mut BodyReader) -> Result<bool, Problem> {
    // A recording needs the body, so only the route's limit applies while one runs.
    let is_recording = context.gateway.recordings.is_running();
    let mut reading = pin!(async {
        while is_recording || reader.bytes().len() <= SHORT_BODY_BYTES {
            if reader.advance().await? {
                return Ok(true);
            }
        }
        Ok(false)
    });
    // A small body usually arrives with the head, and needs no timer.
    match reading.as_mut().now_or_never() {
        Some(has_ended) => has_ended,
        None => timeout(SHORT_BODY_TIME, reading).await.unwrap_or(Ok(false)),
    }
}
