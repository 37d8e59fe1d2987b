//! HTTP/2 clients with prior knowledge: one through hyper, and one that uploads before it reads.

use std::net::SocketAddr;

use bytes::Bytes;
use futures::future::poll_fn;
use h2::client::SendRequest;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::http1::{Framing, Headers, Request};
use crate::response::Response;
use crate::wait::patiently;

/// Sends one request on a new connection and reads the whole response.
///
/// Header names are sent in lower case, as HTTP/2 requires.
#[track_caller]
pub fn send(peer: SocketAddr, request: &Request) -> impl Future<Output = Response> {
    let what = format!("an HTTP/2 answer to {} {}", request.method(), request.target());
    patiently(&what, async move {
        let sent = async { over(peer, TcpStream::connect(peer).await?, request).await };
        sent.await.unwrap_or_else(|error| panic!("over HTTP/2: {error:#}"))
    })
}

/// Sends one request on an existing stream and reads the whole response.
pub async fn over<S>(peer: SocketAddr, stream: S, request: &Request) -> anyhow::Result<Response>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let io = TokioIo::new(stream);
    let (mut sender, connection) = http2::handshake(TokioExecutor::new(), io).await?;
    let driver = tokio::spawn(connection);
    let response = read(sender.send_request(build(peer, request)?).await?).await;
    driver.abort();
    response
}

/// Sends the whole body before it reads the response. With `Expect`, waits for `100 Continue`, and sends
/// no body if the final response comes instead. A reset stream is an error.
#[track_caller]
pub fn upload(
    peer: SocketAddr,
    request: &Request,
) -> impl Future<Output = anyhow::Result<Response>> {
    let what = format!("an HTTP/2 answer to {} {}", request.method(), request.target());
    patiently(&what, async move {
        let (sender, connection) = h2::client::handshake(TcpStream::connect(peer).await?).await?;
        let driver = tokio::spawn(connection);
        let response = upload_over(sender, build(peer, request)?, request.headers()).await;
        driver.abort();
        response
    })
}

async fn upload_over(
    sender: SendRequest<Bytes>,
    request: http::Request<Full<Bytes>>,
    headers: &Headers,
) -> anyhow::Result<Response> {
    let (mut head, body) = request.into_parts();
    let mut body = body.collect().await?.to_bytes();
    head.headers.insert("content-length", body.len().into());
    let head = http::Request::from_parts(head, ());
    let (mut response, mut upload) = sender.ready().await?.send_request(head, false)?;
    let mut informational = Vec::new();
    if headers.has("Expect")
        && let Some(said) = poll_fn(|cx| response.poll_informational(cx)).await
    {
        informational.push(said?.status().as_u16());
    }
    if !headers.has("Expect") || informational == [100] {
        while !body.is_empty() {
            upload.reserve_capacity(body.len());
            let room = poll_fn(|cx| upload.poll_capacity(cx)).await;
            let room = room.ok_or_else(|| anyhow::anyhow!("the stream was reset"))??;
            upload.send_data(body.split_to(room.min(body.len())), false)?;
        }
        upload.send_data(Bytes::new(), true)?;
    }
    while let Some(said) = poll_fn(|cx| response.poll_informational(cx)).await {
        informational.push(said?.status().as_u16());
    }
    let (head, mut stream) = response.await?.into_parts();
    let mut body = Vec::new();
    while let Some(data) = stream.data().await {
        let data = data?;
        stream.flow_control().release_capacity(data.len())?;
        body.extend_from_slice(&data);
    }
    let trailers = stream.trailers().await?.as_ref().map(lines).unwrap_or_default();
    let (status, headers) = (head.status.as_u16(), lines(&head.headers));
    Ok(Response { status, headers, body, trailers, framing: Framing::Frames, informational })
}

pub(crate) fn build(
    peer: SocketAddr,
    request: &Request,
) -> anyhow::Result<http::Request<Full<Bytes>>> {
    let mut message = http::Request::builder()
        .method(request.method())
        .uri(format!("http://{peer}{}", request.target()));
    for (name, value) in &request.headers().0 {
        message = message.header(name, value.as_slice());
    }
    Ok(message.body(Full::new(Bytes::copy_from_slice(request.content())))?)
}

async fn read(response: http::Response<hyper::body::Incoming>) -> anyhow::Result<Response> {
    let (head, body) = response.into_parts();
    let collected = body.collect().await?;
    let trailers = collected.trailers().map(lines).unwrap_or_default();
    Ok(Response {
        status: head.status.as_u16(),
        headers: lines(&head.headers),
        body: collected.to_bytes().to_vec(),
        trailers,
        framing: Framing::Frames,
        informational: Vec::new(),
    })
}

pub(crate) fn lines(map: &http::HeaderMap) -> Headers {
    let line = |(name, value): (&http::HeaderName, &http::HeaderValue)| {
        (name.as_str().to_owned(), value.as_bytes().to_vec())
    };
    Headers(map.iter().map(line).collect())
}
