//! The protocols that put messages into envelopes: how each writes a message and a status.

use std::io::{Read as _, Write as _};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use oncegate_test_support::live::{Call, LiveWorld, Reader, Version};
use oncegate_test_support::{Request, Response};
use serde_json::{Value, json};

pub(super) const OK: usize = 0;
pub(super) const UNKNOWN: usize = 2;
pub(super) const INVALID_ARGUMENT: usize = 3;
pub(super) const DEADLINE_EXCEEDED: usize = 4;
pub(super) const ALREADY_EXISTS: usize = 6;
pub(super) const RESOURCE_EXHAUSTED: usize = 8;
pub(super) const ABORTED: usize = 10;
pub(super) const UNIMPLEMENTED: usize = 12;
pub(super) const UNAVAILABLE: usize = 14;
pub(super) const UNAUTHENTICATED: usize = 16;

/// Connect's name of each status, by its number.
pub(super) const NAMES: [&str; 17] = [
    "ok",
    "canceled",
    "unknown",
    "invalid_argument",
    "deadline_exceeded",
    "not_found",
    "already_exists",
    "permission_denied",
    "resource_exhausted",
    "failed_precondition",
    "aborted",
    "out_of_range",
    "unimplemented",
    "internal",
    "unavailable",
    "data_loss",
    "unauthenticated",
];

pub(super) const PUSHBACK: &str = "grpc-retry-pushback-ms";

/// The flag of a compressed frame.
pub(super) const COMPRESSED: u8 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Grpc,
    Web,
    WebText,
    /// Connect's streaming form. Its unary form has no envelopes.
    Connect,
}

pub(super) const PROTOCOLS: [Protocol; 4] =
    [Protocol::Grpc, Protocol::Web, Protocol::WebText, Protocol::Connect];

impl Protocol {
    pub(super) fn media_type(self) -> &'static str {
        match self {
            Self::Grpc => "application/grpc",
            Self::Web => "application/grpc-web+proto",
            Self::WebText => "application/grpc-web-text",
            Self::Connect => "application/connect+proto",
        }
    }

    /// The version of HTTP that its usual clients speak.
    pub(super) fn version(self) -> Version {
        if self == Self::Grpc { Version::Http2 } else { Version::Http1 }
    }

    /// A call without a key.
    pub(super) fn keyless(self, route: &str) -> Request {
        let request = Request::post(&format!("/{route}")).header("Content-Type", self.media_type());
        let request = if self == Self::Grpc { request.header("TE", "trailers") } else { request };
        request.body(self.message(b"\x0a\x03pay"))
    }

    /// A call under a new key.
    pub(crate) fn request(self, world: &LiveWorld, route: &str) -> Request {
        self.keyless(route).key(world.new_key())
    }

    /// An envelope, as it goes over the wire.
    pub(super) fn frame(self, flags: u8, content: &[u8]) -> Vec<u8> {
        let frame = [&[flags], &(content.len() as u32).to_be_bytes()[..], content].concat();
        if self == Self::WebText { STANDARD.encode(frame).into_bytes() } else { frame }
    }

    pub(crate) fn message(self, content: &[u8]) -> Vec<u8> {
        self.frame(0, content)
    }

    /// The flags and the content of the frame that ends a response. gRPC has trailers instead.
    pub(super) fn ending(self, code: usize) -> (u8, Vec<u8>) {
        match (self, code) {
            (Self::Connect, OK) => (2, b"{}".to_vec()),
            (Self::Connect, _) => {
                let error = json!({ "error": { "code": NAMES[code], "message": "upstream" } });
                (2, error.to_string().into_bytes())
            }
            (Self::Grpc | Self::Web | Self::WebText, _) => {
                (0x80, format!("grpc-status: {code}\r\ngrpc-message: upstream\r\n").into_bytes())
            }
        }
    }

    pub(crate) fn end_frame(self, code: usize) -> Vec<u8> {
        let (flags, content) = self.ending(code);
        self.frame(flags, &content)
    }

    pub(crate) async fn head(self, call: &mut Call) {
        call.head(200, &[("content-type", self.media_type())]).await;
    }

    /// Ends a response whose head was sent.
    pub(crate) async fn end(self, mut call: Call, code: usize) {
        if self == Self::Grpc {
            let code = code.to_string();
            return call.end_with(&[("grpc-status", &code), ("grpc-message", "upstream")]).await;
        }
        call.send(self.end_frame(code)).await;
        call.end().await;
    }

    /// Executes a call, and passes its first message from the upstream to the client.
    pub(super) async fn begin(self, world: &LiveWorld, request: &Request) -> (Reader, Call) {
        let (mut reader, mut call) = world.execute(self.version(), request).await;
        self.head(&mut call).await;
        call.send(self.message(b"first")).await;
        reader.reads(self.message(b"first")).await;
        (reader, call)
    }

    /// The status and its message, as a client's library finds them. Panics if the response is malformed.
    #[track_caller]
    pub(crate) fn status(self, response: &Response) -> (usize, String) {
        assert_eq!(response.status, 200, "{response:?}");
        let family = |media_type: &'_ str| media_type.split('+').next().map(str::to_owned);
        assert_eq!(response.header("content-type").and_then(family), family(self.media_type()));
        let in_headers = [&response.headers, &response.trailers].into_iter().find_map(|headers| {
            let code = headers.one("grpc-status")?.parse().expect("a number");
            Some((code, headers.one("grpc-message").unwrap_or_default().to_owned()))
        });
        let last = self.frames(&response.body).pop();
        match (self, in_headers, last) {
            (Self::Connect, _, Some((2, content))) => {
                connect_error(&serde_json::from_slice::<Value>(&content).expect("JSON")["error"])
            }
            (Self::Web | Self::WebText, _, Some((0x80, content))) => {
                let text = String::from_utf8(content).expect("header lines");
                let field = |name| text.lines().find_map(|line| line.strip_prefix(name));
                let code = field("grpc-status:").expect("a status").trim().parse();
                (code.expect("a number"), field("grpc-message:").unwrap_or_default().trim().into())
            }
            (Self::Grpc, Some(status), _) | (Self::Web | Self::WebText, Some(status), None) => {
                status
            }
            _ => panic!("no status of {self:?}: {response:?}"),
        }
    }

    /// The flags and the uncompressed content of each frame.
    #[track_caller]
    pub(super) fn frames(self, body: &[u8]) -> Vec<(u8, Vec<u8>)> {
        let decode = |group| STANDARD.decode(group).expect("base64");
        let bytes: Vec<u8> = match self {
            Self::WebText => body.chunks(4).flat_map(decode).collect(),
            Self::Grpc | Self::Web | Self::Connect => body.to_vec(),
        };
        let (mut rest, mut frames) = (&bytes[..], Vec::new());
        while let [flags, a, b, c, d, tail @ ..] = rest {
            let length = u32::from_be_bytes([*a, *b, *c, *d]) as usize;
            let (packed, behind) = tail.split_at_checked(length).expect("a whole frame");
            let mut content = packed.to_vec();
            if flags & COMPRESSED != 0 {
                content.clear();
                GzDecoder::new(packed).read_to_end(&mut content).expect("gzip");
            }
            frames.push((flags & !COMPRESSED, content));
            rest = behind;
        }
        assert!(rest.is_empty(), "the body ends within a frame's prefix");
        frames
    }
}

/// The status and the message of Connect's error object. No object means OK.
#[track_caller]
pub(super) fn connect_error(error: &Value) -> (usize, String) {
    let name = if error.is_null() { Some("ok") } else { error["code"].as_str() };
    let code = NAMES.iter().position(|known| Some(*known) == name);
    let code = code.unwrap_or_else(|| panic!("not an error of Connect: {error}"));
    (code, error["message"].as_str().unwrap_or_default().to_owned())
}

/// A unary call of Connect, without a key.
pub(super) fn connect_unary(route: &str) -> Request {
    Request::post(&format!("/{route}")).header("Connect-Protocol-Version", "1").json("{}")
}

pub(super) fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).and_then(|()| encoder.finish()).expect("in memory")
}
