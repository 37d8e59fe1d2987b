//! The JSON bodies of the admin calls that show records: `GET /keys`, `GET /keys/{identity}` and
//! `POST /keys/find`.
//!
//! A *record* is what the store keeps for one idempotency key. It is stored under its *identity*, a hash. To
//! *resolve* a record is to tell the gateway whether a request with an unknown outcome ran.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::values::{SHA256_PATTERN, StateName, TRACE_ID_PATTERN, Time};

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Keys")]
pub struct RecordList {
    #[schemars(extend("enum" = ["unknown", "in-flight", "all"]))]
    pub state: String,
    pub limit: usize,
    /// Whether there are, or may be, more than these.
    pub more: bool,
    /// Where to continue: the parameter `from` of the next call.
    pub next: Option<String>,
    /// With a filter or an order: the number on all pages.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "usize")]
    pub total: Option<usize>,
    /// With a filter or an order: as in `/unknown`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "bool")]
    pub complete: Option<bool>,
    pub keys: Vec<Record>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Record {
    /// SHA-256 of namespace, operation, scope and key.
    #[schemars(pattern(SHA256_PATTERN))]
    pub identity: String,
    /// With `keep_key`, while the outcome is open.
    pub key: Option<String>,
    /// Method and path, without the query; with `keep_key`, while the outcome is open.
    pub request: Option<String>,
    /// Present only when a single record is requested.
    // `None` leaves the field out, and `Some(None)` writes `null`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Resolved>")]
    pub resolved: Option<Option<Resolved>>,
    /// Null where no route has it any more, and for records of earlier versions.
    pub operation: Option<String>,
    pub state: StateName,
    /// Why its outcome is unknown, or why its response was not kept.
    pub reason: Option<String>,
    /// Whether it has an unknown outcome that can be resolved.
    pub resolvable: bool,
    /// When the record entered this state.
    pub since: Option<Time>,
    pub reserved_at: Option<Time>,
    pub lease_until: Option<Time>,
    /// When the store forgets it.
    pub expires_at: Option<Time>,
    /// Identifies this reservation among all reservations of the key.
    pub fence: Option<u64>,
    /// The trace of the first execution, if it was traced.
    #[schemars(pattern(TRACE_ID_PATTERN))]
    pub trace_id: Option<String>,
    /// Without its body and the values of its headers.
    #[serde(rename = "answer")]
    pub response: Option<ResponseSummary>,
    /// With `by=execution`: the other records of its execution that have an unknown outcome.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Vec<OtherRecord>")]
    pub other_records: Option<Vec<OtherRecord>>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct OtherRecord {
    #[schemars(pattern(SHA256_PATTERN))]
    pub identity: String,
    pub fence: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[serde(untagged)]
pub enum ResponseSummary {
    Kept {
        status: u16,
        #[schemars(extend("const" = true))]
        kept: bool,
        headers: Vec<String>,
        body_bytes: usize,
    },
    NotKept {
        status: Option<u16>,
        #[schemars(extend("const" = false))]
        kept: bool,
    },
}

/// The latest resolution of an identity. About the latest 10,000 of a store are kept, for 30 days.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Resolved {
    /// `completed`, `never-happened` or `forgotten`.
    pub outcome: String,
    /// `operator` or `probe`.
    pub source: String,
    pub by: String,
    pub at: Option<Time>,
    /// The fence of the record that was resolved, which may be an earlier record.
    pub fence: Option<u64>,
}

// Has no `Debug`, because a scope may be a credential.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "an object")]
#[schemars(rename = "Search")]
pub struct FindRequest {
    /// The operation of a guarded route.
    pub operation: String,
    /// The value of the route's scope header or cookie; omit it if the scope is shared.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scope: Option<String>,
    /// Bare, or quoted as in the header.
    pub key: String,
}

// Generic, because the command line parses the record into a type that also keeps the original JSON.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Found")]
pub struct FoundRecord<R = Record> {
    /// SHA-256 of namespace, operation, scope and key; the raw key cannot be recovered from it.
    #[schemars(pattern(SHA256_PATTERN))]
    pub identity: String,
    pub operation: String,
    pub record: R,
}
