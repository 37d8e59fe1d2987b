//! A series: one contender under one load, measured in every round.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::Serialize;

use crate::contenders::{Contender, Contenders};
use crate::gateway::sibling_program;
use crate::load::{LoadRun, Report};

/// Requests for each connection before a turn is measured. Between its turns, a program may close idle
/// upstream connections and free buffers. In a turn of one second, it would pay too much for that.
const WARM_UP: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Load {
    /// Also tells loads apart.
    pub(crate) name: &'static str,
    pub(crate) path: &'static str,
    /// As `loadgen` calls them.
    pub(crate) keys: &'static str,
    pub(crate) requests: u64,
    pub(crate) connections: usize,
    /// Requests a second; otherwise as many as get responses.
    pub(crate) rate: Option<u32>,
    /// As `loadgen` calls it.
    pub(crate) body: &'static str,
    pub(crate) body_bytes: usize,
    /// What answers are expected, besides 200.
    pub(crate) also_expected: u16,
    /// The kind of client, as `loadgen` calls it, if each request has its own TLS connection.
    pub(crate) handshake: Option<&'static str>,
}

const LOAD: Load = Load {
    name: "",
    path: "/v1/orders",
    keys: "fresh",
    requests: 10_000,
    connections: 64,
    rate: None,
    body: "order",
    body_bytes: 1024,
    also_expected: 200,
    handshake: None,
};

/// A route without a guard.
pub(crate) const PASS: Load =
    Load { name: "pass", path: "/open", keys: "none", requests: 20_000, ..LOAD };
/// As [`PASS`], with a full TLS handshake for each request.
const HANDSHAKE: Load = Load { requests: 2_000, connections: 4, ..PASS };
pub(crate) const POST_QUANTUM_HANDSHAKE: Load =
    Load { name: "handshake, post-quantum", handshake: Some("post-quantum"), ..HANDSHAKE };
pub(crate) const CLASSIC_HANDSHAKE: Load =
    Load { name: "handshake, X25519", handshake: Some("classic"), ..HANDSHAKE };
/// Each request is executed and stored.
pub(crate) const FIRST: Load = Load { name: "first", ..LOAD };
/// As [`FIRST`], with enough clients to keep the processors busy while a store syncs its disk.
pub(crate) const FIRST_FULL: Load =
    Load { name: "first, full load", connections: 256, requests: 20_000, ..LOAD };
/// Each request was executed before.
pub(crate) const REPLAY: Load = Load { name: "replay", keys: "known", requests: 20_000, ..LOAD };

/// As [`FIRST`], with a built-in plugin that has to be asked.
pub(crate) const BY_PLUGIN: Load = Load { name: "first, by plugin", path: "/by-plugin", ..LOAD };
/// The same with a plugin that the gateway does not know.
pub(crate) const THIRD_PARTY: Load =
    Load { name: "first, own plugin", path: "/third-party", ..LOAD };

/// An upstream that takes 50 ms, and as many requests at a time as keep everybody busy.
pub(crate) const SLOW_FIRST: Load =
    Load { name: "first, slow", path: "/slow", requests: 5_000, connections: 512, ..LOAD };
/// Most meet an operation that is still running.
pub(crate) const CONTESTED: Load = Load {
    name: "409",
    path: "/slow",
    keys: "contested",
    requests: 15_000,
    also_expected: 409,
    ..LOAD
};
pub(crate) const LARGE_FIRST: Load =
    Load { name: "first, 256 KiB", requests: 1_500, body_bytes: 256 << 10, ..LOAD };
pub(crate) const MEDIUM_FIRST: Load =
    Load { name: "first, 16 KiB", requests: 5_000, body_bytes: 16 << 10, ..LOAD };

/// The same orders, compared by their bytes.
pub(crate) const RAW_FIRST: Load = Load { name: "first as bytes", body: "bytes", ..FIRST };
pub(crate) const MEDIUM_RAW: Load =
    Load { name: "first, 16 KiB as bytes", body: "bytes", ..MEDIUM_FIRST };
pub(crate) const LARGE_RAW: Load =
    Load { name: "first, 256 KiB as bytes", body: "bytes", ..LARGE_FIRST };

pub(crate) const FORM_FIRST: Load = Load { name: "first, form", body: "form", ..FIRST };

/// More rows for the table of P25.
pub(crate) const OTHER_BODIES: [Series; 2] = [
    Series(Contender::Gateway, FORM_FIRST),
    Series(
        Contender::GatewayHeavy,
        Load { name: "first, 256 KiB of chat", body: "chat", ..LARGE_FIRST },
    ),
];

/// Few enough requests that everybody is idle in between.
const CALM: Load = Load { requests: 750, rate: Some(500), ..LOAD };
pub(crate) const PASS_CALM: Load =
    Load { name: "pass, 500/s", path: "/open", keys: "none", ..CALM };
pub(crate) const FIRST_CALM: Load = Load { name: "first, 500/s", ..CALM };
pub(crate) const REPLAY_CALM: Load = Load { name: "replay, 500/s", keys: "known", ..CALM };

/// One contender under one load.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Series(pub(crate) Contender, pub(crate) Load);

/// One turn of a series.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Sample {
    pub(crate) contender: Contender,
    pub(crate) load: &'static str,
    pub(crate) round: usize,
    /// Processor time of the contender's processes for one request, and so on.
    pub(crate) cpu_us: f64,
    pub(crate) store_us: f64,
    pub(crate) upstream_us: f64,
    pub(crate) generator_us: f64,
    pub(crate) per_second: f64,
    pub(crate) p50_us: f64,
    pub(crate) p99_us: f64,
    pub(crate) p999_us: f64,
    pub(crate) done: u64,
    /// Requests without a response, or with one that was not expected.
    pub(crate) bad: u64,
    pub(crate) memory_bytes: u64,
    pub(crate) load_average: f64,
}

impl Series {
    /// One turn. `round` 0 loads the scripts and makes the keys that are known later.
    pub(crate) fn turn(&self, field: &Contenders, round: usize, share: f64) -> Result<Sample> {
        let Self(contender, load) = *self;
        let requests = ((load.requests as f64 * share * pace(contender)) as u64).max(500);
        let mut loadgen = command(field, contender, &load, requests, round)?;
        loadgen.args(["--warm-up", &(WARM_UP * load.connections).to_string()]);
        let sending = LoadRun::ready(loadgen)?;
        let before = field.clocks(contender)?;
        let report = sending.go()?.report().with_context(|| contender.name())?;
        let after = field.clocks(contender)?;
        ensure!(report.done > 0, "{} answered nothing", contender.name());
        let each = |time: Duration| time.as_secs_f64() * 1e6 / report.done as f64;
        Ok(Sample {
            contender,
            load: load.name,
            round,
            cpu_us: each(after.own - before.own),
            store_us: each(after.store.saturating_sub(before.store)),
            upstream_us: each(after.upstream - before.upstream),
            generator_us: report.cpu_us,
            per_second: report.per_second,
            p50_us: report.p50_us,
            p99_us: report.p99_us,
            p999_us: report.p999_us,
            done: report.done,
            bad: report.bad([200, load.also_expected]),
            memory_bytes: field.memory_bytes(contender)?,
            load_average: load_average(),
        })
    }
}

pub(crate) fn run_load(
    field: &Contenders,
    contender: Contender,
    load: &Load,
    requests: u64,
    round: usize,
) -> Result<Report> {
    LoadRun::spawn(command(field, contender, load, requests, round)?)?.report()
}

fn command(
    field: &Contenders,
    contender: Contender,
    load: &Load,
    requests: u64,
    round: usize,
) -> Result<Command> {
    let (address, authority) = field.place(contender)?;
    let mut command = Command::new(sibling_program("loadgen")?);
    command.arg(address.to_string());
    let path = if contender == Contender::IdempotentProxy { "/URL_SERVICE" } else { load.path };
    let numbers = [
        ("--requests", requests.to_string()),
        ("--connections", load.connections.to_string()),
        ("--body-bytes", load.body_bytes.to_string()),
        ("--body", load.body.to_owned()),
        ("--keys", load.keys.to_owned()),
        ("--path", path.to_owned()),
        ("--label", label(contender, load, round)),
    ];
    for (name, value) in numbers {
        command.args([name, &value]);
    }
    if let Some(rate) = load.rate {
        command.args(["--rate", &rate.to_string()]);
    }
    if let Some(handshake) = load.handshake {
        command.args(["--handshake", handshake]);
    }
    if contender == Contender::Redis {
        command.args(["--speech", "redis"]);
    }
    if let Some(authority) = authority {
        command.arg("--authority").arg(authority);
    }
    Ok(command)
}

/// The key prefix of a turn. Known keys are the same in every round. Others must be new, even among
/// contenders that share a store.
fn label(contender: Contender, load: &Load, round: usize) -> String {
    let round = if load.keys == "known" { 0 } else { round };
    let name: String = load.name.chars().filter(char::is_ascii_alphanumeric).collect();
    format!("{}-{name}-{round}", contender.name())
}

fn load_average() -> f64 {
    let text = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    text.split(' ').next().and_then(|minute| minute.parse().ok()).unwrap_or(0.0)
}

/// Slow contenders get fewer requests, so that every turn takes about a second.
fn pace(contender: Contender) -> f64 {
    if contender == Contender::Asgi {
        0.1
    } else if matches!(contender, Contender::Fastify | Contender::IdempotentProxy) {
        0.3
    } else {
        1.0
    }
}
