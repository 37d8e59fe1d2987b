//! Checks that Redis accepts writes.
//!
//! Settings do not show this: the user may lack a right on the namespace, memory or disk may be
//! full, or replicas may be missing. Redis tests all of these before it runs a command. So the
//! check sends `SET … XX` for a key that does not exist, which changes nothing.

use redis::aio::MultiplexedConnection;
use redis::{Cmd, RedisError, RedisResult, Script, Value};

use super::connect::chain;
use super::keyspace::Keyspace;
use super::reply::classify;

/// How many key names are tried in a cluster, to find one that belongs to this node.
const NAMES_MAX: u32 = 64;

/// The write check for one server.
#[derive(Debug)]
pub(super) struct WriteCheck {
    keyspace: Keyspace,
    /// The number of the key name that last belonged to this server.
    number: u32,
    /// The `peek` script, until it has run once. The right to run scripts rarely changes.
    script: Option<&'static Script>,
}

impl WriteCheck {
    pub(super) fn new(keyspace: Keyspace, peek: &'static Script) -> Self {
        Self { keyspace, number: 0, script: Some(peek) }
    }

    /// Why Redis would refuse requests now. `None` if it would not, or if the check has no result.
    pub(super) async fn refusal(
        &mut self,
        connection: &mut MultiplexedConnection,
        with_wait: bool,
    ) -> Option<String> {
        for _ in 0..NAMES_MAX {
            let refused = self.try_write(connection, with_wait).await.err()?;
            if refused.is_io_error() {
                // The supervisor detects a broken connection.
                return None;
            }
            let failed = classify(refused);
            if failed.redirect.is_none() {
                // The key belongs to another node of the cluster, so try the next name.
                return Some(chain(&failed.error));
            }
            self.number = self.number.wrapping_add(1);
        }
        None
    }

    async fn try_write(
        &mut self,
        connection: &mut MultiplexedConnection,
        with_wait: bool,
    ) -> Result<(), RedisError> {
        let name = self.keyspace.write_check(self.number);
        if let Some(script) = self.script {
            let number = 0u64.to_be_bytes();
            let mut read = redis::cmd("EVALSHA");
            read.arg(script.get_hash()).arg(2).arg(&name).arg(Keyspace::marker(&name));
            read.arg("").arg("").arg(&number);
            send(connection, &read).await?;
            self.script = None;
        }
        if with_wait {
            // Waiting for no replicas returns at once, and tests the right to use `WAIT`.
            send(connection, redis::cmd("WAIT").arg(0).arg(1)).await?;
        }
        send(connection, redis::cmd("SET").arg(&name).arg("").arg("XX")).await
    }
}

async fn send(connection: &mut MultiplexedConnection, command: &Cmd) -> Result<(), RedisError> {
    let reply: RedisResult<Value> = command.query_async(connection).await;
    reply.map(drop)
}
