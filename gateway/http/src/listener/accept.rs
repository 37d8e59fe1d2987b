//! Accepts the next connection, and closes idle ones if the process is short of open files.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use nix::errno::Errno;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep, timeout};

use super::limiter::ConnectionLimiter;

/// How long to wait for room before the next idle connection is closed, or before accepting is tried again.
const RETRY_AFTER: Duration = Duration::from_millis(20);
/// Failures that are less than this apart are one outage, with one line in the log.
const OUTAGE_ENDS_AFTER: Duration = Duration::from_secs(60);

pub(super) struct Acceptor<'a> {
    tcp: &'a TcpListener,
    limiter: &'a ConnectionLimiter,
    /// See [`Limits::sheds_idle`](super::Limits::sheds_idle).
    sheds_idle: bool,
    last_failure: Option<Instant>,
}

impl<'a> Acceptor<'a> {
    pub(super) fn new(
        tcp: &'a TcpListener,
        limiter: &'a ConnectionLimiter,
        sheds_idle: bool,
    ) -> Self {
        Self { tcp, limiter, sheds_idle, last_failure: None }
    }

    /// The next connection, with its slot in the limit of connections. No connection is lost if this future
    /// is dropped.
    pub(super) async fn next(&mut self) -> Option<(OwnedSemaphorePermit, (TcpStream, SocketAddr))> {
        let slot = self.slot().await?;
        loop {
            match self.tcp.accept().await {
                Ok(accepted) => return Some((slot, accepted)),
                Err(error) => self.recover_from(&error).await,
            }
        }
    }

    /// Waits for a free slot. With `sheds_idle`, it asks idle connections to close until there is one.
    async fn slot(&self) -> Option<OwnedSemaphorePermit> {
        if !self.sheds_idle {
            return self.limiter.acquire().await;
        }
        loop {
            if let Some(slot) = self.limiter.try_acquire() {
                return Some(slot);
            }
            self.limiter.shed_one();
            if let Ok(slot) = timeout(RETRY_AFTER, self.limiter.acquire()).await {
                return slot;
            }
        }
    }

    /// Handles a failed `accept`. The cause is usually temporary: no free file descriptor, or a client that
    /// has already left.
    async fn recover_from(&mut self, error: &io::Error) {
        let previous = self.last_failure.replace(Instant::now());
        if previous.is_none_or(|failure| failure.elapsed() > OUTAGE_ENDS_AFTER) {
            tracing::warn!(%error, "cannot accept a connection");
        }
        if matches!(error.raw_os_error().map(Errno::from_raw), Some(Errno::EMFILE | Errno::ENFILE))
        {
            self.limiter.shed_one();
        }
        sleep(RETRY_AFTER).await;
    }
}
