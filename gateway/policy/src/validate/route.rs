//! Validates one `[[route]]`.

use std::mem::take;

use oncegate_config::error::Place;
use oncegate_config::reader::{At, Field, Report};
use oncegate_config::table::Keys;
use oncegate_config::wording::listed;

use super::contract;
use super::cross_route::CheckedRoute;
use super::guard::guard;
use super::matcher::matcher;
use super::overlap;
use super::references::References;
use super::verify;
use crate::document::route::RouteDocument;
use crate::routes::route::Route;

/// The fields that a route may have without a guard.
const UNGUARDED_KEYS: &[&str] = &[
    "operation",
    "match",
    "ambiguous_paths",
    "upstream",
    "upstream_timeout",
    "problem_form",
    "contract",
    "key",
];

/// Validates a route. Its valid parts are returned even after an error, for the checks across routes.
pub(super) fn check(
    document: At<RouteDocument>,
    references: &References,
    report: &Report,
) -> CheckedRoute {
    let At { value: mut document, place } = document;
    let guarded = is_guarded(&document, &place, report);
    let matches_variants = matches_variants(&document, guarded, report);
    let operation = take(&mut document.operation).given();
    let matching = take(&mut document.matching).given();
    let matcher = matching.and_then(|matching| matcher(matching, guarded, report));
    let upstream = take(&mut document.upstream).given();
    let upstream = upstream.and_then(|name| references.upstream(&name, report));
    let own_timeout = take(&mut document.upstream_timeout).value();
    let upstream_timeout = own_timeout.or(upstream.as_ref().map(|upstream| upstream.timeout));
    let checked = contract::check(&document, references, report);
    let (contract, preset_form) = checked.map(|checked| (checked.contract, checked.form)).unzip();
    let problem_form = take(&mut document.problem_form).value().or(preset_form.flatten());
    let ambiguous_paths = document.ambiguous_paths.value;
    let overlap = take(&mut document.overlap);
    let checked = guarded.then(|| guard(document, &place, upstream_timeout, references, report));
    let mut guard = checked.flatten();
    if let (Some(guard), Some(operation)) = (&mut guard, &operation) {
        guard.overlap = overlap::check(overlap, &operation.value, guard, references, report);
        guard.lists_methods = matcher.as_ref().is_some_and(|at| !at.value.methods.is_empty());
        guard.matches_variants = matches_variants;
        verify::check_route(guard, &place, references, report);
        super::receipts::check(guard, &place, report);
    }
    // A route with an invalid guard must not become an unguarded one.
    let route = if guarded == guard.is_some()
        && let (Some(operation), Some(matcher)) = (&operation, &matcher)
        && let (Some(upstream), Some(upstream_timeout)) = (upstream, upstream_timeout)
    {
        Some(Route {
            operation: operation.value.clone(),
            matcher: matcher.value.clone(),
            upstream,
            upstream_timeout,
            guard,
            problem_form,
            contract,
            ambiguous_paths,
        })
    } else {
        None
    };
    CheckedRoute { place, operation, guarded, matcher, route }
}

/// A route is guarded if it lists plugins. Guard fields without `key` are an error, because the
/// operator wrongly believes that the route is protected.
fn is_guarded(document: &RouteDocument, place: &Place, report: &Report) -> bool {
    let has_plugins = match &document.key {
        Field::Absent => false,
        Field::Broken => true,
        Field::Given(plugins) => !plugins.value.is_empty,
    };
    let written = document.written().into_iter();
    let guard_fields: Vec<&str> = written.filter(|key| !UNGUARDED_KEYS.contains(key)).collect();
    if !has_plugins && !guard_fields.is_empty() {
        report.problem(
            &place.member("key", place.origin.clone()),
            format!(
                "is required because the route sets {}: a route without `key` is not protected",
                listed(&guard_fields)
            ),
        );
        return true;
    }
    has_plugins
}

fn matches_variants(document: &RouteDocument, guarded: bool, report: &Report) -> bool {
    let Field::Given(At { value: matching, place }) = &document.matching else { return false };
    if matching.variants.value && !guarded {
        let rule = "needs `key`: only a guarded route takes other spellings of its path";
        report.problem(&place.member("variants", place.origin.clone()), rule);
    }
    matching.variants.value
}
