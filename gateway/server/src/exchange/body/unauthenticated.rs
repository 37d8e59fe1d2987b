//! Finds out whether a request has a key without knowing its caller. This is for routes with an authenticator and
//! `missing_scope = "forward"`.
//!
//! A request without a key is forwarded unprotected, so no identity service has to be called for it. It is also
//! forwarded if its credential was not accepted, because a request that refreshes a token often carries the
//! expired one. If the request has a key, or may have one, such a credential is refused: the API may still accept
//! the token, and would run a retry again.

use bytes::Bytes;
use http::header::CONTENT_ENCODING;

use super::call;
use super::early::{Unfinished, Verdict};
use super::reader::{BodyReader, Stop};
use crate::auth::{Authenticated, Tenant};
use crate::base::pass_reason::PassReason;
use crate::base::problem::Problem;
use crate::exchange::authenticate::{Caller, count_refusal, plugins_read_principal};
use crate::exchange::execution::stage::Routed;
use crate::exchange::keys::identity::CallerDetails;

/// The longest body that is searched for a key.
const BODY_BYTES_MAX: usize = 64 << 10;

/// Handles the body of a request whose credential was not accepted: the request is forwarded or gets `refusal`.
/// The body is read to its end only if the authenticator of an overlap (earlier key settings that are still in
/// use) has accepted the credential, so that the request may have a record.
pub(super) async fn read(
    request: &Unfinished<'_>,
    refusal: &Problem,
    reader: &mut BodyReader,
) -> Result<(), Stop> {
    match reason_to_pass(request, reader).await {
        Ok(Some(why)) if request.context.guard().forwards_without_scope() => {
            Err(Stop::Unprotected(why))
        }
        Ok(None) if request.caller.details.refusal_without_record.is_some() => {
            while !reader.advance().await? {}
            Ok(())
        }
        // Report the body's problem instead of `refusal`. After `refusal`, the client would get a new credential,
        // and would no longer find the record.
        Err(problem) if request.caller.details.refusal_without_record.is_some() => {
            Err(problem.into())
        }
        Ok(_) | Err(_) => {
            count_refusal(request.context, refusal);
            Err(Stop::Refused(refusal.clone()))
        }
    }
}

/// The reason to forward the request unprotected without authenticating it, if there is one. This is checked only
/// if the authenticator would call a service, which often has a rate limit. What is read of the body is put back.
pub(crate) async fn passes_unasked(routed: &mut Routed) -> Result<Option<PassReason>, Problem> {
    let Routed { context, parts, params, body } = routed;
    let guard = context.guard();
    let auth = guard.scope.auth().and_then(|name| context.generation.auth(name));
    if !auth.is_some_and(|auth| auth.calls_a_service() && !auth.is_anonymous(parts))
        || !guard.forwards_without_scope()
        || plugins_read_principal(context)
    {
        return Ok(None);
    }
    let mut reader = BodyReader::new(context, parts, std::mem::take(body));
    let request = Unfinished { context, parts, params, caller: &Caller::default() };
    let found = Box::pin(reason_to_pass(&request, &mut reader)).await;
    *body = reader.into_body();
    match found {
        // The next reader reports these, or streams the request.
        Err(Problem::BodyTooLarge(_) | Problem::Overloaded) => Ok(None),
        found => found,
    }
}

/// Runs the key plugins on the head, and then on a short body. `None` if the request has a key, is refused, or is
/// in doubt.
async fn reason_to_pass(
    request: &Unfinished<'_>,
    reader: &mut BodyReader,
) -> Result<Option<PassReason>, Problem> {
    // Use a placeholder caller. Otherwise a plugin that derives its key from the caller would find no key.
    let somebody =
        Authenticated { principal: "unauthenticated".to_owned(), tenant: Tenant::default() };
    let auths = request.context.guard().auths();
    let former = auths.map(|name| (name.to_owned(), Some(somebody.clone()))).collect();
    let details = CallerDetails { former, ..CallerDetails::default() };
    let caller = Caller { principal: Some(somebody.principal), details, refusal: None };
    let request = Unfinished { caller: &caller, ..*request };
    match request.ask(None).await {
        Verdict::Unprotected(why) => return Ok(Some(why)),
        Verdict::Undecided if !request.parts.headers.contains_key(CONTENT_ENCODING) => {}
        Verdict::Undecided | Verdict::Key(_) | Verdict::Refused(_) => return Ok(None),
    }
    match request.context.protocol().envelope() {
        Some(envelope) => match call::read(&request, envelope, reader).await {
            Ok(()) => {}
            Err(Stop::Unprotected(why)) => return Ok(Some(why)),
            Err(Stop::Refused(problem)) => return Err(problem),
        },
        None => while reader.bytes().len() <= BODY_BYTES_MAX && !reader.advance().await? {},
    }
    if reader.bytes().len() > BODY_BYTES_MAX {
        return Ok(None);
    }
    let body = Bytes::copy_from_slice(reader.bytes());
    Ok(match request.ask(Some(body)).await {
        Verdict::Unprotected(why) => Some(why),
        Verdict::Undecided | Verdict::Key(_) | Verdict::Refused(_) => None,
    })
}
