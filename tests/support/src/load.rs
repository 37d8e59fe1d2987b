//! Continuous background load that fails on any error.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use crate::http1::Connection;
use crate::wait::{patiently, until};
use crate::world::payment;

const CLIENTS: usize = 8;

/// Clients that send payments without a pause, each on one connection until the gateway closes it.
/// They never retry: any error fails the test.
pub struct Load {
    paid: Arc<AtomicUsize>,
    enough: Arc<AtomicBool>,
    clients: Vec<tokio::task::JoinHandle<()>>,
}

impl Load {
    /// Starts the clients against this address, which a later gateway may take over.
    pub fn on(address: SocketAddr) -> Self {
        let (paid, enough) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicBool::new(false)));
        let client = |n| {
            let (paid, enough) = (Arc::clone(&paid), Arc::clone(&enough));
            tokio::spawn(async move {
                let mut connection = Connection::to(address).await;
                for round in 0.. {
                    let response = connection.exchange(&payment(format!("\"{n}-{round}\""))).await;
                    response.is_fresh(201);
                    paid.fetch_add(1, Ordering::Relaxed);
                    if enough.load(Ordering::Relaxed) {
                        return;
                    }
                    if response.header("Connection") == Some("close") {
                        connection = Connection::to(address).await;
                    }
                }
            })
        };
        Self { clients: (0..CLIENTS).map(client).collect(), paid, enough }
    }

    /// Waits until the clients have made several more payments.
    pub async fn goes_on(&self) {
        let before = self.paid.load(Ordering::Relaxed);
        let more = async || {
            assert!(self.clients.iter().all(|client| !client.is_finished()), "a client failed");
            (self.paid.load(Ordering::Relaxed) > before + 10 * CLIENTS).then_some(())
        };
        until("the load to go on", more).await;
    }

    /// Stops it, and says how many payments there were.
    pub async fn ends(self) -> usize {
        self.enough.store(true, Ordering::Relaxed);
        for client in self.clients {
            patiently("a client to end", client).await.expect("no client saw an error");
        }
        self.paid.load(Ordering::Relaxed)
    }
}
