//! Writes a request that `oncegate record` has captured as one line of JSON, with its secrets replaced by
//! placeholders. `oncegate plugin` reads this format.

use bytes::Bytes;
use http::header::CONTENT_ENCODING;
use http::{HeaderMap, HeaderName};
use oncegate_plugin_host::{Response, decompress};
use oncegate_policy::routes::ScopeSource;
use serde::Serialize;

use super::Capture;
use super::placeholders::Placeholders;
use super::redact::Redactor;
use crate::base::framing::is_compressed;

/// Writes the lines of one recording.
pub(crate) struct LineWriter {
    bodies: bool,
    placeholders: Placeholders,
}

#[derive(Serialize)]
struct RecordedLine {
    method: String,
    url: String,
    route: String,
    authority: String,
    headers: Vec<(String, String)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    body: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    body_is_placeholder: bool,
    #[serde(skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    path_params: std::collections::BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    principal: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    scope: Option<String>,
    #[serde(rename = "answer", skip_serializing_if = "Option::is_none")]
    response: Option<RecordedResponse>,
    #[serde(skip_serializing_if = "Option::is_none")]
    probe: Option<RecordedResponse>,
}

#[derive(Serialize)]
struct RecordedResponse {
    status: u16,
    headers: Vec<(String, String)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    body: Option<String>,
}

impl LineWriter {
    /// `bodies` says whether the lines include bodies. At most `kept_bytes_max` are used to remember placeholders.
    pub(crate) fn new(bodies: bool, kept_bytes_max: usize) -> Self {
        Self { bodies, placeholders: Placeholders::new(kept_bytes_max) }
    }

    /// The memory that it keeps between lines.
    pub(crate) fn kept_bytes(&self) -> usize {
        self.placeholders.bytes()
    }

    /// The most content that [`Self::line`] parses.
    pub(crate) fn content_bytes(&self, capture: &Capture) -> usize {
        let responses =
            [&capture.response, &capture.probe].into_iter().filter_map(|response| response.get());
        let heads = responses.map(|response| &response.headers).chain([&capture.request.headers]);
        let compressed = heads.filter(|headers| is_compressed(headers)).count();
        self.content_limit(capture).map_or(0, |limit| capture.bytes() + limit * compressed)
    }

    /// Where decompression stops. `None` if bodies are left out.
    fn content_limit(&self, capture: &Capture) -> Option<usize> {
        let guard = capture.route.guard.as_ref();
        self.bodies.then(|| guard.map_or(0, |guard| guard.max_body.max(guard.max_answer)))
    }

    /// One request as JSON, with a newline.
    pub(crate) fn line(&mut self, capture: &Capture) -> Bytes {
        let bodies = self.content_limit(capture);
        let Capture { generation, route, request, .. } = capture;
        let mut redactor =
            Redactor::of(generation, route, capture.key.get(), &mut self.placeholders);
        let (path, path_params) = redactor.path(&request.path, &request.path_params);
        let query = request.query.as_ref().map(|query| format!("?{}", redactor.query(query)));
        let Message { headers, body, body_is_placeholder } =
            message(&mut redactor, &request.headers, Some(&request.body), bodies);
        let mut record = |response: &Response| {
            let Message { headers, body, .. } =
                message(&mut redactor, &response.headers, response.body.as_ref(), bodies);
            RecordedResponse { status: response.status, headers, body }
        };
        let (response, probe) =
            (capture.response.get().map(&mut record), capture.probe.get().map(&mut record));
        let line = RecordedLine {
            method: request.method.clone(),
            url: path + &query.unwrap_or_default(),
            route: request.route.clone(),
            authority: request.authority.clone(),
            headers,
            body,
            body_is_placeholder,
            path_params: path_params.into_iter().collect(),
            principal: request.principal.as_ref().map(|who| redactor.principal(who)),
            key: redactor.key(),
            scope: scope(&mut redactor, capture),
            response,
            probe,
        };
        // Serialising strings and lists cannot fail.
        let mut text = serde_json::to_vec(&line).unwrap_or_default();
        text.push(b'\n');
        text.into()
    }
}

/// A redacted request or response.
struct Message {
    headers: Vec<(String, String)>,
    body: Option<String>,
    /// Whether the body was replaced as a whole.
    body_is_placeholder: bool,
}

/// Redacts headers and body. `bodies` is the limit for decompression; `None` omits the body.
fn message(
    redactor: &mut Redactor<'_>,
    headers: &HeaderMap,
    body: Option<&Bytes>,
    bodies: Option<usize>,
) -> Message {
    let mut headers = headers.clone();
    let Some((body, limit)) = body.filter(|body| !body.is_empty()).zip(bodies) else {
        return Message {
            headers: redactor.headers(&headers),
            body: None,
            body_is_placeholder: false,
        };
    };
    let unpacked = decompress(&headers, body, limit);
    if unpacked.is_some() {
        headers.remove(CONTENT_ENCODING);
    }

    let content = unpacked.as_deref().unwrap_or(body);
    let redacted = redactor.body(&headers, content);
    let body_is_placeholder = redacted.is_none();
    let text = redacted.unwrap_or_else(|| redactor.whole_body(content));
    Message { headers: redactor.headers(&headers), body: Some(text), body_is_placeholder }
}

/// The redacted scope that a plugin gets.
fn scope(redactor: &mut Redactor<'_>, capture: &Capture) -> Option<String> {
    match &capture.route.guard.as_ref()?.scope {
        scope @ ScopeSource::Header(name) if !scope.is_credential() => {
            let name: HeaderName = name.parse().ok()?;
            let value = capture.request.headers.get(&name)?.to_str().ok()?;
            Some(redactor.header(&name, value))
        }
        ScopeSource::Principal { .. } => {
            capture.request.principal.as_ref().map(|who| redactor.principal(who))
        }
        ScopeSource::Header(_) | ScopeSource::Cookie { .. } | ScopeSource::Shared => None,
    }
}
