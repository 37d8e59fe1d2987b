//! Finds out why a write to PostgreSQL is overdue: its commit may be waiting for a standby, or its connection may
//! have gone silent.
//!
//! `pg_stat_activity` shows such a wait sooner, but hides it from some users, such as a login that acts as a group
//! role. So this module reads `pg_locks`, which everybody may read. A write that has outlived its `statement_timeout`
//! and still holds its lock on the table can only be in its commit.

use std::time::Duration;

use super::connection::{Connection, Failure, column};

const WRITERS: &str = "
SELECT virtualtransaction FROM pg_locks
WHERE relation = to_regclass('oncegate_store') AND mode = 'RowExclusiveLock' AND granted
  AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";

/// The transactions that were writing to the table at the last check.
#[derive(Default)]
pub(super) struct Writers(Vec<String>);

impl Writers {
    /// Whether a transaction that was writing at the last check is still running. Remembers the current ones.
    pub(super) async fn are_stalled(
        &mut self,
        connection: &mut Connection,
        limit: Duration,
    ) -> Result<bool, Failure> {
        let rows = connection.read(limit, WRITERS, &[]).await?;
        let now = rows.iter().map(|row| column(row, 0)).collect::<Result<Vec<String>, _>>()?;
        let before = std::mem::replace(&mut self.0, now);
        Ok(self.0.iter().any(|writer| before.contains(writer)))
    }
}
