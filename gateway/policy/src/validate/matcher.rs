//! Validates the `match` of a route or of an overlap.

use oncegate_config::reader::{At, Field, List, Report};

use crate::document::route::MatchDocument;
use crate::matching::matcher::RouteMatch;
use crate::matching::pattern::proposal;
use crate::values::method::{Method, SAFE_METHODS};

/// Returns `None` if any part is invalid, because a partial matcher could cause false clashes.
pub(super) fn matcher(
    matching: At<MatchDocument>,
    guarded: bool,
    report: &Report,
) -> Option<At<RouteMatch>> {
    let At { value: document, place } = matching;
    let path = document.path.given().map(|At { value: path, place }| {
        if let Some(suggestion) = proposal(path.as_str()) {
            let note = format!(
                "matches only the literal text `{path}`, which looks like a pattern of another router. Did you mean `{suggestion}`?"
            );
            report.warn(&place, note);
        }
        path
    });
    let methods = methods(document.methods, guarded, report);
    let host = match document.host {
        Field::Absent => None,
        Field::Broken => return None,
        Field::Given(host) => Some(host.value.0),
    };
    Some(At { value: RouteMatch { host, methods: methods?, path: path? }, place })
}

fn methods(field: Field<List<At<Method>>>, guarded: bool, report: &Report) -> Option<Vec<String>> {
    let methods = match field {
        Field::Absent => return Some(Vec::new()),
        Field::Broken => return None,
        Field::Given(methods) => methods,
    };
    if methods.value.is_empty {
        report.problem(&methods.place, "must list a method; leave `methods` out to accept any");
    }
    for method in methods.value.items.iter().filter(|_| guarded) {
        refuse_safe_method(method, report);
    }
    let names = methods.value.items.into_iter().map(|method| method.value.0);
    let mut names: Vec<String> = names.collect();
    names.sort();
    names.dedup();
    (!names.is_empty()).then_some(names)
}

fn refuse_safe_method(method: &At<Method>, report: &Report) {
    if SAFE_METHODS.contains(&method.value.0.as_str()) {
        report.problem(
            &method.place,
            format!(
                "must not be {0} on a route with `key`: safe methods are never protected. Give {0} a route of its own without `key`",
                method.value.0
            ),
        );
    }
}
