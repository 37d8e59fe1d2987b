//! Counts the CPU instructions, allocations and clock reads of whole requests with valgrind, in all threads
//! of a gateway. Those of its libraries are included.
//!
//! Requests are sequential, so each takes the same steps on any machine. Timers can only add to a count, so
//! the minimum of several turns is used.
//!
//! What remains of the timers varies by about as much as a receipt costs. So that cost is measured only in the
//! tasks that handle a request's headers, where no timer runs.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread::sleep;

use anyhow::{Context, Result, ensure};

use crate::gateway::{self, Setup};
use crate::load::LoadRun;
use crate::nginx;
use crate::process::{LOOK_EVERY, Process};

const REQUESTS: u64 = 100;
const TURNS: usize = 3;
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

/// The names of the counted functions, where `*` stands for any text. A buffer that grows counts as an allocation.
const ALLOCATING: [&str; 3] = ["*__rust_alloc", "*__rust_alloc_zeroed", "*__rust_realloc"];
const READING_CLOCK: [&str; 1] = ["*clock_gettime"];
/// The tasks of the client's connection and of the execution, and the task of the upstream connection.
const REQUEST_TASKS: [&str; 2] = [
    "<tokio_util::task::task_tracker::TrackedFuture<*> as core::future::future::Future>::poll",
    "<hyper::client::conn::http1::upgrades::UpgradeableConnection<*> as core::future::future::Future>::poll",
];

const SETTINGS: &[(&str, &str)] = &[
    // valgrind cannot reserve the address space for more instances.
    ("ONCEGATE_PLUGIN_LIMITS__INSTANCES", "2"),
    ("ONCEGATE_PLUGIN_LIMITS__COMPILE_TIME", "10m"),
    ("ONCEGATE_PLUGIN_LIMITS__WALL_TIME", "10s"),
    ("ONCEGATE_STORE__TIMEOUT", "10s"),
];

pub(crate) fn print(scratch: &Path) -> Result<()> {
    let upstream = nginx::upstream(scratch)?;
    let redis = oncegate_test_support::redis::RedisServer::start();
    let counts = scratch.join("counts").display().to_string();
    let to_file = format!("--callgrind-out-file={counts}");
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
            let counted = counts_in(&read_dump(&counts, dumps)?)?;
            least = std::array::from_fn(|n| least[n].min(counted[n]));
        }
        let [instructions, allocations, clock_reads] =
            least.map(|count| (count + REQUESTS / 2) / REQUESTS);
        println!("request::{name} {instructions} {allocations} {clock_reads}");
    }
    println!("receipt {}", added_by_receipt(&counts)?);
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

/// A dump has the counts since the dump before it. The first has the number 1.
fn read_dump(counts: &str, number: usize) -> Result<String> {
    fs::read_to_string(format!("{counts}.{number}")).context("valgrind wrote no counts")
}

/// Instructions, allocations and clock reads.
fn counts_in(dump: &str) -> Result<[u64; 3]> {
    let total = dump.lines().find_map(|line| line.strip_prefix("totals: "));
    let total = total.context("valgrind's counts have no total")?.trim().parse()?;
    Ok([total, calls_of(&ALLOCATING, dump)?.count, calls_of(&READING_CLOCK, dump)?.count])
}

/// The instructions that a receipt adds to one first execution.
fn added_by_receipt(counts: &str) -> Result<u64> {
    let in_request_tasks = |name: &str| -> Result<u64> {
        let kind = KINDS.iter().position(|(it, ..)| *it == name).context("an unknown kind")?;
        let mut least = u64::MAX;
        for turn in 1..=TURNS {
            let dump = read_dump(counts, kind * TURNS + turn)?;
            let tasks = REQUEST_TASKS.iter().map(|task| Ok(calls_of(&[task], &dump)?.instructions));
            least = least.min(tasks.sum::<Result<u64>>()?);
        }
        Ok(least / REQUESTS)
    };
    let added = in_request_tasks("with_receipt")?.checked_sub(in_request_tasks("first")?);
    added.context("a request with a receipt was cheaper than one without")
}

#[derive(Default)]
struct Calls {
    count: u64,
    /// Includes the functions that are called in turn.
    instructions: u64,
}

/// In a dump, `cfn=NAME` names a called function. `calls=COUNT POSITION` and `POSITION INSTRUCTIONS` follow it.
fn calls_of(functions: &[&str], dump: &str) -> Result<Calls> {
    let (mut calls, mut is_counted) = (Calls::default(), false);
    let mut lines = dump.lines();
    while let Some(line) = lines.next() {
        if let Some(name) = line.strip_prefix("cfn=") {
            // The C library's names have a version after `@`.
            let name = name.split('@').next().unwrap_or_default();
            is_counted = functions.iter().any(|pattern| matches(pattern, name));
        } else if let Some(call) = line.strip_prefix("calls=").filter(|_| is_counted) {
            calls.count += call.split(' ').next().unwrap_or_default().parse::<u64>()?;
            let cost = lines.next().and_then(|line| line.split_whitespace().nth(1));
            calls.instructions += cost.unwrap_or("0").parse::<u64>()?;
        }
    }
    ensure!(
        calls.count > 0,
        "valgrind saw no call of {functions:?}. Is the gateway a debug build?"
    );
    Ok(calls)
}

fn matches(pattern: &str, name: &str) -> bool {
    pattern
        .split_once('*')
        .is_some_and(|(start, end)| name.starts_with(start) && name.ends_with(end))
}
