//! The request and response of the admin call `POST /keys/erase`, which erases a caller's stored data.
//!
//! It removes stored responses (`answers`) and the keys that `keep_key` has stored (`kept_keys`). The records
//! stay, so a retry still does not run again. Each call handles one page of a scan of the store.
//!
//! The *scope* is the value that identifies a caller, such as an API key. A record's *label* holds a digest of
//! its caller, by which the scan selects it.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::values::{BY_CHARS_MAX, NOTE_CHARS_MAX};

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "an object")]
#[schemars(rename = "Erasure")]
pub struct EraseRequest {
    pub whose: Whose,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
    /// Without it, the call only counts.
    #[serde(default)]
    pub apply: bool,
    /// Required with `apply`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = BY_CHARS_MAX))]
    pub by: Option<String>,
    /// The reason, for the audit log.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = NOTE_CHARS_MAX))]
    pub note: Option<String>,
    /// The `next` of the page before.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
}

// Has no `Debug`, because a scope may be a credential.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(inline)]
pub enum Whose {
    /// The caller with this value of the scope.
    Scope(String),
    /// The caller of the record with this identity.
    Like(String),
    /// Only the execution that has the record with this identity.
    Record(String),
    /// All records without a label.
    Unlabelled,
}

/// The counts of one page.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Erased")]
pub struct ErasePage {
    #[serde(flatten)]
    pub counts: EraseCounts,
    pub next: Option<String>,
}

// Unless `applied` is true, the next three fields count what would be erased.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct EraseCounts {
    pub applied: bool,
    #[serde(rename = "answers")]
    pub responses: u64,
    pub kept_keys: u64,
    /// Records by operation.
    pub operations: BTreeMap<String, u64>,
    /// Selected executions that may still store a response.
    pub running: u64,
    /// Responses that do not identify their caller, and were not selected.
    pub unlabelled: u64,
    /// Records that this gateway cannot read.
    pub unreadable: u64,
    /// Operations in which `scope` or `like` may miss records; `-` for those that no guarded route has,
    /// unless they are another service's.
    pub not_covered: BTreeSet<String>,
    /// Records of these operations that may hold data, and were not selected.
    pub not_covered_records: u64,
    /// Whether a record was selected, even one that is erased already.
    pub found: bool,
    /// Operations in which `scope` misses the requests that had a second credential beside this one, and
    /// that have records which may hold data and were not selected. Ignore it if any page has `is_user`.
    pub several_credentials: BTreeSet<String>,
    /// Whether a record shows that `scope` is a signed-in user, and not a credential.
    pub is_user: bool,
    pub scanned: u64,
}
