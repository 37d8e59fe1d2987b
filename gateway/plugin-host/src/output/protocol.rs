//! The input and output of a protocol plugin's exports, and their validation.
//!
//! A *protocol plugin* teaches the gateway a protocol on top of HTTP, such as JSON-RPC. `ProtocolExports` lists its
//! four exports. The output of `adapt` is validated in `edits`.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use oncegate_core::Meaning;

use crate::base::bindings::oncegate::plugin::{protocol_types as wire, types};
use crate::base::error::DeriveError;
use crate::output::decision::{accept_attributes, attributes_size, check_size, invalid_output};
use crate::output::response_headers::HeaderCheck;

/// The largest body of a refusal. It is large because the refusal of a batch repeats the error for each call.
const RESPONSE_BYTES_MAX: usize = 1024 * 1024;
/// The largest result of `remember`, which is stored with each response.
pub(crate) const REMEMBERED_BYTES_MAX: usize = 64 * 1024;

/// Which exports of the world `protocol` a plugin has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProtocolExports {
    /// `interpret` says what a message of the upstream means for the key.
    pub interpret: bool,
    /// `refuse` writes the gateway's refusals in the client's protocol.
    pub refuse: bool,
    /// `remember` extracts from the first request what `adapt` will need.
    pub remember: bool,
    /// `adapt` edits a replayed response so that it fits the retry.
    pub adapt: bool,
}

impl ProtocolExports {
    /// Whether the plugin is a protocol plugin.
    pub fn any(self) -> bool {
        self.interpret || self.refuse || self.remember || self.adapt
    }
}

/// What one message of the upstream means for the key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interpretation {
    /// May be [`Meaning::Release`] with any status.
    pub meaning: Meaning,
    /// Whether the stream is complete with this message.
    pub is_last: bool,
    /// Printable, for logs and traces.
    pub attributes: Vec<(String, String)>,
}

/// A refusal that the gateway is about to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GatewayRefusal {
    /// Its HTTP status.
    pub status: u16,
    /// Its stable code.
    pub code: String,
    /// Its title.
    pub title: String,
    /// What happened, and what the client can do.
    pub detail: String,
    /// The value of `Idempotency-Retry`.
    pub retry: String,
    /// How long the client should wait before a retry.
    pub retry_after: Option<Duration>,
}

/// The replay that a message belongs to. Not `Debug`, because it holds data of a request.
#[derive(Clone, Default)]
pub struct Replay {
    /// What `remember` returned for the first request.
    pub remembered: Bytes,
    /// Whether the retry has joined a running stream.
    pub is_live: bool,
}

/// A validated refusal. Unlike [`http::Response`], it can be compared.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct WrittenRefusal {
    status: StatusCode,
    headers: HeaderMap,
    body: Bytes,
}

impl Interpretation {
    /// Validates the result of `interpret`.
    pub(crate) fn accept(
        output: wire::Interpretation,
        bytes_max: usize,
    ) -> Result<Self, DeriveError> {
        let wire::Interpretation { meaning, last, attributes } = output;
        check_size(attributes_size(&attributes), bytes_max)?;
        let meaning = match meaning {
            types::Meaning::Store => Meaning::Store,
            types::Meaning::Release => Meaning::Release,
            types::Meaning::Unknown => Meaning::Unknown,
        };
        Ok(Self { meaning, is_last: last, attributes: accept_attributes(attributes) })
    }
}

impl WrittenRefusal {
    /// Validates the result of `refuse`.
    pub(crate) fn accept(output: wire::Response) -> Result<Self, DeriveError> {
        // No attribute has a meaning yet.
        let wire::Response { status, headers: lines, body, attributes: _ } = output;
        // A redirect would make the client send the refused request elsewhere.
        let is_allowed = matches!(status, 200..=299 | 400..=599);
        let Some(code) = StatusCode::from_u16(status).ok().filter(|_| is_allowed) else {
            let rule =
                format!("a response must have status 200 to 299 or 400 to 599, not {status}");
            return invalid_output(rule);
        };
        if matches!(status, 204 | 205) && !body.is_empty() {
            return invalid_output(format!("a response with status {status} must not have a body"));
        }
        check_size(body.len(), RESPONSE_BYTES_MAX)?;
        let mut headers = HeaderMap::new();
        let mut check = HeaderCheck::default();
        for (name, value) in &lines {
            let (name, value) = check.line(name, value)?;
            headers.append(name, value);
        }
        Ok(Self { status: code, headers, body: body.into() })
    }

    pub(crate) fn into_response(self) -> http::Response<Bytes> {
        let mut response = http::Response::new(self.body);
        *response.status_mut() = self.status;
        *response.headers_mut() = self.headers;
        response
    }
}

impl From<&GatewayRefusal> for wire::GatewayRefusal {
    fn from(refusal: &GatewayRefusal) -> Self {
        let GatewayRefusal { status, code, title, detail, retry, retry_after } = refusal.clone();
        let retry_after_ms =
            retry_after.map(|pause| u64::try_from(pause.as_millis()).unwrap_or(u64::MAX));
        Self { status, code, title, detail, retry, retry_after_ms, attributes: Vec::new() }
    }
}

impl From<&Replay> for wire::Replay {
    fn from(replay: &Replay) -> Self {
        let remembered = replay.remembered.to_vec();
        Self { remembered, live: replay.is_live, attributes: Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_accepted(status: u16, body_bytes: usize) -> bool {
        let body = vec![b'x'; body_bytes];
        WrittenRefusal::accept(wire::Response { status, headers: vec![], body, attributes: vec![] })
            .is_ok()
    }

    #[test]
    fn a_refusal_is_a_success_or_an_error() {
        for status in [200, 202, 400, 599] {
            assert!(is_accepted(status, 1), "{status}");
        }
        for status in [0, 101, 199, 302, 304, 307, 600, 1000] {
            assert!(!is_accepted(status, 0), "{status}");
        }
    }

    #[test]
    fn the_body_of_a_refusal_is_limited() {
        assert!(is_accepted(204, 0) && !is_accepted(204, 1) && !is_accepted(205, 1));
        assert!(is_accepted(200, RESPONSE_BYTES_MAX) && !is_accepted(200, RESPONSE_BYTES_MAX + 1));
    }
}
