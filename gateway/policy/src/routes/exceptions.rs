//! The settings that make an exception to the guarantee that each key runs at most once.
//!
//! The tables `OF_ROUTES` and `OF_PLUGINS` are the only list of them. `check`, `explain` and the admin API
//! print from these tables, and a test compares them with `docs/reference/policy.md` and with all settings.

use oncegate_core::OnUnknown;

use crate::definitions::plugin_properties::PluginProperties;
use crate::responses::settle::Meaning;
use crate::routes::guard::{Guard, MissingKey, Mode, OnPluginError, OnStoreError};
use crate::routes::key_rule::Overlap;
use crate::routes::policy_set::PolicySet;
use crate::routes::route::Route;

/// Statuses that an upstream may also return after it has executed the operation.
pub(crate) const FAILURE_AFTER_EXECUTION: [u16; 3] = [500, 502, 504];

/// One setting that allows a second execution.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exception {
    /// The setting, in the syntax of a policy file.
    pub setting: &'static str,
    /// What can run twice.
    pub effect: &'static str,
}

/// An exception, and the test for whether it applies.
struct Rule<Test>(Exception, Test);

type RouteRule = Rule<fn(&Route, &Guard) -> bool>;
type PluginRule = Rule<fn(&PluginProperties) -> bool>;

const fn exception(setting: &'static str, effect: &'static str) -> Exception {
    Exception { setting, effect }
}

const OF_ROUTES: &[RouteRule] = &[
    Rule(exception(r#"mode = "shadow""#, "every request runs"), |_, guard| {
        guard.mode == Mode::Shadow
    }),
    Rule(
        exception(r#"missing_key = "forward""#, "a request without a key runs each time"),
        |_, guard| guard.missing_key == MissingKey::Forward,
    ),
    Rule(
        exception(
            r#"missing_scope = "forward""#,
            "a request without its scope runs each time, unless its client sends a key",
        ),
        |_, guard| guard.missing_scope == Some(MissingKey::Forward),
    ),
    Rule(
        exception(
            "only_forms = true",
            "a request that is not a form, or comes from a script, runs each time",
        ),
        |_, guard| guard.only_forms,
    ),
    Rule(
        exception(
            "only_consecutive = true",
            "a retry with a derived key runs again if its caller has sent another write in between",
        ),
        |_, guard| guard.only_consecutive,
    ),
    Rule(
        exception(r#"on_unknown = "retry""#, "a retry after an unknown outcome runs again"),
        |_, guard| guard.on_unknown == OnUnknown::Retry,
    ),
    Rule(
        exception(
            r#"on_store_error = "forward""#,
            "every request runs while the store is unavailable",
        ),
        |_, guard| guard.on_store_error == OnStoreError::Forward,
    ),
    Rule(
        exception(
            r#"on_plugin_error = "forward""#,
            "a request runs each time that its plugin fails",
        ),
        |_, guard| guard.on_plugin_error == OnPluginError::Forward,
    ),
    Rule(
        exception(
            r#"on_plugin_error = "next""#,
            "a retry gets another key if a plugin fails for only one of the attempts",
        ),
        |_, guard| guard.on_plugin_error == OnPluginError::Next,
    ),
    Rule(
        exception(r#"overlap = "none""#, "a retry from before a change of keys runs again"),
        |_, guard| matches!(guard.overlap, Overlap::Forget),
    ),
    Rule(
        exception(
            "settle.release",
            "if it lists 500, 502 or 504, a retry after that status runs again",
        ),
        |_, guard| {
            let mut statuses = FAILURE_AFTER_EXECUTION.into_iter();
            statuses.any(|status| guard.settle.meaning(status) == Meaning::Release)
        },
    ),
    Rule(
        exception(
            "trust_refused_stream = true",
            "a request runs again if the upstream executes it and then refuses its stream",
        ),
        |route, _| route.upstream.trust_refused_stream,
    ),
];

const OF_PLUGINS: &[PluginRule] = &[
    Rule(
        exception(
            "retry_tool_errors = true",
            "a tool call without a key of its own runs again after its client has got a result with `isError`",
        ),
        |plugin| plugin.retries_tool_errors,
    ),
    Rule(
        exception(
            r#"batches = "whole""#,
            "a call runs again if its retry comes alone or in another batch",
        ),
        |plugin| plugin.guards_whole_batches,
    ),
];

/// Every setting that allows a second execution.
pub fn all_exceptions() -> impl Iterator<Item = Exception> {
    OF_ROUTES.iter().map(|rule| rule.0).chain(OF_PLUGINS.iter().map(|rule| rule.0))
}

/// The settings of a guarded route and of its plugins that allow a second execution.
pub fn exceptions_of(policy: &PolicySet, route: &Route) -> Vec<Exception> {
    let plugins = || route.guard.iter().flat_map(|guard| &guard.plugins);
    let is_set = |rule: &&PluginRule| plugins().any(|name| rule.1(policy.properties_of(name)));
    let mut all = route.exceptions();
    all.extend(OF_PLUGINS.iter().filter(is_set).map(|rule| rule.0));
    all
}

impl Route {
    /// The settings of a guarded route that allow a second execution, without those of its plugins.
    pub fn exceptions(&self) -> Vec<Exception> {
        let Some(guard) = &self.guard else { return Vec::new() };
        OF_ROUTES.iter().filter(|rule| rule.1(self, guard)).map(|rule| rule.0).collect()
    }
}
