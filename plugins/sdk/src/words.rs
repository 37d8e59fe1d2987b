//! Parses the names by which a plugin's configuration refers to *parts* of a request, such as `path` or
//! `header:X-Shop`. A key, a scope and a fingerprint are lists of parts. This module also says what a part
//! needs in the manifest, and whether the current request has it.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::{Config, Manifest, Part, body, lists, request};

/// The list of valid names, for error messages.
const WORDS: &str = "method, path, query, route, principal, media-type, body, body-json, \
    body-multipart, form, header:NAME, query:NAME, path-param:NAME, json:/POINTER, \
    json-set:/POINTER, json-list:/POINTER, form:NAME, \
    text:ANYTHING";

/// Parses one name, such as `method` or `header:X-Request-Id`. The error is for the operator.
pub fn parse(word: &str) -> Result<Part, String> {
    let part = match word {
        "method" => Part::Method,
        "path" => Part::Path,
        "query" => Part::Query,
        "route" => Part::Route,
        "principal" => Part::Principal,
        "media-type" => Part::MediaType,
        "body" => Part::BodyBytes,
        "body-json" => Part::BodyJson,
        "body-multipart" => Part::BodyMultipart,
        // The whole form, with no field left out.
        "form" => Part::FormWithout(Vec::new()),
        _ => return parse_named(word),
    };
    Ok(part)
}

fn parse_named(word: &str) -> Result<Part, String> {
    match word.split_once(':') {
        Some((_, "")) => Err(format!("a name must follow the colon in {word:?}")),
        Some(("header", name)) => Ok(Part::Header(name.to_ascii_lowercase())),
        Some(("query", name)) => Ok(Part::QueryParam(name.into())),
        Some(("path-param", name)) => Ok(Part::PathParam(name.into())),
        Some(("json", pointer)) if is_pointer(pointer) => Ok(Part::JsonPointer(pointer.into())),
        Some((kind @ ("json-set" | "json-list"), list)) if lists::at(list).is_some() => {
            Ok(Part::Other((kind.into(), list.into())))
        }
        Some(("json" | "json-set" | "json-list", _)) => Err(NOT_A_POINTER.into()),
        Some(("form", name)) => Ok(Part::FormField(name.into())),
        Some(("text", text)) => Ok(Part::Text(text.into())),
        _ => Err(format!("unknown part {word:?}; known: {WORDS}")),
    }
}

/// The error message for a string that is not a JSON pointer.
pub const NOT_A_POINTER: &str = "is not a JSON pointer: it must begin with /, and within a name, \
                                 ~ is written as ~0 and / as ~1";

/// Whether `text` is a JSON pointer (RFC 6901) to a value inside the document. The empty pointer is not
/// accepted, because the whole document is the part `body-json`.
pub fn is_pointer(text: &str) -> bool {
    // Every `~` must be followed by `0` or `1`.
    let escaped = |rest: &str| rest.starts_with(['0', '1']);
    text.starts_with('/') && text.split('~').skip(1).all(escaped)
}

/// Reads the list of part names in the field `name` of a configuration, and records any errors in
/// it.
pub fn list(config: &mut Config, name: &'static str) -> Vec<Part> {
    let words = config.texts(name).unwrap_or_default();
    let mut parts = Vec::with_capacity(words.len());
    for (index, word) in words.iter().enumerate() {
        match parse(word) {
            Ok(part) => parts.push(part),
            Err(message) => config.problem(&format!("/{name}/{index}"), &message),
        }
    }
    parts
}

/// What a client has to send so that none of these parts is missing, for
/// [`Manifest::asks_for`]. Parts that every request has are left out.
pub fn asked(parts: &[Part]) -> String {
    let phrases = parts.iter().filter_map(|part| match part {
        Part::Header(name) => Some(format!("the header {name}")),
        Part::QueryParam(name) => Some(format!("the query parameter {name}")),
        Part::JsonPointer(pointer) => Some(format!("{pointer} in the JSON body")),
        Part::FormField(name) => Some(format!("the form field {name}")),
        Part::Other(_) => lists::at_of(part).map(|at| match at.as_str() {
            "" => "a JSON list as the body".into(),
            at => format!("{at} in the JSON body"),
        }),
        Part::Text(_)
        | Part::Bytes(_)
        | Part::Method
        | Part::Route
        | Part::Path
        | Part::Query
        | Part::Principal
        | Part::PathParam(_)
        | Part::MediaType
        | Part::BodyBytes
        | Part::BodyJson
        | Part::JsonWithout(_)
        | Part::BodyMultipart
        | Part::FormWithout(_) => None,
    });
    phrases.collect::<Vec<_>>().join(" and ")
}

/// Declares in the manifest that the plugin reads the body or the authenticated caller, if one of these parts
/// does.
#[must_use]
pub fn needed<'a>(mut manifest: Manifest, parts: impl IntoIterator<Item = &'a Part>) -> Manifest {
    for part in parts {
        if reads_body(part) {
            manifest = manifest.reads_body();
        }
        if matches!(part, Part::Principal) {
            manifest = manifest.reads_principal();
        }
    }
    manifest
}

/// Whether the current request lacks a part that was asked for *by name*. Parts that every request
/// has, even if they are empty, are never absent.
pub fn is_absent(part: &Part) -> bool {
    match part {
        Part::Header(name) => request::header_values(name).is_empty(),
        Part::QueryParam(name) => request::query_param(name).is_empty(),
        Part::PathParam(name) => request::path_param(name).is_none(),
        Part::Principal => request::principal().is_none(),
        Part::JsonPointer(pointer) => is_nothing(pointer),
        Part::Other(_) => lists::at_of(part).is_some_and(|at| is_nothing(&at)),
        // A field that is too large to return still exists. After any other error, there is no form to read.
        Part::FormField(name) => match body::form_field(name) {
            Ok(values) => values.is_empty(),
            Err(body::BodyError::TooLarge) => false,
            Err(_) => true,
        },
        Part::Text(_)
        | Part::Bytes(_)
        | Part::Method
        | Part::Route
        | Part::Path
        | Part::Query
        | Part::MediaType
        | Part::BodyBytes
        | Part::BodyJson
        | Part::JsonWithout(_)
        | Part::BodyMultipart
        | Part::FormWithout(_) => false,
    }
}

/// Whether the body has no usable value at this pointer. That includes a body that is not JSON, and a value
/// with a repeated field.
fn is_nothing(pointer: &str) -> bool {
    match body::json(pointer) {
        // An id that is null identifies nothing.
        Ok(value) => value.is_none_or(|text| text == "null"),
        // The value is too large to return to the plugin, but it exists, and the gateway can hash it.
        Err(body::BodyError::TooLarge) => false,
        Err(_) => true,
    }
}

fn reads_body(part: &Part) -> bool {
    if lists::at_of(part).is_some() {
        return true;
    }
    matches!(
        part,
        Part::BodyBytes
            | Part::BodyJson
            | Part::BodyMultipart
            | Part::JsonPointer(_)
            | Part::JsonWithout(_)
            | Part::FormField(_)
            | Part::FormWithout(_)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_word_names_one_part() {
        let check = |word: &str, part: Part| assert_eq!(parse(word), Ok(part), "{word}");
        check("method", Part::Method);
        check("route", Part::Route);
        check("body", Part::BodyBytes);
        check("header:X-Request-Id", Part::Header("x-request-id".into()));
        check("query:a:b", Part::QueryParam("a:b".into()));
        check("path-param:id", Part::PathParam("id".into()));
        check("json:/a/b~1c", Part::JsonPointer("/a/b~1c".into()));
        check("json-set:/lines", lists::json_set("/lines", &[]));
        check(r#"json-list:["/lines","/sku"]"#, lists::json_list("/lines", &["/sku"]));
        check("form:amount", Part::FormField("amount".into()));
        check("text:a:b", Part::Text("a:b".into()));
    }

    #[test]
    fn what_a_client_has_to_send_is_named() {
        let parts: Vec<Part> = ["method", "header:X-Id", "json:/order/id", "path-param:id"]
            .iter()
            .map(|word| parse(word).expect("a part"))
            .collect();
        assert_eq!(asked(&parts), "the header x-id and /order/id in the JSON body");
        assert_eq!(asked(&[Part::Path]), "");
    }

    #[test]
    fn anything_else_is_an_error() {
        for word in [
            "",
            "Method",
            "header",
            "header:",
            "json:a",
            "json-set:a",
            "json:",
            "json:/~2",
            "body:x",
        ] {
            assert!(parse(word).is_err(), "{word:?}");
        }
    }
}
