//! `effect MILLISECONDS`: the service that events are carried to. Each POST takes so long.
//!
//! It answers as a gateway does that has executed the request, and says on its first line where it listens.
//! `GET /N` is answered when N events have got through, with their number.

use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use http::{Method, Request, Response, header};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use tokio::sync::watch;

const RESPONSE: &str = r#"{"id":"ch_3NqJ1aLkdIwHu7ix0vTt4XyZ","status":"succeeded","amount":500}"#;

struct Service {
    takes: Duration,
    done: watch::Sender<u64>,
}

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let takes = std::env::args().nth(1).and_then(|number| number.parse().ok());
    let takes = Duration::from_millis(takes.context("usage: effect MILLISECONDS")?);
    let service = Arc::new(Service { takes, done: watch::Sender::new(0) });
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    println!("http://{}", listener.local_addr()?);
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        let service = Arc::clone(&service);
        let response = service_fn(move |request| {
            let service = Arc::clone(&service);
            async move { Ok::<_, Infallible>(service.respond(request).await) }
        });
        // How a connection ends is up to its client.
        let serve = http1::Builder::new().serve_connection(TokioIo::new(stream), response);
        tokio::spawn(async move { drop(serve.await) });
    }
}

impl Service {
    async fn respond(&self, request: Request<Incoming>) -> Response<Full<Bytes>> {
        if request.method() == Method::GET {
            let wanted = request.uri().path().trim_start_matches('/').parse().unwrap_or(0);
            let mut done = self.done.subscribe();
            // This service is a sender itself, so the channel stays open.
            let number = done.wait_for(|done| *done >= wanted).await.map_or(0, |done| *done);
            return Response::new(Full::from(number.to_string()));
        }
        // A body that breaks off is an event that comes again.
        let _ = request.into_body().collect().await;
        if !self.takes.is_zero() {
            tokio::time::sleep(self.takes).await;
        }
        self.done.send_modify(|done| *done += 1);
        let mut response = Response::new(Full::from(RESPONSE));
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, http::HeaderValue::from_static("application/json"));
        headers.insert("idempotency-status", http::HeaderValue::from_static("fresh"));
        response
    }
}
