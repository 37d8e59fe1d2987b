//! The chain experiment: how often is a customer charged for one purchase?
//!
//! ```text
//! caller ──► edge ──► [gateway] ──► orders ──► [gateway] ──► payments
//! ```
//!
//! Three real HTTP services, and in three of the four scenarios an Oncegate process in front of
//! `orders` and one in front of `payments`, both on one real Redis. Everybody behaves well:
//! `edge` and `orders` give up on a slow response and ask once more, as every client library does,
//! and finish what they began when their own caller has left. `payments` does the work first and
//! answers late, so what gets lost is always the response of finished work.
//!
//! The delays are the same in all scenarios:
//!
//! | who | waits for a response | then pauses | and asks |
//! |---|---|---|---|
//! | `edge` → `orders` | 600 ms | 1600 ms | once more |
//! | `orders` → `payments` | 1200 ms | 600 ms | once more |
//! | `payments` | charges at once, answers after 1500 ms | | |
//!
//! Which gives, without any key, in milliseconds from the caller's request:
//!
//! ```text
//!    0  edge asks orders (1)      orders asks payments (1.1)   charge 1
//!  600  edge gives up             orders goes on
//! 1200                            orders gives up on 1.1
//! 1500                                                         payments answers 1.1: too late
//! 1800                            orders asks again (1.2)      charge 2
//! 2200  edge asks again (2)       orders asks payments (2.1)   charge 3
//! 2800  edge gives up; the caller hears "504"
//! 4000                            orders asks again (2.2)      charge 4
//! ```
//!
//! With one key, the attempt 1.2 finds the response that came at 1500, `orders` finishes at about
//! 1800, and the second attempt of `edge` at 2200 is answered from the record: the caller gets
//! its response on that attempt. Between a response being stored and being asked for lie at least
//! 300 ms, which is what a slow machine may lose without changing the outcome.
//!
//! In the end, when nothing moves any more and `payments` answers at once again, the caller asks
//! a second time for the same purchase: the *later retry*.

use std::fmt;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1 as client;
use hyper::server::conn::http1 as server;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use oncegate_test_support::gateway::{Gateway, Launch, binary};
use oncegate_test_support::policy::{Policy, Route};
use oncegate_test_support::store::Store;
use oncegate_test_support::wait::patiently;
use parking_lot::Mutex;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

/// The timeout of `edge` for `orders`, and the pause before its retry.
const EDGE: RetryPolicy = RetryPolicy { timeout: ms(600), pause: ms(1600) };

/// The timeout of `orders` for `payments`, and the pause before its retry.
const ORDERS: RetryPolicy = RetryPolicy { timeout: ms(1200), pause: ms(600) };

/// How long after the charge `payments` answers.
const PAYMENTS_RESPONDS_AFTER: Duration = ms(1500);

/// A debug build takes long for a large plugin on a busy machine, even when most of it is compiled.
const PLUGIN_TIMEOUT: Duration = Duration::from_secs(600);

/// The caller waits for everything that `edge` may try.
const CALLER_TIMEOUT: Duration = Duration::from_secs(10);

const ATTEMPTS: usize = 2;

const KEY: &str = "idempotency-key";
const PURCHASE: &str = "{\"order\":17,\"item\":\"book\",\"price\":1250}";

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// Runs the four scenarios, one after the other, each on a fresh set of processes.
pub async fn run() -> Result<Report> {
    let store = Store::redis();
    let mut scenarios = Vec::new();
    for keys in [Keys::None, Keys::PerAttempt, Keys::PerIntent, Keys::Fingerprint] {
        scenarios.push(scenario(keys, &store).await.with_context(|| keys.title())?);
    }
    Ok(Report { scenarios })
}

/// Runs the scenarios that a gateway can protect, with this component as the plugin of both
/// gateways. The plugin derives the key from the member `order` of the body.
///
/// Compiling can exceed a gateway's start timeout, so the component is first compiled into `cache`.
pub async fn run_with(component: &Path, cache: &Path) -> Result<Report> {
    let store = Store::redis();
    let own = CustomPlugin { component, cache };
    own.compile(&store)?;
    let mut scenarios = Vec::new();
    for keys in [Keys::PerIntent, Keys::Fingerprint] {
        let scenario = run_scenario(keys, GatewaySetup { store: &store, own: Some(own) }).await;
        scenarios.push(scenario.with_context(|| keys.title())?);
    }
    Ok(Report { scenarios })
}

/// Who makes the idempotency keys in a scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keys {
    /// There are no keys and no gateway.
    None,
    /// `edge` makes a key for each of its attempts; later hops pass on what they got.
    PerAttempt,
    /// The caller makes one key, and every hop and attempt passes it on.
    PerIntent,
    /// No key is sent: each gateway derives one from the request.
    Fingerprint,
}

impl Keys {
    fn title(self) -> &'static str {
        match self {
            Self::None => "no idempotency",
            Self::PerAttempt => "a key per attempt",
            Self::PerIntent => "one key, propagated",
            Self::Fingerprint => "a fingerprint per hop",
        }
    }

    /// The key that a hop sends on, given the one it received.
    fn passed_on(self, received: Option<&HeaderValue>) -> Option<HeaderValue> {
        match self {
            Self::None | Self::Fingerprint => None,
            Self::PerAttempt | Self::PerIntent => received.cloned(),
        }
    }

    /// The key that `edge` puts on its attempt.
    fn of_attempt(self, received: Option<&HeaderValue>) -> Option<HeaderValue> {
        static MADE: AtomicUsize = AtomicUsize::new(0);
        if self != Self::PerAttempt {
            return self.passed_on(received);
        }
        let number = MADE.fetch_add(1, Ordering::Relaxed);
        Some(HeaderValue::from_str(&format!("\"attempt-{number}\"")).expect("a header value"))
    }

    /// The plugin a gateway takes the key from; none means no gateway.
    fn plugin(self) -> Option<&'static str> {
        match self {
            Self::None => None,
            Self::PerAttempt | Self::PerIntent => Some("client-key"),
            Self::Fingerprint => Some("request"),
        }
    }
}

/// What happened in one scenario.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// Who made which keys.
    pub keys: Keys,
    /// Charges in the ledger of `payments` when everything had settled.
    pub charges: usize,
    /// What the caller got for its first request.
    pub first: CallerResponse,
    /// What the caller got for its later retry.
    pub later: CallerResponse,
    /// Charges that the later retry added.
    pub charges_by_later_retry: usize,
}

/// A response as the caller received it.
#[derive(Clone, Debug)]
pub struct CallerResponse {
    /// The status.
    pub status: u16,
    /// On which attempt of `edge` it came; `None` when all attempts ended without a response.
    pub attempt: Option<usize>,
    /// The outcome that the gateway reported, if there is a gateway.
    pub outcome: Option<String>,
    /// How long the caller waited.
    pub after: Duration,
}

impl fmt::Display for CallerResponse {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}", self.status)?;
        match self.attempt {
            Some(attempt) => write!(out, " on attempt {attempt}")?,
            None => write!(out, " after {ATTEMPTS} attempts")?,
        }
        if let Some(outcome) = &self.outcome {
            write!(out, ", {outcome}")?;
        }
        write!(out, ", {} ms", self.after.as_millis())
    }
}

/// The four scenarios.
#[derive(Clone, Debug)]
pub struct Report {
    /// In this order: none, per attempt, per intent, fingerprint.
    pub scenarios: Vec<Scenario>,
}

impl Report {
    /// The charges of each scenario, from the ledgers.
    pub fn charges(&self) -> Vec<usize> {
        self.scenarios.iter().map(|scenario| scenario.charges).collect()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = [23, 9, 42, 42];
        let row = |out: &mut fmt::Formatter<'_>, cells: [&str; 5]| {
            for (cell, width) in cells.iter().zip(width) {
                write!(out, "{cell:<width$}")?;
            }
            writeln!(out, "{}", cells[4])
        };
        row(out, ["scenario", "charges", "the caller got", "a later retry got", "charged again"])?;
        for one in &self.scenarios {
            let again = match one.charges_by_later_retry {
                0 => "no".to_owned(),
                more => format!("yes, charge {}", one.charges + more),
            };
            let (charges, first) = (one.charges.to_string(), one.first.to_string());
            row(out, [one.keys.title(), &charges, &first, &one.later.to_string(), &again])?;
        }
        Ok(())
    }
}

/// Runs one scenario on processes of its own.
pub async fn scenario(keys: Keys, store: &Store) -> Result<Scenario> {
    run_scenario(keys, GatewaySetup { store, own: None }).await
}

/// What the gateways of a scenario share.
#[derive(Clone, Copy)]
struct GatewaySetup<'a> {
    store: &'a Store,
    /// A plugin to use instead of the built-in ones.
    own: Option<CustomPlugin<'a>>,
}

/// A component, and where its compiled code is kept.
#[derive(Clone, Copy)]
struct CustomPlugin<'a> {
    component: &'a Path,
    cache: &'a Path,
}

impl CustomPlugin<'_> {
    fn environment(self) -> [(&'static str, String); 3] {
        [
            ("ONCEGATE_PLUGIN_CACHE__DIRECTORY", self.cache.display().to_string()),
            // The harness sets another secret by default, which would invalidate the cached files.
            ("ONCEGATE_PLUGIN_CACHE__SECRET", "of the experiment".to_owned()),
            ("ONCEGATE_PLUGIN_LIMITS__COMPILE_TIME", format!("{}s", PLUGIN_TIMEOUT.as_secs())),
        ]
    }

    fn in_gateway(self, launch: Launch) -> Launch {
        let add = |launch: Launch, (name, value): (&str, String)| launch.env(name, &value);
        self.environment().into_iter().fold(launch.patience(PLUGIN_TIMEOUT), add)
    }

    fn compile(self, store: &Store) -> Result<()> {
        let nowhere = SocketAddr::from(([127, 0, 0, 1], 1));
        let policy = policy(Keys::PerIntent, "order", nowhere, Some(self));
        let directory = tempfile::tempdir()?;
        let file = directory.path().join("policy.toml");
        fs::write(&file, Launch::new(store, policy).document())?;
        let mut check = Command::new(binary());
        let checked =
            check.args(["check", "--config"]).arg(&file).envs(self.environment()).output()?;
        let said = String::from_utf8_lossy(&checked.stderr);
        ensure!(checked.status.success(), "{}: {said}", self.component.display());
        Ok(())
    }
}

async fn run_scenario(keys: Keys, machines: GatewaySetup<'_>) -> Result<Scenario> {
    let chain = Chain::start(keys, machines).await?;
    let first = chain.buy().await?;
    chain.settled().await;
    let charges = chain.ledger.charges();

    chain.ledger.late.store(false, Ordering::SeqCst);
    let later = chain.buy().await?;
    chain.settled().await;
    let charges_by_later_retry = chain.ledger.charges() - charges;
    Ok(Scenario { keys, charges, first, later, charges_by_later_retry })
}

struct Chain {
    keys: Keys,
    edge: Service,
    orders: Service,
    payments: Service,
    ledger: Arc<Ledger>,
    _gateways: Vec<Gateway>,
}

impl Chain {
    async fn start(keys: Keys, machines: GatewaySetup<'_>) -> Result<Self> {
        let ledger = Arc::new(Ledger { late: AtomicBool::new(true), charges: Mutex::default() });
        let mut gateways = Vec::new();

        let shop = ledger.clone();
        let payments = Service::start(move |request| pay(shop.clone(), request)).await?;
        let payments_at = guard(keys, "charge", &payments, machines, &mut gateways).await;

        let orders = Service::start(move |request| order(keys, payments_at, request)).await?;
        let orders_at = guard(keys, "order", &orders, machines, &mut gateways).await;

        let edge = Service::start(move |request| buy(keys, orders_at, request)).await?;
        Ok(Self { keys, edge, orders, payments, ledger, _gateways: gateways })
    }

    /// Makes the purchase. Every call is for the same one.
    async fn buy(&self) -> Result<CallerResponse> {
        let key = HeaderValue::from_static("\"purchase-1\"");
        let key = (self.keys == Keys::PerIntent).then_some(key);
        let begun = Instant::now();
        let response = call(self.edge.address, "/buy", key, PURCHASE, CALLER_TIMEOUT).await;
        let response = response.context("edge did not answer the caller")?;
        let text = |name: &str| {
            let value = response.headers().get(name)?;
            value.to_str().ok().map(str::to_owned)
        };
        Ok(CallerResponse {
            status: response.status().as_u16(),
            attempt: text("x-attempt").and_then(|text| text.parse().ok()),
            outcome: text("idempotency-status"),
            after: begun.elapsed(),
        })
    }

    /// Waits until all services are idle. Checks from the top down, because an idle service starts
    /// no calls to those below it.
    async fn settled(&self) {
        for service in [&self.edge, &self.orders, &self.payments] {
            patiently("a service to become idle", service.idle()).await;
        }
    }
}

/// Where a caller of `service` connects: at its gateway, if this scenario has one.
async fn guard(
    keys: Keys,
    operation: &str,
    service: &Service,
    machines: GatewaySetup<'_>,
    gateways: &mut Vec<Gateway>,
) -> SocketAddr {
    if keys.plugin().is_none() {
        return service.address;
    }
    let policy = policy(keys, operation, service.address, machines.own);
    // One namespace for each scenario: they share the Redis, and must not share records.
    let namespace = format!("chain-{}", keys.title().replace([' ', ','], "-"));
    let launch = Launch::new(machines.store, policy).namespace(&namespace);
    let launch = match machines.own {
        None => launch,
        Some(own) => own.in_gateway(launch),
    };
    let gateway = launch.start().await;
    let address = gateway.address();
    gateways.push(gateway);
    address
}

/// One guarded operation of the service at this address.
fn policy(
    keys: Keys,
    operation: &str,
    service: SocketAddr,
    own: Option<CustomPlugin<'_>>,
) -> Policy {
    let built_in = keys.plugin().unwrap_or_default();
    let plugin = if own.is_some() { "own" } else { built_in };
    let header = "{ header = \"Idempotency-Key\", required = false }";
    let route = Route::guarded(operation, &format!("/{operation}"))
        .set("upstream", "\"service\"")
        .set("key", &format!("[{plugin:?}]"));
    let policy = Policy::new()
        .upstream("service", &[&format!("http://{service}")])
        .plugin("client-key", "builtin:header-key", header)
        .fingerprint("request", &["method", "path", "query", "body"])
        .route(route);
    let Some(CustomPlugin { component, .. }) = own else { return policy };
    policy.plugin("own", &component.display().to_string(), "{}")
}

/// `edge`: asks `orders`, and once more when no good response comes in time.
async fn buy(keys: Keys, orders: SocketAddr, request: Request<Bytes>) -> Response<Full<Bytes>> {
    let received = request.headers().get(KEY);
    let body = text(request.body());
    let mut last = None;
    for attempt in 1..=ATTEMPTS {
        if attempt > 1 {
            tokio::time::sleep(EDGE.pause).await;
        }
        let key = keys.of_attempt(received);
        last = call(orders, "/order", key, &body, EDGE.timeout).await;
        if let Some(response) = &last
            && response.status().is_success()
        {
            return relayed(response, attempt);
        }
    }
    match last {
        Some(response) => relayed(&response, ATTEMPTS),
        None => plain(StatusCode::GATEWAY_TIMEOUT, "{\"error\":\"orders did not answer\"}"),
    }
}

/// A response of `orders` for the caller, with the attempt it came on.
fn relayed(response: &Response<Bytes>, attempt: usize) -> Response<Full<Bytes>> {
    let mut relayed = plain(response.status(), &text(response.body()));
    let headers = relayed.headers_mut();
    headers.insert("x-attempt", HeaderValue::from(attempt));
    if let Some(outcome) = response.headers().get("idempotency-status") {
        headers.insert("idempotency-status", outcome.clone());
    }
    relayed
}

/// `orders`: asks `payments`, and once more when no good response comes in time.
async fn order(keys: Keys, payments: SocketAddr, request: Request<Bytes>) -> Response<Full<Bytes>> {
    let received = request.headers().get(KEY);
    // Made from the purchase alone, so that every attempt asks for the same thing.
    let charge = format!("{{\"order\":17,\"charge\":{}}}", text(request.body()));
    for attempt in 1..=ATTEMPTS {
        if attempt > 1 {
            tokio::time::sleep(ORDERS.pause).await;
        }
        let key = keys.passed_on(received);
        let response = call(payments, "/charge", key, &charge, ORDERS.timeout).await;
        if let Some(response) = response
            && response.status().is_success()
        {
            let body = format!("{{\"ordered\":{}}}", text(response.body()));
            return plain(StatusCode::CREATED, &body);
        }
    }
    plain(StatusCode::SERVICE_UNAVAILABLE, "{\"error\":\"payments did not answer\"}")
}

struct Ledger {
    /// Whether responses are delayed.
    late: AtomicBool,
    /// The key each charge came with.
    charges: Mutex<Vec<Option<HeaderValue>>>,
}

impl Ledger {
    fn charges(&self) -> usize {
        self.charges.lock().len()
    }

    fn charge(&self, key: Option<&HeaderValue>) -> usize {
        let mut charges = self.charges.lock();
        charges.push(key.cloned());
        charges.len()
    }
}

/// `payments`: charges first, then delays its response.
async fn pay(ledger: Arc<Ledger>, request: Request<Bytes>) -> Response<Full<Bytes>> {
    let number = ledger.charge(request.headers().get(KEY));
    if ledger.late.load(Ordering::SeqCst) {
        tokio::time::sleep(PAYMENTS_RESPONDS_AFTER).await;
    }
    plain(StatusCode::CREATED, &format!("{{\"charge\":{number}}}"))
}

fn text(body: &Bytes) -> String {
    String::from_utf8_lossy(body).into_owned()
}

fn plain(status: StatusCode, body: &str) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::copy_from_slice(body.as_bytes())));
    *response.status_mut() = status;
    let json = HeaderValue::from_static("application/json");
    response.headers_mut().insert("content-type", json);
    response
}

/// The timeout and retry pause of a client.
struct RetryPolicy {
    timeout: Duration,
    pause: Duration,
}

/// Makes one attempt on a new connection, so that no pool retries it. On timeout, closes the
/// connection and returns `None`.
async fn call(
    peer: SocketAddr,
    path: &str,
    key: Option<HeaderValue>,
    body: &str,
    timeout: Duration,
) -> Option<Response<Bytes>> {
    tokio::time::timeout(timeout, exchange(peer, path, key, body)).await.ok()?.ok()
}

async fn exchange(
    peer: SocketAddr,
    path: &str,
    key: Option<HeaderValue>,
    body: &str,
) -> Result<Response<Bytes>> {
    let stream = TcpStream::connect(peer).await?;
    let (mut sender, connection) = client::handshake(TokioIo::new(stream)).await?;
    // Not spawned, so that dropping this call closes the connection.
    let response = async {
        let response = sender.send_request(request(peer, path, key, body)?).await?;
        let (head, body) = response.into_parts();
        Ok(Response::from_parts(head, body.collect().await?.to_bytes()))
    };
    let connection = async {
        let _ = connection.await;
        std::future::pending().await
    };
    tokio::select! {
        response = response => response,
        never = connection => never,
    }
}

fn request(
    peer: SocketAddr,
    path: &str,
    key: Option<HeaderValue>,
    body: &str,
) -> Result<Request<Full<Bytes>>> {
    let body = Full::new(Bytes::copy_from_slice(body.as_bytes()));
    let mut request = Request::post(path).body(body)?;
    let headers = request.headers_mut();
    headers.insert("host", HeaderValue::from_str(&peer.to_string())?);
    headers.insert("content-type", HeaderValue::from_static("application/json"));
    if let Some(key) = key {
        headers.insert(KEY, key);
    }
    Ok(request)
}

/// An HTTP service that completes a request even if its client disconnects.
struct Service {
    address: SocketAddr,
    busy: watch::Sender<usize>,
    task: JoinHandle<()>,
}

impl Service {
    async fn start<H, F>(handler: H) -> Result<Self>
    where
        H: Fn(Request<Bytes>) -> F + Clone + Send + Sync + 'static,
        F: Future<Output = Response<Full<Bytes>>> + Send + 'static,
    {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        ensure!(address.ip().is_loopback(), "the services stay on this machine");
        let busy = watch::Sender::new(0);
        let task = tokio::spawn(accept(listener, handler, busy.clone()));
        Ok(Self { address, busy, task })
    }

    async fn idle(&self) {
        let mut busy = self.busy.subscribe();
        // We hold the sender, so the channel cannot close.
        let _ = busy.wait_for(|busy| *busy == 0).await;
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn accept<H, F>(listener: TcpListener, handler: H, busy: watch::Sender<usize>)
where
    H: Fn(Request<Bytes>) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Response<Full<Bytes>>> + Send + 'static,
{
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        let (handler, busy) = (handler.clone(), busy.clone());
        let service = service_fn(move |request| finish(handler.clone(), busy.clone(), request));
        let connection = server::Builder::new().serve_connection(TokioIo::new(stream), service);
        connections.spawn(async move {
            // A caller that left before its response is no error of this service.
            let _ = connection.await;
        });
    }
}

/// Runs the handler in its own task. hyper drops a handler when the client disconnects, and a real
/// service does not stop in the middle of a charge.
async fn finish<H, F>(
    handler: H,
    busy: watch::Sender<usize>,
    request: Request<Incoming>,
) -> Result<Response<Full<Bytes>>>
where
    H: Fn(Request<Bytes>) -> F + Send + 'static,
    F: Future<Output = Response<Full<Bytes>>> + Send + 'static,
{
    let (head, body) = request.into_parts();
    let body = body.collect().await?.to_bytes();
    busy.send_modify(|busy| *busy += 1);
    let work = tokio::spawn(async move {
        let response = handler(Request::from_parts(head, body)).await;
        busy.send_modify(|busy| *busy -= 1);
        response
    });
    Ok(work.await?)
}
