//! Recognises what a client sends in place of a credential that it does not have, as in `Bearer null`.
//!
//! All signed-out visitors of an application send the same placeholder. A key that is made from content would give
//! them each other's responses, so such a request has no caller. A random key keeps them apart by itself.

/// Completes the sentence "The request has no …" if all its credentials are placeholders.
pub(super) const MISSING: &str = "real credential (it has only a placeholder such as `null`)";

/// What JavaScript, Java, Python, Swift, Objective-C and Go make of a missing or unawaited value.
const VALUES: [&str; 10] = [
    "",
    "null",
    "undefined",
    "false",
    "[object Object]",
    "[object Promise]",
    "None",
    "nil",
    "(null)",
    "<nil>",
];

/// The words that clients put before a token.
const SCHEMES: [&str; 5] = ["bearer", "token", "jwt", "basic", "apikey"];

/// Whether this value of a header or cookie identifies nobody.
pub(super) fn is_placeholder(value: &[u8]) -> bool {
    let first = value.split(|byte| *byte == b' ').next().unwrap_or_default();
    let has_scheme = SCHEMES.iter().any(|scheme| first.eq_ignore_ascii_case(scheme.as_bytes()));
    let token = if has_scheme { value[first.len()..].trim_ascii() } else { value };
    let unquoted = token.strip_prefix(b"\"").and_then(|rest| rest.strip_suffix(b"\""));
    VALUES.iter().any(|known| known.as_bytes() == unquoted.unwrap_or(token))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_missing_value_is_a_placeholder() {
        for text in
            ["Bearer null", "bearer  undefined", "Bearer", "JWT \"\"", "None", "[object Object]"]
        {
            assert!(is_placeholder(text.as_bytes()), "{text}");
        }
        for text in ["Bearer null7", "Bearer a null", "Bearernull", "ana null", "Nil", "0", "\""] {
            assert!(!is_placeholder(text.as_bytes()), "{text}");
        }
    }
}
