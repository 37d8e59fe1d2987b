//! Reads the status of a gRPC, gRPC-Web or Connect call, and writes the gateway's own errors in these protocols.

use axum::body::Body;
use bytes::Bytes;
use futures::StreamExt;
use http::response::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, header};
use http_body_util::{BodyStream, StreamBody};
use hyper::body::Frame;
use oncegate_core::{Judgement, Meaning};
use oncegate_plugin_host::{GatewayRefusal, decompress};
use oncegate_policy::responses::{Evidence, RpcStatus, SettleTable};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde_json::{Value, json};

use crate::base::framing::envelope::{END_FRAME_MAX, EndFrame, Envelope, EnvelopeScanner};
use crate::base::framing::{Break, Framing};
use crate::base::headers;
use crate::base::json_text::JsonText;
use crate::base::outcome::Outcome;
use crate::base::problem::{Problem, Retry};

const STATUS: &str = "grpc-status";
const MESSAGE: &str = "grpc-message";
/// The pause before a retry, in milliseconds. A negative value forbids retries (gRFC A6).
const PUSHBACK: &str = "grpc-retry-pushback-ms";
pub(super) const DEADLINES: [&str; 2] = ["grpc-timeout", "connect-timeout-ms"];

/// The protocol of a remote procedure call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rpc {
    /// The messages are in envelopes, and the HTTP status is always 200.
    Enveloped(Envelope),
    /// The body is one message, and an error is JSON under an equivalent HTTP status.
    UnaryConnect,
}

impl Rpc {
    /// The protocol of a request, by its headers.
    pub(crate) fn of(headers: &HeaderMap) -> Option<Self> {
        let enveloped = Framing::of(headers).and_then(Framing::envelope).map(Self::Enveloped);
        let is_connect = || headers.keys().any(|name| name.as_str() == "connect-protocol-version");
        enveloped.or_else(|| is_connect().then_some(Self::UnaryConnect))
    }

    pub(super) fn envelope(self) -> Option<Envelope> {
        match self {
            Self::Enveloped(envelope) => Some(envelope),
            Self::UnaryConnect => None,
        }
    }

    /// The response for a problem. In gRPC it is one header block: a client that has received headers
    /// before the status does not retry.
    pub(super) fn refusal(self, problem: &Problem, described: &GatewayRefusal) -> Response<Bytes> {
        let failure = Failure::new(problem, described);
        let mut response = Response::new(Bytes::new());
        let media_type = match self {
            Self::UnaryConnect => {
                let status = StatusCode::from_u16(failure.status.http());
                *response.status_mut() = status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
                *response.body_mut() = failure.connect_error().to_string().into();
                "application/json"
            }
            Self::Enveloped(Envelope::Connect) => {
                *response.body_mut() = failure.end_frame(Envelope::Connect);
                "application/connect+proto"
            }
            Self::Enveloped(Envelope::Grpc) => "application/grpc",
            Self::Enveloped(Envelope::GrpcWeb) => "application/grpc-web+proto",
            Self::Enveloped(Envelope::GrpcWebText) => "application/grpc-web-text+proto",
        };
        if response.body().is_empty() {
            *response.headers_mut() = failure.trailers();
        }
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
        response
    }
}

/// A problem of the gateway as a status with a message.
struct Failure {
    status: RpcStatus,
    message: String,
    pushback: Option<i64>,
}

impl Failure {
    fn new(problem: &Problem, described: &GatewayRefusal) -> Self {
        let may_retry = described.retry == Retry::SameKey.as_str();
        let status = match (problem.outcome(), problem.status()) {
            (Outcome::Unknown, 504) => RpcStatus::DEADLINE_EXCEEDED,
            (Outcome::Unknown, _) => RpcStatus::UNKNOWN,
            (Outcome::Tombstone, _) => RpcStatus::ALREADY_EXISTS,
            (Outcome::Expired, _) => RpcStatus::FAILED_PRECONDITION,
            (Outcome::InProgress | Outcome::PassFailed, _) => RpcStatus::UNAVAILABLE,
            (Outcome::NoRoute, _) | (_, 501) => RpcStatus::UNIMPLEMENTED,
            (_, 401) => RpcStatus::UNAUTHENTICATED,
            (_, 403) => RpcStatus::PERMISSION_DENIED,
            (_, 413 | 429 | 431) => RpcStatus::RESOURCE_EXHAUSTED,
            (_, 500) => RpcStatus::INTERNAL,
            _ if may_retry => RpcStatus::UNAVAILABLE,
            _ => RpcStatus::INVALID_ARGUMENT,
        };
        // Where the gateway protects nothing, the client's own policy decides about retries.
        let pushback = match may_retry || problem.outcome() == Outcome::PassFailed {
            true => described.retry_after.map(|pause| pause.as_millis() as i64),
            false => Some(-1),
        };
        let GatewayRefusal { code, title, detail, .. } = described;
        Self { status, message: format!("{code}: {title}. {detail}"), pushback }
    }

    fn trailers(&self) -> HeaderMap {
        const ENCODED: &AsciiSet = &CONTROLS.add(b'%');
        let message = utf8_percent_encode(&self.message, ENCODED).to_string();
        let mut trailers = HeaderMap::new();
        trailers.insert(STATUS, u16::from(self.status.number()).into());
        trailers.extend(message.parse().ok().map(|text| (HeaderName::from_static(MESSAGE), text)));
        trailers
            .extend(self.pushback.map(|pause| (HeaderName::from_static(PUSHBACK), pause.into())));
        trailers
    }

    fn connect_error(&self) -> Value {
        json!({ "code": self.status.name().to_ascii_lowercase(), "message": self.message })
    }

    fn end_frame(&self, envelope: Envelope) -> Bytes {
        let line = |(name, value): (&HeaderName, &HeaderValue)| {
            [name.as_ref(), &b": "[..], value.as_bytes(), b"\r\n"].concat()
        };
        let content: Vec<u8> = match envelope {
            Envelope::Connect => json!({ "error": self.connect_error() }).to_string().into(),
            Envelope::Grpc | Envelope::GrpcWeb | Envelope::GrpcWebText => {
                self.trailers().iter().flat_map(line).collect()
            }
        };
        envelope.end_frame(&content)
    }
}

/// Ends a stream of envelopes with a status if its outcome becomes unknown, so that the client's library
/// can show why. Within a message that is not possible, and the stream is aborted as any other.
pub(crate) fn with_status_on_break(response: &HeaderMap, body: Body) -> Body {
    let Some(envelope) = Framing::of(response).and_then(Framing::envelope) else { return body };
    let mut scanner = Some(EnvelopeScanner::new(envelope));
    let frames = BodyStream::new(body).map(move |frame| match frame {
        Ok(frame) => {
            let data = frame.data_ref().map_or(&[][..], |data| data);
            scanner.take_if(|scanner| scanner.push(data).is_err());
            Ok(frame)
        }
        Err(error) => {
            let error = error.into_inner();
            let is_between = scanner.as_ref().is_some_and(EnvelopeScanner::is_between_envelopes);
            let (Some(Break::Unknown(reason)), true) = (error.downcast_ref(), is_between) else {
                return Err(error);
            };
            let problem = Problem::AttemptUnknown(*reason);
            let failure = Failure::new(&problem, &problem.for_protocol(None));
            if envelope != Envelope::Grpc {
                return Ok(Frame::data(failure.end_frame(envelope)));
            }
            let mut trailers = failure.trailers();
            trailers.insert(headers::STATUS, HeaderValue::from_static(Outcome::Unknown.as_str()));
            Ok(Frame::trailers(trailers))
        }
    });
    Body::new(StreamBody::new(frames))
}

/// How a call ended, according to the upstream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RpcEnding {
    status: RpcStatus,
    evidence: Evidence,
    pub(super) has_messages: bool,
}

impl RpcEnding {
    /// The ending of a call with envelopes. `None` if it has no valid status.
    pub(super) fn of_envelopes(
        head: &Parts,
        scanner: &EnvelopeScanner,
        trailers: Option<&HeaderMap>,
    ) -> Option<Self> {
        let has_messages = scanner.messages() > 0;
        let metadata = match (scanner.end_frame(), scanner.envelope) {
            _ if !scanner.is_between_envelopes() => return None,
            (Some(end), Envelope::Connect) => {
                let content = content_of(end, head)?;
                let end = JsonText::parse(&content).filter(|end| end.is_object())?;
                let error = end.member("error").filter(|error| !error.is_null());
                let status = error.map_or(Some(RpcStatus::OK), connect_status)?;
                return Some(Self { status, evidence: evidence(head, false), has_messages });
            }
            (None, Envelope::Connect) => return None,
            (Some(end), _) => &web_trailers(&content_of(end, head)?),
            (None, _) => trailers.or((!has_messages).then_some(&head.headers))?,
        };
        // Libraries differ in which of two header lines they use, so all lines must agree.
        let number = |name| {
            let first = metadata.get(name)?;
            let is_unanimous = metadata.get_all(name).iter().all(|line| line == first);
            first.to_str().ok()?.trim().parse::<u32>().ok().filter(|_| is_unanimous)
        };
        let status = RpcStatus::numbered(number(STATUS)?.try_into().ok()?)?;
        Some(Self { status, evidence: evidence(head, number(PUSHBACK).is_some()), has_messages })
    }

    /// The ending of a unary Connect call that failed. `None` if the body is not Connect's error.
    pub(super) fn of_unary_connect(head: &Parts, body: &[u8]) -> Option<Self> {
        let is_small_error = head.status.as_u16() >= 400 && body.len() <= END_FRAME_MAX;
        let error = is_small_error.then(|| JsonText::parse(body))??;
        // The HTTP status says the same, so the rules for a 503 are those of HTTP.
        let evidence = Evidence { may_be_timeout: false, ..evidence(head, false) };
        let status = connect_status(error).filter(|status| *status != RpcStatus::OK)?;
        Some(Self { status, evidence, has_messages: false })
    }

    pub(crate) fn is_ok(self) -> bool {
        self.status == RpcStatus::OK
    }

    /// The meaning of the status alone.
    pub(super) fn judge(self, table: &SettleTable) -> Judgement {
        table.judge_rpc(self.status, self.evidence)
    }

    /// The meaning that the route itself gives to the status.
    pub(crate) fn listed(self, table: &SettleTable) -> Option<Meaning> {
        oncegate_policy::responses::listed_rpc_status(table, self.status)
    }
}

/// What the response shows besides its status. `may_be_timeout` is always set, because libraries and proxies also
/// report UNAVAILABLE when a connection breaks during the work.
fn evidence(head: &Parts, has_pushback: bool) -> Evidence {
    let asks_for_retry = has_pushback || head.headers.contains_key(header::RETRY_AFTER);
    Evidence { asks_for_retry, may_be_timeout: true, ..Evidence::default() }
}

fn connect_status(error: JsonText<'_>) -> Option<RpcStatus> {
    RpcStatus::named(&error.member("code")?.string()?)
}

fn content_of(end: &EndFrame, head: &Parts) -> Option<Vec<u8>> {
    if !end.is_compressed {
        return Some(end.content.clone());
    }
    let names = ["grpc-encoding", "connect-content-encoding"];
    let coding = names.into_iter().find_map(|name| head.headers.get(name))?;
    let headers = HeaderMap::from_iter([(header::CONTENT_ENCODING, coding.clone())]);
    decompress(&headers, &end.content, END_FRAME_MAX)
}

/// The lines of a gRPC-Web end frame that matter here.
fn web_trailers(content: &[u8]) -> HeaderMap {
    let read = |line: &[u8]| {
        let (name, value) = std::str::from_utf8(line).ok()?.split_once(':')?;
        let name = [STATUS, PUSHBACK].into_iter().find(|known| name.eq_ignore_ascii_case(known))?;
        Some((HeaderName::from_static(name), value.trim().parse::<HeaderValue>().ok()?))
    };
    content.split(|byte| *byte == b'\n').filter_map(read).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use oncegate_core::UnknownReason;
    use proptest::prelude::*;

    use super::*;

    fn ending(envelope: Envelope, response: Response<Bytes>) -> Option<RpcEnding> {
        let (head, body) = response.into_parts();
        let mut scanner = EnvelopeScanner::new(envelope);
        scanner.push(&body).ok()?;
        RpcEnding::of_envelopes(&head, &scanner, None)
    }

    #[test]
    fn a_refusal_has_a_status_and_a_pushback_that_follow_the_advice_on_retries() {
        let running = Problem::InProgress { status: 429, retry_after: Duration::from_secs(2) };
        for (problem, status, pushback) in [
            (running, RpcStatus::UNAVAILABLE, Some(2000)),
            (Problem::StoreUnavailable, RpcStatus::UNAVAILABLE, Some(1000)),
            (Problem::KeyReused, RpcStatus::INVALID_ARGUMENT, Some(-1)),
            (Problem::OutcomeUnknown(UnknownReason::Drain), RpcStatus::UNKNOWN, Some(-1)),
            (Problem::AnswerNotKept(None), RpcStatus::ALREADY_EXISTS, Some(-1)),
            (Problem::UpstreamFailed { timeout: false }, RpcStatus::UNAVAILABLE, None),
        ] {
            let described = problem.for_protocol(None);
            let failure = Failure::new(&problem, &described);
            assert_eq!((failure.status, failure.pushback), (status, pushback), "{problem:?}");
            for envelope in [Envelope::Grpc, Envelope::GrpcWeb, Envelope::Connect] {
                let refusal = Rpc::Enveloped(envelope).refusal(&problem, &described);
                assert_eq!(ending(envelope, refusal).map(|ending| ending.status), Some(status));
            }
        }
    }

    proptest! {
        #[test]
        fn fuzz_any_message_stays_text_in_the_trailers(message in any::<String>()) {
            let failure = Failure { status: RpcStatus::INTERNAL, message, pushback: None };
            prop_assert!(failure.trailers()[MESSAGE].to_str().is_ok());
            let response = Response::new(failure.end_frame(Envelope::GrpcWebText));
            let found = ending(Envelope::GrpcWebText, response);
            prop_assert_eq!(found.map(|ending| ending.status), Some(RpcStatus::INTERNAL));
        }

        #[test]
        fn fuzz_an_end_frame_without_a_status_is_no_ending(
            content in r#"(grpc-status|:| |\r\n|17|x|\{"error":|\[|"code"|\PC){0,8}"#,
            envelope in prop::sample::select(vec![Envelope::GrpcWeb, Envelope::Connect]),
        ) {
            let found = ending(envelope, Response::new(envelope.end_frame(content.as_bytes())));
            let may_be_valid = content.contains("grpc-status:") || content.contains('}');
            prop_assert!(found.is_none() || may_be_valid);
        }
    }
}
