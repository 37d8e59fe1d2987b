//! Validates the headers that a plugin writes into a response or removes from it.

use http::{HeaderName, HeaderValue};

use crate::base::error::DeriveError;
use crate::output::decision::invalid_output;

/// The most header lines in one output of a plugin.
const LINES_MAX: usize = 64;
/// The most bytes in the names and values of those lines together.
const BYTES_MAX: usize = 16 * 1024;

/// Framing and hop-by-hop headers (RFC 9110, 7.6.1).
const RESERVED: [&str; 11] = [
    "connection",
    "content-encoding",
    "content-length",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];
/// The headers in which the gateway says what became of the operation.
const RESERVED_PREFIXES: [&str; 2] = ["idempotency-", "idempotent-"];

/// Validates the headers of one output, and counts them against the limits.
#[derive(Default)]
pub(crate) struct HeaderCheck {
    lines: usize,
    bytes: usize,
}

impl HeaderCheck {
    /// A name that a plugin may set or remove.
    pub(crate) fn name(&mut self, name: &str) -> Result<HeaderName, DeriveError> {
        self.lines += 1;
        self.count(name)?;
        let Ok(name) = HeaderName::from_bytes(name.as_bytes()) else {
            return invalid_output("a header name is not a valid HTTP token");
        };
        let text = name.as_str();
        if RESERVED.contains(&text)
            || RESERVED_PREFIXES.iter().any(|prefix| text.starts_with(prefix))
        {
            return invalid_output(format!("only the gateway sets or removes the header {name}"));
        }
        Ok(name)
    }

    /// A line that a plugin may set.
    pub(crate) fn line(
        &mut self,
        name: &str,
        value: &str,
    ) -> Result<(HeaderName, HeaderValue), DeriveError> {
        let name = self.name(name)?;
        self.count(value)?;
        // HTTP/2 forbids white space at the ends, and HTTP/1.1 ignores it.
        match HeaderValue::from_str(value.trim_matches([' ', '\t'])) {
            Ok(value) => Ok((name, value)),
            Err(_) => invalid_output(format!("the header {name} has a control character")),
        }
    }

    fn count(&mut self, text: &str) -> Result<(), DeriveError> {
        self.bytes += text.len();
        if self.lines > LINES_MAX || self.bytes > BYTES_MAX {
            let rule = format!("at most {LINES_MAX} headers with {BYTES_MAX} bytes are allowed");
            return invalid_output(rule);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_headers_of_the_gateway_are_refused_in_any_case() {
        for name in ["Content-Length", "TE", "Idempotency-Status", "IDEMPOTENT-Replayed"] {
            let error = HeaderCheck::default().name(name).expect_err(name).to_string();
            assert!(error.contains("only the gateway"), "{error}");
        }
    }

    #[test]
    fn a_line_must_be_valid_in_http() {
        let line = |name, value| HeaderCheck::default().line(name, value);
        let (name, value) = line("X-Id", " 7\t").expect("valid");
        assert_eq!((name.as_str(), value.as_bytes()), ("x-id", &b"7"[..]));
        for (name, value) in [("", "1"), (":status", "200"), ("a b", "1"), ("a", "1\r\nb: 2")] {
            assert!(line(name, value).is_err(), "{name}");
        }
    }

    #[test]
    fn lines_and_bytes_are_limited() {
        let mut check = HeaderCheck::default();
        assert!((0..LINES_MAX).all(|_| check.line("a", "1").is_ok()));
        assert!(check.name("a").is_err());
        assert!(HeaderCheck::default().line("a", &"x".repeat(BYTES_MAX - 1)).is_ok());
        assert!(HeaderCheck::default().line("a", &"x".repeat(BYTES_MAX)).is_err());
    }
}
