//! Warns if new connections to a fixed Redis address reach a different primary than the open connections do.
//!
//! That happens when a DNS name is moved to a promoted replica while the old primary keeps running. Heartbeats cannot
//! detect it, because each gateway finds its own heartbeat on the server that it uses. It is only a warning, because
//! the gateway cannot know which server is the right one.

use std::time::Instant;

use redis::aio::MultiplexedConnection;

use super::checks::primary_run_id;
use super::connect::query_once;
use super::discovery::RECHECK_EVERY;
use super::target::{Address, ServerOptions};

pub(super) struct SecondPrimary {
    /// When the servers were last compared.
    asked: Instant,
    /// Whether that comparison found a second primary.
    is_there: bool,
}

impl SecondPrimary {
    pub(super) fn new() -> Self {
        Self { asked: Instant::now(), is_there: false }
    }

    /// Compares the `run_id` of the server behind `open` with that behind a new connection, unless that was done
    /// recently. Returns the warning if they differ.
    pub(super) async fn warning(
        &mut self,
        server: &ServerOptions,
        address: &Address,
        open: &mut MultiplexedConnection,
    ) -> Option<String> {
        if self.asked.elapsed() >= RECHECK_EVERY {
            let info = redis::cmd("INFO");
            let current =
                tokio::time::timeout(server.connect_timeout, open.send_packed_command(&info));
            let (current, new) =
                tokio::join!(current, query_once(server, address, &server.login, &info));
            let [current, new] = [current.ok().and_then(Result::ok), new.ok()]
                .map(|reply| primary_run_id(&redis::from_redis_value::<String>(reply?).ok()?));
            *self = Self {
                asked: Instant::now(),
                is_there: current.zip(new).is_some_and(|(current, new)| current != new),
            };
        }
        self.is_there.then(|| {
            format!(
                "a second primary of Redis accepts new connections to {address}, and this gateway \
             does not use it: if another gateway uses it, the same operation can run through \
             both gateways. Stop the former primary, or make it a replica"
            )
        })
    }
}
