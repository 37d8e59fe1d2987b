//! Simulates policy changes. Two real gateways share a store and an API in one process, on a clock that the test moves.
//! Clients send new requests, retries and near twins. An operator changes the policy, and follows the product's advice.
//! The model in `tests/operations` judges each request.
//!
//! Each request takes the whole path, from routing to the response. Each change takes the real review, and the real
//! `oncegate overlap`. Only sockets, the watcher of files and the heartbeats are left out. Races and faults of the store
//! are the subject of `exchange::simulation`.
//!
//! A history is a list of [steps](steps), and a seed decides all of it. If a history fails, steps are removed for as long
//! as it still fails, and the rest is printed.
//!
//! `make simulation` runs 20,000 histories from a new seed, and `make simulation SEED=7` prints one.

mod api;
mod cases;
mod clients;
mod edits;
mod fixture;
mod node;
mod operator;
mod overlaps;
mod policy_file;
mod steps;
mod tally;
mod world;

use std::cell::LazyCell;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use oncegate_operations::Exception;
use parking_lot::Mutex;

use self::fixture::Fixture;
use self::steps::Step;
use self::tally::Tally;
use self::world::{Failure, Run};

/// How many histories `make test` and `.ci/run` try. They take about a minute in a debug build.
const SEEDED_HISTORIES: u64 = 100;
/// How many failures of one run are shortened and printed.
const PRINTED_FAILURES_MAX: u64 = 3;

/// The gateway's own allocator. The system's took an eighth of the simulation's time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn from_env(name: &str) -> Option<u64> {
    std::env::var(name).ok().and_then(|value| value.parse().ok())
}

/// Runs the seeds on all cores. Returns the totals, and the seeds that fail.
fn run_all(seeds: &[u64]) -> (Tally, Vec<u64>) {
    let next = AtomicUsize::new(0);
    let results = Mutex::new((Tally::default(), Vec::new()));
    let work = || {
        // On a paused clock, waiting for another thread's plugin instance would time out at once.
        let fixture = Fixture::new();
        while let Some(&seed) = seeds.get(next.fetch_add(1, Ordering::Relaxed)) {
            let run = world::run(&fixture, &steps::of_seed(seed));
            let (tally, failed) = &mut *results.lock();
            tally.add(run.tally);
            if let Some(Failure { fault }) = run.failure {
                eprintln!("seed {seed} fails: {fault:?}");
                failed.push(seed);
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..crate::base::cores::count() {
            scope.spawn(work);
        }
    });
    let (tally, mut failed) = results.into_inner();
    failed.sort_unstable();
    (tally, failed)
}

/// Removes steps from a failing history, for as long as it fails in the same way.
fn shorten(fixture: &Fixture, mut steps: Vec<Step>) -> Run {
    let fault_of = |run: &Run| run.failure.as_ref().map(|failure: &Failure| failure.fault);
    let mut shortest = world::run(fixture, &steps);
    steps.truncate(shortest.steps_done);
    for length in [16, 4, 1, 1] {
        let mut end = steps.len();
        // The first step writes the first policy.
        while end > 1 {
            let start = end.saturating_sub(length).max(1);
            let fewer = [&steps[..start], &steps[end..]].concat();
            let run = world::run(fixture, &fewer);
            if fault_of(&run) == fault_of(&shortest) {
                steps = fewer;
                shortest = run;
            }
            end = start;
        }
    }
    shortest
}

fn print_failure(fixture: &Fixture, seed: u64) {
    let run = shorten(fixture, steps::of_seed(seed));
    println!("seed {seed}, shortened:\n{}", run.log);
    println!("once more: make simulation SEED={seed}\n");
}

/// Runs the seeds, and prints their histories.
fn print_all(seeds: &[u64]) {
    let fixture = Fixture::new();
    let mut tally = Tally::default();
    let mut failed = Vec::new();
    for &seed in seeds {
        let run = world::run(&fixture, &steps::of_seed(seed));
        tally.add(run.tally);
        if run.failure.is_some() {
            print_failure(&fixture, seed);
            failed.push(seed);
        } else {
            println!("seed {seed}:\n{}", run.log);
        }
    }

    println!("{}", tally.summary());
    assert!(failed.is_empty(), "these seeds break a promise: {failed:?}");
}

/// `ONCEGATE_HISTORIES` sets how many are tried, and `ONCEGATE_FIRST_SEED` which. `ONCEGATE_PRINTED` sets how many
/// failures are printed. `ONCEGATE_SEED` runs and prints one history, or several with commas between their seeds.
#[test]
fn histories_of_policy_changes_keep_the_promises() {
    if let Some(list) = std::env::var("ONCEGATE_SEED").ok().filter(|list| !list.is_empty()) {
        let seeds = list.split(',').map(|seed| seed.parse().expect("a seed"));
        return print_all(&Vec::from_iter(seeds));
    }

    let first = from_env("ONCEGATE_FIRST_SEED").unwrap_or(0);
    let count = from_env("ONCEGATE_HISTORIES").unwrap_or(SEEDED_HISTORIES);
    println!("the first seed is {first}");
    let began = Instant::now();
    let (tally, failed) = run_all(&Vec::from_iter(first..first + count));
    println!("{tally}\nseeds {first} to {}, in {} s", first + count - 1, began.elapsed().as_secs());
    let printed = from_env("ONCEGATE_PRINTED").unwrap_or(PRINTED_FAILURES_MAX);
    let fixture = LazyCell::new(Fixture::new);
    for seed in failed.iter().take(printed as usize) {
        print_failure(&fixture, *seed);
    }
    println!("{}", tally.summary());
    assert!(failed.is_empty(), "these seeds break a promise: {failed:?}");
    if count >= SEEDED_HISTORIES {
        let usual = [
            Exception::Expired,
            Exception::OldRuleMerges,
            Exception::GatewayBehind,
            Exception::Shadow,
        ];
        assert!(
            usual.iter().all(|exception| tally.has(*exception)),
            "the histories must reach the exceptions"
        );
        assert!(tally.share_across_changes() >= 20, "too few retries test a change of policy");
    }
}

/// Rare histories that have shown a fault of the gateway or of the model. They keep their meaning as long as the steps
/// of a seed stay the same.
#[test]
fn seeds_that_have_failed_keep_the_promises() {
    let seeds = [
        485,
        627,
        1090,
        1574,
        551_000_122,
        552_003_533,
        554_008_808,
        557_001_075,
        179_939_233_402_997,
        179_939_298_309_005,
        179_940_108_901_310,
        179_940_108_905_231,
        179_940_108_909_623,
        179_940_108_918_560,
        179_940_304_402_282,
        179_940_406_605_499,
        179_940_644_109_091,
        179_940_707_905_955,
        179_942_896_511_038,
        179_942_896_511_345,
        179_944_040_201_840,
        179_944_040_205_209,
        179_944_040_218_489,
        179_945_828_701_913,
        179_945_828_713_468,
        179_949_474_200_819,
        179_951_515_309_594,
    ];
    let (_, failed) = run_all(&seeds);
    assert!(failed.is_empty(), "these seeds break a promise: {failed:?}");
}

/// A failing seed is useful only if it can be reproduced.
#[test]
fn a_seed_gives_the_same_history_twice() {
    let fixture = Fixture::new();
    for seed in 0..3 {
        let [one, other] = [(); 2].map(|()| world::run(&fixture, &steps::of_seed(seed)).log);
        assert_eq!(one, other, "seed {seed}");
    }
}
