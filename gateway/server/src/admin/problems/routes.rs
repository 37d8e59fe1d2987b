//! The current problems of routes that protect less than their policy says. `GET /status` shows each of them
//! twice: in `problems`, and in `route_warnings`.

use std::collections::HashSet;

use oncegate_admin_api::{CurrentProblem, RouteWarning, Severity};
use oncegate_plugin_host::Warning;

use crate::admin::level::with_receipts;
use crate::base::clock;
use crate::exchange::gateway::Gateway;
use crate::generation::Generation;

const FALLEN_BACK: &str = "This route has fallen back from exactly once to at most once: its upstream \
    returned a success, but did not confirm the receipt.";
const RECEIPTS_ADVICE: &str = "Fix the upstream. Then reload the policy twice: first without `receipts` on this route, and then with it.";

/// Each problem, and the same as an entry of `route_warnings`.
pub(super) fn all(
    gateway: &Gateway,
    generation: &Generation,
) -> Vec<(CurrentProblem, RouteWarning)> {
    let now = clock::wall();
    let distrusted = with_receipts(gateway, generation)
        .into_iter()
        .filter(|(_, has_fallen_back)| *has_fallen_back);
    let distrusted = distrusted.map(|(operation, _)| {
        CurrentProblem::new(Severity::Critical, "receipts-distrusted", FALLEN_BACK, RECEIPTS_ADVICE)
            .of_route(operation)
    });
    let unprotected = gateway.protection_watch.check(&gateway.metrics, generation);
    let observed = distrusted
        .chain(unprotected.into_iter().map(|route| route.problem))
        .chain(gateway.misuse_detector.missed_retries.problems(now));
    let mut all: Vec<_> = observed
        .map(|problem| {
            let detail = format!("{} {}", problem.evidence, problem.advice);
            with_warning(problem, detail)
        })
        .collect();

    // The following texts already say what to change, so the advice only links to the manual. The log and the
    // report of a reload use the same texts.
    for (operation, code, page, detail) in mistaken_requests(generation) {
        let advice = format!("See docs/{page}.");
        let problem = CurrentProblem::new(Severity::Critical, code, &detail, advice);
        all.push(with_warning(problem.of_route(operation), detail));
    }
    all
}

fn with_warning(problem: CurrentProblem, detail: String) -> (CurrentProblem, RouteWarning) {
    let operation = problem.operation.clone().unwrap_or_default();
    let warning = RouteWarning { operation, code: problem.code.clone(), detail };
    (problem, warning)
}

/// The plugins that were seen to ignore a difference between requests, so that one request
/// can be mistaken for another. Each is reported once, for the first route that uses it. A tuple has the
/// operation, the problem's code, a page of the manual and the text.
fn mistaken_requests(generation: &Generation) -> Vec<(&str, &'static str, &'static str, String)> {
    let mut found = Vec::new();
    let mut plugins = HashSet::new();
    for route in &generation.policy.routes {
        let (Some(guard), operation) = (&route.guard, route.operation.as_str()) else { continue };
        for name in
            guard.plugins.iter().chain(&guard.settle.plugin).filter(|name| plugins.insert(*name))
        {
            let warnings = generation.plugin(name).into_iter().flat_map(|plugin| plugin.warnings());
            for warning in warnings.filter(|warning| matches!(warning, Warning::CutRead(_))) {
                found.push((
                    operation,
                    "body-cut",
                    "reference/plugins.md#reading-the-body",
                    format!("The plugin `{name}` has a bug: {warning}."),
                ));
            }
        }
    }
    found
}
