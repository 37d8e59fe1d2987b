//! Notices that a fixed address now leads to another primary than the open connections do.
//!
//! That happens when a name is moved to a promoted replica while the old primary runs on. Heartbeats cannot show
//! it, because each gateway finds its own. It is only a warning: nothing says which server is the right one.

use std::time::Instant;

use redis::aio::MultiplexedConnection;

use super::checks::primary_run_id;
use super::connect::query_once;
use super::discovery::RECHECK_EVERY;
use super::target::{Address, ServerOptions};

pub(super) struct SecondPrimary {
    asked: Instant,
    is_there: bool,
}

impl SecondPrimary {
    pub(super) fn new() -> Self {
        Self { asked: Instant::now(), is_there: false }
    }

    /// Compares `open` with a new connection, unless that was done recently.
    pub(super) async fn warning(
        &mut self,
        server: &ServerOptions,
        address: &Address,
        open: &mut MultiplexedConnection,
    ) -> Option<String> {
        if self.asked.elapsed() >= RECHECK_EVERY {
            let info = redis::cmd("INFO");
            let own = tokio::time::timeout(server.connect_timeout, open.send_packed_command(&info));
            let (own, new) = tokio::join!(own, query_once(server, address, &server.login, &info));
            let [own, new] = [own.ok().and_then(Result::ok), new.ok()]
                .map(|reply| primary_run_id(&redis::from_redis_value::<String>(reply?).ok()?));
            *self = Self {
                asked: Instant::now(),
                is_there: own.zip(new).is_some_and(|(own, new)| own != new),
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
