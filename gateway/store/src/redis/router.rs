//! Routes a call to the server that has its key.
//!
//! In a cluster it follows redirects. While a slot is migrating, or nodes disagree about its owner,
//! the call is retried with a short backoff. That is safe because nothing was run. A redirect does
//! not count as a timeout for the breaker, and does not drop the connection.

use std::sync::Arc;
use std::time::{Duration, Instant};

use oncegate_core::backoff::Backoff;
use redis::{Cmd, Script, Value};

use super::call::Command;
use super::cluster::Cluster;
use super::discovery::PrimaryLocator;
use super::node::{ConnectionHandle, Deadline, Node, Primary};
use super::reply::{CallFailure, Redirect};
use super::scripts::Scripts;
use super::slots::slot_of;
use super::target::{Address, Target, Topology};
use crate::{Error, ErrorKind, Health};

/// How many redirects a call follows without a delay. More mean that nodes disagree: after a
/// migration each may name the other for a while.
const IMMEDIATE_REDIRECTS_MAX: usize = 5;
/// The first and the longest delay between retries.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(50));

/// All nodes of one store.
#[derive(Debug)]
pub(super) enum Router {
    /// One primary, standalone or behind sentinels.
    Single(Arc<Node>),
    /// A cluster.
    Sharded(Cluster),
}

/// A node, and the connection to it that one call uses.
pub(super) struct NodeConnection {
    node: Arc<Node>,
    handle: ConnectionHandle,
    /// The node is importing the slot, so each command needs `ASKING`.
    asking: bool,
}

impl Router {
    /// Starts to connect in the background.
    pub(super) fn start(target: &Target, scripts: &'static Scripts) -> Self {
        let topology = &target.topology;
        let server = target.server.clone();
        match (PrimaryLocator::new(topology), topology) {
            (None, Topology::Cluster(seeds)) => {
                let name = topology.to_string();
                Self::Sharded(Cluster::start(seeds.clone(), name, server, scripts))
            }
            (Some(locator), _) => Self::Single(Arc::new(Node::start(locator, server, scripts))),
            (None, Topology::Standalone(_) | Topology::Sentinel(..)) => {
                unreachable!("only a cluster has no one primary")
            }
        }
    }

    /// Sends `command` to the node that has the key `name`. Loads `script` if the node lacks it.
    pub(super) async fn run(
        &self,
        name: &str,
        script: &Script,
        command: Command<'_>,
    ) -> Result<(Value, NodeConnection), Error> {
        let connection = self.connection(name)?;
        let now = connection.handle.since;
        let deadline = connection.node.deadline(now);
        match connection.node.send(&connection.handle, command, now, deadline).await {
            Ok(reply) => Ok((reply, connection)),
            Err(failed) => {
                Box::pin(self.recover(
                    FailedCall { name, script, command, deadline },
                    connection,
                    failed,
                ))
                .await
            }
        }
    }

    /// Handles a failed first attempt. Retries only after `NOSCRIPT` or a redirect.
    async fn recover(
        &self,
        call: FailedCall<'_>,
        connection: NodeConnection,
        failed: CallFailure,
    ) -> Result<(Value, NodeConnection), Error> {
        match (connection.retry_if_no_script(failed, &call).await, self) {
            (Ok(reply), _) => Ok((reply, connection)),
            (Err(failed), Self::Single(_)) => Err(failed.error),
            (Err(failed), Self::Sharded(cluster)) => {
                call.follow_redirects(cluster, connection, failed).await
            }
        }
    }

    fn connection(&self, name: &str) -> Result<NodeConnection, Error> {
        let node = match self {
            Self::Single(node) => node.clone(),
            Self::Sharded(cluster) => cluster.node(slot_of(name))?,
        };
        match NodeConnection::on(node, false) {
            Ok(connection) => Ok(connection),
            Err(error) => {
                if let Self::Sharded(cluster) = self {
                    cluster.request_refresh();
                }
                Err(error)
            }
        }
    }

    /// A connected primary, for Pub/Sub. In a cluster, every node forwards all messages.
    pub(super) fn any_primary(&self) -> Result<Primary, Error> {
        match self {
            Self::Single(node) => node.primary(),
            Self::Sharded(cluster) => cluster.any_primary(),
        }
    }

    /// A connection to every primary, for listings.
    pub(super) fn all_primaries(&self) -> Result<Vec<NodeConnection>, Error> {
        let nodes = match self {
            Self::Single(node) => vec![node.clone()],
            Self::Sharded(cluster) => cluster.primaries()?,
        };
        nodes.into_iter().map(|node| NodeConnection::on(node, false)).collect()
    }

    pub(super) async fn ready(&self, within: Duration) -> Health {
        match self {
            Self::Single(node) => node.ready(within).await,
            Self::Sharded(cluster) => cluster.ready(within).await,
        }
    }

    pub(super) fn health(&self) -> Health {
        match self {
            Self::Single(node) => node.health(),
            Self::Sharded(cluster) => cluster.health(),
        }
    }

    /// How many records one script call may use: `wanted`, or one if Redis has shards, even behind a single address.
    pub(super) fn records_per_call(&self, wanted: usize) -> usize {
        if self.has_batches() { wanted } else { 1 }
    }

    /// Whether one command may have the keys of several calls.
    pub(super) fn has_batches(&self) -> bool {
        matches!(self, Self::Single(node) if node.is_one_server())
    }

    pub(super) fn close(&self) {
        match self {
            Self::Single(node) => node.close(),
            Self::Sharded(cluster) => cluster.close(),
        }
    }
}

/// A call whose first attempt has failed.
struct FailedCall<'a> {
    name: &'a str,
    script: &'a Script,
    command: Command<'a>,
    deadline: Deadline,
}

impl FailedCall<'_> {
    /// Follows redirects until a node runs the call, or the time is over.
    async fn follow_redirects(
        self,
        cluster: &Cluster,
        mut connection: NodeConnection,
        mut failed: CallFailure,
    ) -> Result<(Value, NodeConnection), Error> {
        let deadline = self.deadline;
        let mut redirects = 0;
        let mut backoff = RETRY_BACKOFF;
        loop {
            let Some(redirect) = failed.redirect else {
                if matches!(failed.error.kind(), ErrorKind::Unavailable | ErrorKind::TimedOut) {
                    cluster.request_refresh();
                }
                return Err(failed.error);
            };
            let must_wait = redirect == Redirect::TryAgain || redirects >= IMMEDIATE_REDIRECTS_MAX;
            if must_wait {
                // Migrations take small steps and nodes agree within a second, so wait for up to
                // half of the timeout. The other half is for the last attempt, because a timeout
                // would leave its outcome unknown.
                if deadline.left() <= deadline.timeout() / 2 + backoff.delay() {
                    return Err(Error::unavailable(redirect_error(&redirect)));
                }
                tokio::time::sleep(backoff.advance()).await;
            }
            connection = match redirect {
                Redirect::Moved(to) => {
                    redirects += 1;
                    let to = connection.resolve(to);
                    cluster.record_moved(slot_of(self.name), &to);
                    follow(cluster, &to, false, deadline).await?
                }
                Redirect::Ask(to) => {
                    redirects += 1;
                    follow(cluster, &connection.resolve(to), true, deadline).await?
                }
                Redirect::TryAgain => NodeConnection::on(connection.node, connection.asking)?,
            };
            failed = match connection.run(&self).await {
                Ok(reply) => return Ok((reply, connection)),
                Err(failed) => failed,
            };
        }
    }
}

/// The error message for a call that is still redirected when its time is over.
fn redirect_error(last: &Redirect) -> &'static str {
    match last {
        Redirect::TryAgain => {
            "the key's slot is being moved, and no node of the cluster has it whole"
        }
        Redirect::Moved(_) | Redirect::Ask(_) => {
            "the nodes of the Redis Cluster do not agree on who has the key's slot"
        }
    }
}

/// Connects to the target of a redirect.
async fn follow(
    cluster: &Cluster,
    to: &Address,
    asking: bool,
    deadline: Deadline,
) -> Result<NodeConnection, Error> {
    let node = cluster.node_at(to)?;
    node.first_attempt(deadline.left()).await;
    NodeConnection::on(node, asking)
}

impl NodeConnection {
    fn on(node: Arc<Node>, asking: bool) -> Result<Self, Error> {
        let handle = node.acquire()?;
        Ok(Self { node, handle, asking })
    }

    /// Fills in an empty host, which means the host of the node that sent the redirect.
    fn resolve(&self, address: Address) -> Address {
        match address.host.is_empty() {
            true => Address { host: self.handle.address().host.clone(), ..address },
            false => address,
        }
    }

    async fn run(&self, call: &FailedCall<'_>) -> Result<Value, CallFailure> {
        match self.send_by(call.command, call.deadline).await {
            Err(failed) => self.retry_if_no_script(failed, call).await,
            done => done,
        }
    }

    /// After `NOSCRIPT`, loads the script and sends the call again.
    async fn retry_if_no_script(
        &self,
        failed: CallFailure,
        call: &FailedCall<'_>,
    ) -> Result<Value, CallFailure> {
        if !failed.no_script {
            return Err(failed);
        }
        self.node.load(&self.handle, call.script, call.deadline).await?;
        self.send_by(call.command, call.deadline).await
    }

    async fn send_by(
        &self,
        command: Command<'_>,
        deadline: Deadline,
    ) -> Result<Value, CallFailure> {
        match self.asking {
            true => Box::pin(self.node.send_asking(&self.handle, command, deadline)).await,
            false => self.node.send(&self.handle, command, Instant::now(), deadline).await,
        }
    }

    pub(super) fn address(&self) -> &Address {
        self.handle.address()
    }

    /// Sends a command of a listing, such as `SCAN`.
    pub(super) async fn send(&self, command: &Cmd) -> Result<Value, Error> {
        let deadline = self.node.deadline(Instant::now());
        self.send_by(Command::Bulk(command), deadline).await.map_err(CallFailure::into_error)
    }

    /// Runs a script for the key `name` on this connection, and on no other.
    pub(super) async fn run_script(
        &self,
        name: &str,
        script: &Script,
        command: &Cmd,
    ) -> Result<Value, Error> {
        let command = Command::Single(command);
        let deadline = self.node.deadline(Instant::now());
        self.run(&FailedCall { name, script, command, deadline })
            .await
            .map_err(CallFailure::into_error)
    }

    /// See [`Node::wait_for_replicas`].
    pub(super) async fn wait_for_replicas(&self) -> Result<(), Error> {
        self.node.wait_for_replicas(&self.handle).await
    }

    pub(super) fn awaited_replicas(&self) -> usize {
        self.handle.awaited_replicas()
    }

    /// Drops the node's connections, so that it reconnects.
    pub(super) fn discard(&self, why: &Error) {
        self.node.drop_connection(self.handle.number(), why);
    }
}
