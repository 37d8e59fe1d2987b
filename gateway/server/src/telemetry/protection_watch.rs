//! Warns about guarded routes that have *missed* many writes in a row, which means that they did not protect
//! them, and names the likely cause.
//!
//! A request only adds to a counter. The decision is made here. Counting begins again with each protected
//! write, and with each reload of the policies, because a reload may be the repair.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use oncegate_admin_api::{CurrentProblem, Severity};
use oncegate_policy::definitions::AuthMethod;
use oncegate_policy::routes::{Guard, Mode, PolicySet, Route};
use oncegate_rules::stored::describe_scope;
use parking_lot::Mutex;

use super::metrics::{Metrics, Miss, MissedWrites};
use crate::generation::Generation;

/// The pause between two checks for the log.
pub(crate) const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The prefix of the reason that a plugin gives when it bypasses a call that its configuration does not list.
const UNLISTED: &str = "unlisted";
/// The advice for writes that are unprotected on purpose.
pub(super) const IF_INTENDED: &str = "If they need no protection, add a route without `key` that lists their \
    `methods` and `path`. If they have a guard now, first deploy that route with `key` and `mode = \"shadow\"`.";
pub(super) const CORRECT_SCOPE: &str = "Check that no proxy removes it, or correct `scope`.";
pub(super) const LIST_CALL: &str =
    "Add its name to the plugin's `config`, with `false` if it only reads.";
/// Follows advice that can change how requests find their records.
pub(super) const WITH_OVERLAP: &str =
    "If the change needs an `overlap`, the reload prints the command that adds it.";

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
            metrics.each_missed(|_, missed| _ = missed.reset());
        }
        let policy = &generation.policy;
        let mut found = BTreeMap::new();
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
    let (writes, cause) = missed.unusual_run()?;
    let (position, route, guard) = policy.routes.iter().enumerate().find_map(|(at, route)| {
        let guard = route.guard.as_ref().filter(|guard| guard.mode == Mode::Enforce)?;
        (route.operation.as_str() == operation).then_some((at, route, guard))
    })?;
    let (seen, advice) = describe(cause, policy, (route, guard), missed);
    let evidence = format!("This route has protected none of its last {writes} writes. {seen}");
    let problem = CurrentProblem::new(Severity::Critical, cause.as_str(), evidence, advice)
        .of_route(operation);
    Some((position, UnprotectedRoute { operation: operation.to_owned(), problem }))
}

/// What the writes have in common, and the advice. The only text from a request in them is a path prefix that
/// has been checked.
fn describe(
    cause: Miss,
    policy: &PolicySet,
    (route, guard): (&Route, &Guard),
    missed: &MissedWrites,
) -> (String, String) {
    let plugins = guard.plugins.join(" or ");
    match cause {
        Miss::NoKey => (
            format!("The plugin {plugins} finds no key in them.{}", key_places(policy, guard)),
            format!(
                "Check that the clients send one and that no proxy removes it, or correct `key`. {WITH_OVERLAP} \
                 {IF_INTENDED}"
            ),
        ),
        Miss::NoCaller => {
            (lacks_caller(guard), format!("{CORRECT_SCOPE} {WITH_OVERLAP} {IF_INTENDED}"))
        }
        Miss::UnlistedMethod => (
            format!("Their method is not one of {}.", route.matcher.methods.join(", ")),
            format!("Add it to `match.methods`. {IF_INTENDED}"),
        ),
        Miss::OtherPath => {
            let prefix = missed.prefix.lock().clone();
            (format!("Their path has the prefix `{prefix}`."), prefix_advice(route, &prefix))
        }
        Miss::UnlistedCall => (unlisted_call(guard), LIST_CALL.to_owned()),
        Miss::NoForm => (
            "They have no key, and are not form submissions from a browser.".to_owned(),
            format!("With `only_forms = true`, calls from scripts must send a key. {IF_INTENDED}"),
        ),
        Miss::NotAuthenticated => (
            format!("They are not authenticated. {}", missed.auth_failure.lock()),
            auth_advice(policy, guard),
        ),
    }
}

/// One sentence for each plugin whose configuration says where the key is.
fn key_places(policy: &PolicySet, guard: &Guard) -> String {
    let sentence = |name: &String| {
        let parts = &policy.properties_of(name).key_parts;
        (!parts.is_empty()).then(|| format!(" {name} looks for `{}`.", parts.join("` and `")))
    };
    guard.plugins.iter().filter_map(sentence).collect()
}

pub(super) fn lacks_caller(guard: &Guard) -> String {
    format!(
        "They do not identify their caller: the route looks for {}.",
        describe_scope(&guard.scope)
    )
}

pub(super) fn unlisted_call(guard: &Guard) -> String {
    format!(
        "They call a method or tool that the plugin {} does not list.",
        guard.plugins.join(" or ")
    )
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
