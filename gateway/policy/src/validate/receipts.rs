//! Refuses the settings that conflict with `receipts` on a route. With receipts, the upstream records each
//! execution in its own database, so the gateway can safely send a request again after a failure.

use oncegate_config::error::Place;
use oncegate_config::reader::Report;
use oncegate_core::OnUnknown;

use crate::routes::guard::Guard;

/// Reports each conflicting setting. `place` is the location of the route.
pub(super) fn check(guard: &Guard, place: &Place, report: &Report) {
    let conflicts = [
        (
            "on_unknown",
            guard.on_unknown == OnUnknown::Retry,
            "must not be \"retry\" with `receipts`: the gateway sends a request again by itself, and must stop that if the upstream does not confirm its receipts",
        ),
        (
            "two_phase",
            guard.two_phase,
            "must not be set with `receipts`: a request is sent again whether or not it was sent before",
        ),
        (
            "only_consecutive",
            guard.only_consecutive,
            "must not be set with `receipts`: the upstream could find the receipt of a deliberate repeat, and not run it",
        ),
    ];
    for (field, _, rule) in conflicts.into_iter().filter(|(_, is_set, _)| guard.receipts && *is_set)
    {
        report.problem(&place.member(field, place.origin.clone()), rule);
    }
}
