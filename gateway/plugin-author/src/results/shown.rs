//! Formats the values in a plugin's results as text for the terminal.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, HeaderName, HeaderValue};
use oncegate_core::Meaning;
use serde_json::Value;

pub(crate) fn meaning_name(meaning: Meaning) -> &'static str {
    match meaning {
        Meaning::Store => "store",
        Meaning::Release => "release",
        Meaning::Unknown => "unknown",
    }
}

/// A list of `name: value`.
pub(crate) fn header_lines(headers: &HeaderMap) -> Value {
    let line = |(name, value): (&HeaderName, &HeaderValue)| {
        format!("{name}: {}", String::from_utf8_lossy(value.as_bytes()))
    };
    headers.iter().map(line).collect()
}

/// Text as it is. Other bytes, which could control a terminal, as `base64:…`.
pub(crate) fn text_or_base64(bytes: &[u8]) -> String {
    let is_binary = |character: char| character.is_control() && !matches!(character, '\n' | '\t');
    match str::from_utf8(bytes) {
        Ok(text) if !text.replace("\r\n", "\n").contains(is_binary) => text.to_owned(),
        Ok(_) | Err(_) => format!("base64:{}", STANDARD.encode(bytes)),
    }
}

/// Formats a JSON value for the text output.
pub(crate) fn text_of(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(text_of).collect::<Vec<_>>().join(", "),
        Value::Object(members) => {
            let member = |(name, value): (&String, &Value)| format!("{name}={}", text_of(value));
            members.iter().map(member).collect::<Vec<_>>().join(", ")
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => value.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_that_are_not_text_are_encoded() {
        assert_eq!(text_or_base64("<a>\r\n\té</a>".as_bytes()), "<a>\r\n\té</a>");
        assert_eq!(text_or_base64(b"\x1b[2J"), "base64:G1sySg==");
        assert_eq!(text_or_base64(b"\xff"), "base64:/w==");
    }
}
