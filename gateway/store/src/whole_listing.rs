//! Joins the parts of a listing, for a caller that expects few records.

use std::collections::HashSet;

use oncegate_core::{Identity, Record};

use crate::{Error, ScanFilter, Store};

/// Up to `limit` records that match the filter, from as many parts as that takes.
pub async fn list_all(
    store: &dyn Store,
    limit: usize,
    filter: ScanFilter,
) -> Result<Vec<(Identity, Record)>, Error> {
    let mut records = Vec::new();
    // Two parts may have the same record.
    let mut known = HashSet::new();
    let mut from = None;
    loop {
        let part = store.list(from.as_deref(), limit - records.len(), filter).await?;
        records.extend(part.records.into_iter().filter(|(id, _)| known.insert(*id)));
        from = part.next;
        if from.is_none() || records.len() >= limit {
            return Ok(records);
        }
    }
}
