//! Counts the calls and failures of a plugin. The server uses these numbers to decide whether to roll back a new
//! policy.
//!
//! Clients can make a plugin fail, so counts alone do not prove it faulty. If the server asks for it, the latest
//! failed calls are kept, so that it can try them on another plugin.

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};

use parking_lot::{Mutex, MutexGuard};

use crate::base::error::DeriveError;
use crate::request::{Request, Response};

/// Failed calls that are kept.
const FAILED_CALLS_MAX: usize = 16;
/// Failed calls that are kept for one client. So one client can neither evict the calls of others, nor decide how
/// much work it takes to try the failed calls again.
const FAILED_CALLS_PER_CLIENT_MAX: usize = 2;
/// Requests with larger bodies are not kept: a body of unusual size says little about a plugin.
const BODY_BYTES_MAX: usize = 256 * 1024;

/// Call statistics of a plugin since it was loaded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// All calls.
    pub calls: u64,
    /// Calls without a usable result. Overload is not counted.
    pub failures: u64,
    /// Distinct client addresses with a successful call. An estimate: exact for none and, nearly
    /// always, for one; at most 64.
    pub clients: u32,
}

/// A call without a usable result.
#[derive(Clone)]
pub struct FailedCall {
    /// The request of the call.
    pub request: Arc<Request>,
    /// The upstream's response, if the call was `settle`, `interpret` or `adapt`.
    pub response: Option<Arc<Response>>,
}

/// Counts the calls of one plugin.
#[derive(Default)]
pub(crate) struct HealthTracker {
    calls: AtomicU64,
    failures: AtomicU64,
    /// One bit for each client with a successful call. Two clients may share a bit.
    clients: AtomicU64,
    /// `None` while failed calls are not kept.
    failed: Mutex<Option<VecDeque<FailedCall>>>,
}

impl HealthTracker {
    pub(crate) fn health(&self) -> Health {
        let read = |count: &AtomicU64| count.load(Ordering::Relaxed);
        let clients = read(&self.clients).count_ones();
        Health { calls: read(&self.calls), failures: read(&self.failures), clients }
    }

    /// Counts a call and its result.
    pub(crate) fn count<T>(
        &self,
        request: &Arc<Request>,
        response: Option<&Arc<Response>>,
        result: &Result<T, DeriveError>,
    ) {
        self.calls.fetch_add(1, Ordering::Relaxed);
        match result {
            Ok(_) => self.mark_client(request.client()),
            Err(DeriveError::Overloaded { .. }) => {}
            Err(_) => {
                self.failures.fetch_add(1, Ordering::Relaxed);
                self.keep(FailedCall { request: Arc::clone(request), response: response.cloned() });
            }
        }
    }

    fn mark_client(&self, client: Option<IpAddr>) {
        // Randomly keyed, so that clients cannot choose to share a bit.
        static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        let bit = 1 << (HASHER.hash_one(client) % 64);
        if self.clients.load(Ordering::Relaxed) & bit == 0 {
            self.clients.fetch_or(bit, Ordering::Relaxed);
        }
    }

    fn keep(&self, failed: FailedCall) {
        if failed.request.body.len() > BODY_BYTES_MAX {
            return;
        }
        let mut calls = self.lock();
        let Some(calls) = &mut *calls else { return };
        let client = failed.request.client();
        let is_of_client = |call: &FailedCall| call.request.client() == client;
        if calls.iter().filter(|call| is_of_client(call)).count() >= FAILED_CALLS_PER_CLIENT_MAX
            && let Some(oldest) = calls.iter().position(is_of_client)
        {
            calls.remove(oldest);
        }
        if calls.len() >= FAILED_CALLS_MAX {
            calls.pop_front();
        }
        calls.push_back(failed);
    }

    /// Starts or stops keeping failed calls.
    pub(crate) fn keep_failed_calls(&self, enabled: bool) {
        *self.lock() = enabled.then(VecDeque::new);
    }

    pub(crate) fn failed_calls(&self) -> Vec<FailedCall> {
        self.lock().iter().flatten().cloned().collect()
    }

    fn lock(&self) -> MutexGuard<'_, Option<VecDeque<FailedCall>>> {
        self.failed.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from(client: &str, body: usize) -> Arc<Request> {
        let mut request = Request { body: vec![b'x'; body].into(), ..Request::default() };
        let forwarded = format!("{client}, 10.0.0.1");
        request.headers.insert("x-forwarded-for", forwarded.parse().expect("a value"));
        Arc::new(request)
    }

    #[test]
    fn calls_and_failures_are_counted_and_overload_is_no_failure() {
        let tracker = HealthTracker::default();
        tracker.count(&from("192.0.2.1", 0), None, &Ok(()));
        tracker.count(&from("192.0.2.1", 0), None, &Ok(()));
        tracker.count::<()>(&from("192.0.2.2", 0), None, &Err(DeriveError::Trapped(String::new())));
        tracker.count::<()>(
            &from("192.0.2.2", 0),
            None,
            &Err(DeriveError::Overloaded { instances: 1 }),
        );
        assert_eq!(tracker.health(), Health { calls: 4, failures: 1, clients: 1 });
        assert!(tracker.failed_calls().is_empty(), "nobody watches");
    }

    #[test]
    fn failed_calls_are_kept_while_enabled_with_a_limit_per_client() {
        let tracker = HealthTracker::default();
        tracker.keep_failed_calls(true);
        let fail = |client: &str, body| {
            tracker.count::<()>(
                &from(client, body),
                None,
                &Err(DeriveError::Trapped(String::new())),
            );
        };
        fail("192.0.2.1", 0);
        for size in 0..100 {
            fail("192.0.2.2", size);
        }
        fail("192.0.2.3", BODY_BYTES_MAX + 1);
        let calls: Vec<usize> =
            tracker.failed_calls().iter().map(|failed| failed.request.body.len()).collect();
        assert_eq!(calls, [0, 98, 99]);
        for client in 0..100 {
            fail(&format!("198.51.100.{client}"), 1);
        }
        assert_eq!(tracker.failed_calls().len(), FAILED_CALLS_MAX);
        tracker.keep_failed_calls(false);
        assert!(tracker.failed_calls().is_empty());
    }
}
