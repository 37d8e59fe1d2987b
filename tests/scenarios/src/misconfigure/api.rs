//! The upstream of every recipe, which counts the executions of each write. It speaks HTTP/1 and HTTP/2 on
//! one port, so a policy that has lost its `protocol` still reaches it.

use std::collections::HashMap;
use std::convert::Infallible;
use std::net::SocketAddr;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The header by which the API tells writes apart. No recipe reads it. The response repeats it.
pub(crate) const WRITE: &str = "X-Counted-As";
/// With this header, the API refuses a request with that status, and executes nothing.
pub(super) const REFUSE: &str = "X-Refuse-With";
pub(crate) const GRPC: &str = "application/grpc";
const RECEIPT: &str = "Idempotency-Receipt";

type Runs = watch::Sender<HashMap<String, usize>>;

pub(crate) struct Api {
    pub(crate) address: SocketAddr,
    runs: Runs,
    task: JoinHandle<()>,
}

impl Api {
    pub(crate) async fn start() -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let (address, runs) = (listener.local_addr()?, Runs::default());
        Ok(Self { address, runs: runs.clone(), task: tokio::spawn(serve(listener, runs)) })
    }

    pub(crate) fn runs(&self, write: &str) -> usize {
        self.runs.borrow().get(write).copied().unwrap_or_default()
    }
}

impl Drop for Api {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn serve(listener: TcpListener, runs: Runs) {
    while let Ok((stream, _)) = listener.accept().await {
        let _ = stream.set_nodelay(true);
        let runs = runs.clone();
        let service = service_fn(move |request| execute(request, runs.clone()));
        tokio::spawn(async move {
            let server = auto::Builder::new(TokioExecutor::new());
            // The connection fails when its gateway is killed.
            let _ = server.serve_connection(TokioIo::new(stream), service).await;
        });
    }
}

/// Answers with a success in the protocol of the request.
async fn execute(
    request: Request<Incoming>,
    runs: Runs,
) -> Result<Response<BoxBody<Bytes, Infallible>>> {
    let (head, body) = request.into_parts();
    let body = body.collect().await?.to_bytes();
    let write = head.headers.get(WRITE).context("not a write of the trial")?.to_str()?;
    if let Some(status) = head.headers.get(REFUSE) {
        return Ok(Response::builder().status(status.as_bytes()).body(Full::default().boxed())?);
    }
    runs.send_modify(|runs| *runs.entry(write.to_owned()).or_default() += 1);
    let mut response = Response::builder().header(WRITE, write);
    // Confirmed but never looked up, so that only the gateway prevents a second execution.
    if let Some(receipt) = head.headers.get(RECEIPT) {
        response = response.header(RECEIPT, receipt);
    }
    if head
        .headers
        .get(CONTENT_TYPE)
        .is_some_and(|kind| kind.as_bytes().starts_with(GRPC.as_bytes()))
    {
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", HeaderValue::from_static("0"));
        let empty_message = Full::new(Bytes::from_static(&[0; 5]));
        let body = empty_message.with_trailers(std::future::ready(Some(Ok(trailers))));
        return Ok(response.header(CONTENT_TYPE, GRPC).body(body.boxed())?);
    }
    let call: Value = serde_json::from_slice(&body).unwrap_or_default();
    let json = if call.get("jsonrpc").is_some() {
        json!({ "jsonrpc": "2.0", "id": call["id"], "result": { "content": [] } })
    } else {
        json!({ "data": { "order": 1 } })
    };
    Ok(response
        .header(CONTENT_TYPE, "application/json")
        .body(Full::from(json.to_string()).boxed())?)
}
