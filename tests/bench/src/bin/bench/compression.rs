//! What a record takes in Redis, and what compressing it costs.

use std::time::Duration;

use anyhow::Result;
use oncegate_test_support::findings::{Finding, Limit, Spread};
use oncegate_test_support::redis::RedisServer;
use oncegate_test_support::usage::cpu_of;

use crate::contenders::{pid_of, syncing, used_bytes};
use crate::gateway::{self, Setup};
use crate::load::LoadRun;
use crate::process::Process;
use crate::trials::Trial;
use crate::{nginx, responses};

/// The size of a response, and the requests of a turn. The targets apply from [`LARGE`].
const LOADS: [(usize, f64); 5] =
    [(300, 4_000.0), (2_000, 4_000.0), (5_000, 4_000.0), (20_000, 1_500.0), (100_000, 400.0)];
const LARGE: usize = 5_000;

const UNCOMPRESSED: (&str, &str) = ("ONCEGATE_STORE__COMPRESS", "false");
const SEALING: &str = "[sealing]\ncurrent = \"bench\"\n[sealing_keys]\n\
                       bench = \"0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef\"\n";

/// A gateway with its own Redis.
struct Site {
    gateway: Process,
    redis: RedisServer,
}

/// For one request.
#[derive(Clone, Copy)]
struct Costs {
    gateway_us: f64,
    redis_us: f64,
}

pub(crate) fn sizes_and_costs(trial: &Trial<'_>) -> Result<Vec<Finding>> {
    let mut findings = Vec::new();
    println!("\n| JSON answer | bytes in Redis | compressed | compressed and sealed |");
    println!("| --- | --- | --- | --- |");
    for (bytes, requests) in LOADS {
        let upstream = nginx::upstream_of(&responses::order(bytes), trial.scratch)?;
        let start = |name, sections, environment| -> Result<Site> {
            let redis = syncing("everysec");
            let setup =
                Setup { name, store: &redis.url(), sections, environment, ..Setup::default() };
            Ok(Site { gateway: gateway::start(&setup, upstream.address, trial.scratch)?, redis })
        };
        let plain = start("plain", "", &[UNCOMPRESSED])?;
        let compressed = start("compressed", "", &[])?;
        let sealed = start("sealed", SEALING, &[])?;
        let requests = (requests * trial.share) as u64;
        let sizes = [&plain, &compressed, &sealed].map(|site| site.bytes_for_each(requests));
        let [plain_bytes, compressed_bytes, sealed_bytes] = sizes;
        let sizes = [plain_bytes?, compressed_bytes?, sealed_bytes?];
        println!("| {bytes} | {:.0} | {:.0} | {:.0} |", sizes[0], sizes[1], sizes[2]);
        if bytes < LARGE {
            continue;
        }
        let says = format!(
            "answers of {bytes} bytes, compressed, sealed or not: bytes in Redis, to their size"
        );
        let share = Spread::of(vec![sizes[1].max(sizes[2]) / bytes as f64]);
        findings.push(Finding::new("P17", says, Limit::AtMost(0.35), share));

        let round = |round: usize| -> Result<[Costs; 2]> {
            let turn = |site: &Site| site.costs(&round.to_string(), requests);
            // The order alternates, so that warm caches favour neither.
            Ok(match round % 2 {
                0 => [turn(&compressed)?, turn(&plain)?],
                _ => turn(&plain).and_then(|second| Ok([turn(&compressed)?, second]))?,
            })
        };
        let rounds: Vec<_> = (0..trial.rounds).map(round).collect::<Result<_>>()?;
        let ratios = |of: fn(Costs) -> f64| {
            Spread::of(rounds.iter().map(|[with, without]| of(*with) / of(*without)).collect())
        };
        let says = format!(
            "the same: CPU of gateway and Redis, to that without compression (gateway {:.2}, Redis {:.2})",
            ratios(|costs| costs.gateway_us).median,
            ratios(|costs| costs.redis_us).median
        );
        let together = ratios(|costs| costs.gateway_us + costs.redis_us);
        findings.push(Finding::new("P17", says, Limit::AtMost(1.2), together));
    }
    println!();
    Ok(findings)
}

impl Site {
    /// The growth of Redis's memory for each record, with its name and expiry. The first turn is not
    /// counted, because it also grows buffers.
    fn bytes_for_each(&self, requests: u64) -> Result<f64> {
        let used = || used_bytes(&self.redis);
        self.costs("warm", requests)?;
        let before = used()?;
        self.costs("sizes", requests)?;
        Ok((used()? - before) / requests as f64)
    }

    fn costs(&self, label: &str, requests: u64) -> Result<Costs> {
        let clocks = || [self.gateway.cpu(), cpu_of(pid_of(&self.redis))];
        let load = format!("--keys fresh --label {label} --requests {requests}");
        let before = clocks();
        LoadRun::start(&self.gateway, &load)?.answered(200)?;
        let after = clocks();
        let each = |time: Duration| time.as_secs_f64() * 1e6 / requests as f64;
        Ok(Costs { gateway_us: each(after[0] - before[0]), redis_us: each(after[1] - before[1]) })
    }
}
