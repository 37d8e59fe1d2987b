//! An example payments service with idempotency keys, for a first run and to show what each case
//! detects.
//!
//! It is correct, or has exactly one bug: `--mistake replay-status` breaks the case of that name.
//! Tests also run it unprotected, behind a gateway.

mod keys;
mod records;
mod state;
mod wire;

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{io, thread};

use parking_lot::{Condvar, Mutex, MutexGuard};
use state::State;
use wire::{ExampleRequest, Reply};

use crate::http1::Cut;
use crate::trial::Clock;

/// How long a client may take to send its request.
const REQUEST_WITHIN: Duration = Duration::from_secs(30);
/// How long an operation may be asked to take.
const DELAY_MAX: Duration = Duration::from_secs(60);

/// How the service behaves.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The id of the case that it fails on purpose.
    pub mistake: Option<String>,
    /// Whether it looks at keys and clients at all.
    pub protects: bool,
    /// How long it keeps its responses.
    pub retention: Duration,
    /// Whether time advances only by [`Clock::pause`], which makes tests deterministic.
    pub stands_still: bool,
}

impl Default for Settings {
    fn default() -> Self {
        let retention = Duration::from_secs(24 * 3600);
        Self { mistake: None, protects: true, retention, stands_still: false }
    }
}

/// The running service. It ends with the process.
#[derive(Clone)]
pub struct Example {
    address: SocketAddr,
    service: Arc<Service>,
}

struct Service {
    settings: Settings,
    started: Instant,
    state: Mutex<State>,
    changed: Condvar,
}

impl Example {
    /// Starts it at this address, such as `127.0.0.1:0`.
    pub fn start(address: &str, settings: Settings) -> io::Result<Self> {
        let listener = TcpListener::bind(address)?;
        let service = Arc::new(Service {
            settings,
            started: Instant::now(),
            state: Mutex::default(),
            changed: Condvar::new(),
        });
        let example = Self { address: listener.local_addr()?, service: service.clone() };
        thread::spawn(move || {
            for connection in listener.incoming().flatten() {
                service.accept(connection);
            }
        });
        Ok(example)
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// How many things it has created.
    pub fn created(&self) -> usize {
        self.service.state().created.len()
    }

    /// Its description with this target URL: its own, or that of a proxy in front of it.
    pub fn description(&self, target: &str) -> String {
        DESCRIPTION.replace(DESCRIBED_TARGET, target)
    }
}

/// The description of this service, which users copy and tests use.
pub const DESCRIPTION: &str = include_str!("../example.toml");
/// The target URL in `DESCRIPTION`.
const DESCRIBED_TARGET: &str = "http://127.0.0.1:8090";

// The frozen clock for tests. It waits for events in the service, and never sleeps.
impl Clock for Example {
    fn pause(&self, time: Duration) {
        let mut state = self.service.state();
        while state.busy > 0 {
            self.service.changed.wait(&mut state);
        }
        state.passed += time;
    }

    fn head_start(&self, cut: Cut) {
        let mut state = self.service.state();
        while cut == Cut::BeforeResponse && state.arrived == 0 {
            self.service.changed.wait(&mut state);
        }
    }

    fn meet(&self, requests: usize) {
        let mut state = self.service.state();
        (state.expected, state.arrived) = (requests, 0);
    }

    /// Always true: with the frozen clock, a slow operation ends only when all requests have arrived.
    fn have_met(&self, _went_on: Duration) -> bool {
        true
    }
}

impl Service {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Whether the service has the deliberate bug that fails this case.
    fn mistakes(&self, case: &str) -> bool {
        self.settings.mistake.as_deref() == Some(case)
    }

    fn now(&self, state: &State) -> Duration {
        if self.settings.stands_still { state.passed } else { self.started.elapsed() }
    }

    fn accept(self: &Arc<Self>, connection: TcpStream) {
        self.state().busy += 1;
        let service = self.clone();
        // The bug `cut-request` reserves the key before the body arrives. Read the head on the accepting thread,
        // so that keys are reserved in the order of the connections.
        let early = self.mistakes("cut-request").then(|| self.read_head(&connection));
        thread::spawn(move || {
            let head = early.unwrap_or_else(|| service.read_head(&connection));
            // The example ignores disconnected clients and invalid HTTP.
            let _ = head.and_then(|request| service.serve(request, &connection));
            service.state().busy -= 1;
            service.changed.notify_all();
        });
    }

    fn read_head(&self, connection: &TcpStream) -> io::Result<ExampleRequest> {
        connection.set_read_timeout(Some(REQUEST_WITHIN))?;
        let mut request = ExampleRequest::read_head(connection.try_clone()?)?;
        if self.mistakes("cut-request") && request.method != "GET" {
            self.take_early(&mut request);
        }
        Ok(request)
    }

    fn serve(&self, mut request: ExampleRequest, connection: &TcpStream) -> io::Result<()> {
        request.read_body()?;
        let reply = match request.method.as_str() {
            "GET" => self.list(&request),
            "POST" => self.post(&request, connection),
            _ => Reply::problem(405, "Only GET and POST are supported"),
        };
        reply.write(connection)
    }

    fn execute(&self, request: &ExampleRequest, client: &str) -> Reply {
        if let Some(delay) = request.delay() {
            self.take_time(delay.min(DELAY_MAX));
        }
        let body = request.json();
        if body["amount"].as_i64().is_some_and(i64::is_negative) {
            return Reply::problem(400, "The amount must be positive");
        }
        let reference = body["reference"].as_str().unwrap_or_default();
        self.state().create(request.path(), client, reference, &body["amount"])
    }

    /// With a frozen clock, an operation lasts until all announced requests have arrived.
    fn take_time(&self, delay: Duration) {
        if !self.settings.stands_still {
            return thread::sleep(delay);
        }
        let mut state = self.state();
        while state.arrived < state.expected {
            self.changed.wait(&mut state);
        }
    }
}
