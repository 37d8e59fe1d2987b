//! The JSON bodies of the admin calls that resolve or forget records: `/keys/{identity}/resolve`,
//! `/keys/{identity}/forget` and `/keys/resolve`.
//!
//! To *resolve* a record is to tell the gateway whether a request with an unknown outcome ran. To *forget* a
//! record removes it, even a finished one. The *fence* is a number that rises each time a key is reserved. A
//! request names it so that it cannot change a newer record than the operator has seen.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::records::Record;
use crate::values::{BY_CHARS_MAX, KEY_DIGEST_PATTERN, NOTE_CHARS_MAX, SHA256_PATTERN};

/// How many records one call of `/keys/resolve` can name.
pub const RESOLVE_KEYS_MAX: usize = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(inline)]
pub enum RequestedOutcome {
    NeverHappened,
    Completed,
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "an object")]
#[schemars(rename = "Resolution")]
pub struct ResolveRequest {
    /// `never-happened` frees the key: the next retry runs.
    pub outcome: RequestedOutcome,
    /// What retries get; with `completed` only.
    #[serde(rename = "answer", skip_serializing_if = "Option::is_none")]
    pub response: Option<SuppliedResponse>,
    /// Only if the record still has this fence.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fence: Option<u64>,
    /// Who does it, for the audit log.
    #[schemars(length(min = 1, max = BY_CHARS_MAX))]
    pub by: String,
    /// How the outcome is known, for the audit log.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = NOTE_CHARS_MAX))]
    pub note: Option<String>,
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "an object with `status`")]
#[schemars(inline)]
pub struct SuppliedResponse {
    #[schemars(range(min = 200, max = 599))]
    pub status: u16,
    /// Name and value.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Vec<[String; 2]>>")]
    pub headers: Option<Vec<(String, String)>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub body: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("contentEncoding" = "base64"))]
    pub body_base64: Option<String>,
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "an object")]
#[schemars(rename = "Forgetting")]
pub struct ForgetRequest {
    /// Who does it, for the audit log.
    #[schemars(length(min = 1, max = BY_CHARS_MAX))]
    pub by: String,
    /// The reason, for the audit log.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = NOTE_CHARS_MAX))]
    pub note: Option<String>,
    /// Only if the record still has this fence.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fence: Option<u64>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Settled")]
pub struct ChangedRecord {
    /// SHA-256 of namespace, operation, scope and key; the raw key cannot be recovered from it.
    #[schemars(pattern(SHA256_PATTERN))]
    pub identity: String,
    #[schemars(extend("enum" = ["never-happened", "completed", "forgotten"]))]
    pub outcome: String,
    pub by: String,
    pub before: Record,
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "an object")]
#[schemars(rename = "ManyResolutions")]
pub struct ResolveManyRequest {
    #[schemars(length(max = RESOLVE_KEYS_MAX))]
    pub keys: Vec<SeenRecord>,
    pub outcome: RequestedOutcome,
    /// Who does it, for the audit log.
    #[schemars(length(min = 1, max = BY_CHARS_MAX))]
    pub by: String,
    /// How the outcome is known, for the audit log.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = NOTE_CHARS_MAX))]
    pub note: Option<String>,
    /// With `never-happened`: an export of the upstream's executions lacks the keys. The gateway
    /// checks that claim against each record and the current policy; a record that it does not free
    /// has the result `moved-on`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub export: Option<ExportRange>,
}

/// A record as the operator saw it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "an object with `identity` and `fence`")]
#[schemars(inline, extend("required" = ["identity", "fence"]))]
pub struct SeenRecord {
    #[schemars(pattern(SHA256_PATTERN))]
    pub identity: String,
    /// Only the record with this fence is resolved.
    // `deserialize_with` makes the field required, although it is an `Option`. It may be `null`, because lists
    // show that for an unreadable record.
    #[serde(deserialize_with = "Option::deserialize")]
    pub fence: Option<u64>,
    /// With `export`: the digest of the key that was searched there.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(pattern(KEY_DIGEST_PATTERN))]
    pub key_digest: Option<String>,
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "an object with `since` and `until`")]
#[schemars(inline)]
pub struct ExportRange {
    /// The export has every execution from this time on.
    #[schemars(extend("format" = "date-time"))]
    pub since: String,
    /// The export has every execution up to this time.
    #[schemars(extend("format" = "date-time"))]
    pub until: String,
    /// How long the upstream may have worked after an outcome became unknown; the default is from the policy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after_ms: Option<u64>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ManySettled")]
pub struct ResolvedMany {
    pub outcome: RequestedOutcome,
    pub resolved: usize,
    /// In the order of the request.
    pub results: Vec<Attempt>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct Attempt {
    pub identity: String,
    /// `failed`: the store failed, or the record is unreadable.
    pub result: AttemptResult,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(inline)]
pub enum AttemptResult {
    Resolved,
    MovedOn,
    NoRecord,
    Failed,
}
