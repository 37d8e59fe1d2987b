//! What a route promises now, and the warnings about routes that promise less than their policy says.

use std::collections::HashSet;
use std::time::SystemTime;

use oncegate_admin_api::internal::{Level, RouteWarning};
use oncegate_plugin_host::internal::cut_reads;
use oncegate_policy::routes::{Mode, Route};

use crate::exchange::gateway::Gateway;
use crate::rules::generation::Generation;
use crate::telemetry::protection_watch::UnprotectedRoute;

const FALLEN_BACK: &str = "This route has fallen back from exactly once to at most once: its upstream \
    answered with a success and did not confirm the receipt. Repair the upstream. Then load the route \
    once without `receipts`, and once more with it.";

/// `None` for a route that promises nothing: it has no guard, or is in shadow mode.
pub(super) fn of(gateway: &Gateway, route: &Route) -> Option<Level> {
    route.guard.as_ref().filter(|guard| guard.mode == Mode::Enforce)?;
    Some(match route.has_receipts() {
        false => Level::AtMostOnce,
        true if gateway.fleet.receipts.is_distrusted(&route.operation) => Level::FallenBack,
        true => Level::ExactlyOnce,
    })
}

/// The operation of each route with receipts, and whether it has fallen back.
pub(super) fn with_receipts<'a>(
    gateway: &Gateway,
    generation: &'a Generation,
) -> Vec<(&'a str, bool)> {
    let mut found = Vec::new();
    for route in &generation.policy.routes {
        match of(gateway, route) {
            Some(Level::ExactlyOnce) => found.push((route.operation.as_str(), false)),
            Some(Level::FallenBack) => found.push((route.operation.as_str(), true)),
            Some(Level::AtMostOnce | Level::Other) | None => {}
        }
    }
    found
}

/// `route_warnings` of `GET /status`.
pub(super) fn warnings(gateway: &Gateway, generation: &Generation) -> Vec<RouteWarning> {
    let warning = |operation: &str, code: &str, detail: &str| RouteWarning {
        operation: operation.to_owned(),
        code: code.to_owned(),
        detail: detail.to_owned(),
    };
    let mut all = Vec::new();
    for (operation, _) in with_receipts(gateway, generation).into_iter().filter(|(_, is)| *is) {
        all.push(warning(operation, "receipts-distrusted", FALLEN_BACK));
    }
    for UnprotectedRoute { operation, cause, detail } in
        gateway.protection_watch.check(&gateway.metrics, generation)
    {
        all.push(warning(&operation, cause.as_str(), &detail));
    }
    for (operation, cause, detail) in
        gateway.misuse_detector.missed_retries.warnings(SystemTime::now())
    {
        all.push(warning(&operation, &format!("ran-twice-{}", cause.as_str()), &detail));
    }
    for (operation, code, detail) in mistaken_requests(generation) {
        all.push(warning(operation, code, &detail));
    }
    let removed = gateway.fleet.history.removed_guards.load();
    let kept = gateway.kept_guards.load();
    for (operation, detail) in removed.warnings(&generation.coverage, &kept, SystemTime::now()) {
        all.push(warning(&operation, "guard-removed", &detail));
    }
    all
}

/// The authenticators and plugins that were seen to ignore a difference between requests. Each is reported once,
/// for the first route that uses it.
fn mistaken_requests(generation: &Generation) -> Vec<(&str, &'static str, String)> {
    let (mut found, mut auths, mut plugins) = (Vec::new(), HashSet::new(), HashSet::new());
    for route in &generation.policy.routes {
        let (Some(guard), operation) = (&route.guard, route.operation.as_str()) else { continue };
        let auth = guard.scope.auth().filter(|name| auths.insert(*name));
        if let Some(detail) = auth.and_then(|name| generation.auth(name)?.ignored_tenant()) {
            found.push((operation, "tenant-ignored", detail));
        }
        for name in
            guard.plugins.iter().chain(&guard.settle.plugin).filter(|name| plugins.insert(*name))
        {
            for rule in generation.plugin(name).into_iter().flat_map(|plugin| cut_reads(plugin)) {
                found.push((
                    operation,
                    "body-cut",
                    format!("The plugin `{name}` has a mistake: {rule}."),
                ));
            }
        }
    }
    found
}
