//! Queries the PostgreSQL servers that the store's URL lists, and chooses the primary to use.
//!
//! A former primary lacks the records since the failover, so it must not be chosen. A primary and its
//! standbys share one system identifier, and each promotion raises their timeline number. So a server below
//! the highest timeline seen in its system has been *replaced*. Timelines of different systems, as after an
//! upgrade, cannot be compared: each counts from 1.
//!
//! There is one exception. A copy by logical replication has the same identifier if both servers were made
//! from one image, and it may be on a lower timeline. Unlike a former primary, it has rows that this store
//! wrote after the promotion: see [`OwnWrites`].

use std::collections::HashMap;
use std::ops::Range;
use std::time::Duration;

use futures::future::join_all;
use oncegate_postgres::{Database, Server};

use super::checks::Facts;
use super::connection::{Connection, Failure, column};
use super::row::Kind;
use crate::ErrorKind;

/// How many systems are remembered. Beyond that, all are forgotten.
const SYSTEMS_MAX: usize = 1024;
const TIMELINE: &str =
    "SELECT ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::bigint";
const SYSTEM: &str = "SELECT system_identifier FROM pg_control_system()";

/// A server's system identifier and timeline. A field is `None` on a standby, or if the server refuses to
/// report it. `timeline` is also `None` for a logical copy, so that it does not count as replaced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Lineage {
    system: Option<i64>,
    timeline: Option<i64>,
}

/// The range of row versions that this store has written since it began to use the timeline in `lineage`.
#[derive(Clone, Default)]
pub(super) struct OwnWrites {
    lineage: Lineage,
    versions: Range<i64>,
}

/// A server that has answered.
pub(super) struct Candidate {
    pub(super) server: Server,
    pub(super) connection: Connection,
    pub(super) facts: Facts,
    pub(super) lineage: Lineage,
}

/// The responses of all servers, in the order of the URL.
pub(super) struct Survey {
    candidates: Vec<Candidate>,
    failures: Vec<String>,
}

/// The highest timeline that was seen in each system.
#[derive(Default)]
pub(super) struct Timelines(HashMap<Option<i64>, i64>);

impl Candidate {
    /// Greater is better. Being a primary matters most, then having the table, then accepting writes.
    fn fitness(&self) -> (bool, bool, bool) {
        (!self.facts.is_standby, self.facts.has_table(), !self.facts.session.is_read_only)
    }

    fn is_same_server(&self, other: &Self) -> bool {
        self.facts.started == other.facts.started
    }
}

impl OwnWrites {
    /// Notes that writes go to a server with this lineage, and extends the range up to `next_version`.
    /// On another timeline, the range starts anew.
    pub(super) fn note(&mut self, lineage: Lineage, next_version: i64) {
        if lineage.timeline.is_some() && lineage != self.lineage {
            self.lineage = lineage;
            self.versions.start = next_version;
        }
        self.versions.end = next_version;
    }

    /// Whether the server is on a lower timeline and still has one of these rows, as a logical copy does.
    async fn are_copied_to(
        &self,
        lineage: Lineage,
        connection: &mut Connection,
        limit: Duration,
    ) -> Result<bool, Failure> {
        if lineage.system != self.lineage.system || lineage.timeline >= self.lineage.timeline {
            return Ok(false);
        }
        let Range { start, end } = self.versions;
        let [heartbeat, metadata] =
            [Kind::Heartbeat, Kind::Metadata].map(|kind| char::from(kind.code().cast_unsigned()));
        let sql = format!(
            "SELECT version FROM oncegate_store WHERE kind IN ('{heartbeat}', '{metadata}') \
             AND version >= {start} AND version < {end} LIMIT 1"
        );
        Ok(number(connection, limit, &sql).await?.is_some())
    }
}

impl Survey {
    /// Asks all servers at once, each on a new connection. `known` has the start time and the lineage of
    /// the server in use. That server is not asked for its lineage again, because a server that refuses
    /// the query would log an error each time.
    pub(super) async fn take(
        database: Database,
        known: Option<(String, Lineage)>,
        own_writes: OwnWrites,
    ) -> Self {
        let servers = &database.connection.servers;
        let responses = join_all(
            servers.iter().map(|server| ask(&database, server, known.as_ref(), &own_writes)),
        )
        .await;
        let mut survey = Self { candidates: Vec::new(), failures: Vec::new() };
        for (server, response) in servers.iter().zip(responses) {
            match response {
                Ok(candidate) => survey.candidates.push(candidate),
                Err(failure) => survey.failures.push(format!("{server}: {}", failure.message)),
            }
        }
        survey
    }

    /// The best server that has not been replaced. `last` is the lineage of the server used last.
    pub(super) fn best(
        mut self,
        last: Lineage,
        timelines: &mut Timelines,
    ) -> Result<Candidate, String> {
        self.drop_replaced(timelines);
        let failures = self.failures.join("; ");
        match fittest(self.candidates, last) {
            Some(best) if best.facts.is_standby && !failures.is_empty() => Err(format!(
                "no connection to a primary of PostgreSQL: {} is a standby; {failures}",
                best.server
            )),
            Some(best) => Ok(best),
            None => Err(format!("no connection to PostgreSQL: {failures}")),
        }
    }

    /// What to use in place of `current`: a better server, or the same one if its new sessions differ.
    pub(super) fn successor(
        mut self,
        current: &Candidate,
        timelines: &mut Timelines,
    ) -> Option<Candidate> {
        self.drop_replaced(timelines);
        let is_replaced = timelines.has_replaced(current.lineage);
        self.candidates.retain(|other| match other.is_same_server(current) {
            true => other.server == current.server && other.facts.session != current.facts.session,
            false => is_replaced || other.fitness() > current.fitness(),
        });
        fittest(self.candidates, current.lineage)
    }

    /// Warns of another server that a starting gateway could use.
    pub(super) fn second_primary_warning(&self, current: &Candidate) -> Option<String> {
        let takes_writes =
            |other: &&Candidate| !other.facts.is_standby && !other.facts.session.is_read_only;
        let other = self
            .candidates
            .iter()
            .filter(takes_writes)
            .find(|other| !other.is_same_server(current))?;
        Some(format!(
            "a second primary of PostgreSQL responds at {}, and this gateway does not use it: if \
             another gateway uses it, the same operation can run through both gateways. Stop the \
             former primary, or make it a standby",
            other.server
        ))
    }

    fn drop_replaced(&mut self, timelines: &mut Timelines) {
        self.candidates.iter().for_each(|candidate| timelines.observe(candidate.lineage));
        for replaced in
            self.candidates.extract_if(.., |candidate| timelines.has_replaced(candidate.lineage))
        {
            self.failures.push(format!(
                "{} is a former primary, which lacks the records since the last promotion. Bring the promoted \
                 server back, or see \"Failover\" in docs/operations/postgres.md",
                replaced.server
            ));
        }
    }
}

impl Timelines {
    /// Forgets the timeline of servers that report no system identifier. Otherwise such a server would
    /// count as replaced forever after an upgrade, which resets its timeline.
    pub(super) fn forget_unidentified(&mut self) {
        self.0.remove(&None);
    }

    fn observe(&mut self, lineage: Lineage) {
        let Some(timeline) = lineage.timeline else { return };
        if self.0.len() > SYSTEMS_MAX {
            self.0.clear();
        }
        let highest = self.0.entry(lineage.system).or_default();
        *highest = timeline.max(*highest);
    }

    fn has_replaced(&self, lineage: Lineage) -> bool {
        lineage
            .timeline
            .zip(self.0.get(&lineage.system))
            .is_some_and(|(timeline, highest)| timeline < *highest)
    }
}

pub(super) async fn connect(
    database: &Database,
    server: &Server,
) -> Result<(Connection, Facts), Failure> {
    let mut connection = Connection::open(database, server).await?;
    let facts = Facts::read(&mut connection, database.timeout).await?;
    Ok((connection, facts))
}

/// The candidate with the best fitness. In a tie, the system that was used last wins, because it has the
/// latest records. Next comes the higher timeline. Last comes the order in the URL, so that starting
/// gateways of all releases choose the same server.
fn fittest(candidates: Vec<Candidate>, last: Lineage) -> Option<Candidate> {
    let was_used =
        |candidate: &Candidate| last.system.is_some() && candidate.lineage.system == last.system;
    // `max_by_key` returns the last of equal items, and the first is wanted.
    candidates.into_iter().rev().max_by_key(|candidate| {
        (candidate.fitness(), was_used(candidate), candidate.lineage.timeline)
    })
}

async fn ask(
    database: &Database,
    server: &Server,
    known: Option<&(String, Lineage)>,
    own_writes: &OwnWrites,
) -> Result<Candidate, Failure> {
    let (mut connection, facts) = connect(database, server).await?;
    let mut lineage = match known {
        _ if facts.is_standby => Lineage::default(),
        Some((started, lineage)) if *started == facts.started => *lineage,
        Some(_) | None => Lineage {
            system: number(&mut connection, database.timeout, SYSTEM).await?,
            timeline: number(&mut connection, database.timeout, TIMELINE).await?,
        },
    };
    if lineage.timeline.is_some()
        && own_writes.are_copied_to(lineage, &mut connection, database.timeout).await?
    {
        lineage.timeline = None;
    }
    Ok(Candidate { server: server.clone(), connection, facts, lineage })
}

/// Reads one number. `None` if the server refuses the statement. A timeout or a lost connection is an
/// error instead, because a missing timeline would make a replaced server acceptable.
async fn number(
    connection: &mut Connection,
    limit: Duration,
    sql: &str,
) -> Result<Option<i64>, Failure> {
    match connection.read(limit, sql, &[]).await {
        Ok(rows) => Ok(rows.first().and_then(|row| column(row, 0).ok())),
        Err(failure) if failure.kind == ErrorKind::TimedOut || !connection.is_usable() => {
            Err(failure)
        }
        Err(_) => Ok(None),
    }
}
