//! A relay's connection to its outbox table, which is opened on demand.
//!
//! It also has the operations on the table other than claiming and settling rows: the examination at
//! startup, housekeeping, statistics, and listing or returning *parked* rows (those set aside for an
//! operator).

use std::sync::Arc;

use anyhow::Context as _;
use oncegate_core::hex;
use sha2::{Digest as _, Sha256};
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use super::inspect::{inspect, verify};
use super::statements::Statements;
use super::survey::survey;
use super::trial::{Subject, trial};
use crate::database::catalog::Table;
use crate::database::finding::{Severity, TableFindings};
use crate::database::{DatabaseError, Parameter, Session, connect};
use crate::settings::Relay;

/// How many old rows one statement deletes.
const DELETE_STEP: i64 = 1_000;

/// The state of the table, for the metrics.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TableStats {
    /// The age of the oldest row that is not finished, in seconds.
    pub(crate) oldest: f64,
    /// How long the oldest claimed row has been claimed, in seconds.
    pub(crate) oldest_publishing: f64,
    pub(crate) parked: i64,
    /// Whether a relay with another destination or name holds rows.
    pub(crate) has_other_goal: bool,
}

/// The outbox table.
pub(crate) struct Outbox {
    relay: Arc<Relay>,
    connection: Option<Connection>,
}

pub(super) struct Connection {
    pub(super) session: Session,
    pub(super) statements: Statements,
    table: Table,
}

impl Outbox {
    pub(crate) fn new(relay: Arc<Relay>) -> Self {
        Self { relay, connection: None }
    }

    /// Connects and inspects the table, unless a connection is open.
    pub(super) async fn open(&mut self) -> anyhow::Result<&Connection> {
        if self.connection.as_ref().is_none_or(|connection| connection.session.is_closed()) {
            self.connection = None;
            let session = connect(&self.relay.database).await?;
            let (table, statements) = inspect(&session, &self.relay).await?;
            self.connection = Some(Connection { session, statements, table });
        }
        self.connection.as_ref().context("the connection is open")
    }

    /// Connects and inspects the table again. Call it before a refusal is blamed on a row: a migration
    /// may have changed the types that the statements name.
    pub(super) async fn reopen(&mut self) -> anyhow::Result<&Connection> {
        self.connection = None;
        self.open().await
    }

    /// Closes the connection after a failure, unless only a row was refused. The server may have
    /// become a standby, or the table may have changed.
    pub(super) fn checked<T>(&mut self, result: Result<T, DatabaseError>) -> anyhow::Result<T> {
        if result.as_ref().is_err_and(|error| !error.is_about_a_row()) {
            self.connection = None;
        }
        Ok(result?)
    }

    /// Everything that is wrong with the table. Missing columns and rights are an error instead.
    pub(crate) async fn examine(&mut self, subject: Subject) -> anyhow::Result<TableFindings> {
        let relay = Arc::clone(&self.relay);
        let Connection { session, statements, table } = self.open().await?;
        let mut findings = TableFindings::default();
        let examined = async {
            anyhow::ensure!(!session.is_read_only().await?, "the database is read-only");
            verify(session, table, statements).await?;
            survey(session, &relay, table, statements, &mut findings).await?;
            if !findings.has(Severity::Unsafe) {
                trial(session, &relay, table, statements, subject, &mut findings).await?;
            }
            Ok(())
        }
        .await;
        if examined.is_err() {
            self.connection = None;
        }
        examined.map(|()| findings)
    }

    async fn run(
        &mut self,
        statement: fn(&Statements) -> Option<&String>,
        parameters: &[Parameter<'_>],
    ) -> anyhow::Result<Vec<Row>> {
        let connection = self.open().await?;
        let Some(sql) = statement(&connection.statements) else { return Ok(Vec::new()) };
        let rows = connection.session.run(sql, parameters).await;
        self.checked(rows)
    }

    /// Makes the rows of dead relays due again. Returns how many.
    pub(super) async fn return_stuck(&mut self) -> anyhow::Result<u64> {
        let age = self.relay.return_after.as_secs_f64();
        Ok(count(
            &self.run(|statements| Some(&statements.return_stuck), &[(&age, Type::FLOAT8)]).await?,
            0,
        ))
    }

    pub(super) async fn park_without_id(&mut self) -> anyhow::Result<()> {
        self.run(|statements| statements.park_without_id.as_ref(), &[]).await.map(drop)
    }

    /// Deletes one batch of old published rows. Returns whether there may be more.
    pub(super) async fn delete_old(&mut self) -> anyhow::Result<bool> {
        let age = self.relay.delete_after.as_secs_f64();
        let parameters: [Parameter<'_>; 2] = [(&age, Type::FLOAT8), (&DELETE_STEP, Type::INT8)];
        let deleted = self.run(|statements| Some(&statements.delete_old), &parameters).await?;
        Ok(deleted.len() as u64 >= DELETE_STEP.unsigned_abs())
    }

    pub(crate) async fn stats(&mut self) -> anyhow::Result<TableStats> {
        let goal = goal(&self.relay);
        let rows = self.run(|statements| Some(&statements.stats), &[(&goal, Type::TEXT)]).await?;
        let row = rows.first().context("the statement gives a row")?;
        let age = |column: usize| row.get::<_, Option<f64>>(column).unwrap_or(0.0).max(0.0);
        Ok(TableStats {
            oldest: age(0),
            oldest_publishing: age(1),
            parked: row.get(2),
            has_other_goal: row.get(3),
        })
    }

    /// The oldest parked rows: id, type, attempts and reason.
    pub(crate) async fn parked(&mut self, limit: i64) -> anyhow::Result<Vec<[String; 4]>> {
        let rows = self.run(|statements| Some(&statements.parked), &[(&limit, Type::INT8)]).await?;
        let texts = |row: &Row| {
            [0_usize, 1, 2, 3]
                .map(|column| row.get::<_, Option<String>>(column).unwrap_or_default())
        };
        Ok(rows.iter().map(texts).collect())
    }

    /// Makes these parked rows due again, or all for `None`. Returns how many were changed. For `None`, it
    /// also returns how many were left out because they could run twice.
    pub(crate) async fn return_parked(
        &mut self,
        ids: Option<&[String]>,
    ) -> anyhow::Result<(u64, u64)> {
        let rows = self
            .run(|statements| Some(&statements.return_parked), &[(&ids, Type::TEXT_ARRAY)])
            .await?;
        Ok((count(&rows, 0), count(&rows, 1)))
    }
}

fn count(rows: &[Row], column: usize) -> u64 {
    rows.first().map_or(0, |row| row.get::<_, i64>(column).unsigned_abs())
}

/// The prefix of this relay's claim ids: a short hash of its destination and its consumer name. It reveals
/// relays that take rows from one table but send them to different places.
pub(super) fn goal(relay: &Relay) -> String {
    let hash = Sha256::digest(format!("{:?} {}", relay.goal(), relay.outgoing.consumer));
    format!("g{}", hex(&hash[..3]))
}
