//! A client that reads a response piece by piece, and only when the test tells it to.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use h2::client::ResponseFuture;
use h2::{RecvStream, SendStream};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::Version;
use crate::http1::{Connection, Framing, Headers, Request};
use crate::http2::{build, lines};
use crate::response::Response;
use crate::wait::patiently;

/// How long [`Reader::stays_silent`] listens. A slow machine makes that check weaker, and never fails it.
const SILENCE: Duration = Duration::from_millis(150);

/// The flow-control window of a whole connection. A stream keeps the default of 64 KiB.
const CONNECTION_WINDOW: u32 = 16 << 20;

/// One request on a connection of its own. Dropping it closes the connection.
///
/// Over HTTP/2, the gateway can send only 64 KiB more than the test has read.
pub struct Reader {
    transport: Transport,
    /// The head, and the body so far.
    response: Option<Response>,
    /// How much of the body [`Reader::reads`] has checked.
    checked: usize,
}

enum Transport {
    Http1(Connection),
    Http2 {
        upload: SendStream<Bytes>,
        head: ResponseFuture,
        body: Option<RecvStream>,
        _connection: JoinSet<Result<(), h2::Error>>,
    },
}

impl Reader {
    /// Sends the whole request.
    pub async fn open(version: Version, peer: SocketAddr, request: &Request) -> Self {
        match version {
            Version::Http1 => {
                let mut connection = Connection::to(peer).await;
                connection.send(request).await.expect("the request is sent");
                Self { transport: Transport::Http1(connection), response: None, checked: 0 }
            }
            Version::Http2 => {
                let mut reader = Self::begin_upload(peer, request).await;
                reader.upload(request.content(), true);
                reader
            }
        }
    }

    /// Sends only the head of the request, over HTTP/2. [`Reader::upload`] sends its body.
    pub async fn begin_upload(peer: SocketAddr, request: &Request) -> Self {
        let stream = TcpStream::connect(peer).await.expect("the gateway listens");
        stream.set_nodelay(true).expect("a TCP socket");
        let mut builder = h2::client::Builder::new();
        let handshake = builder.initial_connection_window_size(CONNECTION_WINDOW).handshake(stream);
        let (sender, driver) = handshake.await.expect("the gateway speaks HTTP/2");
        let mut connection = JoinSet::new();
        connection.spawn(driver);
        let head = build(peer, request).expect("a valid request").map(|_| ());
        let mut sender = sender.ready().await.expect("a new connection takes a stream");
        let (head, upload) = sender.send_request(head, false).expect("the head is sent");
        let transport = Transport::Http2 { upload, head, body: None, _connection: connection };
        Self { transport, response: None, checked: 0 }
    }

    /// Sends a piece of the request's body. The gateway may have refused the request already.
    pub fn upload(&mut self, piece: &[u8], is_last: bool) {
        let Transport::Http2 { upload, .. } = &mut self.transport else { panic!("not HTTP/2") };
        let _ = upload.send_data(Bytes::copy_from_slice(piece), is_last);
    }

    /// Resets the HTTP/2 stream, and keeps the connection.
    pub fn reset(&mut self) {
        let Transport::Http2 { upload, .. } = &mut self.transport else { panic!("not HTTP/2") };
        upload.send_reset(h2::Reason::CANCEL);
    }

    /// Waits for the head. The result has the body as far as it was read.
    pub async fn head(&mut self) -> &Response {
        if self.response.is_none() {
            patiently("the head of the answer", self.advance()).await.expect("a head");
        }
        self.response.as_ref().expect("the head was read")
    }

    /// Asserts that these bytes come next, and waits for them.
    pub async fn reads(&mut self, expected: impl AsRef<[u8]>) {
        let (expected, from) = (expected.as_ref(), self.checked);
        let what = format!("the client to read {:?}", excerpt(expected));
        while self.head().await.body.len() < from + expected.len() {
            let more = patiently(&what, self.advance()).await;
            assert!(matches!(more, Ok(true)), "{more:?}, waiting for {what}: {}", self.summary());
        }
        self.checked += expected.len();
        let found = &self.head().await.body[from..from + expected.len()];
        assert!(found == expected, "read {:?}, and not {:?}", excerpt(found), excerpt(expected));
    }

    /// Waits until the body contains this text, and returns the body so far.
    pub async fn reads_until(&mut self, text: &str) -> String {
        while !self.head().await.text().contains(text) {
            let more = patiently(&format!("the client to read {text:?}"), self.advance()).await;
            assert!(matches!(more, Ok(true)), "{more:?} before {text:?}: {}", self.summary());
        }
        self.checked = self.head().await.body.len();
        self.head().await.text()
    }

    /// Asserts that nothing more arrives for a moment: no head, no piece and no end.
    pub async fn stays_silent(&mut self) {
        let more = tokio::time::timeout(SILENCE, self.advance()).await;
        let length = self.response.as_ref().map_or(0, |response| response.body.len());
        assert!(more.is_err() && length == self.checked, "{more:?}: {}", self.summary());
    }

    /// Reads to the end, and asserts that the response is complete.
    pub async fn finish(mut self) -> Response {
        let end = self.read_to_end().await;
        assert!(end.is_ok(), "the answer was broken off ({end:?}): {}", self.summary());
        self.response.expect("an answer has a head")
    }

    /// Reads to the end, and asserts that the response was broken off after its head.
    pub async fn broken(mut self) -> Response {
        self.head().await;
        let end = self.read_to_end().await;
        assert!(end.is_err(), "the answer looks complete: {}", self.summary());
        self.response.expect("the head was read")
    }

    /// Reads to the end. Fails if the response was broken off.
    pub async fn try_finish(mut self) -> anyhow::Result<Response> {
        self.read_to_end().await?;
        Ok(self.response.expect("an answer has a head"))
    }

    async fn read_to_end(&mut self) -> anyhow::Result<()> {
        while patiently("the end of the answer", self.advance()).await? {}
        Ok(())
    }

    /// Reads the head, or the next piece. Returns `false` at the end of a complete response.
    async fn advance(&mut self) -> anyhow::Result<bool> {
        match (&mut self.transport, &mut self.response) {
            (Transport::Http1(connection), None) => {
                self.response = Some(connection.response_head("POST").await?);
            }
            (Transport::Http1(connection), Some(response)) => match response.framing {
                Framing::Chunked => match connection.wire.chunk().await? {
                    Some(chunk) => response.body.extend(chunk),
                    None => {
                        response.trailers = connection.wire.trailers().await?;
                        return Ok(false);
                    }
                },
                Framing::Length(length) if response.body.len() < length => {
                    let piece = connection.wire.some().await?;
                    anyhow::ensure!(!piece.is_empty(), "the connection was closed");
                    response.body.extend(piece);
                }
                Framing::Length(_) | Framing::Empty => return Ok(false),
                Framing::Close | Framing::Frames => panic!("a break would look like the end"),
            },
            (Transport::Http2 { head, body, .. }, None) => {
                let (head, stream) = head.await?.into_parts();
                *body = Some(stream);
                self.response = Some(Response {
                    status: head.status.as_u16(),
                    headers: lines(&head.headers),
                    body: Vec::new(),
                    trailers: Headers::default(),
                    framing: Framing::Frames,
                    informational: Vec::new(),
                });
            }
            (Transport::Http2 { body, .. }, Some(response)) => {
                let body = body.as_mut().expect("the head was read");
                let Some(data) = body.data().await.transpose()? else {
                    response.trailers =
                        body.trailers().await?.as_ref().map(lines).unwrap_or_default();
                    return Ok(false);
                };
                let _ = body.flow_control().release_capacity(data.len());
                response.body.extend_from_slice(&data);
            }
        }
        Ok(true)
    }

    fn summary(&self) -> String {
        self.response.as_ref().map_or("no head".to_owned(), |response| {
            let (status, outcome, length) =
                (response.status, response.outcome(), response.body.len());
            format!("{status} {outcome:?}, {length} bytes: {:?}", excerpt(&response.body))
        })
    }
}

fn excerpt(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(400)]).into_owned()
}
