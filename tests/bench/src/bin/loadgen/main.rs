//! `loadgen`: generates bounded load on a loopback address, from one thread.
//!
//! A thread per connection would take CPU from the server under test, and wake it for every request.
//! So this program polls all sockets at once, patches the key into prepared bytes, and parses only
//! the status and the end of a response.
//!
//! In the path, the headers and the envelope, `{id}` stands for the request's key, and `{caller}` for its caller.
//!
//! Without `--rate`, each connection sends as soon as it has its response. With it, requests are due
//! at fixed times and latency counts from then, so that a stalled server cannot hide.

mod bodies;
mod connection;
mod requests;
mod statistics;

use std::collections::VecDeque;
use std::fs;
use std::io::{Read, stdin};
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::Parser;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollTimeout};
use nix::sys::time::TimeSpec;

use crate::connection::{Connection, Connector, Handshake, Progress};
use crate::requests::{Body, Keys, Protocol, Requests};
use crate::statistics::Statistics;

const SECONDS_MAX: f64 = 300.0;
const EVENTS_AT_ONCE: usize = 256;

#[derive(Parser)]
#[command(about = "Sends requests to a loopback address and says what became of them, in JSON")]
struct Arguments {
    /// Who is asked.
    address: SocketAddr,
    /// Requests in all.
    #[arg(long, default_value_t = 10_000)]
    requests: u64,
    /// Ends earlier when this time is over.
    #[arg(long, default_value_t = 20.0)]
    seconds: f64,
    /// Kept connections, each with one request at a time.
    #[arg(long, default_value_t = 64)]
    connections: usize,
    /// Requests a second, evenly; without it as many as get responses.
    #[arg(long)]
    rate: Option<f64>,
    /// Which idempotency keys are sent.
    #[arg(long, value_enum, default_value_t = Keys::None)]
    keys: Keys,
    /// The header that has the key.
    #[arg(long, default_value = "Idempotency-Key")]
    key_header: String,
    /// How many keys `known` goes round.
    #[arg(long, default_value_t = 256)]
    known: u64,
    /// Begins every key: two runs with one label mean the same operations.
    #[arg(long, default_value = "loadgen")]
    label: String,
    /// Path of the POST requests.
    #[arg(long, default_value = "/v1/orders")]
    path: String,
    /// A further header line, such as `Cookie: session=7`.
    #[arg(long)]
    header: Vec<String>,
    /// Size of the body.
    #[arg(long, default_value_t = 1024)]
    body_bytes: usize,
    /// What the body is.
    #[arg(long, value_enum, default_value_t = Body::Order)]
    body: Body,
    /// The text around the body, which stands at `{body}`. It counts towards `--body-bytes`.
    #[arg(long, default_value = "{body}")]
    envelope: String,
    /// A file with one value for `{caller}` on each line. All have the same length, and are used in turn.
    #[arg(long)]
    callers: Option<PathBuf>,
    /// What the server speaks.
    #[arg(long, value_enum, default_value_t = Protocol::Http)]
    speech: Protocol,
    /// Connect by TLS and trust this authority.
    #[arg(long)]
    authority: Option<PathBuf>,
    /// Present this client certificate.
    #[arg(long, requires_all = ["authority", "private_key"])]
    certificate: Option<PathBuf>,
    /// The key of the client certificate.
    #[arg(long, requires = "certificate")]
    private_key: Option<PathBuf>,
    /// Open a new connection for each request, as this kind of client.
    #[arg(long, value_enum, requires = "authority")]
    handshake: Option<Handshake>,
    /// Requests that are sent first, on the same connections, and are not counted.
    #[arg(long, default_value_t = 0)]
    warm_up: u64,
    /// Connect and warm up, say so on a line, and send nothing before a line is read.
    #[arg(long)]
    on_command: bool,
    /// Afterwards keep the connections until standard input ends.
    #[arg(long)]
    hold: bool,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    ensure!(arguments.address.ip().is_loopback(), "only loopback addresses are put under load");
    ensure!(arguments.seconds <= SECONDS_MAX, "--seconds: at most {SECONDS_MAX}");
    ensure!(arguments.connections > 0, "--connections: at least 1");
    // Otherwise the kernel may wake us 50 µs after a request was due.
    let _ = fs::write("/proc/self/timerslack_ns", "1");

    let mut loadgen = Generator::new(&arguments)?;
    let warm = loadgen.run(&arguments, 0, arguments.warm_up)?;
    ensure!(loadgen.idle.len() == arguments.connections, "the warm-up did not end in time");
    if arguments.on_command {
        println!("connected");
        stdin().read_line(&mut String::new())?;
    }
    let statistics = loadgen.run(&arguments, warm.ended(), arguments.requests)?;
    println!("{}", serde_json::to_string(&statistics.report())?);
    if arguments.hold {
        stdin().read_to_end(&mut Vec::new())?;
    }
    Ok(())
}

struct Generator {
    epoll: Epoll,
    dial: Connector,
    connections: Vec<Connection>,
    /// Connections without a request; the one that waited longest is next.
    idle: VecDeque<usize>,
    requests: Requests,
    /// Whether each request gets a new connection.
    reconnects: bool,
}

impl Generator {
    fn new(arguments: &Arguments) -> Result<Self> {
        let dial = Connector::new(arguments)?;
        let requests = Requests::new(arguments)?;
        let epoll = Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?;
        let mut connections = Vec::with_capacity(arguments.connections);
        for index in 0..arguments.connections {
            connections.push(Connection::open(&dial, &epoll, index, requests.template())?);
        }
        let idle = (0..arguments.connections).collect();
        Ok(Self {
            epoll,
            dial,
            connections,
            idle,
            requests,
            reconnects: arguments.handshake.is_some(),
        })
    }

    fn run(&mut self, arguments: &Arguments, first: u64, requests: u64) -> Result<Statistics> {
        let start = Instant::now();
        let end = start + Duration::from_secs_f64(arguments.seconds);
        let due = |number: u64| {
            arguments.rate.map(|rate| start + Duration::from_secs_f64(number as f64 / rate))
        };
        let mut statistics = Statistics::begin(start, requests);
        let mut events = [EpollEvent::empty(); EVENTS_AT_ONCE];
        let mut sent = 0;
        while statistics.ended() < requests {
            let mut now = Instant::now();
            if now >= end {
                break;
            }
            while sent < requests
                && due(sent).is_none_or(|due| due <= now)
                && let Some(index) = self.idle.pop_front()
            {
                self.send(index, first + sent, due(sent).unwrap_or(now), &mut statistics)?;
                sent += 1;
                now = Instant::now();
            }
            let next = due(sent).filter(|_| sent < requests && !self.idle.is_empty());
            let count = self.wait(&mut events, next, end)?;
            for event in &events[..count] {
                let index = event.data() as usize;
                self.go_on(index, &mut statistics)?;
            }
        }
        statistics.finish(sent);
        Ok(statistics)
    }

    fn send(
        &mut self,
        index: usize,
        number: u64,
        due: Instant,
        statistics: &mut Statistics,
    ) -> Result<()> {
        let connection = &mut self.connections[index];
        self.requests.address(&mut connection.request, number);
        let progress = connection.begin(due);
        self.account(index, progress, statistics)
    }

    fn go_on(&mut self, index: usize, statistics: &mut Statistics) -> Result<()> {
        let progress = self.connections[index].progress(self.requests.speech);
        self.account(index, progress, statistics)
    }

    fn account(
        &mut self,
        index: usize,
        progress: Progress,
        statistics: &mut Statistics,
    ) -> Result<()> {
        let connection = &mut self.connections[index];
        match progress {
            Progress::Waiting => return Ok(()),
            Progress::Answered { status, last, due } => {
                statistics.answered(status, due);
                if last || self.reconnects {
                    connection.reopen(&self.dial, &self.epoll, index)?;
                }
            }
            Progress::Broken => {
                statistics.broken();
                connection.reopen(&self.dial, &self.epoll, index)?;
            }
        }
        self.idle.push_back(index);
        Ok(())
    }

    /// Waits until a socket is ready, the next request is due, or the run is over.
    fn wait(
        &self,
        events: &mut [EpollEvent],
        next: Option<Instant>,
        end: Instant,
    ) -> Result<usize> {
        let now = Instant::now();
        let mut timeout = end.saturating_duration_since(now);
        if let Some(next) = next {
            // `epoll_wait` counts in milliseconds, which is too coarse for what is due.
            timeout = timeout.min(next.saturating_duration_since(now));
            let mut ready = [PollFd::new(self.epoll.0.as_fd(), PollFlags::POLLIN)];
            match ppoll(&mut ready, Some(TimeSpec::from_duration(timeout)), None) {
                Ok(0) | Err(Errno::EINTR) => return Ok(0),
                Ok(_) => timeout = Duration::ZERO,
                Err(error) => return Err(error.into()),
            }
        }
        let timeout = EpollTimeout::try_from(timeout).unwrap_or(EpollTimeout::MAX);
        match self.epoll.wait(events, timeout) {
            Ok(count) => Ok(count),
            Err(Errno::EINTR) => Ok(0),
            Err(error) => Err(error.into()),
        }
    }
}
