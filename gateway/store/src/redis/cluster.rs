//! The client for a Redis Cluster: a [`Node`] for each primary, and the map of which primary owns which hash slot.
//!
//! The gateway does its own routing, which is simple because each script uses only one slot. The map is refreshed
//! every few seconds, and at once after a redirect or a lost primary. A node that redirects a call
//! has run nothing, so following the redirect is safe. Replicas are never read.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::{Mutex, MutexGuard};
use redis::Value;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;

use super::connect::query_once;
use super::discovery::PrimaryLocator;
use super::node::{Node, Primary};
use super::scripts::Scripts;
use super::slots::SlotMap;
use super::target::{Address, ServerOptions};
use crate::backoff::ReconnectDelay;
use crate::warning::{StoreWarning, texts};
use crate::{Error, Health};

/// How often a complete map is refreshed.
const REFRESH_EVERY: Duration = Duration::from_secs(5);
/// The shortest time between two refreshes.
const REFRESH_AFTER: Duration = Duration::from_millis(50);

/// The handle to a cluster and its refresh task.
#[derive(Debug)]
pub(super) struct Cluster {
    inner: Arc<ClusterInner>,
    task: JoinHandle<()>,
}

struct ClusterInner {
    server: Arc<ServerOptions>,
    scripts: &'static Scripts,
    /// The addresses from the URL.
    seeds: Vec<Address>,
    name: String,
    state: Mutex<ClusterState>,
    /// Notified when the map may be out of date.
    stale: Notify,
    /// Counts attempts to refresh the map.
    refreshes: watch::Sender<u64>,
}

impl std::fmt::Debug for ClusterInner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shared").field("name", &self.name).finish_non_exhaustive()
    }
}

#[derive(Default)]
struct ClusterState {
    map: Option<SlotMap>,
    nodes: HashMap<Address, Arc<Node>>,
    /// Why there is no map, or no fresh one.
    problem: Option<String>,
    closed: bool,
}

impl Cluster {
    /// Starts to discover the nodes in the background.
    pub(super) fn start(
        seeds: Vec<Address>,
        name: String,
        server: Arc<ServerOptions>,
        scripts: &'static Scripts,
    ) -> Self {
        let inner = Arc::new(ClusterInner {
            server,
            scripts,
            seeds,
            name,
            state: Mutex::default(),
            stale: Notify::new(),
            refreshes: watch::Sender::new(0),
        });
        let task = tokio::spawn(refresh_loop(inner.clone()));
        Self { inner, task }
    }

    /// The primary that has this slot, by the map.
    pub(super) fn node(&self, slot: u16) -> Result<Arc<Node>, Error> {
        let state = self.inner.open_state()?;
        let map = state.map()?;
        let node = map.primary(slot).and_then(|primary| state.nodes.get(primary));
        node.cloned().ok_or_else(|| {
            self.inner.stale.notify_one();
            Error::unavailable(format!("no primary of the Redis Cluster has the slot {slot} now"))
        })
    }

    /// The node at the target of a redirect. A new node starts to connect, and the caller must wait
    /// for that.
    pub(super) fn node_at(&self, address: &Address) -> Result<Arc<Node>, Error> {
        let mut state = self.inner.open_state()?;
        Ok(self.inner.node_or_start(&mut state, address))
    }

    /// Updates the map after a `MOVED` reply.
    pub(super) fn record_moved(&self, slot: u16, to: &Address) {
        if let Some(map) = &mut self.inner.state().map {
            map.record_moved(slot, to.clone());
        }
        self.inner.stale.notify_one();
    }

    /// Refreshes the map soon, because a call failed in a way that a new map may fix.
    pub(super) fn request_refresh(&self) {
        self.inner.stale.notify_one();
    }

    /// The current slot map.
    pub(super) fn map(&self) -> Result<SlotMap, Error> {
        self.inner.state().map().cloned()
    }

    /// Asks a node for the slot map.
    pub(super) async fn current_map(&self) -> Result<SlotMap, Error> {
        self.inner.read_map(0).await.map_err(Error::unavailable)
    }

    /// The first primary of the map that is connected.
    pub(super) fn any_primary(&self) -> Result<Primary, Error> {
        let state = self.inner.open_state()?;
        let map = state.map()?;
        let connected = |address: &Address| state.nodes.get(address)?.primary().ok();
        let primary = map.primaries().iter().find_map(connected);
        primary.ok_or_else(|| Error::unavailable("no primary of the Redis Cluster is connected"))
    }

    /// All primaries. Fails if a slot has none.
    pub(super) fn primaries(&self) -> Result<Vec<Arc<Node>>, Error> {
        let state = self.inner.open_state()?;
        let map = state.map()?;
        let missing = map.slots_of(None);
        if missing > 0 {
            let why = format!("{missing} slots of the Redis Cluster have no primary now");
            return Err(Error::unavailable(why));
        }
        Ok(map.primaries().iter().filter_map(|primary| state.nodes.get(primary)).cloned().collect())
    }

    pub(super) async fn ready(&self, within: Duration) -> Health {
        let mut refreshes = self.inner.refreshes.subscribe();
        let covered = async {
            loop {
                let health = self.health();
                if self.inner.state().closed || (health.ready && self.inner.is_fully_covered()) {
                    return;
                }
                if refreshes.changed().await.is_err() {
                    return;
                }
            }
        };
        // A timeout is no error: the caller reads the current state.
        let _ = tokio::time::timeout(within, covered).await;
        self.health()
    }

    pub(super) fn health(&self) -> Health {
        let ready = |warnings| Health { warnings, ..Health::good() };
        self.warnings().map_or_else(Health::bad, ready)
    }

    /// The cluster is ready while any primary is usable. Each unusable one gives a warning. The error says why it
    /// is not ready.
    fn warnings(&self) -> Result<Vec<StoreWarning>, String> {
        let state = self.inner.state();
        if state.closed {
            return Err("the store is closed".to_owned());
        }
        let Some(map) = &state.map else { return Err(state.no_map_reason()) };
        let mut usable = 0;
        let mut warnings = Vec::new();
        for primary in map.primaries() {
            let node = state.nodes.get(&primary);
            let health = node.map_or_else(|| Health::bad("not connected"), |node| node.health());
            usable += usize::from(health.ready);
            warnings.extend(health.warnings);
            warnings.extend(health.problem.map(|problem| {
                let slots = map.slots_of(Some(&primary));
                StoreWarning::risk(format!(
                    "{slots} slots of the Redis Cluster cannot be used: {problem}"
                ))
            }));
        }
        let missing = map.slots_of(None);
        if missing > 0 {
            warnings.push(StoreWarning::risk(format!(
                "{missing} slots of the Redis Cluster have no primary"
            )));
        }
        warnings.extend(state.problem.clone().map(StoreWarning::risk));
        let mut seen = HashSet::new();
        warnings.retain(|warning| seen.insert(warning.text.clone()));
        match usable {
            0 => Err(texts(&warnings).join("; ")),
            _ => Ok(warnings),
        }
    }

    pub(super) fn close(&self) {
        self.task.abort();
        let mut state = self.inner.state();
        state.closed = true;
        state.nodes.values().for_each(|node| node.close());
        drop(state);
        self.inner.refreshes.send_modify(|refreshes| *refreshes += 1);
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.close();
    }
}

impl ClusterState {
    fn map(&self) -> Result<&SlotMap, Error> {
        self.map.as_ref().ok_or_else(|| Error::unavailable(self.no_map_reason()))
    }

    fn is_usable(&self, primary: &Address) -> bool {
        self.nodes.get(primary).is_some_and(|node| node.health().ready)
    }

    fn no_map_reason(&self) -> String {
        self.problem.clone().unwrap_or_else(|| "not connected to Redis yet".to_owned())
    }
}

impl ClusterInner {
    fn state(&self) -> MutexGuard<'_, ClusterState> {
        // The map is replaced whole, so a panic cannot leave a partial update.
        self.state.lock()
    }

    fn open_state(&self) -> Result<MutexGuard<'_, ClusterState>, Error> {
        let state = self.state();
        if state.closed { Err(Error::closed()) } else { Ok(state) }
    }

    fn node_or_start(&self, state: &mut ClusterState, address: &Address) -> Arc<Node> {
        let start = || {
            let locator = PrimaryLocator::Fixed(address.clone());
            Arc::new(Node::start(locator, self.server.clone(), self.scripts))
        };
        state.nodes.entry(address.clone()).or_insert_with(start).clone()
    }

    /// Whether every slot has a primary that can be used.
    fn is_fully_covered(&self) -> bool {
        let state = self.state();
        let Some(map) = &state.map else { return false };
        map.slots_of(None) == 0 && map.primaries().iter().all(|primary| state.is_usable(primary))
    }

    /// The nodes to query for a map, in order: usable primaries, replicas, seeds.
    fn nodes_to_query(&self, turn: usize) -> Vec<Address> {
        let state = self.state();
        let mut nodes = Vec::new();
        if let Some(map) = &state.map {
            let mut primaries = map.primaries();
            primaries.retain(|primary| state.is_usable(primary));
            // Rotate, so that a partitioned primary is not the only source.
            let turn = turn % primaries.len().max(1);
            primaries.rotate_left(turn);
            nodes.extend(primaries);
            nodes.extend(map.replicas.iter().cloned());
        }
        nodes.extend(self.seeds.iter().cloned());
        let mut seen = HashSet::new();
        nodes.retain(|node| seen.insert(node.clone()));
        nodes
    }

    async fn read_map(&self, turn: usize) -> Result<SlotMap, String> {
        let mut command = redis::cmd("CLUSTER");
        command.arg("SLOTS");
        let mut problems = Vec::new();
        for node in self.nodes_to_query(turn) {
            let reply = query_once(&self.server, &node, &self.server.login, &command).await;
            match reply.and_then(|reply| parse_map(&reply, &node)) {
                Ok(map) => return Ok(map),
                Err(problem) => problems.push(problem),
            }
        }
        Err(format!(
            "no node of the Redis Cluster says who has which slot: {}",
            problems.join("; ")
        ))
    }

    /// Reads the map, and waits for the first connection attempt to each new primary.
    async fn refresh(&self, turn: usize) {
        let read = self.read_map(turn).await;
        let fresh: Vec<Arc<Node>> = {
            let mut state = self.state();
            if state.closed {
                return;
            }
            match read {
                Ok(map) => {
                    if state.problem.take().is_some() || state.map.is_none() {
                        let primaries = map.primaries().len();
                        tracing::info!(cluster = %self.name, primaries, "the Redis Cluster's map was read");
                    }
                    let primaries = map.primaries();
                    let nodes = primaries
                        .iter()
                        .map(|address| self.node_or_start(&mut state, address))
                        .collect();
                    // Keep healthy nodes that are not in the map: they may be importing a slot.
                    let on_map: HashSet<_> = primaries.into_iter().collect();
                    state
                        .nodes
                        .retain(|address, node| on_map.contains(address) || node.health().ready);
                    state.map = Some(map);
                    nodes
                }
                Err(problem) => {
                    if state.problem.as_ref() != Some(&problem) {
                        tracing::warn!(cluster = %self.name, problem, "the Redis Cluster's map cannot be read");
                    }
                    state.problem = Some(problem);
                    Vec::new()
                }
            }
        };
        // One timeout for connecting, and one for the checks.
        let timeout = self.server.connect_timeout * 2;
        join_all(fresh.iter().map(|node| node.first_attempt(timeout))).await;
    }
}

fn parse_map(reply: &Value, source: &Address) -> Result<SlotMap, String> {
    let map = SlotMap::read(reply, source)
        .ok_or_else(|| format!("{source} gave a response that no node of a cluster gives"))?;
    match map.primaries().is_empty() {
        true => Err(format!("{source} knows no primary")),
        false => Ok(map),
    }
}

async fn refresh_loop(inner: Arc<ClusterInner>) {
    let mut backoff = ReconnectDelay::default();
    let mut turn = 0;
    loop {
        inner.refresh(turn).await;
        inner.refreshes.send_modify(|refreshes| *refreshes += 1);
        turn += 1;
        if inner.is_fully_covered() {
            backoff = ReconnectDelay::default();
            let stale = inner.stale.notified();
            // Wait for a refresh request or for the interval.
            let _ = tokio::time::timeout(REFRESH_EVERY, stale).await;
            tokio::time::sleep(REFRESH_AFTER).await;
        } else {
            tokio::time::sleep(backoff.next()).await;
        }
    }
}
