//! Where the processor time of a request goes, in the gateway and in `gwfloor`.
//!
//! The totals are measured without a profiler. Samples of `perf` divide them by the function that was running.
//! Code that the compiler has inlined counts for its caller.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use oncegate_test_support::findings::Spread;

use crate::gateway::{self, Setup, sibling_program};
use crate::load::LoadRun;
use crate::process::Process;
use crate::{baseline, nginx};

/// Name, and arguments of `loadgen`. `TURN` makes keys new.
const LOADS: [(&str, &str); 2] = [
    ("first execution", "--requests 30000 --keys fresh --label TURN"),
    ("replay", "--requests 30000 --keys known"),
];

/// Each part, and words in the names of its functions or files. The first part that fits counts.
const PARTS: [(&str, &[&str]); 8] = [
    ("kernel", &["[kernel", "[vdso]"]),
    ("digests", &["sha2::", "blake3"]),
    ("allocator", &["malloc", "realloc", "_int_free", "cfree", "unlink_chunk", " mi_", " _mi_"]),
    ("copying and comparing memory", &["memmove", "memcpy", "memset", "memcmp", " bcmp"]),
    ("Redis client and store", &["redis::", "combine::", "oncegate_store::"]),
    (
        "HTTP and runtime",
        &["hyper::", "hyper_util::", "http::", "httparse", "tokio", "serve_stream"],
    ),
    ("routes, keys, limits, metrics", &["oncegate_", "gwfloor::"]),
    ("the rest: futures, collections, C library", &[""]),
];

pub(crate) fn print(scratch: &Path, rounds: usize) -> Result<()> {
    let upstream = nginx::upstream(scratch)?;
    let redis = oncegate_test_support::redis::RedisServer::start();
    let setup = Setup { name: "profiled", store: &redis.url(), ..Setup::default() };
    let gateway = &gateway::start(&setup, upstream.address, scratch)?;
    let floor =
        &baseline::start("floor", "gwfloor", &["--redis", setup.store], upstream.address, scratch)?;
    for (name, load) in LOADS {
        let turn = |number: usize| load.replace("TURN", &number.to_string());
        let pair = |number| Ok((cost_us(floor, &turn(number))?, cost_us(gateway, &turn(number))?));
        let pairs: Vec<_> = (0..=rounds).map(pair).collect::<Result<_>>()?;
        // The first turn warms up.
        let (_, [floor_us, gateway_us]) = Spread::of_pairs(&pairs[1..]);
        let last = turn(rounds + 1);
        let of_floor = shares(&samples(floor, &last, scratch)?);
        let of_gateway = shares(&samples(gateway, &last, scratch)?);
        println!("| {name}, µs | `gwfloor` | gateway |\n|---|---|---|");
        for (((part, _), floor), gateway) in PARTS.iter().zip(of_floor).zip(of_gateway) {
            println!("| {part} | {:.1} | {:.1} |", floor * floor_us, gateway * gateway_us);
        }
        println!("| total | {floor_us:.1} | {gateway_us:.1} |\n");
    }
    Ok(())
}

fn cost_us(server: &Process, load: &str) -> Result<f64> {
    let before = server.cpu();
    let report = LoadRun::start(server, load)?.answered(200)?;
    Ok((server.cpu() - before).as_secs_f64() * 1e6 / report.done as f64)
}

/// A line for each sample under this load: address, function, file.
fn samples(server: &Process, load: &str, scratch: &Path) -> Result<String> {
    let file = scratch.join("perf.data");
    let mut record = Command::new("perf");
    record.args(["record", "--event=cpu-clock", "--freq=5000", "--no-buildid-cache"]);
    record.arg(format!("--pid={}", server.pid())).arg("--output").arg(&file).arg("--");
    run(record
        .arg(sibling_program("loadgen")?)
        .arg(server.address.to_string())
        .args(load.split(' ')))?;
    let lines = run(Command::new("perf").args(["script", "--fields=ip,sym,dso", "-i"]).arg(&file))?;
    ensure!(lines.contains("[kernel"), "perf has no samples of the kernel; run this as root");
    Ok(lines)
}

fn run(perf: &mut Command) -> Result<String> {
    let output = perf.output().context("cannot start perf (Debian: linux-perf)")?;
    ensure!(output.status.success(), "perf failed: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// By [`PARTS`]; together 1.
fn shares(samples: &str) -> [f64; PARTS.len()] {
    let part_of = |line: &str| {
        PARTS.iter().position(|(_, words)| words.iter().any(|word| line.contains(word)))
    };
    let mut counts = [0.0; PARTS.len()];
    for part in samples.lines().filter_map(part_of) {
        counts[part] += 1.0;
    }
    let all: f64 = counts.iter().sum();
    counts.map(|count| count / all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_sample_counts_for_one_part() {
        let samples = "ff81 __kmalloc ([kernel.kallsyms])\n\
                       7f01 _int_malloc (/lib/libc.so.6)\n\
                       5501 oncegate_store::redis::RedisStore::run (/bin/oncegate)\n\
                       5502 [unknown] (/bin/oncegate)\n\
                       5503 mi_malloc_aligned (/bin/oncegate)\n";
        let percent = shares(samples).map(|share| (share * 100.0) as u8);
        assert_eq!(percent, [20, 0, 40, 0, 20, 0, 0, 20]);
    }
}
