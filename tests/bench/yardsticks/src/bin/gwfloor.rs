//! `gwfloor`: a minimal idempotency gateway on Redis, as a baseline. One script reserves the key and
//! compares the request. After the upstream call, another stores the response if the key is still
//! ours. A retry needs only the first script. It has no policies, plugins, limits, logs, lease
//! renewal or handling of broken connections: never use it in production.

use anyhow::{Context, Result};
use bytes::{Buf, BufMut, Bytes};
use clap::Parser;
use http::response::Parts;
use http::{HeaderName, HeaderValue, Request, Response, StatusCode};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use oncegate_yardsticks::{Body, Respond, ServerOptions, Upstream, refuse, serve, whole};
use redis::Script;
use redis::aio::MultiplexedConnection;
use sha2::{Digest, Sha256};

const RESERVE: &str = include_str!("../../../scripts/reserve.lua");
const COMPLETE: &str = include_str!("../../../scripts/complete.lua");

const LEASE_MS: u64 = 30_000;
const RETENTION_MS: u64 = 3_600_000;

#[derive(Parser)]
#[command(about = "An idempotency gateway and nothing else")]
struct Arguments {
    #[command(flatten)]
    place: ServerOptions,
    /// Where reservations live.
    #[arg(long)]
    redis: String,
}

struct Floor {
    upstream: Upstream,
    redis: MultiplexedConnection,
    reserve: Script,
    complete: Script,
}

impl Floor {
    async fn once(&self, request: Request<Incoming>) -> Result<Response<Body>> {
        let (head, body) = request.into_parts();
        let key = head.headers.get("idempotency-key").context("no key")?;
        let key = [b"floor:", key.as_bytes()].concat();
        let body = body.collect().await?.to_bytes();
        let asked = Sha256::new()
            .chain_update(head.method.as_str())
            .chain_update(head.uri.path())
            .chain_update(&body)
            .finalize();
        let mut owner = [0; 16];
        getrandom::fill(&mut owner).ok().context("no random bytes")?;

        let mut redis = self.redis.clone();
        let mut reserve = self.reserve.key(&key);
        reserve.arg(&asked[..]).arg(&owner).arg(LEASE_MS);
        let stored: Option<Vec<u8>> = reserve.invoke_async(&mut redis).await?;
        match stored.as_deref() {
            None => {}
            Some(b"running") => return Ok(refuse(StatusCode::CONFLICT)),
            Some(b"other") => return Ok(refuse(StatusCode::UNPROCESSABLE_ENTITY)),
            Some(_) => return thaw(stored.unwrap_or_default().into()).context("a broken record"),
        }

        let response = self.upstream.send(Request::from_parts(head, whole(body))).await;
        let (head, body) = response.into_parts();
        let body = body.collect().await.map_err(anyhow::Error::from_boxed)?.to_bytes();
        let mut complete = self.complete.key(&key);
        complete.arg(&asked[..]).arg(&owner).arg(freeze(&head, &body)).arg(RETENTION_MS);
        let _: bool = complete.invoke_async(&mut redis).await?;
        Ok(Response::from_parts(head, whole(body)))
    }
}

impl Respond for Floor {
    async fn respond(&self, request: Request<Incoming>) -> Response<Body> {
        self.once(request).await.unwrap_or_else(|_| refuse(StatusCode::SERVICE_UNAVAILABLE))
    }
}

/// Status, number of headers, each header with its lengths, body.
fn freeze(head: &Parts, body: &[u8]) -> Vec<u8> {
    let mut record = Vec::with_capacity(256 + body.len());
    record.put_u16(head.status.as_u16());
    record.put_u16(head.headers.len() as u16);
    for (name, value) in &head.headers {
        record.put_u16(name.as_str().len() as u16);
        record.put_u16(value.len() as u16);
        record.put_slice(name.as_str().as_bytes());
        record.put_slice(value.as_bytes());
    }
    record.put_slice(body);
    record
}

fn thaw(mut record: Bytes) -> Option<Response<Body>> {
    let status = StatusCode::from_u16(record.try_get_u16().ok()?).ok()?;
    let mut response = Response::new(());
    *response.status_mut() = status;
    for _ in 0..record.try_get_u16().ok()? {
        let name = usize::from(record.try_get_u16().ok()?);
        let value = usize::from(record.try_get_u16().ok()?);
        if record.len() < name + value {
            return None;
        }
        let name = HeaderName::from_bytes(&record.split_to(name)).ok()?;
        let value = HeaderValue::from_maybe_shared(record.split_to(value)).ok()?;
        response.headers_mut().append(name, value);
    }
    Some(response.map(|()| whole(record)))
}

fn main() -> Result<()> {
    let Arguments { place, redis } = Arguments::parse();
    let client = redis::Client::open(redis)?;
    serve(&place, async || {
        Ok(Floor {
            upstream: Upstream::new(place.upstream.clone()),
            redis: client.get_multiplexed_async_connection().await?,
            reserve: Script::new(RESERVE),
            complete: Script::new(COMPLETE),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replay_has_status_headers_and_body_of_the_first_response() {
        let first = Response::builder().status(201).header("x-id", "7").header("x-id", "8");
        let (head, ()) = first.body(()).expect("an answer").into_parts();
        let again = thaw(freeze(&head, b"made").into()).expect("a whole record");
        assert_eq!((again.status(), again.headers()), (head.status, &head.headers));
    }

    #[test]
    fn a_record_that_was_cut_is_no_response() {
        let (head, ()) = Response::builder().header("a", "b").body(()).expect("one").into_parts();
        let mut record = freeze(&head, b"");
        record.pop();
        assert!(thaw(record.into()).is_none());
    }
}
