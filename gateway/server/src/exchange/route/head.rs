//! Validates a request's head. hyper accepts more than is safe to forward: a head that two servers
//! could read differently gets 400.

use http::uri::{Authority, Scheme};
use http::{HeaderMap, HeaderValue, Method, Version, header};

use crate::base::problem::Problem;

/// Checks the method, the target, the authority and ambiguous headers. The listener has already
/// checked the framing. Returns the authority, which an HTTP/1.0 request may lack.
pub(crate) fn check(parts: &http::request::Parts) -> Result<Option<Authority>, Problem> {
    if oncegate_policy::values::method_is_ambiguous(parts.method.as_str()) {
        // `post` would miss a route for POST, and frameworks that ignore case would still run it.
        return refuse("A method is written in capitals.");
    }
    if parts.method == Method::CONNECT {
        return Err(Problem::UpgradeRefused);
    }
    if parts.uri.scheme().is_some_and(|scheme| *scheme != Scheme::HTTP && *scheme != Scheme::HTTPS)
    {
        return refuse("Only http and https are served.");
    }
    let authority = check_authority(parts)?;
    if let Some(name) = oncegate_http::headers::named_by_connection(&parts.headers)
        .find(oncegate_http::headers::is_protected)
    {
        let rule = format!("`{name}` is for the whole way; Connection must not name it.");
        return Err(Problem::BadRequest(rule));
    }
    let mut expected = parts.headers.get_all(header::EXPECT).iter();
    match expected.all(|value| value.as_bytes().eq_ignore_ascii_case(b"100-continue")) {
        true => Ok(authority),
        false => Err(Problem::ExpectationFailed),
    }
}

/// There must be exactly one authority. It is matched, fingerprinted and forwarded.
fn check_authority(parts: &http::request::Parts) -> Result<Option<Authority>, Problem> {
    let mut hosts = parts.headers.get_all(header::HOST).iter();
    let host = hosts.next();
    let another = hosts.next();
    if another.is_some() {
        return refuse("There is one Host line.");
    }
    let host = host.map(authority_of).transpose()?;
    match (parts.uri.authority(), host) {
        (Some(target), _) if target.as_str().contains('@') => {
            refuse("An authority holds no user information.")
        }
        (Some(target), Some(host)) if !target.as_str().eq_ignore_ascii_case(host.as_str()) => {
            refuse("The target and the Host line name different hosts.")
        }
        (None, None) if parts.version != Version::HTTP_10 => refuse("The host is missing."),
        (Some(target), _) => Ok(Some(target.clone())),
        (None, host) => Ok(host),
    }
}

fn authority_of(host: &HeaderValue) -> Result<Authority, Problem> {
    let parsed = host.to_str().ok().and_then(|text| text.parse::<Authority>().ok());
    let is_sound = |authority: &Authority| {
        // Fast path: a host name without a port.
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'.' || byte == b'-';
        if authority.as_str().bytes().all(is_plain) {
            return true;
        }
        // Only a port may follow the host. The `http` crate accepts any text there.
        let port = authority.as_str().strip_prefix(authority.host());
        !authority.as_str().contains('@') && (port == Some("") || authority.port_u16().is_some())
    };
    parsed.filter(is_sound).map_or_else(|| refuse("The Host line is not a host and port."), Ok)
}

fn refuse<T>(rule: &str) -> Result<T, Problem> {
    Err(Problem::BadRequest(rule.to_owned()))
}

/// Whether the client waits for `100 Continue`. [`check`] has refused other expectations.
pub(crate) fn expects_continue(headers: &HeaderMap) -> bool {
    headers.contains_key(header::EXPECT)
}

/// Why a well-formed request cannot be served on a guarded route.
pub(crate) fn refusal_for_guarded(parts: &http::request::Parts) -> Option<Problem> {
    if wants_upgrade(parts) {
        return Some(Problem::UpgradeRefused);
    }
    // A proxy received the request as TLS early data, which an attacker can replay. The header's
    // value and number do not matter (RFC 8470, 5.1).
    parts.headers.contains_key("early-data").then_some(Problem::TooEarly)
}

/// Whether the client wants to switch to another protocol, such as WebSocket. Some clients offer another HTTP
/// version or TLS with every request (Java: `h2c`, Apache HttpClient: `TLS/1.2`). Such an offer does not count,
/// because a server may ignore it (RFC 9110, 7.8).
fn wants_upgrade(parts: &http::request::Parts) -> bool {
    const ONLY_OFFERED: [&str; 4] = ["h2c", "h2", "http", "tls"];
    let is_offer = |protocol: &str| {
        let name = protocol.split('/').next().unwrap_or_default().trim();
        name.is_empty() || ONLY_OFFERED.iter().any(|offered| name.eq_ignore_ascii_case(offered))
    };
    let mut named = parts.headers.get_all(header::UPGRADE).iter();
    // HTTP/1.0 has no upgrades. Without `Connection: upgrade` the header was meant for another hop.
    parts.version == Version::HTTP_11
        && named.any(|line| !line.to_str().is_ok_and(|line| line.split(',').all(is_offer)))
        && oncegate_http::headers::named_by_connection(&parts.headers)
            .any(|option| option == header::UPGRADE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heads_that_two_servers_could_read_differently_are_refused() {
        let refused = |method: &str, target: &str, lines: &[(&str, &str)]| {
            let mut request = http::Request::builder().method(method).uri(target);
            for (name, value) in lines {
                request = request.header(*name, *value);
            }
            let (parts, ()) = request.body(()).expect("a request").into_parts();
            check(&parts).is_err()
        };
        let host = ("host", "a.example:80");
        assert!(!refused("POST", "/", &[host]));
        assert!(!refused("POST", "http://A.example:80/", &[host]));
        assert!(!refused("POST", "/", &[host, ("expect", "100-Continue"), ("user_id", "7")]));
        for (method, target, lines) in [
            ("post", "/", vec![host]),
            ("POST", "/", vec![]),
            ("POST", "/", vec![host, host]),
            ("POST", "/", vec![("host", "")]),
            ("POST", "/", vec![("host", "a/../b")]),
            ("POST", "/", vec![("host", "user@a.example")]),
            ("POST", "/", vec![("host", "a.example:http")]),
            ("POST", "/", vec![("host", "a.example:65536")]),
            ("POST", "/", vec![host, ("connection", "close, Idempotency-Key")]),
            ("POST", "http://b.example/", vec![host]),
            ("POST", "ftp://a.example:80/", vec![host]),
            ("POST", "/", vec![host, ("expect", "y 100-continue")]),
        ] {
            assert!(refused(method, target, &lines), "{method} {target} {lines:?}");
        }
    }

    #[test]
    fn an_offer_of_h2c_or_tls_is_no_upgrade_request() {
        let check = |version: Version, connection: &str, upgrade: &str, expected: bool| {
            let request = http::Request::post("/").version(version).header("upgrade", upgrade);
            let request = request.header("connection", connection).body(()).expect("a request");
            let (parts, ()) = request.into_parts();
            assert_eq!(wants_upgrade(&parts), expected, "{connection} {upgrade}");
        };
        let http11 = |connection, upgrade, expected| {
            check(Version::HTTP_11, connection, upgrade, expected);
        };
        http11("Upgrade, HTTP2-Settings", "h2c", false);
        http11("Upgrade", "TLS/1.2", false);
        http11("upgrade", "HTTP/2.0, H2C,", false);
        http11("upgrade", "", false);
        http11("upgrade", "websocket", true);
        http11("keep-alive, Upgrade", "h2c, websocket", true);
        http11("upgrade", "SPDY/3.1", true);
        http11("upgrade", "tcp", true);
        http11("close", "websocket", false);
        check(Version::HTTP_10, "upgrade", "websocket", false);
    }
}
