//! When the store fails, and for how long.

use std::thread::sleep;
use std::time::Duration;

use oncegate_rig::journal::Journal;
use oncegate_rig::store::{Failover, Store};
use rand::RngExt as _;
use rand::rngs::StdRng;

use super::gateways::NAMES;

/// Longer than `store.timeout`: the store then runs commands whose replies nobody awaits any more.
const STALL: Duration = Duration::from_millis(1_500);

/// Blocks, and makes the faults in turn, so that a short run has each kind. The store is sound when it returns.
pub(super) fn disturb(
    store: &mut dyn Store,
    failovers: &[Failover],
    journal: &Journal,
    mut random: StdRng,
    end: Duration,
) {
    for turn in 0_usize.. {
        let Some(pause) = journal.pause_before(end, &mut random, 1_000..4_000) else { return };
        sleep(pause);
        match turn % 4 {
            1 => lose_replies(store, journal, &mut random),
            2 => crash(store, failovers, journal, &mut random),
            _ => cut_off(store, journal, &mut random),
        }
    }
}

/// After a short time the gateway regains its leases; after a long one, its requests are over.
fn cut_off(store: &mut dyn Store, journal: &Journal, random: &mut StdRng) {
    let name = NAMES[random.random_range(0..NAMES.len())];
    let range_ms = if random.random_bool(0.7) { 1_000..3_000 } else { 6_000..10_000 };
    let span = Duration::from_millis(random.random_range(range_ms));
    journal.fault("gateway-cut-off", format_args!("{name} for {span:?}"));
    store.lock_out(name, span);
}

fn lose_replies(store: &mut dyn Store, journal: &Journal, random: &mut StdRng) {
    if random.random_bool(0.6) && store.drop_reply() {
        journal.fault("replies-dropped", "ten times");
        for _ in 1..10 {
            sleep(Duration::from_millis(300));
            store.drop_reply();
        }
    } else {
        journal.fault("store-stalled", format_args!("for {STALL:?}"));
        store.stall(random.random(), STALL);
    }
}

fn crash(store: &mut dyn Store, failovers: &[Failover], journal: &Journal, random: &mut StdRng) {
    let (draw, how) = (random.random(), failovers[random.random_range(0..failovers.len())]);
    let lag = Duration::from_millis(random.random_range(500..2_000));
    store.hold_back(draw);
    journal.fault("primary-lost", format_args!("{how:?} in {lag:?}; replicas lag from now on"));
    sleep(lag);
    store.fail_over(draw, how);
    // A replaced primary that still runs gets time to mislead the gateways.
    sleep(if how == Failover::Killed { lag } else { 4 * lag });
    store.recover();
    journal.note("the store is sound again");
}
