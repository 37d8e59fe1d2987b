//! Step 5: send the request upstream once, with its key, and classify the result by what is
//! *known*. Only a request with a receipt may be sent again.

mod attempt;
pub(super) mod response_reader;

use std::time::Duration;

use http::{HeaderName, HeaderValue, header};
use oncegate_core::{DispatchVerdict, Key};
use oncegate_http::headers::{host_of, joined_cookies};
use oncegate_store::ErrorKind;
use tokio::time::Instant;

pub(super) use self::attempt::{Forwarded, is_stream, offer_trailers, reason_of, send};
use self::attempt::{into_forwarded, send_and_read};
use super::execution::permit::{Dispatched, Reserved};
use super::execution::stage::{Buffered, Exit, Granted, Keyed, Sent};
use super::execution::watched::ProtectedWrite;
use super::keys::lookup::PlannedRecord;
use super::receipts::{self, Resends};
use crate::base::failpoint::{Step, reached};
use crate::base::headers;
use crate::base::problem::Problem;
use crate::telemetry::metrics::Violation;

/// Checks the lease once more, sends the request, and buffers the response unless it is a stream or too
/// large.
pub(crate) async fn forward(granted: Granted) -> Result<Forwarded, Exit> {
    let Granted { mut permit, mut keyed } = granted;
    let context = keyed.buffered.context.clone();
    let guard = context.guard();
    // A protocol plugin first extracts from the request what it will need for replays.
    if let Some(plugin) = context.protocol().plugin()
        && let Err(problem) = Box::pin(plugin.remember()).await
    {
        return Err(not_sent(permit, &keyed, &problem).await);
    }
    let mut lease_ends = permit.reservation().lease_ends.at();
    if guard.two_phase {
        let sent_at = Instant::now();
        match permit.announce(guard.lease).await {
            Ok(DispatchVerdict::Go) => lease_ends = sent_at + guard.lease,
            Ok(DispatchVerdict::Lost) => {
                permit.release().await;
                let retry_after = Duration::from_secs(1);
                let status = guard.in_flight_status;
                return Err(context.problem(&Problem::InProgress { status, retry_after }).into());
            }
            Err(error) => {
                permit.release().await;
                let problem = match error.kind() == ErrorKind::NotReplicated {
                    true => Problem::StoreNotReplicated,
                    false => Problem::StoreUnavailable,
                };
                return Err(context.problem(&problem).into());
            }
        }
    }
    reached(Step::Cleared);
    if Instant::now() >= lease_ends {
        // The process was paused for longer than the lease, as on a suspended machine. Other
        // gateways may already treat the reservation as lost, so do not send.
        context.gateway.metrics.violation(Violation::LeaseRanOut);
        return Err(not_sent(permit, &keyed, &Problem::StoreUnavailable).await);
    }
    let fence = permit.reservation().fence().filter(|_| guard.forward_fence).map(|fence| fence.0);
    let held = &permit.reservation().records;
    keyed.plan.keep_only(|identity| held.iter().any(|record| record.identity == *identity));
    prepare_request(&mut keyed, fence);
    receipts::attach(&mut keyed, &permit.reservation().serials);
    if let Some(fence) = permit.reservation().fence() {
        context.telemetry.set_fence(fence);
    }
    let mut permit = permit.dispatch(guard.lease, lease_ends);
    reached(Step::Sending);
    // While these guards live, retries at this gateway learn "in progress" without asking the store. A
    // request has records besides the primary one if several key rules apply to it.
    let begin = |planned: &PlannedRecord| {
        context.gateway.in_flight.begin(planned.identity, planned.fingerprint)
    };
    let _primary = begin(&keyed.plan.primary);
    let _others: Vec<_> = keyed.plan.before.iter().chain(&keyed.plan.after).map(begin).collect();
    let sent = send_and_read(&mut keyed, &mut permit).await;
    if receipts::is_unconfirmed(&keyed, &permit, &sent) {
        return Box::pin(until_confirmed(permit, keyed, sent)).await;
    }
    Ok(into_forwarded(permit, keyed, sent))
}

/// Sends the request again until the upstream confirms its receipt, or `Resends` gives up. `sent` is
/// the result of the first attempt.
async fn until_confirmed(
    mut permit: Dispatched,
    mut keyed: Box<Keyed>,
    mut sent: Sent,
) -> Result<Forwarded, Exit> {
    let mut resends = Resends::default();
    loop {
        match resends.after(&mut keyed, &mut permit, sent).await {
            // Another attempt is due. Free the memory that was held for the discarded response.
            Ok(None) => permit.hold(None),
            Ok(Some(last)) => return Ok(into_forwarded(permit, keyed, last)),
            Err(problem) => {
                permit.release().await;
                return Err(keyed.buffered.context.problem(&problem).into());
            }
        }
        sent = send_and_read(&mut keyed, &mut permit).await;
    }
}

/// Gives up before the request is sent. That frees the key, unless an earlier execution may have run.
async fn not_sent(permit: Reserved, keyed: &Keyed, problem: &Problem) -> Exit {
    let is_in_doubt = permit.reservation().doubt.is_some() && keyed.plan.receipts.is_some();
    permit.release().await;
    keyed.buffered.context.problem(if is_in_doubt { &Problem::Unconfirmed } else { problem }).into()
}

/// Rewrites the request's headers in place for the upstream, so that it gets one length, one host and
/// one key. Plugins that run later still see the original headers in `view`.
fn prepare_request(keyed: &mut Keyed, fence: Option<u64>) {
    keyed.buffered.take_headers();
    let takes_key = keyed.takes_key();
    let Buffered { context, parts, view, .. } = &mut keyed.buffered;
    keyed.watched = Some(ProtectedWrite::of(context, parts, &view.body, &keyed.plan));
    // The route step has removed the other hop-by-hop headers.
    parts.headers.remove(header::EXPECT);
    context.protocol().strip_deadline(context.guard(), &mut parts.headers);
    normalize_headers(parts);
    // Set for an empty body too, because some servers require it.
    parts.headers.insert(header::CONTENT_LENGTH, HeaderValue::from(view.body.len()));
    match context.key_header() {
        None => headers::strip_keys(&mut parts.headers),
        Some(name) if takes_key => {
            let already = headers::sole_value(&parts.headers, name)
                .is_some_and(|value| contains_key_value(value, &keyed.plan.key));
            if !already && let Ok(value) = HeaderValue::from_str(&quoted(&keyed.plan.key)) {
                parts.headers.insert(name.clone(), value);
            }
        }
        Some(_) => {}
    }
    if let Some(fence) = fence {
        parts.headers.insert(headers::FENCE, HeaderValue::from(fence));
    }
}

/// Removes hop-by-hop headers. The gateway sets the framing itself, and has handled `Expect`.
pub(crate) fn strip_hop_headers(parts: &mut http::request::Parts, key_header: Option<&HeaderName>) {
    const OURS: [HeaderName; 2] = [header::CONTENT_LENGTH, header::EXPECT];
    oncegate_http::headers::strip_hop_by_hop_and(&mut parts.headers, key_header, &OURS);
    normalize_headers(parts);
}

/// Joins `Cookie` lines, and copies the target's authority to `Host`.
fn normalize_headers(parts: &mut http::request::Parts) {
    if let Some(cookies) = joined_cookies(&parts.headers) {
        parts.headers.insert(header::COOKIE, cookies);
    }
    if parts.uri.authority().is_some()
        && let Some(host) = host_of(parts)
    {
        parts.headers.insert(header::HOST, host);
    }
}

/// Whether the client's header already holds `key`. Then it is forwarded byte for byte.
fn contains_key_value(value: &HeaderValue, key: &Key) -> bool {
    let Ok(text) = value.to_str() else { return false };
    let text = text.trim_matches([' ', '\t']);
    let bare = text == key.expose()
        || text.split_once(';').is_some_and(|(bare, _)| bare.trim_end() == key.expose());
    bare || text
        .strip_prefix(&quoted(key))
        .is_some_and(|rest| rest.is_empty() || rest.trim_start().starts_with(';'))
}

/// A structured-field string (RFC 8941, 3.3.3).
pub(super) fn quoted(key: &Key) -> String {
    let text = sfv::StringRef::from_str(key.expose()).expect("a key is printable ASCII");
    let mut quoted = String::with_capacity(key.expose().len() + 2);
    let _ = sfv::ItemSerializer::with_buffer(&mut quoted, text);
    quoted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_that_already_holds_the_key_is_recognised() {
        let check = |value: &str, key: &str, expected: bool| {
            let value = HeaderValue::from_str(value).expect("value");
            assert_eq!(
                contains_key_value(&value, &Key::parse(key).expect("a key")),
                expected,
                "{value:?} {key}"
            );
        };
        check("\"abc\"", "abc", true);
        check("abc", "abc", true);
        check("  \"abc\";a=1", "abc", true);
        check("\"a\\\"b\"", "a\"b", true);
        check("\"abcd\"", "abc", false);
        check("abcd", "abc", false);
        check("\"abc\"x", "abc", false);
    }
}
