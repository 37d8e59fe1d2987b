//! Small requests beside large ones: a long computation for one client must not hold up the others.

use anyhow::{Result, ensure};
use oncegate_bench::{Finding, Limit, Spread};

use crate::gateway::{self, Setup};
use crate::load::Sending;
use crate::nginx;
use crate::trials::Trial;

const SMALL: &str = "--keys fresh --rate 500";
const SMALL_REQUESTS: f64 = 1_500.0;
/// One after the other, so that one is compared at any time.
const LARGE: &str = "--keys fresh --path /large --body-bytes 1000000 --many-values --connections 1";

/// The 99th percentile of small requests while 1 MB of JSON is compared, to that without it.
pub(crate) fn beside_large_json(trial: &Trial<'_>) -> Result<Vec<Finding>> {
    let upstream = nginx::upstream(trial.scratch)?;
    let redis =
        oncegate_test_redis::RedisServer::builder().config("appendfsync", "everysec").start();
    let more = &(gateway::guarded("import", "/large", "client-key")
        + "fingerprint = { mode = \"json\" }\n");
    let setup = Setup { name: "fairness", store: &redis.url(), more, ..Setup::default() };
    let gateway = &gateway::start(&setup, upstream.address, trial.scratch)?;
    let p99_us = |label: String| -> Result<f64> {
        let load =
            format!("{SMALL} --requests {:.0} --label {label}", SMALL_REQUESTS * trial.share);
        Ok(Sending::start(gateway, &load)?.answered(200)?.p99_us)
    };
    let mut pairs = Vec::new();
    for round in 0..trial.rounds {
        // Large requests are executed, and that of the round before has ended.
        Sending::start(gateway, &format!("{LARGE} --requests 3 --label first-{round}"))?
            .answered(200)?;
        let alone = p99_us(format!("alone-{round}"))?;
        let mut large = Sending::start(gateway, &format!("{LARGE} --label large-{round}"))?;
        let beside = p99_us(format!("beside-{round}"))?;
        ensure!(!large.has_ended()?, "the large requests ended before the small ones");
        pairs.push((beside, alone));
    }
    let (ratio, [beside, alone]) = Spread::of_pairs(&pairs);
    let says = format!(
        "500/s beside 1 MB of JSON: 99th percentile, to that without it: {beside:.0} and {alone:.0} µs"
    );
    Ok(vec![Finding::new("P12", says, Limit::AtMost(2.0), ratio)])
}
