//! The rows, by what stands beside the gateway.

mod applications;
mod callers;
mod edge;
mod idle;
mod plugins;
mod proofs;
mod proxies;
mod refusals;
mod registry;
mod senders;
mod sidecar;
mod signatures;
mod stores;

use crate::row::Row;

const GROUPS: &[&[Row]] = &[
    &applications::ROWS,
    &proxies::ROWS,
    &proofs::ROWS,
    &sidecar::ROWS,
    &idle::ROWS,
    &refusals::ROWS,
    &senders::ROWS,
    &signatures::ROWS,
    &callers::ROWS,
    &stores::ROWS,
    &plugins::ROWS,
    &registry::ROWS,
    &edge::ROWS,
];

/// Every row, in the order of the ids.
pub fn all() -> Vec<&'static Row> {
    let mut rows: Vec<&Row> = GROUPS.iter().copied().flatten().collect();
    rows.sort_by_key(|row| row.id);
    rows
}
