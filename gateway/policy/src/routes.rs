//! The validated routes and their guards, with all defaults applied.

pub(crate) mod bypass;
pub(crate) mod comparison;
pub(crate) mod coverage;
pub(crate) mod exceptions;
pub(crate) mod guard;
pub(crate) mod keep_unknown;
pub(crate) mod key_rule;
pub(crate) mod outline;
pub(crate) mod policy_set;
pub(crate) mod probe;
pub(crate) mod profile;
pub(crate) mod resolve;
pub(crate) mod route;
pub(crate) mod scope_fallback;
pub(crate) mod template;
pub(crate) mod written;

pub use self::comparison::BodyComparison;
pub use self::coverage::{Coverage, GuardedWrites, Handling, parse_match};
pub use self::exceptions::{Exception, all_exceptions, exceptions_of};
pub use self::guard::{
    Guard, InFlight, MissingKey, Mode, OnPluginError, OnStoreError, record_lifetime,
};
pub use self::key_rule::{
    FingerprintRule, KeyRule, OVERLAPS_MAX, OldKeys, OldRuleUse, Overlap, Retention, RuleOutline,
    ScopeSource,
};
pub use self::outline::RouteOutline;
pub use self::policy_set::{
    PolicySet, guarded_after_prefix, guarded_for_other_method, ignored_variables,
    longest_record_lifetime,
};
pub use self::probe::{
    Probe, ProbeHeader, ProbeResponse, ProbeRule, ProbeRules, ProbeSource, ProbeValue,
    is_probe_failure,
};
pub use self::profile::{ProfileFields, ProfileText, Profiled};
pub use self::resolve::{MatchedRoute, PathRefusal, ResolvedPath};
pub use self::route::Route;
pub use self::scope_fallback::ScopeFallback;
pub use self::template::{Piece, Template};
pub use self::written::{Section, Written, WrittenTable};
