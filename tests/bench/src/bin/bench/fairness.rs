//! Small requests beside large ones: a long computation for one client must not hold up the others.

use anyhow::{Result, ensure};
use oncegate_test_support::findings::{Finding, Limit, Spread};

use crate::gateway::{self, Setup};
use crate::load::LoadRun;
use crate::trials::Trial;
use crate::{baseline, nginx};

const SMALL: &str = "--keys fresh --rate 500";
const SMALL_REQUESTS: f64 = 1_500.0;
/// One after the other, so that one is compared at any time.
const LARGE: &str = "--keys fresh --path /large --body-bytes 1000000 --connections 1";
/// The policy for them, without the address of their upstream.
const IMPORTS: &str = r#"
[[route]]
operation = "import"
match = { methods = ["POST"], path = "/large" }
upstream = "imports"
key = ["client-key"]

[upstream.imports]
"#;

/// The ratio of the 99th percentile of small requests with and without concurrent comparisons of 1
/// MB of JSON.
pub(crate) fn beside_large_json(trial: &Trial<'_>) -> Result<Vec<Finding>> {
    let (ratio, [beside, alone]) = Spread::of_pairs(&percentiles(trial, LargeTarget::Gateway)?);
    let says = format!(
        "500/s beside 1 MB of JSON: 99th percentile, to that without it: {beside:.0} and {alone:.0} µs"
    );
    Ok(vec![Finding::new("P12", says, Limit::AtMost(2.0), ratio)])
}

/// The baseline that no gateway can beat: the large requests go through a plain proxy instead.
pub(crate) fn beside_a_proxy(trial: &Trial<'_>) -> Result<Vec<Finding>> {
    let (ratio, [beside, alone]) = Spread::of_pairs(&percentiles(trial, LargeTarget::Proxy)?);
    let says = format!(
        "500/s while a minimal proxy passes the large JSON on: 99th percentile, to that without it: \
         {beside:.0} and {alone:.0} µs"
    );
    Ok(vec![Finding::new("F12", says, Limit::AtMost(2.0), ratio)])
}

/// Where the large requests are sent.
#[derive(Clone, Copy)]
enum LargeTarget {
    Gateway,
    Proxy,
}

/// For each round, in µs: beside large requests, and alone.
fn percentiles(trial: &Trial<'_>, way: LargeTarget) -> Result<Vec<(f64, f64)>> {
    let upstream = nginx::upstream(trial.scratch)?;
    let redis = oncegate_test_support::redis::RedisServer::builder()
        .config("appendfsync", "everysec")
        .start();
    // An upstream has one thread. With one for both, small requests would wait there and not in the gateway.
    let imports = nginx::upstream(&trial.scratch.join("imports"))?;
    let more = &format!("{IMPORTS}endpoints = [\"http://{}\"]\n", imports.address);
    let setup = Setup { name: "fairness", store: &redis.url(), more, ..Setup::default() };
    let gateway = &gateway::start(&setup, upstream.address, trial.scratch)?;
    let proxy = &baseline::start("proxy", "hproxy", &[], imports.address, trial.scratch)?;
    let p99_us = |label: String| -> Result<f64> {
        let load =
            format!("{SMALL} --requests {:.0} --label {label}", SMALL_REQUESTS * trial.share);
        Ok(LoadRun::start(gateway, &load)?.answered(200)?.p99_us)
    };
    let mut pairs = Vec::new();
    for round in 0..trial.rounds {
        // Large requests are executed, and that of the round before has ended.
        let first =
            LoadRun::start(gateway, &format!("{LARGE} --requests 10 --label first-{round}"))?
                .answered(200)?;
        let alone = p99_us(format!("alone-{round}"))?;
        let mut large = match way {
            LargeTarget::Gateway => {
                LoadRun::prepared(gateway, &format!("{LARGE} --label large-{round}"))?
            }
            LargeTarget::Proxy => {
                LoadRun::prepared(proxy, &format!("{LARGE} --rate {}", first.per_second))?
            }
        };
        let beside = p99_us(format!("beside-{round}"))?;
        ensure!(!large.has_ended()?, "the large requests ended before the small ones");
        pairs.push((beside, alone));
    }
    Ok(pairs)
}
