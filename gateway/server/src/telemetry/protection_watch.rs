//! Finds the guarded routes that get many writes and protect none, and names the likely cause.
//!
//! A request only adds to a counter. The decision is made here, for the log, `status` and the console
//! alike. Counting begins again with each generation of the policies: a reload may repair a route, or
//! break one that has worked.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use oncegate_policy::definitions::AuthMethod;
use oncegate_policy::routes::{Guard, Mode, PolicySet, Route};
use parking_lot::Mutex;

use super::decision::Decision;
use super::metrics::{Metrics, Miss, Writes};
use crate::base::outcome::Outcome;
use crate::rules::epoch::describe_scope;
use crate::rules::generation::Generation;

/// A route is reported when it has missed this many writes, and has protected none.
const MISSED_WRITES_MIN: u64 = 20;
/// The pause between two checks for the log.
pub(crate) const CHECK_EVERY: Duration = Duration::from_secs(1);
/// How a plugin begins the reason of a bypass for a call that its configuration does not name.
const UNLISTED: &str = "unlisted";

/// A route that protects nothing.
pub(crate) struct UnprotectedRoute {
    pub(crate) operation: String,
    /// The most frequent cause.
    pub(crate) cause: Miss,
    /// For operators. It has only text from the policies.
    pub(crate) detail: String,
}

#[derive(Default)]
pub(crate) struct ProtectionWatch(Mutex<Period>);

/// The time in which one generation serves.
#[derive(Default)]
struct Period {
    /// `None` before the first check.
    generation: Option<u64>,
    /// The counts at its start.
    before: BTreeMap<String, Writes>,
    /// The operations that the log has named.
    logged: BTreeSet<String>,
}

impl ProtectionWatch {
    /// Returns all findings, and logs those that are new.
    pub(crate) fn check(
        &self,
        metrics: &Metrics,
        generation: &Generation,
    ) -> Vec<UnprotectedRoute> {
        let mut period = self.0.lock();
        let now = metrics.writes_by_operation();
        match period.generation {
            None => period.generation = Some(generation.number),
            Some(known) if known < generation.number => {
                let generation = Some(generation.number);
                *period = Period { generation, before: now, logged: BTreeSet::new() };
                return Vec::new();
            }
            Some(_) => {}
        }
        let finding = |route: &Route| {
            let name = route.operation.as_str();
            let before = period.before.get(name).copied().unwrap_or_default();
            finding_of(&generation.policy, route, now.get(name)?.since(&before))
        };
        let findings: Vec<UnprotectedRoute> =
            generation.policy.routes.iter().filter_map(|route| finding(route)).collect();
        for UnprotectedRoute { operation, cause, detail } in &findings {
            if period.logged.insert(operation.clone()) {
                tracing::warn!(%operation, cause = cause.as_str(), "{detail}");
            }
        }
        findings
    }
}

/// Why a finished request of a guarded route was not protected. `None` if it was, if it was a read, or if
/// something failed: failures have their own alerts.
pub(crate) fn miss_of(decision: &Decision) -> Option<Miss> {
    if !matches!(decision.outcome, Outcome::Unprotected | Outcome::Invalid) || decision.is_shadow {
        return None;
    }
    miss_for(decision.reason?, &decision.attributes, decision.route.as_ref()?.guard.as_ref()?)
}

/// The same from the reason of the outcome, and the attributes that the plugins have set.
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

fn finding_of(policy: &PolicySet, route: &Route, writes: Writes) -> Option<UnprotectedRoute> {
    let guard = route.guard.as_ref().filter(|guard| guard.mode == Mode::Enforce)?;
    let missed: u64 = writes.missed.iter().sum();
    if writes.protected > 0 || missed < MISSED_WRITES_MIN {
        return None;
    }
    let cause = Miss::ALL.into_iter().max_by_key(|cause| writes.missed[*cause as usize])?;
    let advice = advice(cause, policy, (route, guard), &writes);
    let detail = format!("This route has protected none of its last {missed} writes. {advice}");
    Some(UnprotectedRoute { operation: route.operation.to_string(), cause, detail })
}

fn advice(
    cause: Miss,
    policy: &PolicySet,
    (route, guard): (&Route, &Guard),
    writes: &Writes,
) -> String {
    let plugins = || guard.plugins.join(" or ");
    match cause {
        Miss::NoKey => format!(
            "They have no key that the plugin {} finds. Let the clients send one, or correct `key`.",
            plugins()
        ),
        Miss::NoCaller => format!(
            "They name no caller: the route looks for {}. Correct `scope`.",
            describe_scope(&guard.scope)
        ),
        Miss::UnlistedMethod => format!(
            "They have a method that is not listed: the route takes only {}. Correct `match.methods`.",
            route.matcher.methods.join(", ")
        ),
        Miss::UnlistedCall => format!(
            "They call a method or tool that is not listed in the plugin {}. Add its name there, \
             with `false` if it only reads.",
            plugins()
        ),
        Miss::NoForm => "They have no key, and are no forms that a browser submits. With \
                         `only_forms = true`, calls from scripts must send a key."
            .to_owned(),
        Miss::NotAuthenticated => {
            format!(
                "They are not authenticated. {} {}",
                writes.auth_failure,
                auth_advice(policy, guard)
            )
        }
    }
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
