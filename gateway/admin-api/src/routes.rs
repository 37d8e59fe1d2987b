//! The response of the admin call `GET /routes`: the effective settings of each route.
//!
//! Most fields have the name of a setting in a policy file, which `docs/reference/policy.md` explains. Values are
//! spelled as in that file, such as `24h` and `1MiB`.
//!
//! No command reads these types, so they have no defaults for older gateways.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::values::{Level, Time};

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Routes {
    pub routes: Vec<RouteSettings>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct RouteSettings {
    pub operation: String,
    #[serde(rename = "match")]
    pub matcher: String,
    pub upstream: String,
    pub upstream_timeout: String,
    pub ambiguous_paths: String,
    /// The route's own, or that of its contract's preset. With null, `problems.form` applies.
    pub problem_form: Option<ProblemFormSetting>,
    /// With its preset applied, and without its `refusals`.
    pub contract: Option<ContractSettings>,
    pub level: Option<Level>,
    /// By the names of the policy's fields; null where the route is not guarded.
    pub settings: Option<GuardSettings>,
    /// `store`, `release` and `unknown`: the upstream's statuses with this meaning, as ranges `[first, last]`.
    pub statuses: Option<StatusRanges>,
    /// Settings that let an operation run twice.
    pub exceptions: Vec<RouteException>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[serde(untagged)]
pub enum ProblemFormSetting {
    Named(String),
    Template { media_type: String },
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct ContractSettings {
    pub echo: Vec<String>,
    pub should_retry: Option<String>,
    pub repeatability: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct GuardSettings {
    pub mode: String,
    #[serde(rename = "match.variants")]
    pub match_variants: bool,
    pub key: Vec<String>,
    pub missing_key: String,
    pub missing_scope: String,
    pub only_forms: bool,
    pub only_consecutive: bool,
    pub scope: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scope_fallback: Option<String>,
    pub fingerprint: String,
    pub overlap: Option<OverlapSetting>,
    pub retention: String,
    pub retention_max: String,
    pub client_retries_for: Option<String>,
    pub keep_undelivered: Option<String>,
    pub keep_unknown: Option<String>,
    pub keep_key: bool,
    #[serde(rename = "after_retention.refuse_for")]
    pub after_retention_refuse_for: Option<String>,
    #[serde(rename = "after_retention.status")]
    pub after_retention_status: u16,
    pub lease: String,
    pub answer_within: Option<String>,
    pub in_flight: InFlightSetting,
    pub in_flight_status: u16,
    #[serde(rename = "settle.keep")]
    pub settle_keep: bool,
    #[serde(rename = "settle.plugin")]
    pub settle_plugin: Option<String>,
    #[serde(rename = "settle.require_evidence")]
    pub settle_require_evidence: bool,
    #[serde(rename = "settle.release_refusals")]
    pub settle_release_refusals: bool,
    pub on_unknown: String,
    pub receipts: bool,
    /// Without the request and its conditions.
    pub probe: Option<ProbeSettings>,
    pub on_store_error: String,
    pub on_plugin_error: String,
    pub forward_as: Option<String>,
    pub forward_fence: bool,
    pub two_phase: bool,
    pub max_body: String,
    pub max_answer: String,
    #[serde(rename = "stream.answers")]
    pub stream_answers: String,
    #[serde(rename = "stream.on_disconnect")]
    pub stream_on_disconnect: String,
    #[serde(rename = "stream.continue_for")]
    pub stream_continue_for: String,
    #[serde(rename = "stream.continue_size")]
    pub stream_continue_size: String,
    #[serde(rename = "stream.idle_timeout")]
    pub stream_idle_timeout: String,
    #[serde(rename = "stream.client_streams")]
    pub stream_client_streams: String,
    /// The default list, and then the additions of the route.
    pub replay_drop: Vec<String>,
    pub replay_keep: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[serde(untagged)]
pub enum OverlapSetting {
    Named(String),
    Until(Box<OverlapTable>),
    Several(Vec<OverlapTable>),
}

// Earlier key settings of a route. They stay in use for a while, so that retries still find their records.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct OverlapTable {
    pub until: Time,
    pub operation: String,
    pub key: Vec<String>,
    pub scope: String,
    pub fingerprint: String,
    pub scope_fallback: Option<String>,
    pub only_forms: Option<bool>,
    pub only_consecutive: Option<bool>,
    pub path: Option<String>,
    pub retention: Option<String>,
    #[serde(rename = "match")]
    pub matching: Option<String>,
    pub except: Vec<String>,
    pub retention_max: Option<String>,
    pub refuse_for: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
#[serde(untagged)]
pub enum InFlightSetting {
    Named(String),
    Wait { wait: String },
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct ProbeSettings {
    pub plugin: Option<String>,
    pub after: String,
    pub timeout: String,
    pub tries: u32,
    pub pause: String,
    #[serde(rename = "answer")]
    pub response: String,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct StatusRanges {
    pub store: Vec<[u16; 2]>,
    pub release: Vec<[u16; 2]>,
    pub unknown: Vec<[u16; 2]>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct RouteException {
    pub setting: String,
    pub effect: String,
}

// The key settings ("rules") of the active policy and of earlier ones. The rules crate has the typed form.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct KeyHistory {
    /// The key rules of the active policy.
    pub serving: serde_json::Map<String, serde_json::Value>,
    /// Those that the store remembers.
    pub stored: Vec<serde_json::Value>,
    /// Which of the earlier policies `stored` has.
    #[schemars(extend("enum" = ["all", "recent", "partial"]))]
    pub extent: String,
    /// The scopes whose authenticator has been tried, and has never identified a caller.
    pub dead_scopes: Vec<String>,
    /// The operations that are known to have no records.
    pub without_records: Vec<String>,
}
