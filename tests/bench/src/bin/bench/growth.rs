//! Measures how the cost of a request scales. A slope is the exponent between two sizes: 1 is linear,
//! 0 is constant. The steepest slope between adjacent sizes counts, because a constant cost hides a
//! growing one at small sizes.

use std::fmt::Write as _;
use std::io::{BufRead, BufReader, Read, Write as _};
use std::net::SocketAddr;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use oncegate_test_support::findings::{Finding, Limit, Spread};

use crate::gateway::{self, Setup, sibling_program};
use crate::load::{Report, spawn_piped};
use crate::process::Process;
use crate::trials::Trial;
use crate::{baseline, nginx};

/// The slope of linear growth, plus measurement noise.
const LINEAR: f64 = 1.1;

/// Requests per second, where the rate must not grow with the measured size.
const RATE: u64 = 2_000;

/// Limits that are high enough for the largest sizes.
const LIMITS: &[(&str, &str)] = &[
    ("ONCEGATE_LISTENER__MAX_CONNECTIONS", "12000"),
    ("ONCEGATE_LISTENER__MAX_CONNECTIONS_PER_ADDRESS", "12000"),
    // All connect before the first one sends.
    ("ONCEGATE_LISTENER__FIRST_BYTE_TIMEOUT", "1m"),
    ("ONCEGATE_OVERLOAD__MAX_RUNNING", "12000"),
    ("ONCEGATE_OVERLOAD__MAX_WAITING", "12000"),
    // This measures cost, not latency, and a busy machine delays some calls out of thousands.
    ("ONCEGATE_PLUGIN_LIMITS__WALL_TIME", "10s"),
    ("ONCEGATE_STORE__TIMEOUT", "10s"),
];

/// Keep idle connections as long as `gwfloor` does. With the gateway's default they would close between
/// turns, and only the gateway would pay for reconnecting.
const UPSTREAM: &str = "max_requests = 12000\nkeepalive_timeout = \"90s\"\n";

/// One dimension that can grow.
struct Growth {
    of: &'static str,
    sizes: &'static [u64],
    /// More policies.
    policies: fn(u64) -> String,
    load: fn(u64) -> String,
}

const GROWTHS: &[Growth] = &[
    Growth {
        of: "size of the body",
        sizes: &[1 << 10, 16 << 10, 64 << 10, 256 << 10, 1 << 20],
        policies: |_| String::new(),
        load: |bytes| {
            let requests = 40_000_000 / (20_000 + bytes);
            format!("--keys fresh --body-bytes {bytes} --requests {requests}")
        },
    },
    Growth {
        of: "connections",
        sizes: &[1, 10, 100, 1_000, 10_000],
        policies: |_| String::new(),
        load: |count| format!("--path /open --rate {RATE} --requests {RATE} --connections {count}"),
    },
    Growth {
        of: "routes",
        sizes: &[1, 10, 100, 1_000, 10_000],
        policies: many_routes,
        load: |count| format!("--path /many/{count} --requests 10000"),
    },
    Growth {
        of: "plugins",
        sizes: &[1, 10, 50, 200],
        policies: many_plugins,
        load: |count| format!("--keys fresh --path /with/{count} --requests 5000"),
    },
];

/// More concurrent requests cause more CPU cache misses in every gateway, and the cheaper a gateway is,
/// the steeper its slope looks. So this is measured relative to `gwfloor`.
const UNDER_WAY: Growth = Growth {
    of: "requests under way",
    // Each takes two of the 20,000 descriptors that a process may have on many machines.
    sizes: &[1_000, 8_000],
    policies: |_| String::new(),
    load: |count| {
        let seconds = count as f64 / RATE as f64;
        // Send more requests than connections, so that connection setup does not dominate.
        let (connections, requests) = (count + count / 10 + 10, count + 4 * RATE);
        format!(
            "--keys fresh --path /slow?seconds={seconds} --rate {RATE} --requests {requests} \
             --connections {connections}"
        )
    },
};

/// Measures the slope of every dimension.
pub(crate) fn slopes(trial: &Trial<'_>) -> Result<Vec<Finding>> {
    let upstream = nginx::upstream(trial.scratch)?;
    let redis = oncegate_test_support::redis::RedisServer::start();
    let find = |growth: &Growth| -> Result<Finding> {
        let mut costs = Vec::new();
        for size in growth.sizes {
            let gateway = growth.gateway(*size, trial, upstream.address, &redis.url())?;
            let turn = |number| growth.turn_us(*size, &gateway, number);
            turn(0)?;
            let costs_us = (1..=trial.rounds.min(3)).map(turn).collect::<Result<_>>()?;
            costs.push((*size, Spread::of(costs_us).median));
        }
        let slope = steepest(&costs);
        let mut says = format!("slope of the CPU by {}; µs for one request", growth.of);
        for (size, cost_us) in costs {
            write!(says, ", {size}: {cost_us:.0}")?;
        }
        Ok(Finding::new("P8", says, Limit::AtMost(LINEAR), Spread::of(vec![slope])))
    };
    let failed = |why: anyhow::Error| Finding::failed("P8", &why);
    let mut found: Vec<Finding> =
        GROWTHS.iter().map(|growth| find(growth).unwrap_or_else(failed)).collect();
    let busy = |size: &u64| under_way(*size, trial, upstream.address, &redis.url());
    found.extend(UNDER_WAY.sizes.iter().map(|size| busy(size).unwrap_or_else(failed)));
    Ok(found)
}

/// The ratio to a minimal gateway. Both take turns.
fn under_way(size: u64, trial: &Trial<'_>, upstream: SocketAddr, redis: &str) -> Result<Finding> {
    let gateway = UNDER_WAY.gateway(size, trial, upstream, redis)?;
    // Each has an upstream of its own: one may not have descriptors for the connections of both.
    let scratch = trial.scratch.join("floor");
    let upstream = nginx::upstream(&scratch)?;
    let floor =
        baseline::start("floor", "gwfloor", &["--redis", redis], upstream.address, &scratch)?;
    let pair = |number| -> Result<(f64, f64)> {
        Ok((UNDER_WAY.turn_us(size, &gateway, number)?, UNDER_WAY.turn_us(size, &floor, number)?))
    };
    pair(0)?;
    let pairs: Vec<_> = (1..=trial.rounds.min(5)).map(pair).collect::<Result<_>>()?;
    let (ratio, [cost_us, least_us]) = Spread::of_pairs(&pairs);
    let says = format!(
        "{size} {}: CPU, to a minimal gateway: {cost_us:.0} and {least_us:.0} µs",
        UNDER_WAY.of
    );
    Ok(Finding::new("P8", says, Limit::AtMost(1.25), ratio))
}

/// The steepest slope between adjacent sizes.
fn steepest(costs: &[(u64, f64)]) -> f64 {
    let exponents = costs.windows(2).map(|pair| {
        let [(from, less), (to, more)] = [pair[0], pair[1]];
        (more / less).ln() / (to as f64 / from as f64).ln()
    });
    exponents.fold(f64::NEG_INFINITY, f64::max)
}

impl Growth {
    fn gateway(
        &self,
        size: u64,
        trial: &Trial<'_>,
        upstream: SocketAddr,
        redis: &str,
    ) -> Result<Process> {
        let setup = Setup {
            name: &self.name(size),
            store: redis,
            more: &(self.policies)(size),
            upstream_fields: UPSTREAM,
            environment: LIMITS,
            ..Setup::default()
        };
        gateway::start(&setup, upstream, trial.scratch)
    }

    /// Processor time for one request. Turn 0 warms up.
    fn turn_us(&self, size: u64, server: &Process, number: usize) -> Result<f64> {
        let label = format!("{}-{number}", self.name(size));
        cost_us(server, &label, &(self.load)(size)).with_context(|| format!("{size} {}", self.of))
    }

    fn name(&self, size: u64) -> String {
        format!("{}-{size}", self.of.replace(' ', "-"))
    }
}

/// The CPU time of one request, without connection setup.
fn cost_us(gateway: &Process, label: &str, load: &str) -> Result<f64> {
    let mut loadgen = spawn_piped(
        Command::new(sibling_program("loadgen")?)
            .arg(gateway.address.to_string())
            .args(["--on-command", "--seconds", "60", "--label", label])
            .args(load.split(' ')),
    )?;
    let mut output = BufReader::new(loadgen.stdout.take().context("a pipe")?);
    output.read_line(&mut String::new())?;
    let before = gateway.cpu();
    loadgen.stdin.take().context("a pipe")?.write_all(b"go\n")?;
    let mut report = String::new();
    output.read_to_string(&mut report)?;
    let used = gateway.cpu() - before;
    ensure!(loadgen.wait()?.success(), "loadgen failed");
    let report: Report = serde_json::from_str(&report)?;
    ensure!(report.bad([200; 2]) * 20 <= report.done, "refused: {:?}", report.statuses);
    Ok(used.as_secs_f64() * 1e6 / report.done as f64)
}

/// Routes that are passed through; the one asked for is the last.
fn many_routes(count: u64) -> String {
    let route = |number| {
        format!(
            "\n[[route]]\noperation = \"many-{number}\"\nmatch = {{ path = \"/many/{number}\" }}\n\
             upstream = \"service\"\n"
        )
    };
    (1..=count).map(route).collect()
}

/// Plugins, each with a route of its own; the one asked for is the last.
fn many_plugins(count: u64) -> String {
    let plugin = |number| {
        let name = format!("number-{number}");
        let route = gateway::guarded(&format!("with-{number}"), &format!("/with/{number}"), &name);
        // No two have the same settings.
        let bytes = 50 + number;
        format!(
            "\n[plugin.{name}]\ncomponent = \"builtin:header-key\"\n\
             config = {{ max_bytes = {bytes} }}\n{route}"
        )
    };
    (1..=count).map(plugin).collect()
}
