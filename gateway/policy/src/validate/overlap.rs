//! Validates the `overlap` of a route.
//!
//! The server does the checks that need state: whether the overlap matches the running policy, and
//! how far away `until` is.

use oncegate_config::error::Place;
use oncegate_config::reader::{At, Field, Report};
use oncegate_core::{OnUnknown, Operation};

use super::fingerprint::fingerprint;
use super::references::References;
use crate::document::route::{OverlapDocument, OverlapField};
use crate::routes::guard::Guard;
use crate::routes::key_rule::{KeyRule, OldKeys, Overlap};

/// `operation` and `guard` are the current values. They apply to each field that the overlap omits.
pub(super) fn check(
    field: Field<OverlapField>,
    operation: &Operation,
    guard: &Guard,
    references: &References,
    report: &Report,
) -> Overlap {
    let Some(At { value: field, place }) = field.given() else { return Overlap::Unsaid };
    match field {
        OverlapField::None => {
            report.warn(
                &place,
                "while this is set, a change of how keys are made is accepted, and a retry with an earlier key runs the operation again. Remove it after the reload",
            );
            Overlap::Forget
        }
        OverlapField::Until(document) => {
            let old = old_keys(*document, &place, operation, guard, references, report);
            old.map_or(Overlap::Unsaid, |old| Overlap::Until(Box::new(old)))
        }
    }
}

fn old_keys(
    document: OverlapDocument,
    place: &Place,
    operation: &Operation,
    guard: &Guard,
    references: &References,
    report: &Report,
) -> Option<OldKeys> {
    let broken = is_broken(&document);
    let until = document.until.value()?.0;
    let key = document.key.given();
    let key_place = key.as_ref().map(|key| key.place.clone());
    let plugins = match key {
        None => guard.plugins.clone(),
        Some(At { value: list, place }) => {
            if list.is_empty {
                report.problem(
                    &place,
                    "must name a plugin; leave `key` out if the plugins did not change",
                );
            }
            references.plugins(list.items, report)
        }
    };
    let scope = document.scope.given().and_then(|field| references.scope(field, report));
    let fingerprint = match document.fingerprint.value() {
        Some(document) => fingerprint(document, report),
        None => guard.fingerprint.clone(),
    };
    let old = OldKeys {
        until,
        operation: document.operation.value().unwrap_or_else(|| operation.clone()),
        plugins,
        scope: scope.map_or_else(|| guard.scope.clone(), |at| at.value),
        fingerprint,
    };
    let now = KeyRule {
        operation,
        plugins: &guard.plugins,
        scope: &guard.scope,
        fingerprint: &guard.fingerprint,
    };
    if !broken && old.rule() == now {
        report.problem(
            place,
            "has no effect, because the route has the same settings. Write what the route had before the change, in `operation`, `key`, `scope` or `fingerprint`. If a plugin itself has changed, define its former version under another name, and write that name in `key`",
        );
    }
    if let Some(place) = key_place.filter(|_| guard.on_unknown == OnUnknown::Retry) {
        report.problem(
            &place,
            "must not be set on a route with on_unknown = \"retry\": the upstream recognises a retry by its key, and other plugins may make another key. Set on_unknown = \"hold\" until the overlap is over",
        );
    }
    Some(old)
}

/// Whether an error has been reported for one of its fields.
fn is_broken(document: &OverlapDocument) -> bool {
    matches!(document.operation, Field::Broken)
        || matches!(document.key, Field::Broken)
        || matches!(document.scope, Field::Broken)
        || matches!(document.fingerprint, Field::Broken)
}
