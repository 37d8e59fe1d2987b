//! The two SQL statements that requests use: one reads rows, and one replaces rows that have not changed.
//!
//! Each takes many keys. Its result has one more row, without a key, which carries the database's time in the column
//! for the version.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use oncegate_core::Timestamp;
use tokio_postgres::types::Type;

use super::clock::DatabaseClock;
use super::connection::{Failure, Parameter, column, unexpected};
use super::pool::{Lease, Pool};
use super::row::{Content, Key, Row};

/// A `bytes_max` that reads whole values: PostgreSQL cannot store a value of this size.
pub(super) const WHOLE: usize = 1 << 30;

/// Returns key, version, value, label and the value's length, in the same columns as `oncegate_write_1`. In the row
/// without a key, the last column is 1 if the server is a standby, to which a pooler may have switched.
const READ: &str = "
SELECT key, version, substring(value FOR $2), label, coalesce(length(value), 0)
FROM oncegate_store WHERE key = ANY ($1)
UNION ALL
SELECT NULL, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint, NULL, NULL, pg_is_in_recovery()::int";

const WRITE: &str =
    "SELECT * FROM oncegate_write_1($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12)";

/// The replacement of one row.
#[derive(Debug)]
pub(super) struct Write {
    pub(super) name: Vec<u8>,
    /// The version that the row must have. 0 stands for no row.
    pub(super) old_version: i64,
    pub(super) content: Content,
    /// The time that the caller assumed when it decided on the content. The write is not applied before it.
    pub(super) now: Timestamp,
    pub(super) not_after: Timestamp,
}

/// Rows, as they were at one time.
pub(super) struct Snapshot {
    pub(super) at: Timestamp,
    /// Each row with the length of its whole value, which may have been read only in part. After a write, that is 0.
    pub(super) rows: HashMap<Key, (Arc<Row>, usize)>,
}

pub(super) struct Statements {
    pub(super) namespace: String,
    pub(super) pool: Arc<Pool>,
    pub(super) clock: Arc<DatabaseClock>,
    /// Begins at a random number, so that gateways do not share versions.
    pub(super) next_version: Arc<AtomicI64>,
}

impl Statements {
    /// Reads rows, with the first `bytes_max` bytes of their values.
    pub(super) async fn read(
        &self,
        lease: Lease,
        limit: Duration,
        keys: &[Key],
        bytes_max: usize,
    ) -> Result<Snapshot, Failure> {
        let bytes_max = i32::try_from(bytes_max.min(WHOLE)).unwrap_or(i32::MAX);
        let parameters: [Parameter<'_>; 2] = [(&keys, Type::UUID_ARRAY), (&bytes_max, Type::INT4)];
        match self.run(lease, limit, READ, &parameters).await? {
            (snapshot, 0) => Ok(snapshot),
            _ => Err(Failure::unavailable("PostgreSQL has become a standby")),
        }
    }

    /// Replaces rows. Returns them as they are now, and the version of those that were written.
    ///
    /// The keys must be distinct and sorted. All gateways then lock rows in one order, and cannot deadlock.
    pub(super) async fn write(
        &self,
        lease: Lease,
        keys: &[Key],
        writes: Vec<Write>,
    ) -> Result<(Snapshot, i64), Failure> {
        fn each<'a, T>(writes: &'a [Write], part: impl Fn(&'a Write) -> T) -> Vec<T> {
            writes.iter().map(part).collect()
        }

        // Versions are odd, and so never 0, which stands for no row.
        let version = self.next_version.fetch_add(2, Ordering::Relaxed) | 1;
        let [not_before, not_after] = self.clock.window(
            writes.iter().map(|write| write.now).max().unwrap_or(Timestamp(0)),
            writes.iter().map(|write| write.not_after).min().unwrap_or(Timestamp(0)),
        );
        let (mut snapshot, written_count) = {
            let parameters: [Parameter<'_>; 12] = [
                (&not_before, Type::INT8),
                (&not_after, Type::INT8),
                (&version, Type::INT8),
                (&self.namespace, Type::TEXT),
                (&keys, Type::UUID_ARRAY),
                (&each(&writes, |write| write.old_version), Type::INT8_ARRAY),
                (&each(&writes, |write| write.content.sweep_minute(write.now)), Type::INT4_ARRAY),
                (&each(&writes, |write| write.content.kind.code()), Type::CHAR_ARRAY),
                (&each(&writes, |write| write.content.has_marker), Type::BOOL_ARRAY),
                (&each(&writes, |write| write.name.as_slice()), Type::BYTEA_ARRAY),
                (&each(&writes, |write| write.content.value.as_deref()), Type::BYTEA_ARRAY),
                (&each(&writes, |write| write.content.label.as_slice()), Type::BYTEA_ARRAY),
            ];
            self.run(lease, self.pool.timeout, WRITE, &parameters).await?
        };
        // A row was written if all rows were, or if the reply shows it with our version. A key that is missing from
        // the reply was not written: its insert may have conflicted with a row that has been deleted since.
        for (key, Write { content, .. }) in keys.iter().zip(writes) {
            let has_our_version = |(row, _): &(Arc<Row>, usize)| row.version == version;
            if written_count == keys.len() || snapshot.rows.get(key).is_some_and(has_our_version) {
                let row = Row { version, value: content.value, label: content.label };
                snapshot.rows.insert(*key, (Arc::new(row), 0));
            }
        }
        Ok((snapshot, version))
    }

    /// Runs either statement. Also returns the last column of the row without a key: after a read it says whether the
    /// server is a standby, and after a write it is the number of written rows.
    async fn run(
        &self,
        lease: Lease,
        limit: Duration,
        sql: &str,
        parameters: &[Parameter<'_>],
    ) -> Result<(Snapshot, usize), Failure> {
        let sent = Instant::now();
        let mut rows = HashMap::new();
        let mut last = None;
        for found in lease.run(limit, sql, parameters).await? {
            let version = column(&found, 1)?;
            let number = usize::try_from(column::<i32>(&found, 4)?).unwrap_or(usize::MAX);
            match column::<Option<Key>>(&found, 0)? {
                Some(key) => {
                    let row = Row { version, value: column(&found, 2)?, label: column(&found, 3)? };
                    rows.insert(key, (Arc::new(row), number));
                }
                None => last = Some((self.clock.observe(sent, version), number)),
            }
        }
        let (at, number) = last.ok_or_else(|| unexpected("no time"))?;
        Ok((Snapshot { at, rows }, number))
    }
}
