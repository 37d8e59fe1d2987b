//! Deletes expired rows from PostgreSQL in small steps. This only frees space: every read checks the expiry itself.
//!
//! On a route that refuses expired keys, the record is not deleted but replaced by a *marker*, without its response.
//! An advisory lock lets only one gateway at a time run a step. A step skips rows that are locked.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use tokio::time::sleep;
use tokio_postgres::types::Type;

use super::connection::{Access, Parameter, column, unexpected};
use super::records;
use super::row::{Kind, RowAddress, minute};
use super::table::{NO_DEADLINE, Table};
use crate::Error;
use crate::backoff::with_jitter;

const SWEEP_EVERY: Duration = Duration::from_secs(10);
const STEP_ROWS: i64 = 1000;
/// The first step after a long pause may have to pass many dead index entries.
const STEP_TIMEOUT: Duration = Duration::from_secs(20);
/// How many records become markers at a time. Each may have a large response.
const MARKERS_STEP: usize = 32;

/// Deletes due rows. Returns how many were due, and the names of those that need a marker instead.
///
/// The lock's first number is "once" in ASCII. Rows of other namespaces are deleted too, unless they need a marker.
const STEP: &str = "
WITH due AS (
  SELECT ctid, has_marker, name FROM oncegate_store
  WHERE (SELECT pg_try_advisory_xact_lock(1869505381, 'oncegate_store'::regclass::oid::int))
    AND kind = ANY ($1) AND sweep_minute <= $2 AND (NOT has_marker OR namespace = $3)
  LIMIT $4 FOR UPDATE SKIP LOCKED
), deleted AS (
  DELETE FROM oncegate_store WHERE ctid = ANY (ARRAY(SELECT ctid FROM due WHERE NOT has_marker))
)
SELECT count(*), coalesce(array_agg(name) FILTER (WHERE has_marker), '{}') FROM due";

pub(super) async fn run(table: Arc<Table>) {
    let mut has_failed = false;
    loop {
        sleep(with_jitter(SWEEP_EVERY)).await;
        if table.statements.pool.admit(Access::Write).is_err() {
            continue;
        }
        let result = sweep(&table).await;
        if let (Err(error), false) = (&result, has_failed) {
            tracing::warn!(%error, "expired rows cannot be deleted");
        }
        has_failed = result.is_err();
    }
}

/// Takes steps until no row is due, or another gateway is at work. Returns how many rows were due.
pub(super) async fn sweep(table: &Table) -> Result<u64, Error> {
    let mut total = 0;
    loop {
        let began = Instant::now();
        let count = step(table).await?;
        total += count.unsigned_abs();
        if count < STEP_ROWS {
            return Ok(total);
        }
        // Leaves at least half of the time to requests.
        sleep(began.elapsed()).await;
    }
}

async fn step(table: &Table) -> Result<i64, Error> {
    let statements = &table.statements;
    let namespace = table.namespace();
    // Read the database's time. The estimate would be ahead if the database's clock has been set back.
    let lease = statements.pool.lease(Access::Read).await?;
    let now = statements.read(lease, statements.pool.timeout, &[], 0).await?.at;
    let kinds = Kind::ALL.map(Kind::code).to_vec();
    let minute = minute(now);
    let parameters: [Parameter<'_>; 4] = [
        (&kinds, Type::CHAR_ARRAY),
        (&minute, Type::INT4),
        (&namespace, Type::TEXT),
        (&STEP_ROWS, Type::INT8),
    ];
    let lease = statements.pool.lease(Access::Write).await?;
    let rows = lease.run(STEP_TIMEOUT, STEP, &parameters).await?;
    let row = rows.first().ok_or_else(|| unexpected("no count"))?;
    for names in column::<Vec<Vec<u8>>>(row, 1)?.chunks(MARKERS_STEP) {
        let mut changes = Vec::new();
        for name in names {
            let address = RowAddress::new(namespace, Kind::Record, name);
            changes.push(table.change(address, NO_DEADLINE, records::expire));
        }
        try_join_all(changes).await?;
    }
    Ok(column(row, 0)?)
}
