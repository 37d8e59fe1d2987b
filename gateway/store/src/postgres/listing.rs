//! Lists and exports the rows of the PostgreSQL store.
//!
//! It reads in small steps, in the order of the primary key, so that no statement holds up vacuum for long.

use std::time::Duration;

use futures::future::try_join_all;
use oncegate_core::{Identity, hex, unhex};
use tokio_postgres::types::Type;

use super::connection::{Access, Parameter, column};
use super::row::{Key, Kind, RowAddress};
use super::table::Table;
use crate::listing::{Bounds, Listing};
use crate::record::StoredRecord;
use crate::{Error, Extent, RawRecord, ScanFilter};

/// How many names one statement returns.
const NAMES_STEP: usize = 2000;
/// How many records are read at a time. Each may have a large response.
const READ_STEP: usize = 32;
/// No request waits for these statements, and their rows may have to come from the disk.
const STEP_TIMEOUT: Duration = Duration::from_secs(20);

const NAMES: &str = "
SELECT key, name FROM oncegate_store
WHERE kind = ANY ($1) AND namespace = $2 AND value IS NOT NULL AND ($3 IS NULL OR key > $3)
ORDER BY key LIMIT $4";

/// The keys and names of up to `count` rows of these kinds that follow `after`. A shorter result means the end.
async fn names(
    table: &Table,
    kinds: &[Kind],
    after: Option<Key>,
    count: usize,
) -> Result<Vec<(Key, Vec<u8>)>, Error> {
    let kinds: Vec<i8> = kinds.iter().map(|kind| kind.code()).collect();
    let namespace = table.namespace();
    let count = i64::try_from(count).unwrap_or(i64::MAX);
    let parameters: [Parameter<'_>; 4] = [
        (&kinds, Type::CHAR_ARRAY),
        (&namespace, Type::TEXT),
        (&after, Type::UUID),
        (&count, Type::INT8),
    ];
    let lease = table.statements.pool.lease(Access::Read).await?;
    let rows = lease.run(STEP_TIMEOUT, NAMES, &parameters).await?;
    rows.iter().map(|row| Ok((column(row, 0)?, column(row, 1)?))).collect()
}

/// The names of all rows of these kinds, converted by `parse`. Names that it rejects are skipped.
pub(super) async fn all_names<T>(
    table: &Table,
    kinds: &[Kind],
    parse: impl Fn(Vec<u8>) -> Option<T>,
) -> Result<Vec<T>, Error> {
    let mut parsed = Vec::new();
    let mut after = None;
    loop {
        let step = names(table, kinds, after, NAMES_STEP).await?;
        // Only a full step has this index, and only then can more rows follow.
        after = step.get(NAMES_STEP - 1).map(|(key, _)| *key);
        parsed.extend(step.into_iter().filter_map(|(_, name)| parse(name)));
        if after.is_none() {
            return Ok(parsed);
        }
    }
}

/// See [`Store::list`](crate::Store::list). The cursor is the last key that was looked at.
pub(super) async fn list(
    table: &Table,
    from: Option<&str>,
    bounds: Bounds,
    filter: ScanFilter,
) -> Result<Listing, Error> {
    let parse = |text| unhex(text).and_then(|bytes| bytes.try_into().ok()).map(Key);
    let mut after = from.map(|text| parse(text).ok_or_else(Error::invalid_cursor)).transpose()?;
    let kinds: &[Kind] = match filter {
        ScanFilter::All => &Kind::RECORDS,
        ScanFilter::InFlight | ScanFilter::Unknown => &[Kind::OpenRecord],
    };
    let mut records = Vec::new();
    let count = bounds.limit.clamp(READ_STEP, NAMES_STEP);
    let partial_listing = |records, after: Option<Key>| {
        Ok(Listing { records, next: Some(hex(&after.map_or([0; 16], |key| key.0))) })
    };
    loop {
        let step = names(table, kinds, after, count).await?;
        for chunk in step.chunks(READ_STEP) {
            let mut reads = Vec::new();
            for (key, name) in chunk {
                reads.push(table.read(RowAddress { key: *key, family: Kind::Record, name }));
            }
            for ((key, name), seen) in chunk.iter().zip(try_join_all(reads).await?) {
                if records.len() >= bounds.limit {
                    return partial_listing(records, after);
                }
                after = Some(*key);
                let live = seen.row.record().and_then(|stored| stored.as_of(seen.at));
                let record = live.map(StoredRecord::into_record);
                let record = record.filter(|record| filter.admits(record, seen.at));
                records.extend(name.as_slice().try_into().ok().map(Identity).zip(record));
            }
        }
        if step.len() < count {
            return Ok(Listing { records, next: None });
        }
        if bounds.is_late() {
            return partial_listing(records, after);
        }
    }
}

/// See [`RawStore::export`](crate::RawStore::export).
pub(super) async fn export(
    table: &Table,
    ids: &[Identity],
    extent: Extent,
) -> Result<Vec<Option<RawRecord>>, Error> {
    let statements = &table.statements;
    let mut records = Vec::with_capacity(ids.len());
    for ids in ids.chunks(NAMES_STEP) {
        let keys: Vec<Key> =
            ids.iter().map(|id| RowAddress::of_record(table.namespace(), id).key).collect();
        let lease = statements.pool.lease(Access::Read).await?;
        let found = statements.read(lease, STEP_TIMEOUT, &keys, extent.bytes_max()).await?;
        records.extend(keys.iter().map(|key| {
            let (row, len) = found.rows.get(key)?;
            RawRecord::new(row.value.as_ref()?, *len, &row.label, found.at)
        }));
    }
    Ok(records)
}
