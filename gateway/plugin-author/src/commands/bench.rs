//! `oncegate plugin bench`: measures a plugin's load time, call time and memory on this machine.
//!
//! Calls are timed in two ways: each on a *fresh* instance, which is the gateway's default, and all on one *reused*
//! instance.

use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::Args;
use oncegate_config::terminal::output;
use oncegate_plugin_host::{Plugin, Request};
use serde_json::json;

use crate::component::{PluginArgs, Purpose};
use crate::failure::Failure;
use crate::samples::recorded::RecordedRequest;
use crate::samples::requests::read_requests;

#[derive(Args)]
pub(crate) struct Bench {
    #[command(flatten)]
    plugin: PluginArgs,
    /// Requests to pass to the plugin in turn. The default is a request with a small JSON body.
    #[arg(long, value_name = "REQUESTS")]
    requests: Option<PathBuf>,
    /// How many calls to measure for each kind of call.
    #[arg(long, default_value_t = 2000)]
    calls: u32,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

impl Bench {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let mut recorded = match &self.requests {
            Some(path) => read_requests(path)?,
            None => vec![RecordedRequest::new("", small_request())],
        };
        let loader = self.plugin.loader(Purpose::Serve)?;
        loader.route(&mut recorded);
        let size = loader.source.bytes.len();
        let started = Instant::now();
        let fresh = loader.load(1).await?;
        let load = started.elapsed();
        let how = if loader.was_cached() { "compiled before" } else { "compile" };
        let reused = loader.load(u32::MAX).await?;
        let requests: Vec<Arc<Request>> =
            recorded.iter().map(|recorded| recorded.view(&fresh)).collect();

        let mut instantiate = Vec::new();
        let mut memory = 0;
        for n in 0..self.calls.clamp(1, 200) {
            if let Ok(cost) = fresh.cost(&requests[n as usize % requests.len()]).await {
                instantiate.push(cost.instantiate);
                memory = memory.max(cost.memory_bytes);
            }
        }
        instantiate.sort_unstable();
        let steps = match fresh.starts_configured() {
            true => "instantiate, derive",
            false => "instantiate, configure, derive",
        };
        let (fresh, failed) = calls(&fresh, &requests, self.calls).await;
        let (reused, _) = calls(&reused, &requests, self.calls).await;

        let mut out = output();
        if self.json {
            let micros = |time: Duration| (time.as_secs_f64() * 1e7).round() / 10.0;
            let report = json!({
                "size_bytes": size,
                "load_us": micros(load),
                "instantiate_us": micros(percentile(&instantiate, 50)),
                "fresh_us": micros(percentile(&fresh, 50)),
                "fresh_us_p99": micros(percentile(&fresh, 99)),
                "reused_us": micros(percentile(&reused, 50)),
                "memory_bytes": memory,
                "calls": fresh.len(),
                "failed": failed,
            });
            writeln!(out, "{report}")?;
            return Ok(());
        }
        writeln!(out, "size          {size} bytes")?;
        writeln!(out, "load          {load:.1?} ({how}, sample requests)")?;
        writeln!(out, "instantiate   {:.1?} median", percentile(&instantiate, 50))?;
        writeln!(out, "fresh call    {:.1?} median ({steps})", percentile(&fresh, 50))?;
        writeln!(out, "              {:.1?} at 99 %", percentile(&fresh, 99))?;
        writeln!(
            out,
            "reused call   {:.1?} median (derive alone, with `reuse`)",
            percentile(&reused, 50)
        )?;
        writeln!(out, "memory        {} KiB for one instance", memory / 1024)?;
        writeln!(out, "calls         {} ({failed} failed)", fresh.len())?;
        Ok(())
    }
}

/// The sorted durations of `count` calls, and how many of them failed.
async fn calls(plugin: &Plugin, requests: &[Arc<Request>], count: u32) -> (Vec<Duration>, u32) {
    let mut times = Vec::new();
    let mut failed = 0;
    for n in 0..count.max(1) {
        let started = Instant::now();
        failed += u32::from(
            plugin.decide_in_guest(&requests[n as usize % requests.len()]).await.is_err(),
        );
        times.push(started.elapsed());
    }
    times.sort_unstable();
    (times, failed)
}

fn percentile(sorted: &[Duration], percent: usize) -> Duration {
    sorted.get(sorted.len().saturating_sub(1) * percent / 100).copied().unwrap_or_default()
}

fn small_request() -> Request {
    Request {
        method: "POST".to_owned(),
        path: "/v1/payments".to_owned(),
        headers: [
            (http::header::CONTENT_TYPE, "application/json"),
            (http::HeaderName::from_static("idempotency-key"), "8e03978e-40d5-43dd-bc93"),
        ]
        .into_iter()
        .map(|(name, value)| (name, http::HeaderValue::from_static(value)))
        .collect(),
        body: Bytes::from_static(b"{\"amount\":1250,\"currency\":\"EUR\",\"id\":\"o-1\"}"),
        ..Request::default()
    }
}
