//! Reads the errors that proxies report in `Proxy-Status` (RFC 9209), to tell whether the request was never sent
//! or may have run.
//!
//! The header is parsed by hand. A parser of structured fields, such as sfv, refuses the whole field for one flaw,
//! and keeps only the last `error` of a member. Either could hide that the request may have run.

use http::HeaderMap;
use oncegate_policy::responses::Delivery;

/// Errors for a connection that was never established.
///
/// `connection_timeout`, `connection_limit_reached` and `destination_unavailable` should mean the
/// same, but Envoy also reports them for requests that were sent:
/// source/common/stream_info/utility.cc.
const NOT_SENT: &[&str] = &[
    "connection_refused",
    "destination_ip_prohibited",
    "destination_ip_unroutable",
    "dns_error",
    "dns_timeout",
    "tls_certificate_error",
];

/// Errors for a response that was missing or incomplete.
const MAY_HAVE_RUN: &[&str] = &[
    "connection_read_timeout",
    "connection_terminated",
    "connection_timeout",
    "connection_write_timeout",
    "http_protocol_error",
    "http_response_incomplete",
    "http_response_timeout",
];

/// What the errors of all proxies prove together. "May have run" overrides all others.
pub(super) fn delivery(headers: &HeaderMap) -> Option<Delivery> {
    let lines = headers.get_all("proxy-status").iter().filter_map(|line| line.to_str().ok());
    let text: String = lines.map(|line| unquoted(line) + ",").collect();
    let errors = || text.split([',', ';']).filter_map(|part| part.trim().strip_prefix("error="));
    if errors().any(|error| MAY_HAVE_RUN.contains(&error)) {
        return Some(Delivery::MayHaveRun);
    }
    let is_proof = |error| NOT_SENT.contains(&error);
    (errors().next().is_some() && errors().all(is_proof)).then_some(Delivery::NotSent)
}

/// The line without its quoted strings, which may contain anything.
fn unquoted(line: &str) -> String {
    let mut is_quoted = false;
    let mut is_escaped = false;
    let stays = |character: &char| {
        let was_quoted = is_quoted;
        let was_escaped = is_escaped;
        is_escaped = was_quoted && !was_escaped && *character == '\\';
        is_quoted ^= *character == '"' && !was_escaped;
        !was_quoted && *character != '"'
    };
    line.chars().filter(stays).collect()
}

#[cfg(test)]
mod tests {
    use Delivery::{MayHaveRun, NotSent};

    use super::*;

    #[test]
    fn errors_are_read_from_the_header() {
        for (line, expected) in [
            (
                "envoy; error=connection_refused; details=\"x{y:_Connection_refused}; UF\"",
                Some(NotSent),
            ),
            ("nginx;error=dns_error, edge", Some(NotSent)),
            ("a; error=connection_refused, b; error=connection_terminated", Some(MayHaveRun)),
            ("a; error=connection_refused, b; error=http_request_error", None),
            (
                "envoy; error=http_response_timeout; details=\"response_timeout; UT\"",
                Some(MayHaveRun),
            ),
            ("envoy; error=destination_unavailable", None),
            ("a; details=\"; error=connection_refused; \"", None),
            ("a; details=\"\\\"; error=connection_refused; \"", None),
            ("10.0.0.1; error=connection_terminated", Some(MayHaveRun)),
            ("a; error=connection_terminated; error=connection_refused", Some(MayHaveRun)),
            ("a; received-status=503", None),
            ("", None),
        ] {
            let mut headers = HeaderMap::new();
            headers.append("proxy-status", line.parse().expect("a value"));
            assert_eq!(delivery(&headers), expected, "{line}");
        }
        assert_eq!(delivery(&HeaderMap::new()), None);
    }
}
