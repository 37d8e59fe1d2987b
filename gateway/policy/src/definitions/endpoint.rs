//! The endpoints of an upstream, which are its servers, and the settings of the connections to them: load
//! balancing, HTTP version, TLS and health checks.

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use oncegate_config::form::Form;
use oncegate_config::reader::{Node, Read};
use oncegate_config::scalar::{choices, parsed};

use crate::values::host::{HOST, split_authority};

/// Domain suffixes that the public DNS does not have: special-use domains (RFC 6761, 6762 with its
/// appendix G, 8375), `.internal`, and those of clusters.
const PRIVATE_SUFFIXES: [&str; 13] = [
    ".consul",
    ".corp",
    ".home",
    ".home.arpa",
    ".internal",
    ".intranet",
    ".lan",
    ".local",
    ".localdomain",
    ".localhost",
    ".private",
    ".svc",
    ".test",
];

/// A load balancing method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Balance {
    /// The endpoints take turns.
    RoundRobin,
    /// The endpoint with the fewest running requests. Ties are broken by round robin.
    LeastRequests,
}

/// The HTTP version of an upstream. It is never negotiated, so a mismatch is a visible error and
/// not a surprise under load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// HTTP/1.1.
    Http1,
    /// HTTP/2; without TLS by prior knowledge.
    Http2,
}

/// How the certificate of an endpoint is checked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UpstreamTls {
    /// The CA certificates that replace those of the machine.
    pub ca: Option<CaFile>,
    /// The name for SNI and certificate verification. The default is the endpoint's host.
    pub server_name: Option<String>,
}

/// A PEM file of CA certificates, read when the policy was loaded. The HTTP client parses it.
#[derive(Clone, PartialEq, Eq)]
pub struct CaFile {
    /// The path of the file.
    pub path: PathBuf,
    /// Its content.
    pub pem: Vec<u8>,
}

impl fmt::Debug for CaFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CaFile({})", self.path.display())
    }
}

/// A periodic request to each endpoint. A 2xx or 3xx response means that the endpoint is healthy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HealthCheck {
    /// The path of the GET request.
    pub path: String,
    /// The time between two checks.
    pub interval: Duration,
    /// The timeout of one check.
    pub timeout: Duration,
}

/// One server of an upstream.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Endpoint {
    /// `https://` instead of `http://`.
    pub tls: bool,
    /// A name or an IP address. An IPv6 address is in brackets.
    pub host: String,
    /// The port. The default is 80, or 443 with TLS.
    pub port: u16,
}

impl Endpoint {
    /// Formats as `host:port`.
    pub fn authority(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    /// The value for a `Host` header, without the scheme's default port. Some servers, such as
    /// Envoy, match `api.example` but not `api.example:443`.
    pub fn host_header(&self) -> String {
        let default = if self.tls { 443 } else { 80 };
        match self.port == default {
            true => self.host.clone(),
            false => self.authority(),
        }
    }

    /// The IP address, if the host is not a name.
    pub fn address(&self) -> Option<IpAddr> {
        self.host.trim_matches(['[', ']']).parse().ok()
    }

    /// Whether the host is the name `localhost`.
    pub fn is_localhost(&self) -> bool {
        self.host == "localhost"
    }

    /// Whether the host is a name in a private network: a single label, as containers use, or a
    /// name such as `payments.prod.svc.cluster.local`.
    pub fn has_private_name(&self) -> bool {
        let name = self.host.trim_end_matches('.');
        let is_private =
            !name.contains('.') || PRIVATE_SUFFIXES.iter().any(|suffix| name.ends_with(suffix));
        self.address().is_none() && !self.is_localhost() && is_private
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.tls { "https" } else { "http" };
        write!(f, "{scheme}://{}:{}", self.host, self.port)
    }
}

impl Read for Endpoint {
    fn read(node: &Node<'_>) -> Option<Self> {
        parsed(node, "a URL such as \"http://127.0.0.1:9001\"", parse_endpoint)
    }

    fn form() -> Form {
        Form::text("URL", &format!(r"^[Hh][Tt][Tt][Pp][Ss]?://{HOST}(:\d+)?/?$"))
    }
}

pub(crate) fn parse_endpoint(text: &str) -> Result<Endpoint, String> {
    // Check this first: the error below quotes the URL, which would leak the password.
    if text.contains('@') {
        return Err("must not contain a user or password".to_owned());
    }
    let refused = || {
        format!(
            "must be \"http://\" or \"https://\", a host and maybe a port, without a path, not {text:?}"
        )
    };
    let (tls, rest) = match text.split_once("://") {
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => (false, rest),
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("https") => (true, rest),
        Some(_) | None => return Err(refused()),
    };
    let authority = rest.strip_suffix('/').unwrap_or(rest);
    let (host, port) = split_authority(authority).ok_or_else(refused)?;
    let port = port.unwrap_or(if tls { 443 } else { 80 });
    Ok(Endpoint { tls, host: host.to_ascii_lowercase(), port })
}

/// The path of a health check.
#[derive(Clone, Debug)]
pub(crate) struct HealthPath(pub(crate) String);

impl Read for HealthPath {
    fn read(node: &Node<'_>) -> Option<Self> {
        const EXPECTED: &str = "a path such as \"/healthz\"";
        parsed(node, EXPECTED, |text| {
            let plain = |byte: u8| byte.is_ascii_graphic() && !b"\"#<>\\^`{|}".contains(&byte);
            match text.starts_with('/') && text.bytes().all(plain) {
                true => Ok(Self(text.to_owned())),
                false => Err(format!("must be {EXPECTED}, not {text:?}")),
            }
        })
    }

    fn form() -> Form {
        Form::text("path", r"^/\S*$")
    }
}

choices! {
    Balance { "round-robin" => RoundRobin, "least-requests" => LeastRequests }
    Protocol { "http1" => Http1, "http2" => Http2 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_header_omits_the_default_port() {
        let check = |tls, port, expected: &str| {
            let endpoint = Endpoint { tls, host: "api.example".to_owned(), port };
            assert_eq!(endpoint.host_header(), expected);
        };
        check(false, 80, "api.example");
        check(true, 443, "api.example");
        check(false, 443, "api.example:443");
        check(true, 80, "api.example:80");
        check(true, 8443, "api.example:8443");
    }

    #[test]
    fn names_of_private_networks_are_known() {
        let check = |url: &str, expected: bool| {
            let endpoint = parse_endpoint(url).expect("an endpoint");
            assert_eq!(endpoint.has_private_name(), expected, "{url}");
        };
        check("http://payments", true);
        check("http://payments.prod.svc.cluster.local:8080", true);
        check("http://payments.prod.svc", true);
        check("https://Payments.INTERNAL", true);
        check("http://host.docker.internal:3000", true);
        check("http://payments.service.consul", true);
        check("https://payments.example.com", false);
        check("https://internal.example.com", false);
        check("https://mylocal", true);
        check("https://notlocal.com", false);
        check("http://localhost", false);
        check("http://10.0.0.1", false);
        check("http://[fd00::1]", false);
    }

    #[test]
    fn an_endpoint_is_scheme_host_and_port() {
        for (text, expected) in [
            ("http://127.0.0.1:9001", Some("http://127.0.0.1:9001")),
            ("HTTP://Api.internal/", Some("http://api.internal:80")),
            ("http://[::1]:9001", Some("http://[::1]:9001")),
            ("http://[::1]", Some("http://[::1]:80")),
            ("http://", None),
            ("http://h:0", None),
            ("http://h:65536", None),
            ("http://h:+80", None),
            ("http://h:", None),
            ("http://h/path", None),
            ("http://h?x", None),
            ("http://h h", None),
            ("http://u:p@h", None),
            ("https://h", Some("https://h:443")),
            ("https://h:8443/", Some("https://h:8443")),
            ("tcp://h", None),
            ("127.0.0.1:9001", None),
        ] {
            let parsed = parse_endpoint(text).ok().map(|endpoint| endpoint.to_string());
            assert_eq!(parsed.as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn credentials_in_a_url_are_refused_and_not_repeated() {
        let error = parse_endpoint("http://user:hunter2@h").expect_err("refused");
        assert!(!error.contains("hunter2"), "{error}");
    }
}
