//! Parses and normalises host names.

use std::borrow::Cow;

use oncegate_config::form::Form;
use oncegate_config::reader::{Node, Read};
use oncegate_config::scalar::parsed;

/// Normalises a host for route matching: lower case, without port and trailing dot.
pub fn normalise_host(host: &str) -> Cow<'_, str> {
    let host = match host.rsplit_once(':') {
        // In `[::1]` the last colon belongs to the address.
        Some((name, port))
            if port.bytes().all(|byte| byte.is_ascii_digit()) && !name.is_empty() =>
        {
            name
        }
        Some(_) | None => host,
    };
    let host = host.strip_suffix('.').unwrap_or(host);
    match host.bytes().any(|byte| byte.is_ascii_uppercase()) {
        true => Cow::Owned(host.to_ascii_lowercase()),
        false => Cow::Borrowed(host),
    }
}

/// A normalised host.
#[derive(Clone, Debug)]
pub(crate) struct Host(pub(crate) String);

impl Read for Host {
    fn read(node: &Node<'_>) -> Option<Self> {
        parsed(node, "a host such as \"api.example.com\"", |text| {
            let host = normalise_host(text);
            // Normalising may only change the case or remove a trailing dot. A port is refused.
            let same = host.len() == text.len() || text.strip_suffix('.') == Some(&host);
            match is_host(&host) && same {
                true => Ok(Self(host.into_owned())),
                false => Err(format!(
                    "must be a host without scheme, port, path or `*`, such as \"api.example.com\", not {text:?}"
                )),
            }
        })
    }

    fn form() -> Form {
        Form::text("host", &format!("^{HOST}$"))
    }
}

/// The value of a `Host` header: a host with an optional port.
#[derive(Clone, Debug)]
pub(crate) struct Authority(pub(crate) String);

impl Read for Authority {
    fn read(node: &Node<'_>) -> Option<Self> {
        parsed(node, "a host such as \"api.example.com\"", |text| match split_authority(text) {
            Some(_) => Ok(Self(text.to_ascii_lowercase())),
            None => Err(format!(
                "must be a host without scheme or path, such as \"api.example.com\" or \"api.example.com:8443\", not {text:?}"
            )),
        })
    }

    fn form() -> Form {
        Form::text("host", &format!(r"^{HOST}(:\d+)?$"))
    }
}

/// Splits `host` or `host:port`. `None` if either part is invalid.
pub(crate) fn split_authority(text: &str) -> Option<(&str, Option<u16>)> {
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, Some(parse_port(port)?)),
        Some(_) | None => (text, None),
    };
    is_host(host).then_some((host, port))
}

fn parse_port(text: &str) -> Option<u16> {
    let digits = text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|port| digits && *port != 0)
}

/// An approximation of [`is_host`] as a regular expression, for the JSON Schema.
pub(crate) const HOST: &str = r"(\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9._-]+)";

/// A DNS name, an IPv4 address, or an IPv6 address in brackets.
fn is_host(host: &str) -> bool {
    if let Some(inner) = host.strip_prefix('[') {
        let address = inner.strip_suffix(']').map(str::parse::<std::net::Ipv6Addr>);
        return matches!(address, Some(Ok(_)));
    }
    let label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
    };
    host.len() <= 253 && host.split('.').all(label)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_compared_without_port_case_and_final_dot() {
        for (host, expected) in [
            ("Api.Example.com:443", "api.example.com"),
            ("api.example.com.", "api.example.com"),
            ("[::1]:8080", "[::1]"),
            ("[::1]", "[::1]"),
            ("", ""),
            (":80", ":80"),
        ] {
            assert_eq!(normalise_host(host), expected, "{host}");
        }
    }
}
