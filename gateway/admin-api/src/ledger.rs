//! The responses of two admin calls that return statistics.
//!
//! `GET /ledger` counts executions, and the repeats that the gateway has prevented, by operation and hour.
//! `GET /shadow` reports on routes in *shadow mode*, where the gateway forwards every request and only counts
//! what it would have done.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::values::Time;

// The server streams this response and writes the two field names by hand, in `server/src/admin/ledger.rs`.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Ledger {
    pub from: Time,
    /// Oldest first; hours in which nothing happened are left out.
    pub hours: Vec<LedgerPeriod>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct LedgerPeriod {
    /// The start of the hour; with `by`, the start of the day or of the whole period.
    pub hour: Time,
    pub operations: Vec<LedgerEntry>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Entry")]
pub struct LedgerEntry {
    pub operation: String,
    /// Upstream executions that were recorded.
    pub executions: u64,
    /// Requests that got the response of an earlier execution.
    pub replays: u64,
    /// Repeats that were refused instead of executed: in-progress, mismatch, tombstone, expired.
    pub refusals: u64,
    /// The total duration of the executions that replays saved.
    #[schemars(range(min = 0))]
    pub saved_seconds: f64,
    /// Sums of what plugins reported as the `amount` of replayed requests, by unit.
    #[schemars(extend("additionalProperties" = { "type": "number", "minimum": 0 }))]
    pub amounts: BTreeMap<String, f64>,
    /// Requests by outcome, as in `oncegate_requests_total`.
    pub outcomes: BTreeMap<String, u64>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Shadow")]
pub struct ShadowReport {
    pub from: Time,
    pub routes: Vec<ShadowRoute>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ShadowRoute {
    pub operation: String,
    #[schemars(extend("enum" = ["enforce", "shadow"]))]
    pub mode: String,
    /// Seen in shadow mode.
    pub requests: u64,
    /// Repeats that would not have been executed again.
    pub duplicates: u64,
    /// Requests that would have been refused although they are no plain repeat, by outcome.
    pub refusals: BTreeMap<String, u64>,
    /// Repeats, by whether the upstream gave the same response as the first time.
    #[serde(rename = "answers")]
    pub responses: RepeatedResponses,
    /// Requests for which the store or a plugin failed.
    pub not_judged: u64,
    /// Whether this policy is safe to enforce.
    pub enforce: ShadowVerdict,
    pub because: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct RepeatedResponses {
    pub same: u64,
    /// Repeats with a key from the client. These are currently executed twice.
    pub other: u64,
    /// Repeats with a derived key. These may be two separate requests that look alike.
    pub other_derived: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(inline)]
pub enum ShadowVerdict {
    Yes,
    Wait,
    // Also stands for any verdict that a newer gateway sends and this release does not know.
    #[serde(other)]
    No,
}
