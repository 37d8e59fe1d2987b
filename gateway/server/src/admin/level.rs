//! The guarantee that a route gives at present: at most once, or exactly once.
//!
//! Exactly once needs *receipts*, which the upstream writes in the same transaction as its work. A
//! route *awaits* its first confirmed receipt. If the upstream fails to confirm one, it *falls back* to at most once.

use oncegate_admin_api::Level;
use oncegate_policy::routes::{Mode, Route};

use crate::exchange::gateway::Gateway;
use crate::generation::Generation;

/// `None` for a route that promises nothing: it has no guard, or is in shadow mode.
pub(super) fn of(gateway: &Gateway, route: &Route) -> Option<Level> {
    route.guard.as_ref().filter(|guard| guard.mode == Mode::Enforce)?;
    Some(match route.has_receipts() {
        false => Level::AtMostOnce,
        true if gateway.fleet.receipts.is_distrusted(&route.operation) => Level::FallenBack,
        true if gateway.fleet.receipts.knows_any(&route.operation) => Level::ExactlyOnce,
        true => Level::AwaitingReceipt,
    })
}

/// The operation of each route with receipts, and whether it has fallen back.
pub(super) fn with_receipts<'a>(
    gateway: &Gateway,
    generation: &'a Generation,
) -> Vec<(&'a str, bool)> {
    let mut found = Vec::new();
    for route in &generation.policy.routes {
        match of(gateway, route) {
            Some(Level::ExactlyOnce | Level::AwaitingReceipt) => {
                found.push((route.operation.as_str(), false))
            }
            Some(Level::FallenBack) => found.push((route.operation.as_str(), true)),
            Some(Level::AtMostOnce | Level::Other) | None => {}
        }
    }
    found
}
