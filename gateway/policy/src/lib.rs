//! Loads and validates policy files.
//!
//! [`load`](load()) returns either all errors ([`Problems`]) or a valid configuration: [`Settings`]
//! for the process, and a [`PolicySet`] for the requests. It compiles no plugin and opens no port.
//!
//! | step | module |
//! |---|---|
//! | read and parse the files, merge the environment | `loader`, with the crate `oncegate-config` |
//! | insert the defaults of the edition | `edition` |
//! | read each field, with its default and limits | `document` |
//! | check rules between fields, build the runtime types | `validate` |
//! | the runtime types | `policy_set`, `guard`, `upstream`, `settings`, … |
//! | find the route of a request | `resolve`, `matcher` |
//! | convert to the exported types, for other programs | `released` |
//!
//! **To add a setting**, follow the steps at the top of `document.rs`.

pub mod address;
mod admin_api;
pub mod auth;
mod authenticator;
mod comparison;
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
mod loader;
pub mod matcher;
mod method;
pub mod path;
mod pattern;
mod plugin;
mod plugin_properties;
mod policy_set;
pub mod probe;
mod problem_form;
mod process_settings;
mod profile;
mod quick;
mod readings;
mod recording;
mod released;
mod resolve;
mod route_index;
mod rpc_status;
pub mod settings;
pub mod settle;
pub mod starter;
mod store_section;
mod store_settings;
mod store_url;
mod stream;
mod template;
mod tenant;
pub mod upstream;
mod upstream_settings;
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
pub use loader::Source;
pub use matcher::{PathPattern, RouteMatch, Segment, method_is_ambiguous};
pub use method::OTHER_SAFE_METHODS;
pub use path::{AmbiguousPaths, PathError, canonical};
pub use probe::{
    Piece, Probe, ProbeAnswer, ProbeHeader, ProbeRule, ProbeRules, ProbeSource, ProbeValue,
    Template, is_probe_failure,
};
pub use problem_form::{ProblemForm, ProblemPart, ProblemTemplate};
pub use quick::{Quick, QuickLimits};
pub use recording::{Confidential, Recordable, Recording};
pub use released::functions::{
    LoadedConfig, load, load_policy_set, quick, quick_with_edition, quick_with_limits,
    store_section,
};
pub use released::plugin::reads_webhook_ids;
pub use released::policy::{
    BUILTINS, Component, FingerprintRule, FormerComponent, FormerVersion, Guard, InFlight,
    JsonPointer, KeyRule, MatchedRoute, MissingKey, Mode, OldKeys, OldRuleUse, OnPluginError,
    OnStoreError, Overlap, PluginSpec, PolicySet, Route, SAFE_METHODS, ScopeSource,
};
pub use released::routes::ResolvedPath;
pub use released::{load, policy};
#[allow(deprecated)]
pub use released::{policy::FingerprintMode, settings::StoreUrl};
pub use resolve::PathRefusal;
pub use route_index::RouteIndex;
pub use rpc_status::RpcStatus;
pub use settings::{AccessLogFormat, PluginCache, ProblemSettings, Sealing, Settings};
pub use settle::{Delivery, Evidence, Meaning, RELEASED_BY_DEFAULT, SettleTable, StatusPattern};
pub use stream::{ClientStreams, OnDisconnect, StreamSettings, StreamedAnswers};
pub use upstream::{Balance, CaFile, Endpoint, HealthCheck, Protocol, Upstream, UpstreamTls};
pub use verify::{SignatureScheme, Verify};
pub use watch::Watcher;

#[allow(deprecated)]
pub use deprecated::{
    Asking, Counts, Loaded, Matched, ProblemPages, Proof, Tls, question_failed, requests,
};
