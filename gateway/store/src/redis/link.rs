//! The way to one server: made in the background, checked, watched, and made again. It is one
//! connection, or one for each runtime that calls; they come and go together.
//!
//! Calls never wait for it. While there is none they fail at once and surely without effect; a
//! caller that wants to wait has its own clock for that.
//!
//! A call that times out takes the connection with it only when nothing at all came back since
//! it was sent: the server is gone or hangs. While others are answered, or parts of answers
//! arrive, it is merely slow, and the connection stays everybody's. An answer can not be taken
//! for another call's all the same: the driver (redis 1.8, `PipelineSink::send_result`) keeps
//! one entry for each command it has written, hands each answer to the oldest entry, and throws
//! it away when nobody waits there any more; a command whose caller left before it was written
//! is not sent.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::{select_all, try_join_all};
use redis::aio::MultiplexedConnection;
use redis::{Cmd, Pipeline, RedisResult, Value};
use tokio::runtime::{Handle, Id};
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::error::Elapsed;
use tokio::time::{Timeout, timeout_at};

use super::breaker::{Admitted, Breaker};
use super::checks::{Configured, check};
use super::connect::{Driver, chain, connect};
use super::finder::Finder;
use super::heard::Heard;
use super::pause::Pause;
use super::reply::{Failed, classify};
use super::scripts::Scripts;
use super::target::{Address, Server};
use super::trial::Trial;
use super::waits::Waits;
use crate::{Certainty, Error, ErrorKind, Health};

/// How the connection is.
#[derive(Clone, Debug)]
enum Condition {
    /// Nothing is known yet.
    Starting,
    Down(String),
    Up(Arc<Connected>, Arc<Findings>),
    Closed,
}

const STARTING: &str = "not connected to Redis yet";

/// What the last check found that is worth telling.
#[derive(Debug, Default, PartialEq, Eq)]
struct Findings {
    warnings: Vec<String>,
    /// Why requests are refused, though the server answers. Calls go on: what is finished can
    /// still be read.
    refusal: Option<String>,
}

/// How often a server that refuses requests is tried again, and at most how often one is tried
/// because it has refused a call.
const RETRY_EVERY: Duration = Duration::from_secs(1);

/// Connections to a server that passed the checks.
#[derive(Debug)]
struct Connected {
    /// The first is for calls from anywhere else.
    lines: Vec<Line>,
    /// Tells them apart from others, so that a late complaint does not hit the next ones.
    number: u64,
    address: Address,
}

/// One connection.
#[derive(Debug)]
struct Line {
    /// Where it is driven, and whose calls use it.
    runtime: Id,
    connection: MultiplexedConnection,
    heard: Heard,
    waits: Waits,
}

impl Connected {
    /// Which connection a call from here uses.
    fn here(&self) -> usize {
        let Ok(here) = Handle::try_current().map(|runtime| runtime.id()) else { return 0 };
        self.lines.iter().position(|line| line.runtime == here).unwrap_or(0)
    }
}

/// A connection that a call uses.
#[derive(Clone, Debug)]
pub(super) struct Up {
    connection: MultiplexedConnection,
    /// Its place among these.
    line: usize,
    connected: Arc<Connected>,
    admitted: Admitted,
    /// When it was asked for.
    pub(super) since: Instant,
}

/// The connection's public side.
pub(super) struct Link {
    condition: Arc<watch::Sender<Condition>>,
    keeper: JoinHandle<()>,
    /// For the log.
    name: String,
    server: Arc<Server>,
    breaker: Breaker,
    /// A call was refused for a reason that others may meet as well.
    refused: Arc<Notify>,
}

impl std::fmt::Debug for Link {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Link").field("name", &self.name).finish_non_exhaustive()
    }
}

impl Link {
    /// Starts connecting, and does not wait for it.
    pub(super) fn start(finder: Finder, server: Arc<Server>, scripts: &'static Scripts) -> Self {
        let condition = Arc::new(watch::Sender::new(Condition::Starting));
        let name = finder.to_string();
        let refused = Arc::new(Notify::new());
        let keeper = Keeper {
            finder,
            trial: Trial::new(server.keyspace.clone(), &scripts.peek),
            server: server.clone(),
            scripts,
            condition: condition.clone(),
            refused: refused.clone(),
            connections: 0,
            may_see_settings: true,
        };
        let keeper = tokio::spawn(keeper.keep());
        Self { condition, keeper, name, server, breaker: Breaker::default(), refused }
    }

    /// The connection, if there is one now and calls are not held back.
    pub(super) fn up(&self) -> Result<Up, Error> {
        let held_back = |why| Error::new(ErrorKind::HeldBack, Certainty::NotApplied, why);
        let now = Instant::now();
        if let Some(problem) = self.held_back(now) {
            return Err(held_back(problem));
        }
        let connected = match &*self.condition.borrow() {
            Condition::Up(connected, _) => Arc::clone(connected),
            Condition::Starting => return Err(Error::unavailable(STARTING)),
            Condition::Down(problem) => return Err(Error::unavailable(problem.clone())),
            Condition::Closed => return Err(Error::closed()),
        };
        let admitted = self.breaker.admit(now, self.server.timeout);
        let line = connected.here();
        Ok(Up {
            connection: connected.lines[line].connection.clone(),
            line,
            connected,
            admitted: admitted.map_err(held_back)?,
            since: now,
        })
    }

    /// When a call that began then has to have its answer.
    pub(super) fn deadline(&self, began: Instant) -> Deadline {
        let timeout = self.server.timeout;
        Deadline { at: began + timeout, timeout }
    }

    /// Sends one command and waits for its answer.
    pub(super) async fn send(
        &self,
        up: &mut Up,
        command: &Cmd,
        by: Deadline,
    ) -> Result<Value, Failed> {
        let watched = Watched::from(&*up);
        let answer = by.limit(up.connection.send_packed_command(command)).await;
        self.judge(watched, by, answer)
    }

    /// Sends one command to a node that is taking its slot over.
    pub(super) async fn send_asking(
        &self,
        up: &mut Up,
        command: &Cmd,
        by: Deadline,
    ) -> Result<Value, Failed> {
        let watched = Watched::from(&*up);
        // In one piece: ASKING is about the command that comes next on the connection.
        let mut both = Pipeline::with_capacity(2);
        both.cmd("ASKING").add_command(command.clone());
        let answer = async {
            let mut answers = up.connection.send_packed_commands(&both, 1, 1).await?;
            Ok(answers.pop().unwrap_or(Value::Nil))
        };
        self.judge(watched, by, by.limit(answer).await)
    }

    /// Loads a script that Redis has forgotten.
    pub(super) async fn load(
        &self,
        up: &mut Up,
        script: &redis::Script,
        by: Deadline,
    ) -> Result<(), Failed> {
        let watched = Watched::from(&*up);
        let load = script.load_async(&mut up.connection).map(|done| done.map(|_| Value::Nil));
        self.judge(watched, by, by.limit(load).await).map(|_| ())
    }

    /// Waits until enough replicas have what was written on this connection up to now. Whatever
    /// the failure, the write itself has happened.
    pub(super) async fn replicated(&self, up: &mut Up) -> Result<(), Error> {
        match self.server.demands.wait_replicas {
            0 => Ok(()),
            wanted => Box::pin(self.replicated_to(wanted, up)).await,
        }
    }

    async fn replicated_to(&self, wanted: usize, up: &mut Up) -> Result<(), Error> {
        let (by, connected) = (self.deadline(Instant::now()), Arc::clone(&up.connected));
        let waits = &connected.lines[up.line].waits;
        let wait = async || {
            let mut command = redis::cmd("WAIT");
            command.arg(wanted).arg(self.server.wait_timeout.as_millis() as u64);
            let told = self.send(up, &command, by).await.map_err(Failed::into_error)?;
            redis::from_redis_value::<u64>(told).map_err(|error| {
                Error::unavailable("Redis answered WAIT with no number").because(error)
            })
        };
        let acknowledged = by
            .limit(waits.acknowledged(wait))
            .await
            .unwrap_or_else(|_| Err(timed_out(by.timeout, false).error))
            .map_err(Error::maybe_applied)?;
        if acknowledged >= wanted as u64 {
            return Ok(());
        }
        let message = format!(
            "{acknowledged} of the {wanted} replicas of {} that store.wait_replicas asks for had \
             the write within {:?}",
            connected.address, self.server.wait_timeout
        );
        Err(Error::new(ErrorKind::NotReplicated, Certainty::MaybeApplied, message))
    }

    /// What the end of a wait means for the call, the breaker and the connection.
    fn judge(
        &self,
        watched: Watched,
        by: Deadline,
        answer: Result<RedisResult<Value>, Elapsed>,
    ) -> Result<Value, Failed> {
        let failed = match answer {
            Ok(Ok(Value::ServerError(error))) => {
                self.breaker.note_answer();
                classify(error.into())
            }
            Ok(Ok(value)) => {
                self.breaker.note_answer();
                return Ok(value);
            }
            Ok(Err(error)) => classify(error),
            Err(_) => {
                let now = Instant::now();
                if self.breaker.note_timeout(watched.admitted, now)
                    && let Some(problem) = self.breaker.problem(now)
                {
                    tracing::warn!(server = %self.name, problem, "Redis circuit breaker open after repeated timeouts");
                }
                // The rest of a call that was sent on to here may be too short to judge by.
                let fair = now - watched.began >= by.timeout / 2;
                timed_out(by.timeout, fair && watched.is_silent())
            }
        };
        if matches!(failed.error.kind(), ErrorKind::Refused | ErrorKind::Denied) {
            self.refused.notify_one();
        }
        let redirected = failed.redirect.is_some() && self.server.demands.clustered;
        if failed.ends_connection && !redirected {
            self.drop_connection(watched.number, &failed.error);
        }
        Err(failed)
    }

    /// Throws a connection away, for the keeper to make a new one. Said here, and once: the
    /// keeper finds the problem known already.
    pub(super) fn drop_connection(&self, number: u64, why: &Error) {
        self.condition.send_if_modified(|condition| {
            let current = matches!(condition, Condition::Up(now, _) if now.number == number);
            if current {
                let problem = format!("the connection was given up: {why}");
                tracing::warn!(server = %self.name, problem, "Redis cannot be used");
                *condition = Condition::Down(problem);
            }
            current
        });
    }

    pub(super) async fn ready(&self, within: Duration) -> Health {
        let ready = |now: &Condition| matches!(now, Condition::Up(..) | Condition::Closed);
        self.until(ready, within).await;
        self.health()
    }

    /// Waits for the first attempt to connect, however it ends, though no longer than this.
    pub(super) async fn tried(&self, within: Duration) {
        self.until(|now| !matches!(now, Condition::Starting), within).await;
    }

    async fn until(&self, settled: impl Fn(&Condition) -> bool, within: Duration) {
        let mut condition = self.condition.subscribe();
        let settled = condition.wait_for(|now| settled(now));
        // In time or not: what is known then is the answer.
        let _ = tokio::time::timeout(within, settled).await;
    }

    pub(super) fn health(&self) -> Health {
        if let Some(problem) = self.held_back(Instant::now()) {
            return Health::bad(problem);
        }
        match &*self.condition.borrow() {
            Condition::Up(_, findings) => {
                let health = findings.refusal.clone().map_or_else(Health::good, Health::bad);
                Health { warnings: findings.warnings.clone(), ..health }
            }
            Condition::Starting => Health::bad(STARTING),
            Condition::Down(problem) => Health::bad(problem.clone()),
            Condition::Closed => Health::bad("the store is closed"),
        }
    }

    fn held_back(&self, now: Instant) -> Option<String> {
        self.breaker
            .problem(now)
            .filter(|_| !matches!(&*self.condition.borrow(), Condition::Closed))
    }

    pub(super) fn close(&self) {
        self.keeper.abort();
        self.condition.send_replace(Condition::Closed);
    }
}

impl Up {
    pub(super) fn number(&self) -> u64 {
        self.connected.number
    }

    /// Where the connection leads.
    pub(super) fn address(&self) -> &Address {
        &self.connected.address
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.close();
    }
}

/// When an answer has to be there, and how long that was from the beginning of the call.
#[derive(Clone, Copy, Debug)]
pub(super) struct Deadline {
    at: Instant,
    timeout: Duration,
}

impl Deadline {
    fn limit<F: Future>(self, answer: F) -> Timeout<F> {
        timeout_at(self.at.into(), answer)
    }

    pub(super) fn left(self) -> Duration {
        self.at.saturating_duration_since(Instant::now())
    }

    /// How long it was from the beginning of the call.
    pub(super) fn timeout(self) -> Duration {
        self.timeout
    }
}

/// A connection at the moment when a call goes out on it.
struct Watched {
    began: Instant,
    number: u64,
    admitted: Admitted,
    heard: Heard,
    mark: u64,
}

impl Watched {
    fn from(up: &Up) -> Self {
        let heard = up.connected.lines[up.line].heard.clone();
        Self {
            began: Instant::now(),
            number: up.number(),
            admitted: up.admitted,
            mark: heard.mark(),
            heard,
        }
    }

    /// Whether nothing has come back since.
    fn is_silent(&self) -> bool {
        self.heard.mark() == self.mark
    }
}

fn timed_out(timeout: Duration, silent: bool) -> Failed {
    let message = format!("no answer from Redis within {timeout:?}");
    let error = Error::new(ErrorKind::TimedOut, Certainty::MaybeApplied, message);
    Failed { error, ends_connection: silent, no_script: false, redirect: None }
}

/// The background task that owns the connection.
struct Keeper {
    finder: Finder,
    server: Arc<Server>,
    scripts: &'static Scripts,
    trial: Trial,
    condition: Arc<watch::Sender<Condition>>,
    refused: Arc<Notify>,
    connections: u64,
    /// Whether `CONFIG GET` is worth asking: a refusal is final, and ends up in Redis's ACL log.
    may_see_settings: bool,
}

impl Keeper {
    async fn keep(mut self) {
        let mut pause = Pause::default();
        loop {
            match self.connect().await {
                Ok((connected, findings, drivers)) => {
                    tracing::info!(server = %self.finder, "connected to Redis");
                    let since = Instant::now();
                    let problem = self.watch(connected, findings, drivers).await;
                    pause.note_connection(since.elapsed());
                    self.down(problem);
                }
                Err(problem) => self.down(problem),
            }
            tokio::time::sleep(pause.next()).await;
        }
    }

    /// Makes connections everybody's, unless the store has been closed meanwhile.
    fn announce(&self, connected: Arc<Connected>, findings: Findings) {
        self.say_refusal(None, &findings);
        self.condition.send_if_modified(|condition| {
            let open = !matches!(condition, Condition::Closed);
            if open {
                *condition = Condition::Up(connected, Arc::new(findings));
            }
            open
        });
    }

    /// Says once that requests are refused, and once that they are not any more.
    fn say_refusal(&self, before: Option<&String>, now: &Findings) {
        match (before, &now.refusal) {
            (before, Some(problem)) if before != Some(problem) => {
                tracing::warn!(server = %self.finder, problem, "Redis refuses requests");
            }
            (Some(_), None) => tracing::info!(server = %self.finder, "Redis takes requests again"),
            (Some(_) | None, Some(_)) | (None, None) => {}
        }
    }

    /// Says each new problem once, however often it is met.
    fn down(&self, problem: String) {
        self.condition.send_if_modified(|condition| {
            match condition {
                Condition::Down(known) if *known == problem => return false,
                Condition::Closed => return false,
                Condition::Starting | Condition::Down(_) | Condition::Up(..) => {}
            }
            tracing::warn!(server = %self.finder, problem, "Redis cannot be used");
            *condition = Condition::Down(problem);
            true
        });
    }

    async fn connect(&mut self) -> Result<(Arc<Connected>, Findings, Vec<Driver>), String> {
        let patience = self.server.connect_timeout;
        let address = self.finder.find(&self.server).await?;
        let here = Handle::current();
        let runtimes = std::iter::once(&here).chain(&self.server.runtimes);
        let lines = try_join_all(runtimes.map(|runtime| self.line(runtime, &address))).await?;
        let (lines, drivers): (Vec<Line>, Vec<Driver>) = lines.into_iter().unzip();
        let mut connection = lines[0].connection.clone();
        let readying = self.make_ready(&mut connection, &address);
        let findings = tokio::time::timeout(patience, readying)
            .await
            .map_err(|_| no_answer(&address, patience))??;
        self.connections += 1;
        if self.connections > 1 {
            self.server.reconnects.fetch_add(1, Ordering::Relaxed);
        }
        let connected = Connected { lines, number: self.connections, address };
        Ok((Arc::new(connected), findings, drivers))
    }

    /// Connects on that runtime.
    async fn line(&self, runtime: &Handle, address: &Address) -> Result<(Line, Driver), String> {
        let (server, address, id) = (Arc::clone(&self.server), address.clone(), runtime.id());
        let connecting = runtime.spawn(async move {
            let (heard, patience) = (Heard::default(), server.connect_timeout);
            let (connection, driver) =
                connect(&server, &address, &server.login, &heard, patience).await?;
            Ok((Line { runtime: id, connection, heard, waits: Waits::default() }, driver))
        });
        connecting.await.unwrap_or_else(|_| Err("the gateway is ending".to_owned()))
    }

    /// Checks the server and gives it the scripts, so that no call has to.
    async fn make_ready(
        &mut self,
        connection: &mut MultiplexedConnection,
        address: &Address,
    ) -> Result<Findings, String> {
        let warnings = self.inspect(connection, address).await?;
        for script in self.scripts.all() {
            script.load_async(connection).await.map_err(|error| {
                let problem = chain(&classify(error).error);
                format!("cannot load scripts into Redis at {address}: {problem}")
            })?;
        }
        let refusal = self.try_out(connection, address).await;
        Ok(Findings { warnings, refusal })
    }

    async fn examine(
        &mut self,
        connection: &mut MultiplexedConnection,
        address: &Address,
    ) -> Result<Findings, String> {
        let warnings = self.inspect(connection, address).await?;
        let refusal = self.try_out(connection, address).await;
        Ok(Findings { warnings, refusal })
    }

    async fn try_out(
        &mut self,
        connection: &mut MultiplexedConnection,
        address: &Address,
    ) -> Option<String> {
        let waits = self.server.demands.wait_replicas > 0;
        let refusal = self.trial.refusal(connection, waits);
        // A server that holds writes up refuses nothing. Calls find out, and then the breaker opens.
        let why = tokio::time::timeout(self.server.timeout, refusal).await.ok().flatten()?;
        Some(format!("Redis at {address} refuses what requests need: {why}"))
    }

    async fn inspect(
        &mut self,
        connection: &mut MultiplexedConnection,
        address: &Address,
    ) -> Result<Vec<String>, String> {
        let info: String = redis::cmd("INFO").query_async(connection).await.map_err(|error| {
            let problem = chain(&classify(error).error);
            format!("cannot ask Redis at {address} for INFO: {problem}")
        })?;
        let configured = self.see_settings(connection).await;
        check(&info, &configured, &self.server.demands)
            .map_err(|problem| format!("Redis at {address}: {problem}"))
    }

    async fn see_settings(&mut self, connection: &mut MultiplexedConnection) -> Configured {
        if !self.may_see_settings {
            return Configured::default();
        }
        let mut question = redis::cmd("CONFIG");
        question.arg("GET").arg("appendfsync").arg("min-replicas-to-write");
        let told: RedisResult<Vec<String>> = question.query_async(connection).await;
        let Ok(told) = told else {
            self.may_see_settings = false;
            return Configured::default();
        };
        let value = |name: &str| {
            told.chunks_exact(2).find(|pair| pair[0] == name).map(|pair| pair[1].clone())
        };
        let min_replicas = value("min-replicas-to-write").and_then(|number| number.parse().ok());
        Configured { fsync: value("appendfsync"), min_replicas }
    }

    /// Returns when the connections have to be made again, and why.
    async fn watch(
        &mut self,
        connected: Arc<Connected>,
        findings: Findings,
        mut drivers: Vec<Driver>,
    ) -> String {
        let address = &connected.address;
        let (mut connection, heard) =
            (connected.lines[0].connection.clone(), &connected.lines[0].heard);
        let mut refuses = findings.refusal.is_some();
        self.announce(Arc::clone(&connected), findings);
        let mut changes = self.condition.subscribe();
        loop {
            let refused = self.refused.clone();
            let suspicion = async {
                tokio::time::sleep(RETRY_EVERY).await;
                if !refuses {
                    refused.notified().await;
                }
            };
            let given_up = changes.wait_for(|now| !matches!(now, Condition::Up(..)));
            let ended = select_all(drivers.iter_mut().map(|driver| &mut driver.0));
            tokio::select! {
                _ = ended => return format!("Redis at {address} closed the connection"),
                now = given_up => return match now.as_deref() {
                    Ok(Condition::Down(problem)) => problem.clone(),
                    Ok(Condition::Starting | Condition::Up(..) | Condition::Closed) | Err(_) => {
                        "closed".to_owned()
                    }
                },
                () = tokio::time::sleep(self.finder.recheck_every()) => {}
                () = suspicion => {}
            }
            // Sentinels that are away change nothing about a primary that works.
            let found = self.finder.find(&self.server).await;
            if let Ok(found) = found.as_ref()
                && found != address
            {
                return format!("the sentinels name {found} as the primary, no longer {address}");
            }
            let patience = self.server.connect_timeout;
            let mark = heard.mark();
            let examined =
                tokio::time::timeout(patience, self.examine(&mut connection, address)).await;
            match examined {
                Ok(Ok(mut findings)) => {
                    findings.warnings.extend(found.err());
                    refuses = findings.refusal.is_some();
                    self.note(findings);
                }
                Ok(Err(problem)) => return problem,
                // Slow, but there: calls are being answered.
                Err(_) if heard.mark() != mark => {}
                Err(_) => return no_answer(address, patience),
            }
        }
    }

    fn note(&self, fresh: Findings) {
        self.condition.send_if_modified(|condition| match condition {
            Condition::Up(_, findings) if **findings != fresh => {
                self.say_refusal(findings.refusal.as_ref(), &fresh);
                *findings = Arc::new(fresh);
                true
            }
            Condition::Starting | Condition::Up(..) | Condition::Down(_) | Condition::Closed => {
                false
            }
        });
    }
}

fn no_answer(address: &Address, patience: Duration) -> String {
    format!("Redis at {address} did not answer within {patience:?}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::redis::RedisConfig;
    use crate::redis::connect::greet;
    use crate::redis::scripts::SCRIPTS;
    use crate::redis::target::Target;

    /// The keeper may be in the middle of something when the store is closed.
    #[tokio::test]
    async fn what_is_closed_stays_closed() {
        let target = Target::new(&RedisConfig::default()).expect("good settings");
        let finder = Finder::new(&target.whereabouts).expect("no cluster");
        let address = finder.find(&target.server).await.expect("always there");
        let condition = Arc::new(watch::Sender::new(Condition::Closed));
        let (stream, _server) = tokio::io::duplex(1 << 10);
        let heard = Heard::default();
        let login = &target.server.login;
        let (connection, _driver) = greet(login, stream, &heard).await.expect("nothing is asked");
        let keeper = Keeper {
            finder,
            trial: Trial::new(target.server.keyspace.clone(), &SCRIPTS.peek),
            server: target.server,
            scripts: &SCRIPTS,
            condition: condition.clone(),
            refused: Arc::default(),
            connections: 1,
            may_see_settings: true,
        };
        let runtime = Handle::current().id();
        let lines = vec![Line { runtime, connection, heard, waits: Waits::default() }];
        keeper.announce(Arc::new(Connected { lines, number: 1, address }), Findings::default());
        assert!(matches!(*condition.borrow(), Condition::Closed));
        keeper.down("a problem".to_owned());
        assert!(matches!(*condition.borrow(), Condition::Closed));
    }
}
