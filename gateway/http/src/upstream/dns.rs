//! Looks up names with the system's resolver, which blocks a thread and cannot be cancelled.
//!
//! While DNS hangs, each attempt to connect would leave one more thread behind. Large bodies and the embedded store
//! need threads of the same pool, so lookups may take only a part of it.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;

use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

/// The most concurrent lookups for one endpoint, so that a name that hangs leaves room for others.
const ENDPOINT_LOOKUPS_MAX: usize = 64;
/// Half of the blocking threads of one tokio runtime.
const PROCESS_LOOKUPS_MAX: usize = 256;

static PROCESS_LOOKUPS: Semaphore = Semaphore::const_new(PROCESS_LOOKUPS_MAX);

/// The lookups of one endpoint. Clones share the limit.
#[derive(Clone)]
pub(super) struct Lookups(Arc<Semaphore>);

impl Lookups {
    pub(super) fn new() -> Self {
        Self(Arc::new(Semaphore::new(ENDPOINT_LOOKUPS_MAX)))
    }

    pub(super) async fn addresses(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        let host = (name.to_owned(), 0);
        self.run(move || Ok(host.to_socket_addrs()?.collect())).await
    }

    async fn run<T: Send + 'static>(
        &self,
        lookup: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let permits = (Arc::clone(&self.0).acquire_owned().await, PROCESS_LOOKUPS.acquire().await);
        let running = spawn_blocking(move || {
            // The thread holds the permits until the lookup ends, even if its caller has timed out.
            let _permits = permits;
            lookup()
        });
        running.await?
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::sync::RwLock;
    use tokio::task::unconstrained;

    use super::*;

    #[tokio::test]
    async fn a_name_that_hangs_takes_a_limited_number_of_threads() {
        let lookups = Lookups::new();
        let dns = Arc::new(RwLock::new(()));
        let outage = dns.write().await;
        for _ in 0..1000 {
            let dns = Arc::clone(&dns);
            let hanging = lookups.run(move || {
                drop(dns.blocking_read());
                Err::<(), _>(io::Error::other("no response"))
            });
            assert!(unconstrained(hanging).now_or_never().is_none());
        }
        assert_eq!(Arc::strong_count(&dns) - 1, ENDPOINT_LOOKUPS_MAX);
        assert!(Lookups::new().addresses("127.0.0.1").await.is_ok(), "another endpoint");
        drop(outage);
        assert!(lookups.addresses("127.0.0.1").await.is_ok());
    }
}
