//! The JSON bodies of the admin calls that act on the gateway itself and not on a record: `/reload`, `/drain`,
//! `/recording` (which records traffic) and `/store/backup`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::values::{BY_CHARS_MAX, NOTE_CHARS_MAX};

/// The highest limits that a `RecordingRequest` may set: this and the next two constants.
pub const RECORDING_REQUESTS_MAX: u64 = 100_000;
pub const RECORDING_BYTES_MAX: u64 = 1 << 30;
pub const RECORDING_SECONDS_MAX: u64 = 24 * 60 * 60;

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "an object")]
#[schemars(rename = "Signature")]
pub struct AuditedRequest {
    /// Who does it, for the audit log.
    #[schemars(length(min = 1, max = BY_CHARS_MAX))]
    pub by: String,
    /// The reason, for the audit log.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = NOTE_CHARS_MAX))]
    pub note: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct Draining {
    pub draining: bool,
}

#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "an object")]
#[schemars(inline)]
pub struct RecordingRequest {
    /// Who does it, for the audit log.
    #[schemars(length(min = 1, max = BY_CHARS_MAX))]
    pub by: String,
    /// The reason, for the audit log.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = NOTE_CHARS_MAX))]
    pub note: Option<String>,
    #[serde(default)]
    pub bodies: bool,
    /// All, if left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
    #[schemars(range(min = 1, max = RECORDING_REQUESTS_MAX))]
    pub requests: u64,
    #[schemars(range(min = 1, max = RECORDING_BYTES_MAX))]
    pub bytes: u64,
    #[schemars(range(min = 1, max = RECORDING_SECONDS_MAX))]
    pub seconds: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct Backup {
    pub directory: String,
    pub records: u64,
    pub bytes: u64,
}
