//! The memory that a body takes in its worst shape.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Result, ensure};
use oncegate_test_support::findings::{Finding, Limit, Spread};
use oncegate_test_support::redis::RedisServer;
use oncegate_test_support::shapes::{FORMS, JSON};

use crate::defaults::CALLER;
use crate::gateway::{self, Setup};
use crate::nginx;
use crate::process::Process;
use crate::trials::Trial;

/// `max_body` in the policy of `init`.
const BODY_BYTES: usize = 16 << 20;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(300);

/// The growth of a new gateway's memory by one body, as a ratio to its bytes.
pub(crate) fn peak_memory(trial: &Trial<'_>) -> Result<Vec<Finding>> {
    let (upstream, redis) = (nginx::upstream(trial.scratch)?, RedisServer::builder().start());
    let setup = Setup { name: "shapes", store: &redis.url(), ..Setup::default() };
    let (mut highest, mut worst) = (0.0, "");
    for (n, shape) in JSON.iter().chain(FORMS).enumerate() {
        let gateway = gateway::start(&setup, upstream.address, trial.scratch)?;
        post(&gateway, &format!("small-{n}"), shape.media_type, b"")?;
        // Forgets the peak of the start, when plugins were compiled.
        std::fs::write(format!("/proc/{}/clear_refs", gateway.pid()), "5")?;
        let idle = gateway.status_bytes("VmRSS")?;
        let body = shape.body((BODY_BYTES as f64 * trial.share) as usize);
        post(&gateway, &format!("large-{n}"), shape.media_type, &body)?;
        let ratio = gateway.status_bytes("VmHWM")?.saturating_sub(idle) as f64 / body.len() as f64;
        eprintln!("bench: {}: {ratio:.1}", shape.name);
        if ratio > highest {
            (highest, worst) = (ratio, shape.name);
        }
    }
    let says = format!("the worst body ({worst}): peak memory above idle, to its bytes");
    Ok(vec![Finding::new("P27", says, Limit::AtMost(8.0), Spread::of(vec![highest]))])
}

fn post(gateway: &Process, key: &str, media_type: &str, body: &[u8]) -> Result<()> {
    let mut stream = TcpStream::connect(gateway.address)?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    write!(
        stream,
        "POST /v1/orders HTTP/1.1\r\nHost: shop\r\n{CALLER}\r\nIdempotency-Key: {key}\r\n\
         Content-Type: {media_type}\r\nContent-Length: {}\r\n\r\n",
        body.len()
    )?;
    stream.write_all(body)?;
    let mut status = String::new();
    BufReader::new(stream).read_line(&mut status)?;
    // A form with too many fields is refused, but it has been read by then.
    let is_refused_form = media_type != "application/json" && status.starts_with("HTTP/1.1 413");
    ensure!(
        status.starts_with("HTTP/1.1 200") || is_refused_form,
        "expected 200, and got {status}"
    );
    Ok(())
}
