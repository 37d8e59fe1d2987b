//! The unavoidable part of Redis's work for a first execution: its commands, without any logic.

use anyhow::{Context, Result};
use oncegate_test_support::findings::{Finding, Limit, Spread};
use oncegate_test_support::usage::cpu_of;
use redis::{Pipeline, Value};

use crate::contenders::{pid_of, syncing};
use crate::trials::Trial;

/// The calls that arrive together. Under the load of P16, batches have about ten.
const TOGETHER: usize = 10;
const BATCHES: usize = 1_000;

/// The sizes in P16: a running record, its label, and the response with its headers.
const RECORD: usize = 87;
const LABEL: usize = 58;
const RESPONSE: usize = 400;

/// The value of key number `n`. Lua keeps one copy of equal strings, which real records never are.
fn value(n: usize, bytes: usize) -> String {
    format!("{n:bytes$}")
}

pub(crate) fn commands(trial: &Trial<'_>) -> Result<Vec<Finding>> {
    let server = syncing("everysec");
    let load = |script| server.cli(&["SCRIPT", "LOAD", script]);
    let bare = load(include_str!("../../../scripts/bare.lua"));
    let reserve = load(include_str!("../../../scripts/reserve.lua"));
    let complete = load(include_str!("../../../scripts/complete.lua"));
    let of_gateway = |first: usize| {
        let keys = first..first + TOGETHER;
        let names: Vec<_> = keys.clone().map(|n| format!("oncegate:{{{n:064}}}")).collect();
        [&[RECORD, LABEL][..], &[RECORD + RESPONSE]].map(|sizes| {
            let mut batch = redis::pipe();
            batch.cmd("EVALSHA").arg(&bare).arg(TOGETHER).arg(&names);
            for bytes in sizes {
                batch.arg(keys.clone().map(|n| value(n, *bytes)).collect::<Vec<_>>());
            }
            batch
        })
    };
    let of_floor = |first: usize| {
        let [mut reserves, mut completes] = [redis::pipe(), redis::pipe()];
        // Under the load of P16, its digest and its response are the same for every key.
        let (digest, response) = (value(0, 32), value(0, RESPONSE));
        for n in first..first + TOGETHER {
            let call = (1, format!("floor:{n:026}"), &digest, value(n, 16));
            reserves.cmd("EVALSHA").arg(&reserve).arg(&call).arg(30_000);
            completes.cmd("EVALSHA").arg(&complete).arg(&call).arg(&response).arg(3_600_000);
        }
        [reserves, completes]
    };
    let mut connection = redis::Client::open(server.url())?.get_connection()?;
    let mut cost = |calls: &dyn Fn(usize) -> [Pipeline; 2], round: usize| -> Result<f64> {
        let before = cpu_of(pid_of(&server));
        for calls in (round * BATCHES..(round + 1) * BATCHES).flat_map(|n| calls(n * TOGETHER)) {
            calls.query::<Value>(&mut connection).context("a script failed")?;
        }
        Ok((cpu_of(pid_of(&server)) - before).as_secs_f64())
    };
    let pair = |round| Ok((cost(&of_gateway, round)?, cost(&of_floor, round)?));
    let pairs: Vec<_> = (0..trial.rounds).map(pair).collect::<Result<_>>()?;
    let says = "the commands of a first execution without logic: CPU of Redis, to that for a minimal gateway";
    Ok(vec![Finding::new("F16", says.to_owned(), Limit::AtMost(1.45), Spread::of_pairs(&pairs).0)])
}
