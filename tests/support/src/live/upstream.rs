//! An upstream for HTTP/1.1 and HTTP/2 that hands each call to the test.

use std::net::SocketAddr;

use bytes::Bytes;
use futures::future::poll_fn;
use h2::server::SendResponse;
use h2::{RecvStream, SendStream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, mpsc};
use tokio::task::JoinHandle;

use crate::http1::{Headers, Wire, chunk_of, chunked};
use crate::http2::lines;
use crate::wait::patiently;

/// The upstream. Every execution is a [`Call`]; one that the test has not taken fails it on drop.
pub struct LiveUpstream {
    address: SocketAddr,
    calls: Mutex<mpsc::UnboundedReceiver<Call>>,
    task: JoinHandle<()>,
}

/// One execution, whose response the test writes. Dropping it before its end breaks the response off.
pub struct Call {
    /// The headers of the request.
    pub headers: Headers,
    /// The body of the request, as far as it was read.
    pub body: Vec<u8>,
    transport: Transport,
}

enum Transport {
    Http1(TcpStream),
    Http2 { request: RecvStream, respond: SendResponse<Bytes>, body: Option<SendStream<Bytes>> },
}

impl LiveUpstream {
    /// Starts it. Both versions are served on one port.
    pub async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
        let address = listener.local_addr().expect("a bound socket has an address");
        let (sender, calls) = mpsc::unbounded_channel();
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, sender.clone()));
            }
        });
        Self { address, calls: Mutex::new(calls), task }
    }

    /// `http://127.0.0.1:PORT`.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Waits for the next call, without a timeout. Over HTTP/2 its body is not read yet. Cancel-safe.
    pub async fn next_call(&self) -> Call {
        self.calls.lock().await.recv().await.expect("the upstream accepts connections")
    }
}

impl Drop for LiveUpstream {
    fn drop(&mut self) {
        self.task.abort();
        if let (false, Ok(call)) = (std::thread::panicking(), self.calls.get_mut().try_recv()) {
            panic!("an execution that the test did not expect: {:?}", call.headers);
        }
    }
}

async fn serve(stream: TcpStream, calls: mpsc::UnboundedSender<Call>) -> anyhow::Result<()> {
    stream.set_nodelay(true)?;
    let mut start = [0; 3];
    stream.peek(&mut start).await?;
    if &start != b"PRI" {
        let mut wire = Wire::new(stream);
        let Some(head) = wire.head().await? else { return Ok(()) };
        let (body, _) = wire.body(head.framing()?, |_| ()).await?;
        let transport = Transport::Http1(wire.stream);
        let _ = calls.send(Call { headers: head.headers, body, transport });
        return Ok(());
    }
    let mut connection = h2::server::handshake(stream).await?;
    while let Some(accepted) = connection.accept().await {
        let (request, respond) = accepted?;
        let (head, request) = request.into_parts();
        let transport = Transport::Http2 { request, respond, body: None };
        let _ = calls.send(Call { headers: lines(&head.headers), body: Vec::new(), transport });
    }
    Ok(())
}

impl Call {
    /// Reads the request until its body has this length, or has ended.
    pub async fn receive(&mut self, length: usize) {
        let Transport::Http2 { request, .. } = &mut self.transport else { return };
        while self.body.len() < length {
            let Some(data) = patiently("the request's body", request.data()).await else { return };
            let data = data.expect("the request is not reset");
            let _ = request.flow_control().release_capacity(data.len());
            self.body.extend_from_slice(&data);
        }
    }

    /// Sends the head. Over HTTP/1.1 the body is chunked.
    pub async fn head(&mut self, status: u16, headers: &[(&str, &str)]) {
        match &mut self.transport {
            Transport::Http1(stream) => {
                let head = http1_head(status, headers, "Transfer-Encoding: chunked");
                stream.write_all(head.as_bytes()).await.expect("the gateway waits for the head");
            }
            Transport::Http2 { respond, body, .. } => {
                let sent = respond.send_response(response(status, headers), false);
                *body = Some(sent.expect("the gateway waits for the head"));
            }
        }
    }

    /// Sends a whole response with its length. Over HTTP/2, an empty one is a single header block.
    pub async fn respond(mut self, status: u16, headers: &[(&str, &str)], body: impl AsRef<[u8]>) {
        let (body, length) = (body.as_ref(), body.as_ref().len().to_string());
        match &mut self.transport {
            Transport::Http1(stream) => {
                let head = http1_head(status, headers, &format!("Content-Length: {length}"));
                let bytes = [head.as_bytes(), body].concat();
                stream.write_all(&bytes).await.expect("the gateway waits for the answer");
            }
            Transport::Http2 { respond, .. } if body.is_empty() => {
                let sent = respond.send_response(response(status, headers), true);
                sent.expect("the gateway waits for the answer");
            }
            Transport::Http2 { .. } => {
                self.head(status, &[headers, &[("content-length", &length)]].concat()).await;
                self.send(body).await;
                self.end().await;
            }
        }
    }

    /// Sends a piece of the body. It waits while the gateway does not read.
    pub async fn send(&mut self, piece: impl AsRef<[u8]>) {
        let is_sent = patiently("the gateway to read", self.try_send(piece.as_ref())).await;
        assert!(is_sent, "the gateway has cancelled the call");
    }

    /// As [`Call::send`], without a timeout. Returns `false` if the gateway has cancelled the call.
    pub async fn try_send(&mut self, piece: &[u8]) -> bool {
        let response = match &mut self.transport {
            Transport::Http1(stream) => return stream.write_all(&chunk_of(piece)).await.is_ok(),
            Transport::Http2 { body, .. } => body.as_mut().expect("the head was sent"),
        };
        let mut rest = Bytes::copy_from_slice(piece);
        while !rest.is_empty() {
            response.reserve_capacity(rest.len());
            if response.capacity() == 0 {
                let Some(Ok(_)) = poll_fn(|cx| response.poll_capacity(cx)).await else {
                    return false;
                };
            }
            let room = response.capacity().min(rest.len());
            if response.send_data(rest.split_to(room), false).is_err() {
                return false;
            }
        }
        true
    }

    /// Ends the response.
    pub async fn end(self) {
        self.end_with(&[]).await;
    }

    /// Ends the response with these trailers. The gateway may have left already: the test asserts what
    /// became of the key.
    pub async fn end_with(self, trailers: &[(&str, &str)]) {
        let trailers = response(200, trailers).into_parts().0.headers;
        match self.transport {
            Transport::Http1(mut stream) => {
                let _ = stream.write_all(&chunked(&[], 1, &lines(&trailers))).await;
            }
            Transport::Http2 { body, .. } => {
                let mut response = body.expect("the head was sent");
                let _ = match trailers.is_empty() {
                    true => response.send_data(Bytes::new(), true),
                    false => response.send_trailers(trailers),
                };
            }
        }
    }

    /// Waits until the gateway has closed the connection or reset the stream.
    pub async fn until_cancelled(self) {
        patiently("the gateway to cancel the call", async {
            match self.transport {
                Transport::Http1(mut stream) => drop(stream.read(&mut [0]).await),
                Transport::Http2 { body: Some(mut response), .. } => {
                    drop(poll_fn(|cx| response.poll_reset(cx)).await);
                }
                Transport::Http2 { mut respond, .. } => {
                    drop(poll_fn(|cx| respond.poll_reset(cx)).await);
                }
            }
        })
        .await;
    }
}

fn http1_head(status: u16, headers: &[(&str, &str)], framing: &str) -> String {
    let lines: String =
        headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
    format!("HTTP/1.1 {status} Scripted\r\nConnection: close\r\n{lines}{framing}\r\n\r\n")
}

fn response(status: u16, headers: &[(&str, &str)]) -> http::Response<()> {
    let builder = http::Response::builder().status(status);
    let builder = headers.iter().fold(builder, |all, (name, value)| all.header(*name, *value));
    builder.body(()).expect("a valid head")
}
