//! Deterministic simulation: several gateways, one store, one upstream and their clients in one
//! process, on a paused clock, with faults drawn from one seed.
//!
//! The real request path runs from *reserve* on, against the memory store. Each gateway has its own
//! permits, tasks and upstream client. These faults are simulated:
//!
//! - Store commands are refused, lost, delayed, duplicated or delivered late. The store's clock
//!   jumps.
//! - The upstream refuses, stalls, fails, or disconnects before or after it executes.
//! - Gateways crash, or reach their drain deadline. Clients disconnect.
//! - A proxy answers 404 to everything, while probes settle unknown keys: see [`proxy`].
//! - Streams pause or break off. Messages between gateways are lost, or come twice or late.
//!
//! The upstream's ledger is then checked: a key of a `hold` route is executed at most once, every
//! response that a client got belongs to an execution, and no key stays in progress. A stream that a
//! client got to its end is stored, and any other is the beginning of one execution's stream.
//!
//! `make simulation SEED=7` runs one seed and prints its events. `make soak SECONDS=60` runs new
//! seeds for that time.

mod proxy;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use http::Request;
use http_body_util::BodyExt;
use oncegate_config::layers::Environment;
use oncegate_core::{Event, Fingerprint, Identity, Key, Reserve, ReserveVerdict, Timestamp};
use oncegate_http::upstream::UpstreamClient;
use oncegate_plugin_host::{self as plugin_host, Host, Limits};
use oncegate_policy::loading::Source;
use oncegate_store::{
    Certainty, Clock, Error, ErrorKind, Health, MemoryStore, Store, StoreFuture, TypedEvent, apply,
    event_methods, forward,
};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::time::{Instant, sleep};

use super::execute_in_task;
use super::execution::stage::{Buffered, Keyed};
use super::gateway::Gateway;
use super::keys::lookup::{Access, Plan, PlannedRecord, Role};
use super::request::context::Context;
use super::request::telemetry::Telemetry;
use crate::generation::Generation;

/// A key's route is chosen by [`route_of`].
const ROUTES: &str = r#"
[upstream.payments]
endpoints = ["http://payments:80"]
timeout = "15s"

[plugin.key]
component = "builtin:header-key"

[[route]]
operation = "hold"
match = { methods = ["POST"], path = "/hold" }
upstream = "payments"
key = ["key"]
scope = "shared"
lease = "2s"
answer_within = "5s"

[[route]]
operation = "hold-two-phase"
match = { methods = ["POST"], path = "/hold-two-phase" }
upstream = "payments"
key = ["key"]
scope = "shared"
lease = "2s"
two_phase = true

[[route]]
operation = "wait"
match = { methods = ["POST"], path = "/wait" }
upstream = "payments"
key = ["key"]
scope = "shared"
lease = "2s"
in_flight = { wait = "8s" }

[[route]]
operation = "retry"
match = { methods = ["POST"], path = "/retry" }
upstream = "payments"
key = ["key"]
scope = "shared"
lease = "2s"
on_unknown = "retry"
forward_fence = true

[[route]]
operation = "stream"
match = { methods = ["POST"], path = "/stream" }
upstream = "payments"
key = ["key"]
scope = "shared"
lease = "2s"
in_flight = { wait = "8s" }
stream = { continue_for = "6s" }

[[route]]
operation = "stream-cancel"
match = { methods = ["POST"], path = "/stream-cancel" }
upstream = "payments"
key = ["key"]
scope = "shared"
lease = "2s"
two_phase = true
in_flight = { wait = "8s" }
stream = { on_disconnect = "cancel" }

[[route]]
operation = "probed"
match = { methods = ["POST"], path = "/probed" }
upstream = "payments"
key = ["key"]
scope = "shared"
lease = "2s"

[route.probe]
path = "/by-key/{key}"
after = "20s"
tries = 0
completed = { status = [200] }
never_happened = { status = [404] }
"#;
/// Without the route `probed`, which follows them.
const ROUTE_COUNT: usize = 6;
/// The indexes of the routes whose upstream answers with a stream.
const STREAMS: [usize; 2] = [4, 5];
/// The number of events in a stream.
const EVENTS: usize = 5;
/// The index of the route that executes again after an unknown outcome.
const RETRY: usize = 3;
const LEASE: Duration = Duration::from_secs(2);
/// The timeout of a store command.
const COMMAND_TIMEOUT: Duration = Duration::from_millis(500);
const SEEDS: u64 = 1000;

thread_local! {
    static RNG: RefCell<Option<Rng>> = const { RefCell::new(None) };
}

/// An owner token from the seeded generator, while a simulation runs on this thread.
pub(super) fn token() -> Option<[u8; 16]> {
    RNG.with_borrow_mut(|rng| {
        let rng = rng.as_mut()?;
        let one = rng.next().to_be_bytes();
        let two = rng.next().to_be_bytes();
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&one);
        bytes[8..].copy_from_slice(&two);
        Some(bytes)
    })
}

/// SplitMix64 (Steele, Lea and Flood, 2014): good enough to choose faults.
struct Rng(u64);

impl Rng {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}

fn below(limit: u64) -> u64 {
    RNG.with_borrow_mut(|rng| rng.as_mut().expect("a simulation runs").next()) % limit.max(1)
}

fn chance(percent: u64) -> bool {
    below(100) < percent
}

fn up_to(limit: Duration) -> Duration {
    Duration::from_millis(below(limit.as_millis() as u64))
}

/// One entry of the upstream's ledger.
#[derive(Clone, Debug)]
struct LedgerEntry {
    key: usize,
    number: usize,
    fence: Option<u64>,
}

/// What all parts of one simulation share.
struct World {
    store: MemoryStore,
    clock: Clock,
    started: Instant,
    /// How far the store's clock has been advanced to follow tokio's.
    synced: Mutex<Duration>,
    ledger: Mutex<Vec<LedgerEntry>>,
    event_log: Mutex<String>,
    faults_stopped: AtomicBool,
    proxy: Mutex<proxy::Proxy>,
}

impl World {
    fn new() -> Self {
        let clock = Clock::manual(Timestamp(1_790_000_000_000_000));
        Self {
            store: MemoryStore::new(clock.clone()),
            clock,
            started: Instant::now(),
            synced: Mutex::default(),
            ledger: Mutex::default(),
            event_log: Mutex::default(),
            faults_stopped: AtomicBool::new(false),
            proxy: Mutex::default(),
        }
    }

    fn log(&self, what: impl std::fmt::Display) {
        let at = self.started.elapsed();
        let _ = writeln!(self.event_log.lock(), "{:9.3} {what}", at.as_secs_f64());
    }

    fn are_faults_stopped(&self) -> bool {
        self.faults_stopped.load(Ordering::Relaxed)
    }

    /// Advances the store's clock by the time that has passed on tokio's.
    fn sync_clock(&self) {
        let elapsed = self.started.elapsed();
        let mut synced = self.synced.lock();
        self.clock.pass(elapsed - *synced);
        *synced = elapsed;
    }

    async fn deliver(&self, id: &Identity, event: Event) -> Result<oncegate_core::Verdict, Error> {
        self.sync_clock();
        let name = name_of(&event);
        let result = apply(&self.store, id, event).await;
        match &result {
            Ok(verdict) => self.log(format_args!("{}: {name}: {}", id.short(), short(verdict))),
            Err(error) => self.log(format_args!("{}: {name}: {error}", id.short())),
        }
        result
    }

    fn executions(&self, key: usize) -> Vec<LedgerEntry> {
        self.ledger.lock().iter().filter(|run| run.key == key).cloned().collect()
    }
}

fn name_of(event: &Event) -> &'static str {
    match event {
        Event::Reserve(_) => "reserve",
        Event::Dispatch(_) => "dispatch",
        Event::Renew(_) => "renew",
        Event::Reassert(_) => "reassert",
        Event::Finish(_) => "finish",
        Event::Release(_) => "release",
        Event::Resolve(_) => "resolve",
    }
}

fn short(verdict: &oncegate_core::Verdict) -> String {
    let mut text = format!("{verdict:?}");
    text.truncate(90);
    text
}

/// One gateway's connection to the store, with injected faults.
struct FlakyStore {
    world: Arc<World>,
    name: usize,
    alive: Arc<AtomicBool>,
}

/// What happens to one store command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CallFault {
    Arrives,
    Refused,
    /// It times out, and never arrives.
    Lost,
    /// It times out, and arrives much later.
    Late,
    /// It arrives, and its reply is lost.
    Unanswered,
    /// It arrives twice.
    Doubled,
}

impl FlakyStore {
    fn draw_fault(&self) -> CallFault {
        if self.world.are_faults_stopped() {
            return CallFault::Arrives;
        }
        match below(100) {
            0..5 => CallFault::Refused,
            5..9 => CallFault::Lost,
            9..13 => CallFault::Late,
            13..18 => CallFault::Unanswered,
            18..22 => CallFault::Doubled,
            _ => CallFault::Arrives,
        }
    }

    /// Never returns if the gateway has crashed.
    async fn or_never<T>(&self, value: T) -> T {
        if self.alive.load(Ordering::Relaxed) { value } else { std::future::pending().await }
    }

    fn later(&self, id: Identity, event: Event) {
        let world = Arc::clone(&self.world);
        let delay = up_to(LEASE * 8);
        tokio::spawn(async move {
            sleep(delay).await;
            drop(world.deliver(&id, event).await);
        });
    }

    async fn handle<A: TypedEvent>(&self, id: &Identity, event: A) -> Result<A::Verdict, Error> {
        self.or_never(()).await;
        let event = event.into_event();
        let fault = self.draw_fault();
        if fault != CallFault::Arrives {
            let what = name_of(&event);
            self.world.log(format_args!("gateway {}: {what} will be {fault:?}", self.name));
        }
        let lost = || {
            Error::new(ErrorKind::TimedOut, Certainty::MaybeApplied, "simulated: no answer in time")
        };
        match fault {
            CallFault::Refused => {
                let kind = ErrorKind::Unavailable;
                let refused = Error::new(kind, Certainty::NotApplied, "simulated: refused");
                return self.or_never(Err(refused)).await;
            }
            CallFault::Lost | CallFault::Late => {
                if fault == CallFault::Late {
                    self.later(*id, event);
                }
                sleep(COMMAND_TIMEOUT).await;
                return self.or_never(Err(lost())).await;
            }
            CallFault::Doubled => self.later(*id, event.clone()),
            CallFault::Arrives | CallFault::Unanswered => {}
        }
        sleep(up_to(Duration::from_millis(20))).await;
        let result = self.world.deliver(id, event).await;
        if fault == CallFault::Unanswered {
            sleep(COMMAND_TIMEOUT).await;
            return self.or_never(Err(lost())).await;
        }
        sleep(up_to(Duration::from_millis(20))).await;
        self.or_never(result.map(A::verdict)).await
    }
}

impl Store for FlakyStore {
    event_methods!();

    /// No decision about a request depends on a label.
    fn reserve<'a>(
        &'a self,
        id: &'a Identity,
        event: Reserve,
        _label: Option<oncegate_store::Label>,
    ) -> StoreFuture<'a, ReserveVerdict> {
        Box::pin(self.handle(id, event))
    }

    forward! { self, &self.world.store =>
        label, erase, peek, list, watch, subscribe, note, noted, metadata, put_metadata, swap_metadata,
        heartbeat, reconnects,
    }

    fn publish<'a>(&'a self, channel: &'a str, message: Vec<u8>) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            self.or_never(()).await;
            let fault = self.draw_fault();
            if matches!(fault, CallFault::Late | CallFault::Doubled) {
                let world = Arc::clone(&self.world);
                let delay = up_to(LEASE);
                let channel = channel.to_owned();
                let message = message.clone();
                tokio::spawn(async move {
                    sleep(delay).await;
                    world.store.publish(&channel, message).await
                });
            }
            sleep(up_to(Duration::from_millis(20))).await;
            match fault {
                CallFault::Refused | CallFault::Lost | CallFault::Late => Ok(()),
                CallFault::Arrives | CallFault::Unanswered | CallFault::Doubled => {
                    self.world.store.publish(channel, message).await
                }
            }
        })
    }

    fn health(&self) -> Health {
        Health::good()
    }

    fn close<'a>(&'a self) -> BoxFuture<'a, ()> {
        Box::pin(std::future::ready(()))
    }
}

/// The upstream's side of one connection, which serves one request.
async fn upstream(world: Arc<World>, mut pipe: DuplexStream) {
    let Some(head) = read_head(&mut pipe).await else { return };
    if let Some(status) = proxy::status_for(&world, &head) {
        sleep(up_to(Duration::from_millis(300))).await;
        return respond(&mut pipe, status, "").await;
    }
    let (key, fence) = key_and_fence(&head);
    let fault = if world.are_faults_stopped() { 99 } else { below(100) };
    // Usually fast. Sometimes longer than the lease, `answer_within`, or every timeout.
    let delay = match if world.are_faults_stopped() { 0 } else { below(10) } {
        0..6 => up_to(Duration::from_millis(300)),
        6..8 => up_to(LEASE * 3),
        8 => up_to(Duration::from_secs(12)),
        _ => up_to(Duration::from_secs(30)),
    };
    match fault {
        0..6 => {
            world.log(format_args!("upstream: key {key}: hangs up before it executes"));
            return;
        }
        6..14 => {
            world.log(format_args!("upstream: key {key}: 503, not executed"));
            respond(&mut pipe, 503, "busy").await;
            return;
        }
        _ => {}
    }
    // The execution happens even if the gateway has disconnected.
    sleep(delay / 2).await;
    let number = {
        let mut ledger = world.ledger.lock();
        let number = ledger.len() + 1;
        ledger.push(LedgerEntry { key, number, fence });
        number
    };
    world.log(format_args!("upstream: key {key}: execution {number}, fence {fence:?}"));
    sleep(delay / 2).await;
    match fault {
        14..20 => world.log(format_args!("upstream: key {key}: hangs up after it executed")),
        20..26 => respond(&mut pipe, 500, &format!("run {number}")).await,
        26.. if STREAMS.contains(&route_of(key)) => {
            let count = if fault < 45 { below(EVENTS as u64 + 1) as usize } else { EVENTS };
            drop(stream(&mut pipe, number, count, fault >= 45).await);
        }
        26..32 => {
            // Half a response.
            drop(pipe.write_all(b"HTTP/1.1 201 Created\r\ncontent-length: 99\r\n\r\nrun").await);
        }
        _ => respond(&mut pipe, 201, &format!("run {number}")).await,
    }
}

async fn read_head(pipe: &mut DuplexStream) -> Option<String> {
    let mut bytes = Vec::new();
    while !bytes.ends_with(b"\r\n\r\n") {
        bytes.push(pipe.read_u8().await.ok()?);
    }
    Some(String::from_utf8(bytes).expect("a head is text"))
}

fn key_and_fence(head: &str) -> (usize, Option<u64>) {
    let line = |name: &str| {
        let found = head.lines().find_map(|line| line.strip_prefix(name));
        found.map(|value| value.trim().to_owned())
    };
    // Every request has an empty body.
    assert_eq!(line("content-length:").as_deref(), Some("0"), "{head}");
    let key = line("idempotency-key:").expect("the key goes with it");
    let key = key.trim_matches('"').parse().expect("keys are numbers");
    (key, line("idempotency-fence:").map(|fence| fence.parse().expect("a number")))
}

async fn respond(pipe: &mut DuplexStream, status: u16, body: &str) {
    let response = format!(
        "HTTP/1.1 {status} Simulated\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}",
        body.len()
    );
    // The gateway may have disconnected.
    drop(pipe.write_all(response.as_bytes()).await);
}

/// The first `count` events of an execution's stream.
fn events(number: usize, count: usize) -> impl Iterator<Item = String> {
    (0..count).map(move |event| format!("data: run {number}, event {event}\n\n"))
}

async fn stream(
    pipe: &mut DuplexStream,
    number: usize,
    count: usize,
    ends: bool,
) -> io::Result<()> {
    let head = "HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\ntransfer-encoding: chunked\r\n\
                connection: close\r\n\r\n";
    pipe.write_all(head.as_bytes()).await?;
    for event in events(number, count) {
        pipe.write_all(format!("{:x}\r\n{event}\r\n", event.len()).as_bytes()).await?;
        sleep(up_to(LEASE * 2)).await;
    }
    pipe.write_all(if ends { b"0\r\n\r\n" } else { b"" }).await
}

/// A gateway of the simulation.
struct Node {
    gateway: Arc<Gateway>,
    alive: Arc<AtomicBool>,
}

/// What all seeds share.
struct Fixture {
    generation: Arc<Generation>,
    settings: oncegate_policy::process::Settings,
    /// How many retries have joined a stream, and read it to its end.
    joined: AtomicUsize,
    /// How many keys ran after a probe had freed them.
    freed: AtomicUsize,
    /// How many probes of executed keys the proxy has answered with 404.
    denied: AtomicUsize,
}

impl Fixture {
    fn new() -> Self {
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("policy.toml");
        std::fs::write(&path, ROUTES).expect("written");
        let source = Source { path, env: Environment::default() };
        let loaded = oncegate_policy::loading::load(&source).expect("a policy");
        let settings = loaded.settings.clone();
        let host = Host::new(Limits::default()).expect("an engine");
        let generation = runtime.block_on(Generation::build(1, &host, loaded));
        Self {
            generation: Arc::new(generation.expect("a generation")),
            settings,
            joined: AtomicUsize::new(0),
            freed: AtomicUsize::new(0),
            denied: AtomicUsize::new(0),
        }
    }

    fn node(&self, world: &Arc<World>, name: usize) -> Node {
        let alive = Arc::new(AtomicBool::new(true));
        let store = FlakyStore { world: Arc::clone(world), name, alive: Arc::clone(&alive) };
        let mut gateway =
            Gateway::new(Arc::new(store), Arc::clone(&self.generation), &self.settings);
        let dialled = Arc::clone(world);
        let up = Arc::clone(&alive);
        gateway.upstream = Arc::new(UpstreamClient::with_dial(Arc::new(move || {
            let refused =
                !up.load(Ordering::Relaxed) || (!dialled.are_faults_stopped() && chance(5));
            if refused {
                return Err(io::ErrorKind::ConnectionRefused.into());
            }
            let (ours, theirs) = tokio::io::duplex(1 << 12);
            tokio::spawn(upstream(Arc::clone(&dialled), theirs));
            Ok(ours)
        })));
        Node { gateway: Arc::new(gateway), alive }
    }

    /// Sends one request, and returns its outcome and body. A stream without an end is `broken`.
    async fn attempt(&self, gateway: &Arc<Gateway>, key: usize) -> (String, String) {
        let route = Arc::clone(&self.generation.policy.routes[route_of(key)]);
        let generation = Arc::clone(&self.generation);
        let telemetry = Arc::new(Telemetry::new(None));
        let context =
            Context::new(Arc::clone(gateway), generation, route, telemetry, Default::default());
        let request = Request::post("/").header("idempotency-key", format!("\"{key}\""));
        let (parts, ()) = request.body(()).expect("a request").into_parts();
        let view = Arc::new(plugin_host::Request::default());
        let mut identity = [0; 32];
        identity[31] = key as u8;
        let planned = PlannedRecord {
            identity: Identity(identity),
            fingerprint: Fingerprint { version: 1, digest: [7; 32] },
            access: Access::Owner,
            role: Role::Own,
            is_derived: false,
            is_by_content: false,
            is_old_scope: false,
            refuse_for: Duration::ZERO,
            had_other_key: false,
            superseded: None,
            is_by_other_caller: false,
            is_of_all_guests: false,
            is_of_user: false,
            is_of_account: false,
            has_tenant_or_guest: false,
            has_optional_scope: false,
            scope: [0; 16],
            retention: Duration::from_secs(24 * 3600),
        };
        let keyed = Box::new(Keyed {
            deliveries: None,
            watched: None,
            buffered: Buffered {
                context,
                parts: Box::new(parts),
                view,
                caller: Default::default(),
                capture: None,
            },
            plan: Plan::single(Key::parse(&key.to_string()).expect("a key"), false, planned),
        });
        let reply = execute_in_task(keyed).await;
        let mut outcome = reply.outcome.as_str();
        let mut frames = reply.response.into_body();
        let mut body = Vec::new();
        while let Some(frame) = frames.frame().await {
            match frame {
                Ok(frame) => body.extend(frame.into_data().unwrap_or_default()),
                Err(_) => outcome = "broken",
            }
        }
        if reply.reason == Some("joined") && outcome != "broken" {
            self.joined.fetch_add(1, Ordering::Relaxed);
        }
        (outcome.to_owned(), String::from_utf8_lossy(&body).into_owned())
    }
}

fn route_of(key: usize) -> usize {
    if proxy::KEYS.contains(&key) { ROUTE_COUNT } else { key % ROUTE_COUNT }
}

/// Runs one seed. `Err` names the invariant that was broken.
async fn simulate(fixture: &Arc<Fixture>, world: &Arc<World>) -> Result<(), String> {
    let nodes: Vec<Node> = (0..3).map(|name| fixture.node(world, name)).collect();
    let keys = [0, ROUTE_COUNT].map(|first| first + below(ROUTE_COUNT as u64) as usize);
    let mut clients = Vec::new();
    for key in keys {
        for _ in 0..2 + below(3) {
            let at = if chance(40) { Duration::ZERO } else { up_to(Duration::from_secs(12)) };
            let node = &nodes[below(3) as usize];
            let gateway = Arc::clone(&node.gateway);
            let alive = Arc::clone(&node.alive);
            let fixture = Arc::clone(fixture);
            let world = Arc::clone(world);
            let timeout = chance(20).then(|| up_to(Duration::from_secs(3)));
            clients.push(tokio::spawn(async move {
                sleep(at).await;
                let attempt = fixture.attempt(&gateway, key);
                let got = match timeout {
                    Some(timeout) => tokio::time::timeout(timeout, attempt).await.ok(),
                    // A crashed gateway never answers.
                    None => tokio::time::timeout(Duration::from_secs(300), attempt).await.ok(),
                };
                let got = got.filter(|_| alive.load(Ordering::Relaxed));
                match &got {
                    Some((outcome, body)) => {
                        world.log(format_args!("client: key {key}: {outcome}: {body:.20}"));
                    }
                    None => world.log(format_args!("client: key {key}: left, or cut off")),
                }
                (key, got)
            }));
        }
    }
    let troubles: Vec<_> = nodes
        .iter()
        .enumerate()
        .filter_map(|(name, node)| {
            let fault = below(100);
            let at = up_to(Duration::from_secs(15));
            let gateway = Arc::clone(&node.gateway);
            let alive = Arc::clone(&node.alive);
            let world = Arc::clone(world);
            (fault < 50).then(|| {
                tokio::spawn(async move {
                    sleep(at).await;
                    if fault < 30 {
                        world.log(format_args!("gateway {name} crashes"));
                        alive.store(false, Ordering::Relaxed);
                    } else {
                        world.log(format_args!("gateway {name} is stopped, and its drain cut"));
                        gateway.start_draining();
                        gateway.drain_over.cancel();
                    }
                })
            })
        })
        .collect();
    if chance(40) {
        let at = up_to(Duration::from_secs(15));
        let by = up_to(LEASE * 4);
        let world = Arc::clone(world);
        tokio::spawn(async move {
            sleep(at).await;
            world.log(format_args!("the store's clock jumps by {by:?}"));
            world.sync_clock();
            world.clock.pass(by);
        });
    }
    let mut responses: BTreeMap<usize, Vec<(String, String)>> = BTreeMap::new();
    for client in clients {
        let (key, got) = client.await.map_err(|error| error.to_string())?;
        responses.entry(key).or_default().extend(got);
    }
    for trouble in troubles {
        trouble.await.map_err(|error| error.to_string())?;
    }
    // Until every message has arrived, and every background task has given up or succeeded.
    sleep(Duration::from_secs(600)).await;
    world.faults_stopped.store(true, Ordering::Relaxed);
    world.log("calm");
    sleep(Duration::from_secs(7200)).await;
    let last = fixture.node(world, 9);
    for key in keys {
        let before = world.executions(key);
        let (outcome, body) = fixture.attempt(&last.gateway, key).await;
        world.log(format_args!("at last: key {key}: {outcome}: {body:.20}"));
        let received = responses.remove(&key).unwrap_or_default();
        check_key(key, &before, &world.executions(key), &received, (&outcome, &body))?;
    }
    proxy::simulate(fixture, world).await
}

fn check_key(
    key: usize,
    before: &[LedgerEntry],
    after: &[LedgerEntry],
    received: &[(String, String)],
    (outcome, body): (&str, &str),
) -> Result<(), String> {
    let may_repeat = route_of(key) == RETRY;
    if !may_repeat && after.len() > 1 {
        return Err(format!("key {key} was executed {} times", after.len()));
    }
    if may_repeat {
        let mut fences: Vec<_> = after.iter().map(|run| run.fence).collect();
        fences.sort_unstable();
        fences.dedup();
        if fences.len() != after.len() || fences.contains(&None) {
            return Err(format!("key {key}: executions share a fence, or have none: {after:?}"));
        }
    }
    let whole = |run: &LedgerEntry| match STREAMS.contains(&route_of(key)) {
        true => events(run.number, EVENTS).collect(),
        false => format!("run {}", run.number),
    };
    let ran = |body: &str| after.iter().any(|run| whole(run) == body);
    for (outcome, body) in received {
        let begins_with = |run: &LedgerEntry| whole(run).starts_with(body.as_str());
        if outcome == "broken" && !after.iter().any(begins_with) {
            return Err(format!("key {key}: {body:?} is not the beginning of a stream"));
        }
        let has_response = matches!(outcome.as_str(), "fresh" | "replayed" | "not-stored");
        if has_response && !ran(body) {
            return Err(format!("key {key}: {outcome} {body:?} is no execution's answer"));
        }
    }
    match outcome {
        "fresh" if !before.is_empty() && !may_repeat => Err(format!("key {key} ran again at last")),
        "replayed" if !ran(body) => Err(format!("key {key}: replayed {body:?} at last")),
        "unknown" if may_repeat => Err(format!("key {key} of a retry route is held at last")),
        "unknown"
            if received.iter().any(|(outcome, _)| outcome == "fresh" || outcome == "replayed") =>
        {
            Err(format!("key {key}: a client was shown a stored answer, and now it is unknown"))
        }
        "fresh" | "replayed" | "unknown" => Ok(()),
        other => Err(format!("key {key} is {other} at last")),
    }
}

/// The event log of one seed, and its result.
fn run(fixture: &Arc<Fixture>, seed: u64) -> (String, Result<(), String>) {
    RNG.set(Some(Rng(seed)));
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .start_paused(true)
        .build()
        .expect("a runtime");
    let (event_log, checked) = runtime.block_on(async {
        let world = Arc::new(World::new());
        let checked = simulate(fixture, &world).await;
        (world.event_log.lock().clone(), checked)
    });
    RNG.set(None);
    (event_log, checked)
}

fn check(fixture: &Arc<Fixture>, seed: u64) {
    let (event_log, checked) = run(fixture, seed);
    if let Err(broken) = checked {
        panic!("seed {seed}: {broken}\n{event_log}\nonce more: make simulation SEED={seed}");
    }
}

fn from_env(name: &str) -> Option<u64> {
    std::env::var(name).ok().and_then(|value| value.parse().ok())
}

/// With `ONCEGATE_SEED`, runs only that seed and prints its events.
#[test]
fn a_thousand_seeds_keep_the_promises() {
    let fixture = Arc::new(Fixture::new());
    if let Some(seed) = from_env("ONCEGATE_SEED") {
        let (event_log, checked) = run(&fixture, seed);
        println!("{event_log}\nseed {seed}: {checked:?}");
        checked.expect("a promise");
        return;
    }
    (0..SEEDS).for_each(|seed| check(&fixture, seed));
    let joined = fixture.joined.load(Ordering::Relaxed);
    println!("seeds: 0 to {}, streams joined: {joined}", SEEDS - 1);
    assert!(joined > 50, "the seeds must cover joins");
    let [freed, denied] =
        [&fixture.freed, &fixture.denied].map(|count| count.load(Ordering::Relaxed));
    println!("keys freed by probes: {freed}, executed keys denied by the proxy: {denied}");
    assert!(freed > 50 && denied > 50, "the seeds must cover true and false answers to probes");
}

/// Runs random seeds for `ONCEGATE_SOAK_SECONDS`, and at least ten.
#[test]
fn new_seeds_keep_the_promises() {
    let fixture = Arc::new(Fixture::new());
    let span = Duration::from_secs(from_env("ONCEGATE_SOAK_SECONDS").unwrap_or(0));
    let started = std::time::Instant::now();
    let first = rand::random::<u64>() >> 1;
    let mut seed = first;
    println!("seeds from {first}");
    while seed < first + 10 || started.elapsed() < span {
        check(&fixture, seed);
        seed += 1;
    }
    println!("seeds: {first} to {}: {} in all, no promise broken", seed - 1, seed - first);
}

/// A failing seed is useful only if it can be reproduced.
#[test]
fn a_seed_gives_the_same_events_twice() {
    let fixture = Arc::new(Fixture::new());
    for seed in 0..50 {
        let one = run(&fixture, seed).0;
        let two = run(&fixture, seed).0;
        assert_eq!(one, two, "seed {seed}");
    }
}
