//! The second part of each history: probes through a proxy that loses its upstream, and then answers 404 to
//! everything. An outage can begin or end between any two requests, and gateways restart. No key may run twice.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{Fixture, World, below, chance, up_to};

/// The keys of the route `probed`.
pub(super) const KEYS: Range<usize> = 100..104;
const ATTEMPTS_MAX: usize = 12;
/// The longest round of a probe. Two outages do not end within it: a proxy that could fail for just the right
/// questions would deceive any probe.
const ROUND: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Proxy {
    is_in_use: bool,
    is_away: bool,
    came_back: Option<Instant>,
    denied: usize,
}

/// The response to a probe, or to any request during an outage. `None` if the upstream gets a write.
pub(super) fn status_for(world: &World, head: &str) -> Option<u16> {
    let mut proxy = world.proxy.lock();
    if !proxy.is_away {
        proxy.is_away = proxy.is_in_use && chance(15);
    } else if chance(50) && proxy.came_back.is_none_or(|at| at.elapsed() > ROUND) {
        (proxy.is_away, proxy.came_back) = (false, Some(Instant::now()));
    }
    let asked = head.strip_prefix("GET /by-key/").and_then(|rest| rest.split(' ').next());
    let has_run = asked.map(|key| !world.executions(key.parse().expect("a number")).is_empty());
    let line = head.lines().next().unwrap_or_default();
    if proxy.is_away {
        proxy.denied += usize::from(has_run == Some(true));
        world.log(format_args!("proxy: {line}: 404, it has no upstream"));
        return Some(404);
    }
    let status = if has_run? { 200 } else { 404 };
    world.log(format_args!("upstream: {line}: {status}"));
    Some(status)
}

pub(super) async fn simulate(fixture: &Fixture, world: &Arc<World>) -> Result<(), String> {
    world.faults_stopped.store(false, Ordering::Relaxed);
    world.proxy.lock().is_in_use = true;
    let mut nodes = [0, 1].map(|name| fixture.node(world, name));
    let mut open = BTreeSet::from_iter(KEYS);
    let mut unknown = BTreeSet::new();
    for _ in 0..ATTEMPTS_MAX {
        for key in open.clone() {
            sleep(up_to(ROUND * 2)).await;
            let name = below(2) as usize;
            if chance(5) {
                world.log(format_args!("gateway {name} restarts"));
                nodes[name].alive.store(false, Ordering::Relaxed);
                nodes[name] = fixture.node(world, name);
            }
            let has_run = !world.executions(key).is_empty();
            let (outcome, _) = fixture.attempt(&nodes[name].gateway, key).await;
            world.log(format_args!("client: key {key}: {outcome}"));
            // The proxy may have answered this attempt, so the ledger need not show it.
            if has_run && outcome == "fresh" {
                return Err(format!("key {key} was freed although it had run"));
            }
            if outcome == "unknown" {
                unknown.insert(key);
            } else if ["fresh", "replayed", "tombstone"].contains(&outcome.as_str()) {
                open.remove(&key);
                let was_freed = outcome == "fresh" && unknown.contains(&key);
                fixture.freed.fetch_add(usize::from(was_freed), Ordering::Relaxed);
            }
        }
    }
    // Until the upstream has finished.
    sleep(Duration::from_secs(60)).await;
    fixture.denied.fetch_add(world.proxy.lock().denied, Ordering::Relaxed);
    match KEYS.into_iter().find(|key| world.executions(*key).len() > 1) {
        Some(key) => Err(format!("key {key} was executed again after a probe")),
        None => Ok(()),
    }
}
