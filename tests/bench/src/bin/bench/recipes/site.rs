//! A *site* is one gateway with its own application and store. It checks every turn against the gateway's metrics,
//! so that a row cannot measure replays, refusals or unprotected requests by mistake.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use oncegate_test_support::certificates::Certificates;
use oncegate_test_support::issuer::Issuer;
use oncegate_test_support::redis::RedisServer;
use oncegate_test_support::usage::cpu_of;
use serde_json::json;
use tempfile::TempDir;

use super::policies::{self, Policy, Surroundings};
use super::rows::Request;
use crate::contenders::{pid_of, syncing};
use crate::gateway::{program, sibling_program};
use crate::load::LoadRun;
use crate::nginx;
use crate::process::{LOOK_EVERY, Process, START_WITHIN, free_address};

const CALLERS_MAX: usize = 500;
const ADMIN_TOKEN: &str = "a-token-that-only-this-benchmark-uses";
/// How long the metrics may lag behind the responses, and how long the admin API may take.
const ADMIN_TIMEOUT: Duration = Duration::from_secs(5);
/// What the gateway logs when it could not read or update a caller's list of writes.
const LOST_UPDATE: &str = "deliberate repeat may be mistaken for a duplicate";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Store {
    Redis,
    Embedded,
}

/// The size of a turn.
#[derive(Clone, Copy)]
pub(super) struct Traffic {
    pub(super) body_kib: usize,
    pub(super) callers: usize,
    pub(super) connections: usize,
    pub(super) requests: u64,
}

/// The fields are dropped in this order, so the gateway ends before what it uses.
pub(super) struct Site {
    gateway: Process,
    _application: Process,
    redis: Option<RedisServer>,
    /// Only if clients connect by TLS.
    certificates: Option<Certificates>,
    admin: SocketAddr,
    /// The credential of each caller.
    pub(super) callers: Vec<String>,
    /// Makes the keys of each turn new.
    turns: Cell<u64>,
    directory: TempDir,
}

impl Site {
    pub(super) fn start(policy: Policy, store: Store, scratch: &Path) -> Result<Self> {
        let directory = tempfile::tempdir_in(scratch)?;
        let issuer = Issuer::new("current");
        let key_set = Issuer::key_set(&[&issuer]);
        let application = nginx::application(&key_set, policy.needs_http2(), directory.path())?;

        let mut callers: Vec<String> =
            (0..CALLERS_MAX).map(|number| format!("CALLER{number:026}")).collect();
        if policy == Policy::Jwt {
            // Without an id, all tokens have the same length.
            let claims = json!({ "iss": format!("http://{}", application.address), "jti": null });
            callers = callers.iter().map(|user| issuer.token_with(user, claims.clone())).collect();
        }
        let certificates = Certificates::new();
        policy.write(&Surroundings {
            directory: directory.path(),
            application: application.address,
            callers: &callers,
            tls: &certificates.files(),
        })?;

        let redis = (store == Store::Redis).then(|| syncing("everysec"));
        let url = redis.as_ref().map_or("embedded:data".to_owned(), RedisServer::url);
        let address = free_address()?;
        let admin = free_address()?;
        let mut serve = command(directory.path(), admin)?;
        serve.args(["serve", "--config", policies::FILE, "--store", &url]);
        serve.args(["--listen", &address.to_string()]);
        let site = Self {
            gateway: Process::start("gateway", &serve, address, directory.path())?,
            _application: application,
            redis,
            certificates: (policy == Policy::ClientCertificate).then_some(certificates),
            admin,
            callers,
            turns: Cell::new(0),
            directory,
        };
        site.wait_until_ready()?;
        Ok(site)
    }

    /// Sends the traffic, and returns the gateway's CPU time for one request, in µs. Fails if any request has
    /// another outcome than `request.outcome`.
    pub(super) fn turn(&self, request: &Request, traffic: Traffic) -> Result<f64> {
        let counted_before = self.outcomes()?;
        let warm_up = traffic.connections as u64;
        let sending = LoadRun::ready(self.loadgen(request, traffic, warm_up)?)?;
        let cpu_before = self.gateway.cpu();
        let report = sending.go()?.answered(200)?;
        let cpu = self.gateway.cpu() - cpu_before;

        let sent = warm_up + report.done;
        let counted = self.outcomes_since(&counted_before, sent)?;
        let expected = BTreeMap::from([(request.outcome.to_owned(), sent)]);
        ensure!(counted == expected, "expected {expected:?}, but the gateway counted {counted:?}");
        Ok(cpu.as_secs_f64() * 1e6 / report.done as f64)
    }

    /// Sends a write under the first policy whose outcome stays unknown.
    pub(super) fn leave_unknown(&self, key: &str) -> Result<()> {
        let request = format!(
            "POST /lost HTTP/1.1\r\nHost: shop\r\nX-Api-Key: {}\r\nIdempotency-Key: {key}\r\n\
             Content-Length: 0\r\nConnection: close\r\n\r\n",
            self.callers[0]
        );
        let response = exchange(self.gateway.address, &request)?;
        ensure!(response.starts_with("HTTP/1.1 502"), "{response}");
        Ok(())
    }

    pub(super) fn lost_updates(&self) -> Result<usize> {
        let log = fs::read_to_string(self.directory.path().join("gateway.log"))?;
        Ok(log.matches(LOST_UPDATE).count())
    }

    pub(super) fn threads(&self) -> Result<usize> {
        Ok(fs::read_dir(format!("/proc/{}/task", self.gateway.pid()))?.count())
    }

    /// The CPU time of the gateway and its store so far.
    pub(super) fn cpu(&self) -> Duration {
        self.gateway.cpu() + self.redis.iter().map(|redis| cpu_of(pid_of(redis))).sum::<Duration>()
    }

    pub(super) fn redis(&self) -> Result<&RedisServer> {
        self.redis.as_ref().context("the site has no Redis")
    }

    pub(super) fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// The gateway's binary, set up to reach this site's admin API.
    pub(super) fn command(&self) -> Result<Command> {
        command(self.directory(), self.admin)
    }

    fn loadgen(&self, request: &Request, traffic: Traffic, warm_up: u64) -> Result<Command> {
        let callers = self.directory().join("callers.txt");
        fs::write(&callers, self.callers[..traffic.callers].join("\n"))?;
        self.turns.set(self.turns.get() + 1);

        let mut loadgen = Command::new(sibling_program("loadgen")?);
        loadgen.arg(self.gateway.address.to_string()).arg("--callers").arg(callers);
        loadgen.args([
            "--path",
            request.path,
            "--body",
            request.body,
            "--envelope",
            request.envelope,
        ]);
        for header in request.headers {
            loadgen.args(["--header", header]);
        }
        for (option, value) in [
            ("--label", self.turns.get()),
            ("--requests", traffic.requests),
            ("--warm-up", warm_up),
            ("--connections", traffic.connections as u64),
            ("--body-bytes", traffic.body_kib as u64 * 1024),
        ] {
            loadgen.args([option, &value.to_string()]);
        }
        if let Some(tls) = self.certificates.as_ref().map(Certificates::files) {
            loadgen.arg("--authority").arg(tls.ca);
            loadgen.arg("--certificate").arg(tls.cert).arg("--private-key").arg(tls.key);
        }
        Ok(loadgen)
    }

    /// The gateway accepts connections before it has compiled its plugins.
    fn wait_until_ready(&self) -> Result<()> {
        let deadline = Instant::now() + START_WITHIN;
        while let Err(why) = self.admin_get("/readyz") {
            ensure!(Instant::now() < deadline, "the gateway does not become ready: {why}");
            sleep(LOOK_EVERY);
        }
        Ok(())
    }

    /// Waits until the gateway has counted this many more requests, and returns their outcomes.
    fn outcomes_since(&self, before: &Outcomes, requests: u64) -> Result<Outcomes> {
        let deadline = Instant::now() + ADMIN_TIMEOUT;
        loop {
            let mut added = self.outcomes()?;
            for (outcome, count) in &mut added {
                *count -= before.get(outcome).unwrap_or(&0);
            }
            added.retain(|_, count| *count > 0);
            if added.values().sum::<u64>() >= requests || Instant::now() > deadline {
                return Ok(added);
            }
            sleep(LOOK_EVERY);
        }
    }

    fn outcomes(&self) -> Result<Outcomes> {
        let metrics = self.admin_get("/metrics")?;
        let mut outcomes = Outcomes::new();
        for line in metrics.lines().filter(|line| line.starts_with("oncegate_requests_total{")) {
            let (outcome, count) =
                outcome_of(line).with_context(|| format!("unreadable: {line}"))?;
            *outcomes.entry(outcome.to_owned()).or_default() += count;
        }
        Ok(outcomes)
    }

    /// Returns the whole response, which must have the status 200.
    fn admin_get(&self, path: &str) -> Result<String> {
        let request = format!(
            "GET {path} HTTP/1.1\r\nHost: {}\r\nAuthorization: Bearer {ADMIN_TOKEN}\r\n\
             Connection: close\r\n\r\n",
            self.admin
        );
        let response = exchange(self.admin, &request)?;
        let status_line = response.lines().next().unwrap_or_default();
        ensure!(status_line.starts_with("HTTP/1.1 200"), "{path}: {status_line}");
        Ok(response)
    }
}

/// Sends a request that closes its connection, and returns the whole response.
fn exchange(address: SocketAddr, request: &str) -> Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(ADMIN_TIMEOUT))?;
    stream.write_all(request.as_bytes())?;

    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}

/// The number of requests with each outcome.
type Outcomes = BTreeMap<String, u64>;

/// Reads a line such as `oncegate_requests_total{operation="write",outcome="fresh"} 7`.
fn outcome_of(line: &str) -> Option<(&str, u64)> {
    let (outcome, rest) = line.split_once("outcome=\"")?.1.split_once('"')?;
    Some((outcome, rest.rsplit_once(' ')?.1.parse().ok()?))
}

fn command(directory: &Path, admin: SocketAddr) -> Result<Command> {
    let mut command = Command::new(fs::canonicalize(program()?)?);
    command.current_dir(directory);
    command.env("ONCEGATE_ADMIN__ADDRESS", admin.to_string());
    command.env("ONCEGATE_ADMIN__TOKEN", ADMIN_TOKEN);
    // Redis syncs only once a second. The last two are for `store copy`.
    command.env("ONCEGATE_STORE__ALLOW_VOLATILE", "true");
    command.env("ONCEGATE_FROM_ALLOW_VOLATILE", "true");
    command.env("ONCEGATE_TO_ALLOW_VOLATILE", "true");
    Ok(command)
}
