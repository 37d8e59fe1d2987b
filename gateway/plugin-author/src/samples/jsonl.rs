//! Requests for `oncegate plugin run`, one JSON object a line.
//!
//! ```json
//! {"method": "POST", "url": "/v1/payments?x=1", "headers": [["Idempotency-Key", "\"k\""]],
//!  "body": "{\"amount\":5}", "route": "create-payment", "path_params": {"id": "17"},
//!  "principal": "ana", "authority": "api.example.com"}
//! ```
//!
//! Only `url` is required. `headers` may also be an object, and `body` any JSON value. A binary body is given as
//! `body_base64`. `answer` is the upstream's response, for the plugin's function `settle`. `probe` is the upstream's
//! response to a probe, for the function `judge`:
//!
//! ```json
//! {"url": "/v1/payments", "answer": {"status": 402, "headers": [], "body": "{}"},
//!  "probe": {"status": 404}, "key": "k", "scope": "caller"}
//! ```
//!
//! `key` is the key to probe if the plugin derives none. `scope` is the value of the scope header.
//!
//! For a protocol plugin, `answer` can have `messages` instead of a body. `retry` is the request that
//! gets the replay, and `refusal` is one for `refuse` to write:
//!
//! ```json
//! {"url": "/rpc", "answer": {"status": 200, "messages": ["{}"]}, "retry": {"body": "{}"},
//!  "refusal": {"status": 409, "code": "in-progress"}}
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue};
use oncegate_core::Key;
use oncegate_plugin_host::{GatewayRefusal, Request, Response};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

use crate::samples::expectation::Expectation;
use crate::samples::header_lines::HeaderLines;
use crate::samples::recorded::{RecordedRequest, UNNAMED_ROUTE};

const SEVERAL_LINES: &str = "this JSON continues on the next line, but each request must be on a single \
    line. `jq -c . FILE` prints a file in that form";

/// One line of the file. `expecting` is part of the error message for a line that is no object.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a request, as a JSON object")]
struct JsonRequest {
    #[serde(default)]
    method: Option<String>,
    url: String,
    #[serde(default)]
    headers: HeaderLines,
    #[serde(default)]
    body: Option<Box<RawValue>>,
    #[serde(default)]
    body_base64: Option<String>,
    /// Set by `oncegate record`.
    #[serde(default, rename = "body_is_placeholder")]
    _body_is_placeholder: bool,
    #[serde(default)]
    route: Option<String>,
    #[serde(default)]
    path_params: BTreeMap<String, String>,
    #[serde(default)]
    principal: Option<String>,
    #[serde(default)]
    authority: Option<String>,
    #[serde(rename = "answer", default)]
    response: Option<JsonResponse>,
    #[serde(default)]
    probe: Option<JsonResponse>,
    #[serde(default)]
    key: Option<String>,
    #[serde(default)]
    scope: Option<String>,
    #[serde(default)]
    retry: Option<JsonRetry>,
    #[serde(default)]
    refusal: Option<JsonRefusal>,
    #[serde(default)]
    name: Option<String>,
    #[serde(default)]
    expect: Option<Expectation>,
}

/// The field `retry`: what a retry has in place of the first request's headers or body.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with `headers` or `body`")]
struct JsonRetry {
    headers: Option<HeaderLines>,
    body: Option<Box<RawValue>>,
    body_base64: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with `status` and `code`")]
struct JsonRefusal {
    status: u16,
    code: String,
    title: Option<String>,
    detail: Option<String>,
    retry: Option<String>,
    retry_after_ms: Option<u64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a response, as a JSON object")]
struct JsonResponse {
    status: u16,
    #[serde(default)]
    headers: HeaderLines,
    #[serde(default)]
    body: Option<Box<RawValue>>,
    #[serde(default)]
    body_base64: Option<String>,
    #[serde(default)]
    messages: Option<Vec<String>>,
}

/// Parses every line. The error has a message with the line number for each invalid line.
pub(crate) fn read(text: &str) -> Result<Vec<RecordedRequest>, Vec<String>> {
    /// A file of another kind would give a message for each of its lines.
    const PROBLEMS_MAX: usize = 100;
    let mut requests = Vec::new();
    let mut problems = Vec::new();
    for (number, line) in text.lines().enumerate() {
        if line.trim().is_empty() {
            continue;
        }
        if problems.len() == PROBLEMS_MAX {
            problems.push(format!("line {} and later ones were not read", number + 1));
            break;
        }
        match read_line(line) {
            Ok(request) => requests.push(RecordedRequest { line: number + 1, ..request }),
            // Each further line of it would get a message of the parser.
            Err(_) if continues_on_next_line(text, number) => {
                problems.push(format!("line {}: {SEVERAL_LINES}", number + 1));
                break;
            }
            Err(rule) => problems.push(format!("line {}: {rule}", number + 1)),
        }
    }
    if problems.is_empty() {
        problems = wrong_references(&requests);
        problems.truncate(PROBLEMS_MAX);
    }
    match (problems.is_empty(), requests.is_empty()) {
        (false, _) => Err(problems),
        (true, true) => Err(vec!["holds no request: one JSON object per line".to_owned()]),
        (true, false) => Ok(requests),
    }
}

/// Whether the line with this index begins a JSON value that ends on a later line.
fn continues_on_next_line(text: &str, index: usize) -> bool {
    let start = text.split_inclusive('\n').take(index).map(str::len).sum();
    let rest = &text[start..];
    let mut values = serde_json::Deserializer::from_str(rest).into_iter::<IgnoredAny>();
    matches!(values.next(), Some(Ok(_))) && rest[..values.byte_offset()].contains('\n')
}

/// One message for each repeated `name`, and for each `same_as` or `different_from` that refers to no other line.
fn wrong_references(requests: &[RecordedRequest]) -> Vec<String> {
    let mut problems = Vec::new();
    let mut labels = BTreeSet::new();
    for recorded in requests {
        let line = recorded.line;
        if recorded.label.as_ref().is_some_and(|label| !labels.insert(label)) {
            problems.push(format!("line {line}: name: an earlier line has this name too"));
        }
        let Some(Expectation { same_as, different_from, .. }) = &recorded.expectation else {
            continue;
        };
        for (field, other) in [("same_as", same_as), ("different_from", different_from)] {
            if other.as_ref().is_some_and(|other| recorded.find(other, requests).is_none()) {
                problems.push(format!(
                    "line {line}: expect.{field}: no other request has this line number or name"
                ));
            }
        }
    }
    problems
}

/// The error names the field.
fn parse(line: &str) -> Result<JsonRequest, String> {
    let mut reader = serde_json::Deserializer::from_str(line);
    let parsed = serde_path_to_error::deserialize(&mut reader).map_err(|error| {
        let rule = error.inner().to_string();
        // That message has the name already.
        if rule.starts_with("unknown field") { rule } else { error.to_string() }
    })?;
    reader.end().map_err(|error| error.to_string())?;
    Ok(parsed)
}

fn read_line(line: &str) -> Result<RecordedRequest, String> {
    let parsed = parse(line).map_err(|error| error.replace(" at line 1 column ", " at column "))?;
    let has_host = parsed.authority.is_some();
    let (path, query) = match parsed.url.split_once('?') {
        Some((path, query)) => (path, Some(query.to_owned())),
        None => (parsed.url.as_str(), None),
    };
    if !path.starts_with('/') {
        return Err("url: must begin with `/`; the host goes into `authority`".to_owned());
    }
    let request = Request {
        method: parsed.method.unwrap_or_else(|| "POST".to_owned()),
        route: parsed.route.unwrap_or_else(|| UNNAMED_ROUTE.to_owned()),
        scheme: "https".to_owned(),
        authority: parsed.authority.unwrap_or_else(|| "api.example.com".to_owned()),
        path: path.to_owned(),
        path_params: parsed.path_params.into_iter().collect(),
        query,
        headers: headers(&parsed.headers)?,
        principal: parsed.principal,
        body: body(parsed.body, parsed.body_base64)?,
        ..Request::default()
    };
    if parsed.probe.as_ref().is_some_and(|probe| probe.messages.is_some()) {
        return Err("probe.messages: only `answer` can be a stream".to_owned());
    }
    let messages = parsed.response.as_ref().and_then(|response| response.messages.clone());
    Ok(RecordedRequest {
        messages: messages.map(|messages| messages.into_iter().map(Bytes::from).collect()),
        retry: parsed.retry.map(|fields| retry(&request, fields)).transpose()?,
        refusal: parsed.refusal.map(refusal),
        response: parsed.response.map(|fields| to_response("answer", fields)).transpose()?,
        probe: parsed.probe.map(|fields| to_response("probe", fields)).transpose()?,
        key: parsed
            .key
            .map(|key| Key::parse(&key))
            .transpose()
            .map_err(|error| format!("key: {error}"))?,
        scope: parsed.scope,
        has_host,
        label: parsed.name,
        expectation: parsed.expect,
        ..RecordedRequest::new(line, request)
    })
}

fn to_response(member: &str, parsed: JsonResponse) -> Result<Arc<Response>, String> {
    let JsonResponse { status, headers: lines, body: text, body_base64, messages } = parsed;
    let within = |rule: String| format!("{member}.{rule}");
    if !(200..=599).contains(&status) {
        return Err(within("status: must be 200 to 599".to_owned()));
    }
    if messages.is_some() && (text.is_some() || body_base64.is_some()) {
        return Err(within("messages: must not be set together with a body".to_owned()));
    }
    let headers = headers(&lines).map_err(within)?;
    let body = Some(body(text, body_base64).map_err(within)?);
    Ok(Arc::new(Response { status, headers, body, ..Response::default() }))
}

fn retry(first: &Request, parsed: JsonRetry) -> Result<Arc<Request>, String> {
    let within = |rule: String| format!("retry.{rule}");
    let mut retry = first.with_route(&first.route);
    if let Some(lines) = &parsed.headers {
        retry.headers = headers(lines).map_err(within)?;
    }
    if parsed.body.is_some() || parsed.body_base64.is_some() {
        retry.body = body(parsed.body, parsed.body_base64).map_err(within)?;
    }
    Ok(Arc::new(retry))
}

fn refusal(parsed: JsonRefusal) -> GatewayRefusal {
    let JsonRefusal { status, code, title, detail, retry, retry_after_ms } = parsed;
    GatewayRefusal {
        status,
        title: title.unwrap_or_else(|| code.clone()),
        detail: detail.unwrap_or_else(|| code.clone()),
        code,
        retry: retry.unwrap_or_else(|| "never".to_owned()),
        retry_after: retry_after_ms.map(Duration::from_millis),
    }
}

fn headers(HeaderLines(lines): &HeaderLines) -> Result<HeaderMap, String> {
    let mut headers = HeaderMap::new();
    for (name, value) in lines {
        let name: HeaderName =
            name.parse().map_err(|_| format!("headers: {name:?} is no header name"))?;
        let value = HeaderValue::from_bytes(value.as_bytes()).map_err(|_| {
            format!("headers: the value of {name} is not a valid HTTP header value")
        })?;
        headers.append(name, value);
    }
    Ok(headers)
}

/// A string is the body. Any other value is a JSON body, with its bytes as they were typed.
fn body(text: Option<Box<RawValue>>, encoded: Option<String>) -> Result<Bytes, String> {
    match (text, encoded) {
        (Some(_), Some(_)) => Err("body_base64: must not be set together with `body`".to_owned()),
        (Some(string), None) if string.get().starts_with('"') => {
            let text = serde_json::from_str::<String>(string.get());
            text.map(Bytes::from).map_err(|_| "body: must be valid Unicode text".to_owned())
        }
        (Some(value), None) => Ok(Bytes::copy_from_slice(value.get().as_bytes())),
        (None, Some(encoded)) => STANDARD
            .decode(encoded)
            .map(Bytes::from)
            .map_err(|_| "body_base64: must be base64 with padding".to_owned()),
        (None, None) => Ok(Bytes::new()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_a_request() {
        let text = "\n{\"url\":\"/a?b=c\",\"headers\":[[\"X-A\",\"1\"],[\"x-a\",\"2\"]],\
                    \"body_base64\":\"AAE=\",\"path_params\":{\"id\":\"7\"}}\n{\"url\":\"/\"}\n";
        let requests = read(text).unwrap_or_else(|problems| panic!("{problems:?}"));
        let [first, second] = &requests[..] else { panic!("{}", requests.len()) };
        let first = &first.request;
        let second = &second.request;
        assert_eq!((first.path.as_str(), first.query.as_deref()), ("/a", Some("b=c")));
        assert_eq!(first.headers.get_all("x-a").iter().count(), 2);
        assert_eq!(first.body.as_ref(), [0, 1]);
        assert_eq!(first.path_params, [("id".to_owned(), "7".to_owned())]);
        assert_eq!((second.method.as_str(), second.query.as_deref()), ("POST", None));
    }

    #[test]
    fn headers_may_be_an_object_and_a_body_keeps_its_bytes() {
        let line = r#"{"url":"/","headers":{"X-Name":"Zoé","X-A":"1","x-a":"2"},"body":{"b": 1.50,"a":9007199254740993}}"#;
        let requests = read(line).unwrap_or_else(|problems| panic!("{problems:?}"));
        let request = &requests[0].request;
        assert_eq!(request.headers["x-name"].as_bytes(), "Zoé".as_bytes());
        assert_eq!(Vec::from_iter(request.headers.get_all("x-a")), ["1", "2"]);
        assert_eq!(request.body, r#"{"b": 1.50,"a":9007199254740993}"#);
    }

    #[test]
    fn an_invalid_line_is_reported_with_its_number() {
        for (text, expected) in [
            ("", "holds no request"),
            ("{\"url\":\"/\"}\nnonsense", "line 2: "),
            ("\n{\n  \"url\": \"/\"\n}", "line 2: this JSON continues on the next line"),
            ("{\"url\":\"/\"\n{\"url\":\"/\"}", "line 1: EOF while parsing"),
            ("{\"url\":\"https://a/\"}", "line 1: url: must begin with `/`"),
            ("{\"url\":\"/\",\"headers\":[[\"a b\",\"\"]]}", "is no header name"),
            ("{\"url\":\"/\",\"headers\":[[\"a\",\"\\n\"]]}", "the value of a"),
            ("{\"url\":\"/\",\"body\":\"\",\"body_base64\":\"\"}", "must not be set together"),
            ("{\"url\":\"/\",\"body_base64\":\"?\"}", "must be base64"),
            ("{\"url\":\"/\",\"heders\":[]}", "unknown field"),
            (r#"{"url":"/","headers":{"X-A":1}}"#, "line 1: headers.X-A: invalid type"),
            (r#"{"url":"/","headers":"X-A: 1"}"#, "line 1: headers: invalid type"),
            (r#"{"url":"/"} {"url":"/"}"#, "trailing characters"),
            ("{\"url\":\"/\",\"answer\":{\"status\":99}}", "line 1: answer.status: must be"),
            (
                "{\"url\":\"/\",\"probe\":{\"status\":200,\"body_base64\":\"?\"}}",
                "probe.body_base64",
            ),
            (r#"{"url":"/","answer":{"status":200,"body":"","messages":[]}}"#, "answer.messages"),
            (r#"{"url":"/","probe":{"status":200,"messages":[]}}"#, "probe.messages"),
            (r#"{"url":"/","retry":{"body_base64":"?"}}"#, "retry.body_base64"),
            (r#"{"url":"/","refusal":{"status":409}}"#, "missing field `code`"),
        ] {
            let Err(problems) = read(text) else { panic!("{text:?} is read") };
            assert!(problems.join("; ").contains(expected), "{text:?}: {problems:?}");
        }
    }
}
