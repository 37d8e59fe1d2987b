//! Interprets GraphQL responses in two cases: an error status whose body still has a result, and a request that
//! names a *persisted document* instead of sending its text.
//!
//! A server that does not know the document responds with an error, and the client repeats the request with the
//! text. That error must not be stored as the operation's response.
//!
//! If neither the request nor the policy says that the document is a mutation, it may be a query, and is
//! executed each time. Only an unknown outcome stays on record. So a client that sends the text after a
//! failure does not run a mutation twice.

use bytes::Bytes;
use http::header;
use http::response::Parts;
use oncegate_core::{Judgement, Meaning, Proof};
use oncegate_plugin_host::decompress;

use crate::base::json_text::JsonText;

/// A GraphQL server answers 400 if it did not start to execute the request.
const BAD_REQUEST: u16 = 400;

/// Some servers answer 408 after a timeout, while the work continues.
const REQUEST_TIMEOUT: u16 = 408;

/// What the key plugin knows about a persisted document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PersistedDocument {
    Mutation,
    /// A mutation or a query.
    Unknown,
}

impl PersistedDocument {
    /// Reads the attribute `persisted` of the plugin that found the key.
    pub(super) fn from_attributes(attributes: &[(String, String)]) -> Option<Self> {
        attributes.iter().find_map(|(name, value)| match (name.as_str(), value.as_str()) {
            ("persisted", "mutation") => Some(Self::Mutation),
            ("persisted", "unknown") => Some(Self::Unknown),
            _ => None,
        })
    }

    /// Reads the reason for which a plugin bypassed the request. The request can still get a key, from the client
    /// or from an earlier record, and then counts as a mutation. The text must match that in
    /// `plugins/built-in/crates/graphql`.
    pub(super) fn from_bypass(reason: &str) -> Option<Self> {
        reason.starts_with("a persisted document").then_some(Self::Mutation)
    }

    /// What a response means, if that differs from `by_status`.
    pub(super) fn judge(
        self,
        status: u16,
        body: Option<&Bytes>,
        by_status: Meaning,
    ) -> Option<Judgement> {
        let meaning = match (self, by_status) {
            _ if body.is_some_and(|body| is_not_run(status, body)) => Meaning::Release,
            (Self::Mutation, _) | (Self::Unknown, Meaning::Release) => by_status,
            (Self::Unknown, Meaning::Unknown) if status == REQUEST_TIMEOUT => Meaning::Unknown,
            // After these statuses a client sends the text, although something may have run.
            (Self::Unknown, _) if status >= 500 || status == BAD_REQUEST => Meaning::Unknown,
            (Self::Unknown, Meaning::Store | Meaning::Unknown) => Meaning::Release,
        };
        (meaning != by_status).then(|| Judgement::of(meaning, Proof::PersistedQuery))
    }
}

/// Whether [`has_result`] parses the body of a response with this head.
pub(crate) fn may_have_result(head: &Parts) -> bool {
    !head.status.is_success() && media_type(head).to_ascii_lowercase().contains("json")
}

/// Whether a failure has a GraphQL result in which a top-level field was resolved. Any field of a result
/// can set the HTTP status, so a 403 may follow a mutation that has run.
///
/// The response alone shows this, because the key of a GraphQL request may come from any plugin. An error
/// of a top-level field shows nothing: it is that operation's own refusal.
pub(super) fn has_result(head: &Parts, body: &[u8], limit: usize) -> bool {
    if !may_have_result(head) {
        return false;
    }
    let is_resolved = |result: JsonText<'_>| {
        let Some(data) = result.member("data") else { return false };
        let mut depth = None;
        let mut has_field = false;
        each_error(result, |error| {
            depth = depth.max(error.member("path").and_then(|path| path.items(|_, _| {})));
        });
        // Other APIs have `data` and `errors` too, but no paths.
        let is_graphql = depth.is_some() || media_type(head).contains("graphql");
        data.members(|name, value| has_field |= name != "__typename" && !value.is_null());
        // `depth` is the length of the longest error path. An error in a nested field shows that its top-level
        // field was resolved.
        depth > Some(1) || is_graphql && has_field
    };
    let decompressed = decompress(&head.headers, body, limit);
    let Some(response) = JsonText::parse(decompressed.as_deref().unwrap_or(body)) else {
        return false;
    };
    let mut is_resolved_in_batch = false;
    response.items(|_, result| is_resolved_in_batch = is_resolved_in_batch || is_resolved(result));
    is_resolved_in_batch || is_resolved(response)
}

fn each_error<'a>(result: JsonText<'a>, mut each: impl FnMut(JsonText<'a>)) {
    if let Some(errors) = result.member("errors") {
        errors.items(|_, error| each(error));
    }
}

fn media_type(head: &Parts) -> &str {
    let value = head.headers.get(header::CONTENT_TYPE);
    value.and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// Whether the server reports that it does not have the document. Apollo's client looks for the same
/// texts. A server without persisted documents answers 400 without `data`: it has executed nothing.
fn is_not_run(status: u16, body: &[u8]) -> bool {
    const MESSAGES: [&str; 2] = ["PersistedQueryNotFound", "PersistedQueryNotSupported"];
    const CODES: [&str; 2] = ["PERSISTED_QUERY_NOT_FOUND", "PERSISTED_QUERY_NOT_SUPPORTED"];
    let Some(response) = JsonText::parse(body) else { return status == BAD_REQUEST };
    let is_one_of = |value: Option<JsonText<'_>>, texts: [&str; 2]| {
        value.is_some_and(|value| texts.into_iter().any(|text| value.equals(&text.into())))
    };
    let mut is_unknown = false;
    each_error(response, |error| {
        let code = error.member("extensions").and_then(|extensions| extensions.member("code"));
        is_unknown |= is_one_of(error.member("message"), MESSAGES) || is_one_of(code, CODES);
    });
    match response.member("data") {
        None => is_unknown || status == BAD_REQUEST,
        Some(data) => is_unknown && data.is_null(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_resolved_top_level_field_shows_an_execution() {
        let nested = r#"{"errors":[{"path":["pay","cost"]}],"data":null}"#;
        let check = |media_type: &str, coding: &str, body: &[u8]| {
            let response = http::Response::builder().status(403).header("content-type", media_type);
            let response = response.header("content-encoding", coding).body(()).expect("a head");
            has_result(&response.into_parts().0, body, 1024)
        };
        for (body, expected) in [
            (nested, true),
            (&format!("[{{}},{nested}]"), true),
            (r#"{"errors":[{"path":["mail"]}],"data":{"pay":1,"mail":null}}"#, true),
            (r#"{"errors":[{"path":["pay"]}],"data":{"pay":null,"__typename":"M"}}"#, false),
            (r#"{"errors":[{"path":["pay"]}],"data":null}"#, false),
            (r#"{"errors":[{"path":["body","amount"]}]}"#, false),
            (r#"{"errors":[{"code":"slow-down"}],"data":{"wait":3}}"#, false),
        ] {
            assert_eq!(check("application/json", "identity", body.as_bytes()), expected, "{body}");
        }
        assert!(check("application/graphql-response+json", "identity", br#"{"data":{"pay":1}}"#));
        // One stored block of deflate.
        let length = nested.len() as u8;
        let deflated = [&[1, length, 0, !length, 0xff], nested.as_bytes()].concat();
        assert!(check("application/json", "deflate", &deflated));
    }

    #[test]
    fn a_response_without_the_document_frees_the_key() {
        use Meaning::{Release, Store, Unknown};
        let not_found = r#"{"errors":[{"message":"PersistedQueryNotFound"}]}"#;
        let by_code =
            r#"{"errors":[{"message":"no","extensions":{"code":"PERSISTED_QUERY_NOT_FOUND"}}]}"#;
        let unsupported = r#"{"errors":[{"message":"Must provide query string."}]}"#;
        let failed = r#"{"errors":[{"message":"no funds"}],"data":null}"#;
        let done = r#"{"data":{"pay":{"ok":true}}}"#;
        for (status, body, mutation, unknown) in [
            (200, not_found, Release, Release),
            (400, not_found, Release, Release),
            (404, by_code, Release, Release),
            (500, by_code, Release, Release),
            (400, unsupported, Release, Release),
            (400, "Bad Request", Release, Release),
            (200, unsupported, Store, Release),
            (400, failed, Store, Unknown),
            (200, failed, Store, Release),
            (200, done, Store, Release),
            (500, failed, Unknown, Unknown),
            (502, "", Unknown, Unknown),
            (503, "", Release, Release),
        ] {
            let by_table = oncegate_policy::responses::SettleTable::default().meaning(status);
            let check = |document: PersistedDocument, expected| {
                let found =
                    PersistedDocument::judge(document, status, Some(&Bytes::from(body)), by_table);
                let found = found.map_or(by_table, |judgement| judgement.meaning());
                assert_eq!(found, expected, "{document:?} {status} {body}");
            };
            check(PersistedDocument::Mutation, mutation);
            check(PersistedDocument::Unknown, unknown);
        }
        assert!(PersistedDocument::Mutation.judge(200, None, Store).is_none(), "an unread body");
        assert!(PersistedDocument::Unknown.judge(408, None, Unknown).is_none());
    }
}
