//! Step 7 of the request path: builds the response for the client. It is a fresh response of the upstream, a
//! replay of a stored one, or an error of the gateway (a *problem*).

use std::mem::take;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::body::Body;
use http::{HeaderMap, HeaderName, HeaderValue, Response, header};
use oncegate_core::{StoredResponse, Timestamp};
use oncegate_plugin_host::Replay;

use super::execution::stage::{Buffered, Recorded, ReplyContent};
use super::pass::report_unprotected;
use super::request::protocol::{self, with_trailers};
use super::request::reply::{Draft, Reply};
use super::response::echo;
use super::response::stored_response::StoredHead;
use crate::base::clock;
use crate::base::cors_cache::remove_foreign_grants;
use crate::base::date::http_date;
use crate::base::headers;
use crate::base::outcome::Outcome;
use crate::base::problem::Problem;

/// The response of an execution that has just ended.
pub(crate) fn fresh(recorded: Recorded) -> Reply {
    let Recorded { context, mut outcome, content, kept_for, may_be_found } = recorded;
    let reply = match content {
        ReplyContent::Response(mut head, body) => {
            // A request that may be a read, according to its protocol, may have been executed. So the client is
            // not told that the key is free.
            if let (Outcome::Released, Some(reason)) =
                (outcome, context.protocol().needs().may_be_read)
            {
                report_unprotected(&context, reason);
                outcome = Outcome::Unprotected;
            }
            // Remove the `Idempotency-*` headers of an inner gateway: they describe its hop, not
            // this one.
            headers::strip_gateway_only(&mut head.headers);
            if hyper::body::Body::size_hint(&body).exact().is_some() {
                head.headers.remove(header::CONTENT_LENGTH);
            }
            Reply::guarded(outcome, Response::from_parts(*head, body))
                .adapted_by(context.protocol().plugin().filter(|_| may_be_found))
        }
        ReplyContent::Problem(problem) => context.problem(&problem),
    };
    match kept_for {
        Some(kept_for) => with_expiry(reply, kept_for),
        None => reply,
    }
}

/// Replays the stored response of an earlier execution.
pub(crate) fn replay(
    request: &Buffered,
    response: StoredResponse,
    at: Timestamp,
    expires_in: Duration,
) -> Reply {
    let Some(mut reply) = stored(request, Outcome::Replayed, response) else {
        return request.context.problem(&Problem::Overloaded);
    };
    let headers = reply.response.headers_mut();
    insert_date(headers, headers::COMPLETED, UNIX_EPOCH + Duration::from_micros(at.0));
    with_expiry(reply, expires_in)
}

/// Replays the ambiguous response of an execution with an unknown outcome, marked as such.
pub(crate) fn unknown(request: &Buffered, response: StoredResponse) -> Reply {
    let overloaded = || request.context.problem(&Problem::Overloaded);
    stored(request, Outcome::Unknown, response).unwrap_or_else(overloaded)
}

/// The response of a retry that has joined a running stream.
pub(super) fn joined(request: &Buffered, stored: StoredHead, body: Body) -> Reply {
    let Buffered { context, view, .. } = request;
    let mut response = Response::from_parts(stored.head, body);
    echo::adapt(response.headers_mut(), stored.echoed, &view.headers, &context.guard().replay_drop);
    remove_foreign_grants(response.headers_mut(), request.view.headers.get(header::ORIGIN));
    let about = Replay { remembered: stored.remembered, is_live: true };
    Reply { reason: Some("joined"), ..repeated(request, Outcome::Replayed, response, about) }
}

/// Builds a reply from a stored response. `None` if the memory budget for responses is used up.
fn stored(request: &Buffered, outcome: Outcome, mut response: StoredResponse) -> Option<Reply> {
    let overload = &request.context.gateway.overload;
    let body = overload.replay(take(&mut response.body))?;
    let StoredHead { mut head, trailers, remembered, echoed } = response.into();
    let dropped_headers = &request.context.guard().replay_drop;
    echo::adapt(&mut head.headers, echoed, &request.view.headers, dropped_headers);
    let response =
        protocol::replay(overload, &request.view.headers, Response::from_parts(head, body));
    let response = response.map(|body| with_trailers(body, trailers));
    Some(repeated(request, outcome, response, Replay { remembered, is_live: false }))
}

/// Marks `response`, which the upstream made for another request, as a replay. If the route's protocol plugin
/// adapts replays, the reply gets a `Draft`, which tells the step `present` to call that plugin.
fn repeated(
    request: &Buffered,
    outcome: Outcome,
    response: Response<Body>,
    about: Replay,
) -> Reply {
    let plugin = request.context.protocol().plugin().filter(|plugin| plugin.adapts());
    let draft = plugin.map(|plugin| Box::new(Draft::Replay(plugin.clone(), about)));
    let reply = Reply { is_own: true, draft, ..Reply::guarded(outcome, response) };
    let mut reply = request.context.with_challenge(reply);
    reply.response.headers_mut().insert(headers::REPLAYED, HeaderValue::from_static("true"));
    reply
}

/// Adds the time until which the record is kept.
pub(crate) fn with_expiry(mut reply: Reply, expires_in: Duration) -> Reply {
    let headers = reply.response.headers_mut();
    insert_date(headers, headers::EXPIRES, clock::wall() + expires_in);
    reply
}

/// Adds `Retry-After`, in whole seconds.
pub(crate) fn with_retry_after(mut reply: Reply, pause: Duration) -> Reply {
    let seconds = pause.as_millis().div_ceil(1000).clamp(1, 3600) as u64;
    reply.response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from(seconds));
    reply
}

fn insert_date(headers: &mut HeaderMap, name: HeaderName, date: SystemTime) {
    if let Some(date) = http_date(date) {
        headers.insert(name, date);
    }
}
