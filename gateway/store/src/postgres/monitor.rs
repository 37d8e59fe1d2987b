//! Finds the primary, creates the table, keeps the pool filled, and checks the server every second.
//!
//! It has a connection of its own, which only reads once the table exists. So it can tell a server that is gone
//! from one whose writes wait. A primary that was cut off from its standby looks healthy, except that its
//! commits wait. The monitor then searches again, and prefers the server that was promoted last.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use futures::future::join_all;
use oncegate_postgres::internal::{Database, Server};
use tokio::time::{sleep, timeout};

use super::checks::{Facts, Requirements, SCHEMA, timeline};
use super::clock::DatabaseClock;
use super::connection::{Connection, Failure};
use super::pool::{CHECK_EVERY, Link, Pool};
use crate::backoff::ReconnectDelay;
use crate::{Certainty, ErrorKind};

/// The least time between two checks, however many calls fail.
const CHECK_GAP_MIN: Duration = Duration::from_millis(50);

pub(super) struct Monitor {
    /// Its timeout is that of a login, and of a check.
    pub(super) database: Database,
    pub(super) requirements: Requirements,
    pub(super) creates_table: bool,
    /// From then on, a missing table is not created: a restore of it would fail.
    pub(super) has_seen_table: AtomicBool,
    pub(super) pool: Arc<Pool>,
    pub(super) clock: Arc<DatabaseClock>,
    /// How many links have been in use.
    pub(super) links: AtomicU64,
    /// The SQL that an administrator must run, while the table is missing and this user may not create it.
    pub(super) sql_to_run: Mutex<Option<String>>,
}

/// A server that has answered.
struct Candidate {
    server: Server,
    connection: Connection,
    facts: Facts,
    timeline: u32,
}

impl Candidate {
    /// The highest is used.
    fn rank(&self) -> (bool, u32, bool) {
        (!self.facts.is_standby, self.timeline, !self.facts.is_read_only)
    }
}

impl Monitor {
    pub(super) async fn run(self: Arc<Self>) {
        let (mut delay, mut last_problem) = (ReconnectDelay::default(), None);
        loop {
            let (began, links) = (Instant::now(), self.links.load(Ordering::Relaxed));
            let problem = self.serve().await;
            // Whoever opens the store reports the result of the first attempt.
            let is_news = last_problem.as_ref().is_some_and(|last| *last != problem);
            if is_news || self.links.load(Ordering::Relaxed) > links {
                tracing::error!(problem, "PostgreSQL cannot be used");
            }
            self.pool.set_failed(problem.clone());
            last_problem = Some(problem);
            delay.record_connection(began.elapsed());
            sleep(delay.next()).await;
        }
    }

    /// Uses the best server, and then each better one. Returns why that has ended.
    async fn serve(&self) -> String {
        let mut next = self.discover().await;
        loop {
            match next {
                Ok(candidate) => next = self.follow(candidate).await,
                Err(problem) => return problem,
            }
        }
    }

    /// Asks all servers at once. Among equals the first one wins, so that all gateways choose the same.
    async fn discover(&self) -> Result<Candidate, String> {
        let servers = &self.database.connection.servers;
        let (mut best, mut failures) = (None::<Candidate>, Vec::new());
        let answers = join_all(servers.iter().map(|server| self.ask(server))).await;
        for (server, answer) in servers.iter().zip(answers) {
            match answer {
                Ok(found) if best.as_ref().is_none_or(|best| found.rank() > best.rank()) => {
                    best = Some(found);
                }
                Ok(_) => {}
                Err(failure) => failures.push(format!("{server}: {}", failure.message)),
            }
        }
        match best {
            Some(best) if best.facts.is_standby && !failures.is_empty() => Err(format!(
                "no connection to a primary of PostgreSQL: {} is a standby; {}",
                best.server,
                failures.join("; ")
            )),
            Some(best) => Ok(best),
            None => Err(format!("no connection to PostgreSQL: {}", failures.join("; "))),
        }
    }

    async fn ask(&self, server: &Server) -> Result<Candidate, Failure> {
        let (mut connection, facts) = self.connect(server).await?;
        let limit = self.database.timeout;
        let timeline = match facts.is_standby {
            true => 0,
            false => self.limited(async { Ok(timeline(&mut connection, limit).await) }).await?,
        };
        Ok(Candidate { server: server.clone(), connection, facts, timeline })
    }

    async fn connect(&self, server: &Server) -> Result<(Connection, Facts), Failure> {
        let mut connection = self.limited(Connection::open(&self.database, server)).await?;
        let facts = self.limited(Facts::read(&mut connection, self.database.timeout)).await?;
        Ok((connection, facts))
    }

    /// Uses one server until there is a better one, or a problem.
    async fn follow(&self, mut current: Candidate) -> Result<Candidate, String> {
        let (link, mut reported) = (self.pool.new_link(), None);
        loop {
            let facts = self.inspect(&mut current).await?;
            self.has_seen_table.store(true, Ordering::Relaxed);
            let mut warnings = facts.check(self.requirements)?;
            link.set_waits_for_standby(facts.waits_for_standby);
            warnings.extend(self.fill(&link, &current).await?);
            let report = (facts.durability(self.requirements), warnings.clone());
            self.report(&current.server, reported.as_ref(), &report);
            reported = Some(report);
            self.pool.set_connected(&link, warnings);
            if (facts.waits_for_standby || facts.is_read_only)
                && let Ok(other) = self.discover().await
                && other.facts.started != facts.started
                && other.rank() > (true, current.timeline, !facts.is_read_only)
            {
                return Ok(other);
            }
            sleep(CHECK_GAP_MIN).await;
            drop(timeout(CHECK_EVERY - CHECK_GAP_MIN, self.pool.until_suspicion()).await);
        }
    }

    /// Logs what has changed.
    fn report(
        &self,
        server: &Server,
        before: Option<&(&str, Vec<String>)>,
        (durability, warnings): &(&str, Vec<String>),
    ) {
        let is_first = before.is_none() && self.links.fetch_add(1, Ordering::Relaxed) == 0;
        if before.is_none_or(|(before, _)| before != durability) {
            tracing::info!(%server, durability, "connected to PostgreSQL");
        }
        let is_new = |warning: &&String| before.is_none_or(|(_, known)| !known.contains(warning));
        for warning in warnings.iter().filter(is_new).filter(|_| !is_first) {
            tracing::warn!(warning, "store");
        }
    }

    /// Reads the facts of a server that has the table, and creates that if it is missing.
    async fn inspect(&self, current: &mut Candidate) -> Result<Facts, String> {
        let facts = self.read_facts(current).await?;
        if facts.has_table() {
            *self.sql_to_run.lock().unwrap_or_else(PoisonError::into_inner) = None;
            return Ok(facts);
        }
        facts.check(self.requirements)?;
        if self.has_seen_table.load(Ordering::Relaxed) {
            return Err("the table oncegate_store is gone. Restore it as docs/operations/postgres.md says, and \
                        the gateway goes on. Do not start a gateway before that: it would create an empty \
                        table, and retries would run again"
                .to_owned());
        }
        if !self.creates_table {
            return Err("PostgreSQL has no table oncegate_store in this database".to_owned());
        }
        let creating = current.connection.run_script(self.database.timeout, SCHEMA);
        let created = self.limited(creating).await;
        // Another gateway may have been faster.
        let again = self.read_facts(current).await;
        match (created, again) {
            (Ok(()), again) => {
                tracing::warn!(
                    "the table oncegate_store was created: this store has no records yet"
                );
                again
            }
            (Err(_), Ok(facts)) if facts.has_table() => Ok(facts),
            (Err(failure), _) => {
                let sql = format!("{SCHEMA}\n{}", facts.grants());
                *self.sql_to_run.lock().unwrap_or_else(PoisonError::into_inner) =
                    (failure.kind == ErrorKind::Denied).then_some(sql);
                Err(format!("the table oncegate_store cannot be created: {}", failure.message))
            }
        }
    }

    async fn read_facts(&self, current: &mut Candidate) -> Result<Facts, String> {
        let (server, sent) = (&current.server, Instant::now());
        let reading = Facts::read(&mut current.connection, self.database.timeout);
        let facts = self.limited(reading).await.map_err(|failure| {
            format!("the connection to {server} was lost: {}", failure.message)
        })?;
        if facts.started != current.facts.started {
            return Err(format!("another PostgreSQL now answers at {server}"));
        }
        self.clock.observe(sent, facts.clock);
        Ok(facts)
    }

    /// Opens the missing connections. One is enough to go on, with a warning.
    async fn fill(&self, link: &Link, current: &Candidate) -> Result<Option<String>, String> {
        let server = &current.server;
        let opening = (0..link.missing()).map(|_| async {
            match self.connect(server).await {
                Ok((connection, facts)) if facts.started == current.facts.started => {
                    link.add(connection);
                    None
                }
                Ok(_) => Some("another server answers at this address".to_owned()),
                Err(failure) => Some(failure.message),
            }
        });
        match join_all(opening).await.into_iter().flatten().next() {
            None => Ok(None),
            Some(why) if link.is_empty() => {
                Err(format!("no connection to PostgreSQL: {server}: {why}"))
            }
            Some(why) => Ok(Some(format!("some connections to PostgreSQL are missing: {why}"))),
        }
    }

    async fn limited<T>(
        &self,
        step: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let result = timeout(self.database.timeout, step).await;
        result.unwrap_or_else(|_| Err(Failure::timed_out(Certainty::MaybeApplied)))
    }
}
