//! The stable public API of this crate: every name that a release has exported, at its released path. It exists for
//! other programs. The gateway itself imports nothing from here.
//!
//! Most names are re-exports of the gateway's current types. Some are frozen copies of earlier types, because a
//! released struct cannot gain a field, and a released enum cannot gain a variant. A released function converts its
//! result to those copies, and refuses a policy that they cannot express. `From` converts back, for the released
//! functions of other crates.
//!
//! In these modules, `own` and `Own…` name the gateway's current types. `of` converts from them, and `to_own`
//! converts to them.

#![allow(deprecated, reason = "the released types are made here")]

/// Lists the fields that a released struct and its current counterpart have in common.
///
/// It defines the macro `NAME!(from => Type { field: value })`, which builds a `Type` from clones of the listed
/// fields of `from`, and from the other fields that are given. So one list serves both directions. The first rule
/// only passes a `$` token to the second, which needs it to define a macro within a macro.
macro_rules! common_fields {
    ($name:ident: $($field:ident),+) => { common_fields!(($) $name: $($field),+); };
    (($dollar:tt) $name:ident: $($field:ident),+) => {
        macro_rules! $name {
            ($from:ident => $to:ident { $dollar($others:tt)* }) => {
                $to { $($field: Clone::clone(&$from.$field),)+ $dollar($others)* }
            };
        }
    };
}

pub mod auth;
mod deprecated;
mod functions;
mod guard;
mod key_rule;
pub mod load;
mod modules;
mod plugin;
pub mod policy;
mod routes;
mod scope;
pub mod settings;
pub mod starter;
pub mod upstream;

pub use oncegate_config::error::{PROBLEMS_SHOWN, Problem, Problems, Warning};
pub use oncegate_config::layers::Environment;
pub use oncegate_config::secret::Secret;
pub use oncegate_core::{Meaning, OnUnknown, Operation};

pub use self::auth::{AuthMethod, Authenticator};
pub use self::deprecated::{
    Asking, Counts, Loaded, Matched, ProblemPages, Proof, Tls, question_failed, requests,
};
pub use self::functions::{
    LoadedConfig, load, load_policy_set, quick, quick_with_edition, quick_with_limits,
    store_section,
};
pub use self::modules::{address, headers, matcher, path, probe, settle, watch};
pub use self::plugin::reads_webhook_ids;
pub use self::policy::{
    BUILTINS, Component, FingerprintMode, FingerprintRule, FormerComponent, FormerVersion, Guard,
    InFlight, JsonPointer, KeyRule, MatchedRoute, MissingKey, Mode, OldKeys, OldRuleUse,
    OnPluginError, OnStoreError, Overlap, PluginSpec, PolicySet, Route, SAFE_METHODS, ScopeSource,
};
pub use self::routes::ResolvedPath;
pub use self::settings::{Settings, StoreUrl};
pub use self::upstream::Upstream;
pub use crate::definitions::{
    Balance, CaFile, Endpoint, HealthCheck, Protocol, SignatureScheme, UpstreamTls, Verify,
};
pub use crate::document::{reference, schema};
pub use crate::loading::{AdminApi, Quick, QuickLimits, Source, Watcher, admin_address, admin_api};
pub use crate::matching::{
    AmbiguousPaths, PathError, PathPattern, RouteIndex, RouteMatch, Segment, canonical,
};
pub use crate::process::{
    AccessLogFormat, Confidential, ControlGroup, PluginCache, ProblemSettings, Recordable,
    Recording, Sealing,
};
pub use crate::responses::{
    ClientStreams, Contract, Delivery, Evidence, OnDisconnect, ProblemForm, ProblemPart,
    ProblemTemplate, RELEASED_BY_DEFAULT, ROUTE_REFUSALS, RefusalRule, RpcStatus, SettleTable,
    StatusPattern, StreamSettings, StreamedAnswers, UNROUTED_REFUSALS,
};
pub use crate::routes::{
    Exception, PathRefusal, Piece, Probe, ProbeAnswer, ProbeHeader, ProbeRule, ProbeRules,
    ProbeSource, ProbeValue, Template, is_probe_failure,
};
pub use crate::values::{
    Edition, EditionDefault, Editions, HeaderPattern, OTHER_SAFE_METHODS, REPLAY_DROP_DEFAULT,
    ReplayDrop, method_is_ambiguous,
};
