//! Decides about a request whose credential was not accepted, on a route with `missing_scope = "forward"`.
//!
//! Without a key it passes, because a refresh often carries the expired token. With a key, or in any doubt, it
//! is refused: the API may still accept the token, and would run the retry again.

use bytes::Bytes;
use http::header::CONTENT_ENCODING;

use super::call;
use super::early::{Unfinished, Verdict};
use super::reader::{BodyReader, Stop};
use crate::base::pass_reason::PassReason;
use crate::base::problem::Problem;
use crate::exchange::authenticate::{Caller, count_refusal};
use crate::exchange::keys::identity::CallerDetails;
use crate::rules::auth::{Authenticated, Tenant};

/// The longest body that is searched for a key.
const BODY_BYTES_MAX: usize = 64 << 10;

/// Either way, the request never reaches the store.
pub(super) async fn stop(
    request: &Unfinished<'_>,
    refusal: &Problem,
    reader: &mut BodyReader,
) -> Stop {
    // A plugin that makes its key from the caller would find none without one.
    let somebody =
        Authenticated { principal: "unauthenticated".to_owned(), tenant: Tenant::default() };
    let auths = request.context.guard().auths();
    let former = auths.map(|name| (name.to_owned(), Some(somebody.clone()))).collect();
    let details = CallerDetails { former, ..CallerDetails::default() };
    let caller = Caller { principal: Some(somebody.principal), details, refusal: None };
    let request = Unfinished { caller: &caller, ..*request };
    if let Some(why) = reason_to_pass(&request, reader).await {
        return Stop::Unprotected(why);
    }
    count_refusal(request.context, refusal);
    Stop::Refused(refusal.clone())
}

async fn reason_to_pass(request: &Unfinished<'_>, reader: &mut BodyReader) -> Option<PassReason> {
    match request.ask(None).await {
        Verdict::Unprotected(why) => return Some(why),
        Verdict::Undecided if !request.parts.headers.contains_key(CONTENT_ENCODING) => {}
        Verdict::Undecided | Verdict::Key(_) | Verdict::Refused(_) => return None,
    }
    match request.context.protocol().envelope() {
        Some(envelope) => match call::read(request, envelope, reader).await {
            Ok(()) => {}
            Err(Stop::Unprotected(why)) => return Some(why),
            Err(Stop::Refused(_)) => return None,
        },
        None => while reader.bytes().len() <= BODY_BYTES_MAX && !reader.advance().await.ok()? {},
    }
    if reader.bytes().len() > BODY_BYTES_MAX {
        return None;
    }
    let body = Bytes::copy_from_slice(reader.bytes());
    match request.ask(Some(body)).await {
        Verdict::Unprotected(why) => Some(why),
        Verdict::Undecided | Verdict::Key(_) | Verdict::Refused(_) => None,
    }
}
