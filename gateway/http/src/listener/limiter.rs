//! Limits the number of open connections: in total, and per client network.
//!
//! A *client network* is an IPv4 address or an IPv6 /64. The listener takes a *slot* of the total limit
//! before it accepts a connection, and then turns the slot into a `ConnectionPermit`.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

#[derive(Debug)]
pub(super) struct ConnectionLimiter {
    total: usize,
    free: Arc<Semaphore>,
    per_network: Mutex<HashMap<IpAddr, usize>>,
    open: Gauge,
    /// Idle connections wait here, so the one that has been idle longest is woken first.
    shedding: Notify,
}

/// Counts one connection until it is dropped with the socket.
#[derive(Debug)]
pub(super) struct ConnectionPermit {
    limiter: Arc<ConnectionLimiter>,
    network: Option<IpAddr>,
    _slot: OwnedSemaphorePermit,
}

impl ConnectionLimiter {
    pub(super) fn new(connections: usize, open: Gauge) -> Arc<Self> {
        let free = Arc::new(Semaphore::new(connections));
        Arc::new(Self {
            total: connections,
            free,
            per_network: Mutex::default(),
            open,
            shedding: Notify::new(),
        })
    }

    /// Waits until the total limit allows one more connection.
    pub(super) async fn acquire(&self) -> Option<OwnedSemaphorePermit> {
        // The semaphore is never closed, so this is always `Some`.
        Arc::clone(&self.free).acquire_owned().await.ok()
    }

    pub(super) fn try_acquire(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.free).try_acquire_owned().ok()
    }

    /// Asks one idle connection to close. If none is idle, the next one that becomes idle closes.
    pub(super) fn shed_one(&self) {
        self.shedding.notify_one();
    }

    /// Turns a slot into the permit of an accepted connection.
    pub(super) fn permit_for(self: &Arc<Self>, slot: OwnedSemaphorePermit) -> ConnectionPermit {
        self.open.inc();
        ConnectionPermit { limiter: Arc::clone(self), network: None, _slot: slot }
    }
}

impl ConnectionPermit {
    /// Counts the connection for its client network. Returns `false` if that already has `limit`.
    pub(super) fn try_register(&mut self, network: IpAddr, limit: usize) -> bool {
        let mut per_network = self.limiter.per_network.lock();
        let count = per_network.entry(network).or_default();
        if *count >= limit {
            return false;
        }
        *count += 1;
        self.network = Some(network);
        true
    }
}

/// Tells a connection whether permits are scarce, which shortens its idle timeout.
#[derive(Debug)]
pub(super) struct Pressure {
    limiter: Arc<ConnectionLimiter>,
    network: IpAddr,
    /// The limit per client network.
    limit: usize,
}

impl Pressure {
    pub(super) fn new(permit: &ConnectionPermit, network: IpAddr, limit: usize) -> Self {
        Self { limiter: Arc::clone(&permit.limiter), network, limit }
    }

    /// Waits until the listener asks this connection to close. Only an idle connection may call it.
    pub(super) async fn shed(&self) {
        self.limiter.shedding.notified().await;
    }

    /// Whether three quarters of either limit are used: the total, or this network's.
    pub(super) fn is_high(&self) -> bool {
        let is_nearly_full = |taken: usize, limit: usize| taken >= limit - limit / 4;
        let taken = self.limiter.total - self.limiter.free.available_permits();
        let per_network = self.limiter.per_network.lock();
        let in_network = per_network.get(&self.network).copied().unwrap_or_default();
        is_nearly_full(taken, self.limiter.total) || is_nearly_full(in_network, self.limit)
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.limiter.open.dec();
        let Some(network) = self.network else { return };
        let mut per_network = self.limiter.per_network.lock();
        if let Some(count) = per_network.get_mut(&network) {
            *count -= 1;
            if *count == 0 {
                per_network.remove(&network);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pressure_is_high_from_three_quarters_of_either_limit() {
        let networks: [IpAddr; 2] =
            ["10.0.0.1", "10.0.0.2"].map(|network| network.parse().expect("one"));
        let check = |total: usize, limit: usize, taken: [usize; 2], expected: [bool; 2]| {
            let limiter = ConnectionLimiter::new(total, Gauge::default());
            let mut permits = Vec::new();
            for (network, count) in networks.into_iter().zip(taken) {
                for _ in 0..count {
                    let mut permit = limiter.permit_for(limiter.try_acquire().expect("room"));
                    assert!(permit.try_register(network, limit));
                    permits.push(permit);
                }
            }
            let is_high = |network| Pressure::new(&permits[0], network, limit).is_high();
            assert_eq!(networks.map(is_high), expected, "{taken:?} of {total} and {limit}");
        };
        check(100, 100, [10, 10], [false, false]);
        check(100, 100, [40, 34], [false, false]);
        check(100, 100, [40, 35], [true, true]);
        check(100, 8, [6, 5], [true, false]);
        check(1, 1, [1, 0], [true, true]);
    }
}
