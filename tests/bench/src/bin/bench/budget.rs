//! The gateway's memory when many large responses end together, and Redis is slow.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use oncegate_test_support::findings::{Finding, Limit, Spread};
use oncegate_test_support::proxy::{FaultProxy, Network};

use crate::contenders::syncing;
use crate::gateway::{self, Setup};
use crate::load::LoadRun;
use crate::trials::Trial;
use crate::{nginx, responses};

const RESPONSES: f64 = 1_000.0;
const RESPONSE_BYTES: usize = 1_000_000;
const BUDGET_MIB: f64 = 256.0;
/// What the manual allows besides the budget: for the program, and for each operation with its client's
/// connection.
const PROGRAM_MIB: f64 = 96.0;
const OPERATION_MIB: f64 = (128.0 + 32.0) / 1024.0;

/// For each 64 KiB, so a connection to Redis carries about 30 MB a second.
const LATENCY: Duration = Duration::from_millis(1);
/// By this time all requests have reached the upstream.
const END_AFTER: Duration = Duration::from_secs(3);
const STORED_WITHIN: Duration = Duration::from_secs(120);

pub(crate) fn large_responses(trial: &Trial<'_>) -> Result<Vec<Finding>> {
    let (count, budget_mib) = ((RESPONSES * trial.share) as usize, BUDGET_MIB * trial.share);
    let upstream = nginx::upstream_of(&responses::order(RESPONSE_BYTES), trial.scratch)?;
    let redis = syncing("no");
    let network = Network { latency: LATENCY, ..Network::default() };
    let slow = FaultProxy::start_in_background_with(redis.address(), network);
    let budget = format!("{budget_mib:.0}MiB");
    let environment: &[_] = &[
        ("ONCEGATE_OVERLOAD__MEMORY", budget.as_str()),
        ("ONCEGATE_LISTENER__MAX_CONNECTIONS_PER_ADDRESS", "4096"),
    ];
    let start = |name, store: &str| {
        let setup = Setup { name, store, environment, ..Setup::default() };
        gateway::start(&setup, upstream.address, trial.scratch)
    };
    let gateway = start("budget", &format!("redis://{}", slow.address()))?;
    let end = (SystemTime::now() + END_AFTER).duration_since(UNIX_EPOCH)?.as_secs_f64();
    let load =
        format!("--keys fresh --requests {count} --seconds 120 --path /v1/orders?at={end:.3}");
    let report = LoadRun::start(&gateway, &format!("{load} --connections {count}"))?.report()?;
    ensure!(report.statuses.get(&200) == Some(&(count as u64)), "answered: {:?}", report.statuses);

    // Without the upstream, only a stored response gives 200. Some may still be on their way to Redis.
    let other = start("budget-replays", &redis.url())?;
    let deadline = Instant::now() + STORED_WITHIN;
    drop(upstream);
    while let Err(why) = LoadRun::start(&other, &format!("{load} --connections 8"))?.answered(200) {
        (Instant::now() < deadline).then_some(()).context(why).context("not all were stored")?;
    }

    // All retry at once. What does not fit is refused.
    let retries = LoadRun::start(&gateway, &format!("{load} --connections {count}"))?.report()?;
    ensure!(retries.bad([200, 503]) == 0, "retries: {:?}", retries.statuses);

    let peak_mib = gateway.status_bytes("VmHWM")? as f64 / 1_048_576.0;
    let allowed_mib = budget_mib + PROGRAM_MIB + count as f64 * OPERATION_MIB;
    let says = format!(
        "{count} answers of 1 MB that end together, slow Redis, memory {budget}, all stored: \
         peak memory, to the budget and its rest: {peak_mib:.0} and {allowed_mib:.0} MiB"
    );
    Ok(vec![Finding::new(
        "P18",
        says,
        Limit::AtMost(1.0),
        Spread::of(vec![peak_mib / allowed_mib]),
    )])
}
