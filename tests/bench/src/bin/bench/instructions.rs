//! Counts the CPU instructions, allocations and clock reads of whole requests with valgrind, including those
//! of the gateway's libraries.
//!
//! Only the thread that serves the requests is counted. The background work runs on other threads, and its
//! share would grow on a slow or busy machine.
//!
//! Requests are sequential, so each takes the same steps on any machine. Opening a connection or a timer that
//! fires can only add to a count, so the minimum of several turns is used.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread::sleep;

use anyhow::{Context, Result, bail, ensure};

use crate::gateway::{self, Setup};
use crate::load::LoadRun;
use crate::nginx;
use crate::process::{LOOK_EVERY, Process};

const REQUESTS: u64 = 100;
const TURNS: usize = 3;
/// The beginning of the names of valgrind's files.
const COUNTS: &str = "counts";
const ONE_BY_ONE: &str = "--connections 1 --seconds 300";
/// An operation that runs for longer than the count takes.
const RUNNING: &str = "--keys known --known 1 --path /slowest?seconds=600";

/// Name, arguments of `loadgen`, and the status of the responses. `TURN` makes keys new.
const KINDS: [(&str, &str, u16); 7] = [
    ("passed_through", "--path /open", 200),
    ("first", "--keys fresh --label TURN", 200),
    ("form", "--keys fresh --label TURN --body form", 200),
    ("with_receipt", "--keys fresh --label TURN --path /receipts", 200),
    ("by_plugin", "--keys fresh --label TURN --path /by-plugin", 200),
    ("replay", "--keys known --known 1", 200),
    ("in_progress", RUNNING, 409),
];

/// How the names of the counted functions end. A buffer that grows counts as an allocation.
const ALLOCATING: [&str; 3] = ["__rust_alloc", "__rust_alloc_zeroed", "__rust_realloc"];
const READING_CLOCK: [&str; 1] = ["clock_gettime"];
/// A module that only the thread of the requests uses, because the admin API gets no calls here.
const SERVING: &str = "hyper::server::conn::http1";

const SETTINGS: &[(&str, &str)] = &[
    // valgrind cannot reserve the address space for more instances.
    ("ONCEGATE_PLUGIN_LIMITS__INSTANCES", "2"),
    ("ONCEGATE_PLUGIN_LIMITS__COMPILE_TIME", "10m"),
    ("ONCEGATE_PLUGIN_LIMITS__WALL_TIME", "10s"),
    ("ONCEGATE_STORE__TIMEOUT", "10s"),
    // All requests are then in the counts of one thread.
    ("ONCEGATE_LISTENER__THREADS", "1"),
];

pub(crate) fn print(scratch: &Path) -> Result<()> {
    let upstream = nginx::upstream(scratch)?;
    let redis = oncegate_test_support::redis::RedisServer::start();
    let to_file = format!("--callgrind-out-file={}", scratch.join(COUNTS).display());
    let setup = Setup {
        name: "counted",
        store: &redis.url(),
        more: &(gateway::guarded("wait", "/slowest", "client-key")
            + "upstream_timeout = \"10m\"\nin_flight = \"conflict\"\n"
            + &gateway::guarded("create-receipt", "/receipts", "client-key")
            + "receipts = true\n"),
        upstream_fields: "connect_timeout = \"30s\"\n",
        environment: SETTINGS,
        under: &[
            "valgrind",
            "--tool=callgrind",
            "--instr-atstart=no",
            "--compress-strings=no",
            "--separate-threads=yes",
            &to_file,
        ],
        ..Setup::default()
    };
    let gateway = &gateway::start(&setup, upstream.address, scratch)?;
    // Use a second gateway: for its own running operation, a gateway's store calls depend on time.
    let other = Setup { name: "other", under: &[], ..setup };
    let other = &gateway::start(&other, upstream.address, scratch)?;
    begin_operation(other)?;
    tell_valgrind(gateway, "instrumentation on")?;
    let mut dumps = 0;
    for (name, load, status) in KINDS {
        let mut least = [u64::MAX; 3];
        for _ in 0..TURNS {
            dumps += 1;
            let load = load.replace("TURN", &dumps.to_string());
            let load = format!("{load} {ONE_BY_ONE} --requests {REQUESTS}");
            LoadRun::start(gateway, &load)?.answered(status).context(name)?;
            tell_valgrind(gateway, "dump")?;
            let counted = counts_in(&read_dump(scratch, dumps)?)?;
            least = std::array::from_fn(|n| least[n].min(counted[n]));
        }
        let [instructions, allocations, clock_reads] =
            least.map(|count| (count + REQUESTS / 2) / REQUESTS);
        println!("request::{name} {instructions} {allocations} {clock_reads}");
    }
    // After a fallback, the count would be that of another kind of request.
    let log = fs::read_to_string(scratch.join("counted.log"))?;
    ensure!(!log.contains("Idempotency-Receipt"), "the receipts were not confirmed:\n{log}");
    Ok(())
}

/// Sends the request twice. When one is told that the operation is running, the other has started it.
/// The operation continues without its client.
fn begin_operation(gateway: &Process) -> Result<()> {
    let send = || LoadRun::start(gateway, &format!("{RUNNING} {ONE_BY_ONE} --requests 1"));
    let (mut one, mut other) = (send()?, send()?);
    while !one.has_ended()? {
        (one, other) = (other, one);
        sleep(LOOK_EVERY);
    }
    one.answered(409).map(drop)
}

fn tell_valgrind(gateway: &Process, command: &str) -> Result<()> {
    let mut vgdb = Command::new("vgdb");
    vgdb.arg(format!("--pid={}", gateway.pid())).args(command.split(' '));
    let version_output = vgdb.output().context("vgdb cannot be started")?;
    ensure!(
        version_output.status.success(),
        "vgdb: {}",
        String::from_utf8_lossy(&version_output.stderr)
    );
    Ok(())
}

/// Reads the counts of the thread that serves the requests.
///
/// A dump has the counts since the dump before it, and the first has the number 1. It is one file for each
/// thread, named `counts.NUMBER-THREAD`.
fn read_dump(scratch: &Path, number: usize) -> Result<String> {
    let prefix = format!("{COUNTS}.{number}-");
    for entry in fs::read_dir(scratch)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(&prefix) {
            let dump = fs::read_to_string(entry.path())?;
            if dump.contains(SERVING) {
                return Ok(dump);
            }
        }
    }
    bail!("valgrind saw no thread call {SERVING}. Is the gateway a debug build?")
}

/// Instructions, allocations and clock reads.
fn counts_in(dump: &str) -> Result<[u64; 3]> {
    let total = dump.lines().find_map(|line| line.strip_prefix("totals: "));
    let total = total.context("valgrind's counts have no total")?.trim().parse()?;
    Ok([total, calls_of(&ALLOCATING, dump)?, calls_of(&READING_CLOCK, dump)?])
}

/// In a dump, `cfn=NAME` names a called function, and `calls=COUNT POSITION` follows it.
fn calls_of(functions: &[&str], dump: &str) -> Result<u64> {
    let (mut calls, mut is_counted) = (0, false);
    for line in dump.lines() {
        if let Some(name) = line.strip_prefix("cfn=") {
            // The C library's names have a version after `@`.
            let name = name.split('@').next().unwrap_or_default();
            is_counted = functions.iter().any(|ending| name.ends_with(ending));
        } else if let Some(call) = line.strip_prefix("calls=").filter(|_| is_counted) {
            calls += call.split(' ').next().unwrap_or_default().parse::<u64>()?;
        }
    }
    ensure!(calls > 0, "valgrind saw no call of {functions:?}. Is the gateway a debug build?");
    Ok(calls)
}
