//! Validates the edits that a plugin's export `adapt` returns, and applies them to a message.
//!
//! With `adapt`, a protocol plugin fits a stored response to the retry that gets it, for example by replacing the
//! JSON-RPC id. A *message* is a whole response, or one event of a stream.
//!
//! Every edit of the body becomes a range of the original and its replacement. The message is then
//! copied once, however many edits there are.

use bytes::Bytes;
use http::HeaderMap;

use crate::base::bindings::oncegate::plugin::protocol_types::Edit;
use crate::base::error::DeriveError;
use crate::body::canonical::{Json, JsonError, Pointer};
use crate::json_scanner::Span;
use crate::output::decision::{check_size, invalid_output};
use crate::output::response_headers::HeaderCheck;
use crate::request::Response;

/// The most edits of one message.
const EDITS_MAX: usize = 10_000;
/// The most bytes in the pointers and replacements of all body edits together.
const EDIT_BYTES_MAX: usize = 1024 * 1024;

/// A message and its head after a plugin's edits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Adapted {
    /// All headers, if any was edited. `Content-Length` is still that of the original.
    pub headers: Option<HeaderMap>,
    /// What to send instead of the message.
    pub message: AdaptedMessage,
}

/// What a plugin made of a message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum AdaptedMessage {
    /// Send the original.
    #[default]
    Unchanged,
    /// Send these bytes. They may contain line breaks that the original did not have.
    Replaced(Bytes),
    /// Leave the message out.
    Dropped,
}

/// Applies all edits, or none if one is invalid.
pub(crate) fn apply(edits: Vec<Edit>, response: &Response) -> Result<Adapted, DeriveError> {
    if edits.len() > EDITS_MAX {
        let count = edits.len();
        return invalid_output(format!(
            "it has {count} edits, but at most {EDITS_MAX} are allowed"
        ));
    }
    check_size(edits.iter().map(body_edit_size).sum(), EDIT_BYTES_MAX)?;
    let mut headers = None;
    let mut check = HeaderCheck::default();
    let mut splices = Vec::new();
    let mut is_dropped = false;
    for edit in edits {
        match edit {
            Edit::SetHeader((name, value)) => {
                let (name, value) = check.line(&name, &value)?;
                headers.get_or_insert_with(|| response.headers.clone()).insert(name, value);
            }
            Edit::RemoveHeader(name) => {
                let name = check.name(&name)?;
                headers.get_or_insert_with(|| response.headers.clone()).remove(name);
            }
            Edit::SetJson((pointer, text)) => {
                if let Err(error) = Json::parse(text.as_bytes()) {
                    return invalid_output(format!("the value of `set-json` is invalid: {error}"));
                }
                splices
                    .extend(json_span(response, &pointer)?.map(|span| (span, text.into_bytes())));
            }
            Edit::Splice((offset, length, bytes)) => {
                splices.push((byte_span(body(response)?, offset, length)?, bytes));
            }
            Edit::Drop => is_dropped = true,
        }
    }
    let message = if is_dropped {
        AdaptedMessage::Dropped
    } else if splices.is_empty() {
        AdaptedMessage::Unchanged
    } else {
        AdaptedMessage::Replaced(spliced(body(response)?, splices)?)
    };
    Ok(Adapted { headers, message })
}

fn body_edit_size(edit: &Edit) -> usize {
    match edit {
        Edit::SetJson((pointer, text)) => pointer.len() + text.len(),
        Edit::Splice((_, _, bytes)) => bytes.len(),
        Edit::SetHeader(_) | Edit::RemoveHeader(_) | Edit::Drop => 0,
    }
}

fn body(response: &Response) -> Result<&[u8], DeriveError> {
    match &response.body {
        Some(body) => Ok(body),
        None => invalid_output("it edits a message that is not buffered"),
    }
}

/// The position of the value that `set-json` replaces, if there is one.
fn json_span(response: &Response, pointer: &str) -> Result<Option<Span>, DeriveError> {
    let Some(pointer) = Pointer::parse(pointer) else {
        return invalid_output("`set-json` needs a JSON pointer, such as /id");
    };
    match response.cache.span(body(response)?, &pointer) {
        Ok(span) => Ok(span),
        Err(JsonError::NotJson) => Ok(None),
        Err(JsonError::DuplicateName) => {
            invalid_output("the pointer of `set-json` refers to a field that the message has twice")
        }
        Err(JsonError::TooDeep) => invalid_output("the pointer of `set-json` has too many steps"),
    }
}

fn byte_span(body: &[u8], offset: u64, length: u64) -> Result<Span, DeriveError> {
    let inside =
        |position: u64| usize::try_from(position).ok().filter(|offset| *offset <= body.len());
    match (inside(offset), offset.checked_add(length).and_then(inside)) {
        (Some(start), Some(end)) => Ok(start..end),
        _ => invalid_output(format!(
            "`splice` replaces {length} bytes at offset {offset}, but the length of the message \
             is {}",
            body.len()
        )),
    }
}

/// A copy of `body` in which each range is replaced by its bytes. Overlapping ranges are an error.
fn spliced(body: &[u8], mut splices: Vec<(Span, Vec<u8>)>) -> Result<Bytes, DeriveError> {
    // A stable sort: insertions at one offset keep their order.
    splices.sort_by_key(|(span, _)| (span.start, span.end));
    let added: usize = splices.iter().map(|(_, bytes)| bytes.len()).sum();
    let mut edited = Vec::with_capacity(body.len() + added);
    let mut copied = 0;
    for (span, bytes) in splices {
        if span.start < copied {
            return invalid_output(format!("two edits overlap at offset {}", span.start));
        }
        edited.extend_from_slice(&body[copied..span.start]);
        edited.extend_from_slice(&bytes);
        copied = span.end;
    }
    edited.extend_from_slice(&body[copied..]);
    Ok(edited.into())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::Value;

    use super::*;
    use crate::body::outline::tests::{documents, pointers};

    fn set(pointer: &str, text: &str) -> Edit {
        Edit::SetJson((pointer.into(), text.into()))
    }

    fn splice(offset: u64, length: u64, text: &str) -> Edit {
        Edit::Splice((offset, length, text.into()))
    }

    /// The message after the edits, or the error's text.
    fn edited(message: &str, edits: Vec<Edit>) -> Result<String, String> {
        let response = Response { body: Some(message.to_owned().into()), ..Response::default() };
        match apply(edits, &response).map_err(|error| error.to_string())?.message {
            AdaptedMessage::Unchanged => Ok(message.to_owned()),
            AdaptedMessage::Replaced(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
            AdaptedMessage::Dropped => Ok("dropped".to_owned()),
        }
    }

    #[test]
    fn set_json_leaves_all_other_bytes_alone() {
        let message = r#"{ "z" : 1.0, "id" : 7 , "a":"\u0061" }"#;
        let expected = r#"{ "z" : 1.0, "id" : "x" , "a":"\u0061" }"#;
        assert_eq!(edited(message, vec![set("/id", r#""x""#)]).as_deref(), Ok(expected));
    }

    #[test]
    fn set_json_does_nothing_without_a_value_to_replace() {
        for message in [r#"{"method":"progress"}"#, "", "[DONE]"] {
            assert_eq!(edited(message, vec![set("/id", "1")]).as_deref(), Ok(message));
        }
    }

    #[test]
    fn offsets_refer_to_the_original() {
        let edits =
            vec![splice(4, 0, "!"), splice(1, 2, "-"), splice(1, 0, "x"), splice(1, 0, "y")];
        assert_eq!(edited("abcd", edits).as_deref(), Ok("axy-d!"));
        assert_eq!(edited("abcd", vec![splice(0, 1, ""), Edit::Drop]).as_deref(), Ok("dropped"));
    }

    #[test]
    fn an_invalid_edit_is_refused_with_its_rule() {
        let message = r#"{"a":{"b":1},"c":1,"c":2}"#;
        for (edits, rule) in [
            (vec![set("/a", "1"), set("/a/b", "2")], "overlap"),
            (vec![set("/a", "1"), set("/a", "1")], "overlap"),
            (vec![splice(0, 3, ""), splice(1, 0, "x")], "overlap"),
            (vec![splice(25, 1, "")], "the length of the message is 25"),
            (vec![splice(1, u64::MAX, "")], "the length of the message is 25"),
            (vec![set("a", "1")], "needs a JSON pointer"),
            (vec![set("/a", "1,\"x\":2")], "not JSON"),
            (vec![set("/c", "3")], "twice"),
            (vec![Edit::Drop; EDITS_MAX + 1], "10001 edits"),
            (vec![splice(0, 0, &"x".repeat(EDIT_BYTES_MAX + 1))], "1048577 bytes"),
        ] {
            let error = edited(message, edits).expect_err(rule);
            assert!(error.contains(rule), "{rule}: {error}");
        }
        assert!(apply(vec![splice(0, 0, "x")], &Response::default()).is_err(), "not buffered");
    }

    #[test]
    fn header_edits_give_all_headers() {
        let mut response = Response::default();
        for name in ["kept", "replaced", "replaced", "removed"] {
            response.headers.append(name, http::HeaderValue::from_static("old"));
        }
        assert_eq!(apply(vec![], &response), Ok(Adapted::default()));
        let edits = vec![
            Edit::SetHeader(("Replaced".into(), "new".into())),
            Edit::RemoveHeader("removed".into()),
        ];
        let headers = apply(edits, &response).expect("valid").headers.expect("edited");
        assert_eq!(headers.len(), 2);
        assert!(headers["kept"] == "old" && headers["replaced"] == "new", "{headers:?}");
    }

    #[test]
    fn every_id_of_a_large_batch_is_replaced() {
        let text = "x".repeat(4096);
        let batch = |first: usize| {
            let call = |id| format!(r#"{{"result":"{text}","id":{id}}}"#);
            format!("[{}]", (first..first + 1000).map(call).collect::<Vec<_>>().join(","))
        };
        let edit = |index: usize| set(&format!("/{index}/id"), &(index + 5000).to_string());
        assert!(edited(&batch(0), (0..1000).rev().map(edit).collect()) == Ok(batch(5000)));
    }

    proptest! {
        #[test]
        fn fuzz_set_json_changes_exactly_one_value(
            mut value in documents(),
            new in documents(),
            which in any::<prop::sample::Index>(),
        ) {
            let pointer = which.get(&pointers(&value)).clone();
            let text = edited(&format!("{value:#}"), vec![set(&pointer, &new.to_string())]);
            *value.pointer_mut(&pointer).expect("there") = new;
            prop_assert_eq!(serde_json::from_str::<Value>(&text.expect("valid")).ok(), Some(value));
        }

        #[test]
        fn fuzz_splices_apply_unless_they_overlap_or_leave_the_message(
            message in "[a-z]{6,12}",
            mut splices in proptest::collection::vec((0..10_usize, 0..4_usize, "[A-Z]{0,2}"), 0..4),
        ) {
            let edits = splices.iter().map(|(at, length, new)| splice(*at as u64, *length as u64, new));
            let result = edited(&message, edits.collect()).ok();
            let is_valid = splices.iter().enumerate().all(|(index, (at, length, _))| {
                let is_apart = |(other, span, _): &(usize, usize, String)| {
                    at + length <= *other || other + span <= *at
                };
                at + length <= message.len() && splices[..index].iter().all(is_apart)
            });
            splices.sort_by_key(|(at, length, _)| (*at, *length));
            let expected = is_valid.then(|| {
                splices.iter().rev().fold(message, |mut text, (at, length, new)| {
                    text.replace_range(*at..at + length, new);
                    text
                })
            });
            prop_assert_eq!(result, expected);
        }
    }
}
