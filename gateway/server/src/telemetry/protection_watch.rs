//! Finds the guarded routes that have missed many writes in a row, and names the likely cause.
//!
//! A request only adds to a counter. The decision is made here. Counting begins again with each protected write,
//! and with each generation of the policies, because a reload may be the repair.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use oncegate_admin_api::internal::{CurrentProblem, Severity};
use oncegate_core::Operation;
use oncegate_policy::definitions::AuthMethod;
use oncegate_policy::routes::{Guard, Mode, PolicySet, Route};
use parking_lot::Mutex;

use super::metrics::{Metrics, Miss, MissedWrites};
use super::protected_endpoints::{Endpoint, ProtectedEndpoints};
use crate::rules::epoch::describe_scope;
use crate::rules::generation::Generation;

/// A route is reported when it has missed this many writes that it was expected to protect.
const EXPECTED_WRITES_MIN: u64 = 20;
/// Or this many others, because a path with a name in it looks like a new endpoint each time.
const OTHER_WRITES_MIN: u64 = 1000;
/// The pause between two checks for the log.
pub(crate) const CHECK_EVERY: Duration = Duration::from_secs(1);
/// How a plugin begins the reason of a bypass for a call that its configuration does not name.
const UNLISTED: &str = "unlisted";
/// The advice for writes that are unprotected on purpose.
pub(super) const IF_INTENDED: &str = "If they need no protection, add a route without `key` that lists their \
    `methods` and `path`.";

/// Follows advice that can change how requests find their records.
pub(super) const WITH_OVERLAP: &str =
    "If the reload then needs an `overlap`, it prints the command that adds one.";

/// A route that protects nothing.
pub(crate) struct UnprotectedRoute {
    pub(crate) operation: String,
    /// It has the most frequent cause as its code.
    pub(crate) problem: CurrentProblem,
}

#[derive(Default)]
pub(crate) struct ProtectionWatch(Mutex<Period>);

/// The time in which one generation serves.
#[derive(Default)]
struct Period {
    /// `None` before the first check.
    generation: Option<u64>,
    /// The operations that the log has named.
    logged: BTreeSet<String>,
}

impl ProtectionWatch {
    /// Returns all findings in the order of the routes, and logs those that are new.
    pub(crate) fn check(
        &self,
        metrics: &Metrics,
        generation: &Generation,
    ) -> Vec<UnprotectedRoute> {
        let mut period = self.0.lock();
        if *period.generation.get_or_insert(generation.number) < generation.number {
            *period = Period { generation: Some(generation.number), logged: BTreeSet::new() };
            metrics.each_missed(|_, missed| missed.reset());
        }
        let (policy, mut found) = (&generation.policy, BTreeMap::new());
        metrics.each_missed(|operation, missed| {
            found.extend(finding_of(policy, operation, missed));
        });
        for UnprotectedRoute { operation, problem } in found.values() {
            if period.logged.insert(operation.clone()) {
                let CurrentProblem { code, evidence, advice, .. } = problem;
                tracing::warn!(%operation, cause = code, "{evidence} {advice}");
            }
        }
        found.into_values().collect()
    }
}

/// Whether a route was expected to protect a write that it has missed: it has protected such writes before, or has
/// never protected any.
pub(crate) fn is_expected(
    known: &ProtectedEndpoints,
    operation: &Operation,
    endpoint: Endpoint,
    why: Miss,
) -> bool {
    let endpoint = match why {
        Miss::NoKey | Miss::NoForm | Miss::UnlistedCall => endpoint.with_keys(),
        Miss::NoCaller | Miss::UnlistedMethod | Miss::OtherPath | Miss::NotAuthenticated => {
            endpoint
        }
    };
    known.contains(endpoint) || !known.contains(Endpoint::any_of(operation))
}

/// Why a write was not protected, from the reason of its outcome and the attributes that the plugins have set.
/// `None` for a read, and if something failed: failures are other problems.
pub(crate) fn miss_for(
    reason: &str,
    attributes: &[(String, String)],
    guard: &Guard,
) -> Option<Miss> {
    match reason {
        "missing-key" | "key-missing" => Some(Miss::NoKey),
        "missing-scope" | "scope-missing" => Some(Miss::NoCaller),
        "bypass" => match attributes.iter().find(|(name, _)| name == "bypass") {
            // Any other reason of a plugin says that the request needs no protection, such as a query.
            Some((_, why)) => why.starts_with(UNLISTED).then_some(Miss::UnlistedCall),
            None => guard.only_forms.then_some(Miss::NoForm),
        },
        _ => None,
    }
}

/// The position of the route, and its finding.
fn finding_of(
    policy: &PolicySet,
    operation: &str,
    missed: &MissedWrites,
) -> Option<(usize, UnprotectedRoute)> {
    let ((expected, cause), (others, other_cause)) = (missed.read(true), missed.read(false));
    let (severity, cause) = match (expected, others) {
        (EXPECTED_WRITES_MIN.., _) => (Severity::Critical, cause),
        (_, OTHER_WRITES_MIN..) => (Severity::Warning, other_cause),
        (_, _) => return None,
    };
    let (position, route, guard) = policy.routes.iter().enumerate().find_map(|(at, route)| {
        let guard = route.guard.as_ref().filter(|guard| guard.mode == Mode::Enforce)?;
        (route.operation.as_str() == operation).then_some((at, route, guard))
    })?;
    let (seen, advice) = describe(cause, policy, (route, guard), missed);
    let writes = expected + others;
    let evidence = format!("This route has protected none of its last {writes} writes. {seen}");
    let problem =
        CurrentProblem::new(severity, cause.as_str(), evidence, advice).of_route(operation);
    Some((position, UnprotectedRoute { operation: operation.to_owned(), problem }))
}

/// What the writes have in common, and the advice. Both have only text from the policies, and a checked prefix.
fn describe(
    cause: Miss,
    policy: &PolicySet,
    (route, guard): (&Route, &Guard),
    missed: &MissedWrites,
) -> (String, String) {
    let plugins = guard.plugins.join(" or ");
    match cause {
        Miss::NoKey => (
            format!("They have no key that the plugin {plugins} finds."),
            format!(
                "Check that the clients send one and that no proxy removes it, or correct `key`. {WITH_OVERLAP} \
                 {IF_INTENDED}"
            ),
        ),
        Miss::NoCaller => (
            format!("They name no caller: the route looks for {}.", describe_scope(&guard.scope)),
            format!(
                "Check that no proxy removes it, or correct `scope`. {WITH_OVERLAP} {IF_INTENDED}"
            ),
        ),
        Miss::UnlistedMethod => (
            format!(
                "They have a method that is not listed: the route takes only {}.",
                route.matcher.methods.join(", ")
            ),
            format!("Correct `match.methods`. {IF_INTENDED}"),
        ),
        Miss::OtherPath => {
            let prefix = missed.prefix.lock().clone();
            (format!("Their path has the prefix `{prefix}`."), prefix_advice(route, &prefix))
        }
        Miss::UnlistedCall => (
            format!("They call a method or tool that is not listed in the plugin {plugins}."),
            "Add its name there, with `false` if it only reads.".to_owned(),
        ),
        Miss::NoForm => (
            "They have no key, and are no forms that a browser submits.".to_owned(),
            format!("With `only_forms = true`, calls from scripts must send a key. {IF_INTENDED}"),
        ),
        Miss::NotAuthenticated => (
            format!("They are not authenticated. {}", missed.auth_failure.lock()),
            auth_advice(policy, guard),
        ),
    }
}

/// The advice for writes that `route` would take without this prefix.
pub(super) fn prefix_advice(route: &Route, prefix: &str) -> String {
    format!(
        "Remove the prefix in the proxy that adds it, or set `path = \"{prefix}{}\"` in the `match` of the \
         route `{}`. {WITH_OVERLAP}",
        route.matcher.path.as_str(),
        route.operation
    )
}

fn auth_advice(policy: &PolicySet, guard: &Guard) -> String {
    let Some(auth) = guard.scope.auth().and_then(|name| policy.auths.get(name)) else {
        return format!(
            "Check `verify` of the plugin {}, and its secret.",
            guard.plugins.join(" or ")
        );
    };
    match &auth.proof {
        AuthMethod::Jwt(jwt) => format!(
            "Compare `[auth.{}]` with a token: it expects exactly the issuer `{}` and the audience `{}`. \
             For opaque tokens or HS256, use `oncegate init --userinfo`.",
            auth.name,
            jwt.issuer,
            jwt.audience.join("` or `")
        ),
        AuthMethod::ApiKey(_) | AuthMethod::ClientCertificate(_) | AuthMethod::Forward(_) => {
            format!("Check `[auth.{}]`.", auth.name)
        }
    }
}
