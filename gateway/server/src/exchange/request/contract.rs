//! Applies a route's contract to a request and its response: echoed headers, retry advice for SDKs,
//! and OASIS Repeatable Requests. `Problem::describe` applies the rules for refusals.
//!
//! A *contract* is the settings that make the gateway's responses match those of a published API.
//!
//! The headers are added last, to every kind of response, and are never stored.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, header};
use oncegate_core::OnUnknown;
use oncegate_policy::responses::Contract;
use oncegate_policy::routes::{Guard, Mode, Route};
use oncegate_policy::values::SAFE_METHODS;

use super::reply::Reply;
use crate::base::clock;
use crate::base::headers::{self, add_to_list};
use crate::base::outcome::Outcome;
use crate::base::problem::{Problem, Retry};

/// A longer header is not echoed, because proxies in front limit the size of a response's head.
pub(crate) const ECHO_BYTES_MAX: usize = 1024;

/// How far a client's clock may be ahead. With a `Repeatability-First-Sent` further in the future, a retry would
/// still be accepted long after its record has expired.
const CLOCK_AHEAD_MAX: Duration = Duration::from_secs(5 * 60);

const UNAUTHORIZED: u16 = 401;

/// What the contract needs to know of a request when its response is ready.
pub(crate) struct ContractRequest {
    route: Arc<Route>,
    echoed: HeaderMap,
    is_safe: bool,
    /// Whether the request has a header of OASIS Repeatable Requests.
    is_repeatable: bool,
}

impl ContractRequest {
    /// `None` unless the route has a contract.
    pub(crate) fn of(route: &Arc<Route>, parts: &Parts) -> Option<Box<Self>> {
        let contract = route.contract.as_ref()?;
        let mut echoed = HeaderMap::new();
        for name in &contract.echo {
            let lines = parts.headers.get_all(name);
            // Count the separators too, so that empty lines are limited.
            let bytes: usize = lines.iter().map(|line| line.len() + 1).sum();
            if bytes <= ECHO_BYTES_MAX + 1 {
                echoed.extend(lines.iter().map(|line| (name.clone(), line.clone())));
            }
        }
        let is_safe = SAFE_METHODS.contains(&parts.method.as_str());
        let is_repeatable = parts.headers.contains_key(headers::REQUEST_ID)
            || parts.headers.contains_key(headers::FIRST_SENT);
        Some(Box::new(Self { route: Arc::clone(route), echoed, is_safe, is_repeatable }))
    }

    /// Adds the contract's headers. Call it after the CORS headers are written.
    pub(crate) fn apply(self, reply: &mut Reply) {
        let Self { route, echoed, is_safe, is_repeatable } = self;
        let Some(contract) = &route.contract else { return };
        let guard = route.guard.as_ref();
        let is_shadow = guard.is_some_and(|guard| guard.mode == Mode::Shadow);
        if is_shadow && !reply.is_own {
            return;
        }
        // A safe method can always be repeated, and is never protected.
        let advice = should_retry(reply, guard).filter(|_| !is_safe);
        let is_promised = contract.repeatability && is_repeatable && !is_safe && !is_shadow;
        let result = repeatability_result(reply).filter(|_| is_promised && guard.is_some());
        let is_refusal = retry_of(reply).is_some();
        let is_replay = !is_refusal && (reply.is_own || reply.outcome == Outcome::Replayed);

        let headers = reply.response.headers_mut();
        if is_replay {
            // The stored values may be those of the first caller.
            for name in &contract.echo {
                headers.remove(name);
            }
        }
        headers.extend(echoed);
        let advice = advice.map(|advice| if advice { "true" } else { "false" });
        for (name, value) in
            [(contract.should_retry.clone(), advice), (Some(headers::REPEATABILITY_RESULT), result)]
        {
            // A value that the contract sets in the `headers` of this refusal takes precedence.
            if let (Some(name), Some(value)) = (name, value)
                && !(is_refusal && headers.contains_key(&name))
            {
                headers.insert(name, HeaderValue::from_static(value));
            }
        }
        expose(contract, headers);
    }
}

/// Refuses a repeatable request whose record may have expired, or whose headers are incomplete.
/// A request with neither header is not repeatable, and `missing_key` decides about it.
pub(crate) fn check_repeatable(route: &Route, request: &HeaderMap) -> Result<(), Problem> {
    match (&route.contract, &route.guard) {
        (Some(contract), Some(guard)) if contract.repeatability => {
            check_first_sent(request, guard.retention, clock::wall())
        }
        _ => Ok(()),
    }
}

fn check_first_sent(
    request: &HeaderMap,
    retention: Duration,
    now: SystemTime,
) -> Result<(), Problem> {
    let mut lines = request.get_all(headers::FIRST_SENT).iter();
    let first_sent = match (request.contains_key(headers::REQUEST_ID), lines.next(), lines.next()) {
        (false, None, _) => return Ok(()),
        (false, Some(_), _) => {
            return Err(Problem::key_missing(&["the header Repeatability-Request-ID"]));
        }
        (true, Some(line), None) => fixdate(line),
        (true, None, _) | (true, Some(_), Some(_)) => None,
    };
    let Some(first_sent) = first_sent else {
        let rule = "Send one Repeatability-First-Sent with Repeatability-Request-ID: the time of the \
                    first attempt, such as `Tue, 26 Mar 2019 16:06:51 GMT`.";
        return Err(Problem::KeyInvalid(rule.to_owned()));
    };
    let is_in_range = match now.duration_since(first_sent) {
        Ok(age) => age < retention,
        Err(ahead) => ahead.duration() <= CLOCK_AHEAD_MAX,
    };
    if is_in_range { Ok(()) } else { Err(Problem::FirstSentOutOfRange) }
}

/// Parses an IMF-fixdate. The two obsolete forms of an HTTP date are refused.
fn fixdate(line: &HeaderValue) -> Option<SystemTime> {
    let text = line.to_str().ok()?;
    let date = httpdate::parse_http_date(text).ok()?;
    (httpdate::fmt_http_date(date) == text).then_some(date)
}

/// The `Idempotency-Retry` of a refusal. `None` for every other response.
fn retry_of(reply: &Reply) -> Option<&HeaderValue> {
    reply.response.headers().get(headers::RETRY).filter(|_| reply.is_own)
}

/// Whether an SDK should send the same request again. `None` leaves that to the upstream and the SDK.
fn should_retry(reply: &Reply, guard: Option<&Guard>) -> Option<bool> {
    let status = reply.response.status();
    // On such a route, a retry can resolve an unknown outcome.
    let resolves =
        guard.is_some_and(|guard| guard.probe.is_some() || guard.on_unknown == OnUnknown::Retry);
    if let Some(retry) = retry_of(reply) {
        // An SDK would retry with the same credentials.
        let is_temporary = retry == Retry::SameKey.as_str() && status.as_u16() != UNAUTHORIZED;
        return Some(is_temporary || (resolves && retry == Retry::AfterResolution.as_str()));
    }
    let is_final = matches!(reply.outcome, Outcome::Fresh | Outcome::NotStored | Outcome::Replayed)
        || (reply.outcome == Outcome::Unknown && !resolves);
    (is_final && (status.is_client_error() || status.is_server_error())).then_some(false)
}

/// `rejected` promises that this request changed nothing. `accepted` promises that the operation is
/// not executed twice. `None` if the gateway can promise neither.
fn repeatability_result(reply: &Reply) -> Option<&'static str> {
    match reply.outcome {
        Outcome::Released if reply.is_own => Some("rejected"),
        Outcome::Mismatch
        | Outcome::Invalid
        | Outcome::Expired
        | Outcome::StoreError
        | Outcome::PluginError
        | Outcome::AuthError
        | Outcome::Refused
        | Outcome::Overloaded => Some("rejected"),
        Outcome::Fresh
        | Outcome::NotStored
        | Outcome::Replayed
        | Outcome::Released
        | Outcome::InProgress
        | Outcome::StillRunning
        | Outcome::Unconfirmed
        | Outcome::Tombstone
        | Outcome::Unknown
        | Outcome::Internal => Some("accepted"),
        Outcome::Unprotected
        | Outcome::Passed
        | Outcome::PassFailed
        | Outcome::NoRoute
        | Outcome::ClientGone => None,
    }
}

/// Lets the scripts of an allowed origin read the contract's headers.
fn expose(contract: &Contract, headers: &mut HeaderMap) {
    if !headers.contains_key(header::ACCESS_CONTROL_ALLOW_ORIGIN) {
        return;
    }
    let result: Option<HeaderName> =
        contract.repeatability.then_some(headers::REPEATABILITY_RESULT);
    for name in contract.header_names().chain(&result) {
        if headers.contains_key(name) {
            add_to_list(headers, header::ACCESS_CONTROL_EXPOSE_HEADERS, name.as_str());
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NOW: &str = "Tue, 26 Mar 2019 16:00:00 GMT";

    /// The status of the refusal, on a route with a retention of one hour.
    fn refusal(first_sent: &[&[u8]]) -> Option<u16> {
        let mut request = HeaderMap::new();
        request.insert(headers::REQUEST_ID, HeaderValue::from_static("a"));
        for line in first_sent {
            request.append(headers::FIRST_SENT, HeaderValue::from_bytes(line).expect("a value"));
        }
        let now = httpdate::parse_http_date(NOW).expect("a date");
        let checked = check_first_sent(&request, Duration::from_secs(3600), now);
        checked.err().map(|problem| problem.status())
    }

    #[test]
    fn first_sent_must_be_one_fixdate_within_the_retention() {
        for (first_sent, expected) in [
            (NOW, None),
            ("Tue, 26 Mar 2019 15:00:01 GMT", None),
            ("Tue, 26 Mar 2019 15:00:00 GMT", Some(412)),
            ("Tue, 26 Mar 2019 16:05:00 GMT", None),
            ("Tue, 26 Mar 2019 16:05:01 GMT", Some(412)),
            ("Fri, 31 Dec 9999 23:59:59 GMT", Some(412)),
            ("Tuesday, 26-Mar-19 16:00:00 GMT", Some(400)),
            ("Tue Mar 26 16:00:00 2019", Some(400)),
            ("2019-03-26T16:00:00Z", Some(400)),
            ("", Some(400)),
        ] {
            assert_eq!(refusal(&[first_sent.as_bytes()]), expected, "{first_sent}");
        }
        assert_eq!(refusal(&[]), Some(400));
        assert_eq!(refusal(&[NOW.as_bytes(), NOW.as_bytes()]), Some(400));
    }

    proptest! {
        #[test]
        fn fuzz_a_damaged_first_sent_passes_only_within_the_retention(
            changes in prop::collection::vec((0..NOW.len(), prop_oneof![48..58_u8, 32..127_u8, 128..=255_u8]), 1..3),
        ) {
            let mut line = NOW.as_bytes().to_vec();
            for (at, byte) in changes {
                line[at] = byte;
            }
            if refusal(&[&line]).is_none() {
                prop_assert!(line.starts_with(b"Tue, 26 Mar 2019 1") && line.ends_with(b" GMT"));
            }
        }
    }
}
