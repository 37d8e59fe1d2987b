//! HTTP methods: parsing, safe methods, and ambiguous spellings.

use oncegate_config::form::Form;
use oncegate_config::reader::{Node, Read};
use oncegate_config::scalar::parsed;

use crate::values::headers::is_token_byte;

/// The safe methods of RFC 9110. Their requests are never guarded: no key is reserved for them.
pub const SAFE_METHODS: &[&str] = &["GET", "HEAD", "OPTIONS", "TRACE"];

/// The other methods that IANA registers as safe. Their requests are guarded only if the client sent a key, or
/// if the route lists the method.
pub const OTHER_SAFE_METHODS: &[&str] = &["PRI", "PROPFIND", "QUERY", "REPORT", "SEARCH"];

/// A method name in upper case.
#[derive(Clone, Debug)]
pub(crate) struct Method(pub(crate) String);

impl Read for Method {
    fn read(node: &Node<'_>) -> Option<Self> {
        parsed(node, "a method such as \"POST\"", |text| {
            if text.is_empty() || text.len() > 32 || !text.bytes().all(is_token_byte) {
                return Err(format!("must be a method such as \"POST\", not {text:?}"));
            }
            match text {
                "CONNECT" => Err("must not be CONNECT, which is not proxied".to_owned()),
                _ if text.bytes().any(|byte| byte.is_ascii_lowercase()) => Err(format!(
                    "must be in capitals, since methods are case-sensitive: \"{}\"",
                    text.to_ascii_uppercase()
                )),
                _ => Ok(Self(text.to_owned())),
            }
        })
    }

    fn form() -> Form {
        Form::text("method", r"^[!#$%&'*+.^_`|~0-9A-Z-]{1,32}$")
    }
}

/// Whether the method has a lower-case letter. The caller must refuse such a request with 400
/// before it looks up a route.
///
/// Methods are case-sensitive, so `post` would miss a guarded POST route and could take an
/// unguarded one. An upstream that ignores case would then execute it as POST.
pub fn method_is_ambiguous(method: &str) -> bool {
    method.bytes().any(|byte| byte.is_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_method_with_a_lower_case_letter_is_ambiguous() {
        for (method, expected) in [
            ("POST", false),
            ("M-SEARCH", false),
            ("X1", false),
            ("", false),
            ("post", true),
            ("Post", true),
            ("POSt", true),
        ] {
            assert_eq!(method_is_ambiguous(method), expected, "{method}");
        }
    }
}
