//! Loads and validates policy files.
//!
//! [`load`](load()) returns either all errors ([`Problems`]) or a valid configuration: [`Settings`]
//! for the process, and a [`PolicySet`] for the requests. It compiles no plugin and opens no port.
//!
//! | step | module |
//! |---|---|
//! | read and parse the files, merge the environment | `load`, with the crate `oncegate-config` |
//! | insert the defaults of the edition | `edition` |
//! | read each field, with its default and limits | `document` |
//! | check rules between fields, build the runtime types | `validate` |
//! | the runtime types | `policy`, `guard`, `upstream`, `settings`, … |
//! | find the route of a request | `resolve`, `matcher` |
//!
//! **To add a setting**, follow the steps at the top of `document.rs`.

pub mod address;
mod admin_api;
pub mod auth;
mod comparison;
mod content_key;
mod contract;
mod control_group;
mod coverage;
mod deprecated;
mod document;
mod edition;
mod exceptions;
mod foreign_pattern;
mod guard;
pub mod headers;
mod host;
#[doc(hidden)]
pub mod internal;
mod json;
mod keep_unknown;
mod key_rule;
pub mod load;
pub mod matcher;
mod method;
mod optional_scope;
pub mod path;
mod pattern;
mod plugin;
pub mod policy;
pub mod probe;
mod problem_form;
mod quick;
mod readings;
mod recording;
mod released_store_url;
mod resolve;
mod route_index;
mod route_options;
mod rpc_status;
pub mod settings;
pub mod settle;
pub mod starter;
mod store_address;
mod store_section;
mod store_url;
mod stream;
mod template;
pub mod upstream;
mod upstream_options;
mod url;
mod validate;
mod variants;
mod verify;
pub mod watch;

pub use oncegate_config::error::{PROBLEMS_SHOWN, Problem, Problems, Warning};
pub use oncegate_config::layers::Environment;
pub use oncegate_config::secret::Secret;
pub use oncegate_core::{OnUnknown, Operation};

pub use admin_api::{AdminApi, admin_address, admin_api};
pub use auth::{AuthMethod, Authenticator};
pub use contract::{Contract, ROUTE_REFUSALS, RefusalRule, UNROUTED_REFUSALS};
pub use control_group::ControlGroup;
pub use document::{reference, schema};
pub use edition::{Edition, EditionDefault, Editions};
pub use exceptions::Exception;
pub use headers::{HeaderPattern, REPLAY_DROP_DEFAULT, ReplayDrop};
pub use load::{LoadedConfig, Source, load, load_policy_set};
pub use matcher::{PathPattern, RouteMatch, Segment, method_is_ambiguous};
pub use method::OTHER_SAFE_METHODS;
pub use path::{AmbiguousPaths, PathError, canonical};
pub use policy::{
    BUILTINS, Component, FingerprintRule, FormerComponent, FormerVersion, Guard, InFlight,
    JsonPointer, KeyRule, MatchedRoute, MissingKey, Mode, OldKeys, OldRuleUse, OnPluginError,
    OnStoreError, Overlap, PluginSpec, PolicySet, Route, SAFE_METHODS, ScopeSource,
};
pub use probe::{
    Piece, Probe, ProbeAnswer, ProbeHeader, ProbeRule, ProbeRules, ProbeSource, ProbeValue,
    Template, is_probe_failure,
};
pub use problem_form::{ProblemForm, ProblemPart, ProblemTemplate};
pub use quick::{Quick, QuickLimits, quick, quick_with_edition, quick_with_limits};
pub use recording::{Confidential, Recordable, Recording};
#[allow(deprecated)]
pub use released_store_url::StoreUrl;
pub use resolve::{PathRefusal, ResolvedPath};
pub use route_index::RouteIndex;
pub use rpc_status::RpcStatus;
pub use settings::{AccessLogFormat, PluginCache, ProblemSettings, Sealing, Settings};
pub use settle::{Delivery, Evidence, Meaning, RELEASED_BY_DEFAULT, SettleTable, StatusPattern};
pub use store_section::store_section;
pub use stream::{ClientStreams, OnDisconnect, StreamSettings, StreamedAnswers};
pub use upstream::{Balance, CaFile, Endpoint, HealthCheck, Protocol, Upstream, UpstreamTls};
pub use validate::webhooks::reads_webhook_ids;
pub use verify::{SignatureScheme, Verify};
pub use watch::Watcher;

#[allow(deprecated)]
pub use deprecated::{
    Asking, Counts, FingerprintMode, Loaded, Matched, ProblemPages, Proof, Tls, question_failed,
    requests,
};
