//! Decides whether a response shows that the upstream's handler has acted.
//!
//! If such a response lacks its receipt, the gateways stop trusting the route's `receipts = true`, and all callers
//! lose the promise of exactly once. So no response counts that a client could provoke from a framework with a
//! wrong request.
//!
//! Errors of GraphQL and JSON-RPC are recognised by the body alone, because the request's key may come from any
//! plugin.

use std::iter::from_fn;

use oncegate_policy::values::{OTHER_SAFE_METHODS, SAFE_METHODS};

use crate::base::call_result::is_result;
use crate::base::framing::text::Splitter;
use crate::base::framing::{Framing, is_compressed};
use crate::exchange::execution::stage::Buffered;
use crate::exchange::request::protocol::{Content, Finding};
use crate::exchange::response::settle::UpstreamResponse;

/// The only redirect that says that the request was processed. Frameworks send the others for a missing slash,
/// a sign-in or maintenance.
const SEE_OTHER: u16 = 303;

pub(super) async fn shows_success(
    request: &Buffered,
    response: UpstreamResponse<'_>,
    finding: Finding,
) -> bool {
    let context = &request.context;
    let head = response.head;
    let method = request.parts.method.as_str();
    let is_safe = SAFE_METHODS.contains(&method) || OTHER_SAFE_METHODS.contains(&method);
    if context.protocol().is_bypassed() || (is_safe && !context.guard().lists_methods) {
        return false;
    }
    if !head.status.is_success() {
        return head.status == SEE_OTHER;
    }
    if let Finding::Rpc(ending) = finding {
        return ending.is_ok();
    }
    // A protocol has its result in the body. JSON-RPC accepts any notification without one.
    let Some(body) = response.body.filter(|body| !body.is_empty()) else {
        return !context.protocol().inspects_responses();
    };
    let content = match is_compressed(&head.headers) {
        true => {
            Box::pin(Content::of(&context.gateway, &head.headers, body, context.guard().max_answer))
                .await
        }
        false => None,
    };
    let body = content.as_ref().map_or(body, |content| &content.bytes);
    let Some(Framing::Text(format)) = Framing::of(&head.headers) else { return is_result(body) };
    let mut splitter = Splitter::new(format);
    splitter.push(body);
    let pieces = from_fn(|| {
        splitter.next_piece().or_else(|| (splitter.pending() > 0).then(|| splitter.take_pending()))
    });
    pieces
        .filter_map(|piece| format.message(&piece))
        .any(|message| !message.is_empty() && is_result(&message))
}
