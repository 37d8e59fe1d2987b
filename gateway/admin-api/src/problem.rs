//! The body of every error response of the admin API, in the format "problem details" of RFC 9457.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::records::Resolved;
use crate::values::{SHA256_PATTERN, StateName};

/// RFC 9457.
// Any field may be missing: an error can also come from a proxy.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Problem {
    #[serde(rename = "type")]
    #[schemars(url)]
    pub type_uri: String,
    pub title: String,
    pub status: u16,
    /// A stable, machine-readable code.
    pub code: String,
    /// A human-readable description.
    pub detail: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<FieldError>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "StateName")]
    pub state: Option<StateName>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Resolved")]
    pub resolved: Option<Resolved>,
    // `None` leaves the field out, and `Some(None)` writes `null`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<u64>")]
    pub fence: Option<Option<u64>>,
    /// SHA-256 of namespace, operation, scope and key; the raw key cannot be recovered from it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String", pattern(SHA256_PATTERN))]
    pub identity: Option<String>,
}

/// A field of a request, and the rule that it breaks.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct FieldError {
    pub field: String,
    pub rule: String,
}

impl FieldError {
    pub fn new(field: impl Into<String>, rule: impl Into<String>) -> Self {
        Self { field: field.into(), rule: rule.into() }
    }
}
