//! Says in one line for each route how its key settings have changed, and what that means for retries.
//! `oncegate check --against` prints these lines.
//!
//! A route's *predecessors* are the earlier routes that have guarded its requests. It gets one line for each of
//! them.

use std::collections::HashSet;

use super::messages::new_fingerprint;
use crate::history::History;
use crate::judge::{Outcome, Reason, Verdict};
use crate::route::RouteRules;
use crate::time::format_time;

/// How one route has changed.
#[derive(Debug, PartialEq, Eq)]
pub struct Difference {
    /// One line for people.
    pub text: String,
    /// Whether a reload would refuse it.
    pub is_refused: bool,
}

pub(super) fn differences(history: &History, verdicts: &[Verdict<'_>]) -> Vec<Difference> {
    let accepted = |text: String| Difference { text, is_refused: false };
    let mut lines = Vec::new();
    for verdict in verdicts {
        let operation = verdict.route.operation.as_str();
        // No earlier route has guarded the route's requests, so compare it with the serving routes of the same
        // operation.
        if verdict.predecessors.is_empty() {
            let serving = history.serving().into_iter();
            let mut before = serving.flat_map(|policy| policy.routes_with(operation));
            let is_unchanged = before.any(|route| verdict.rules.own.is_unchanged_from(&route.own));
            let change = if is_unchanged { "unchanged" } else { "not guarded before" };
            lines.push(accepted(format!("{operation}: {change}")));
        }
        lines.extend(verdict.predecessors.values().map(|route| difference(verdict, route)));
    }
    let removed = without_successor(history, verdicts).into_iter();
    lines.extend(removed.map(|operation| accepted(format!("{operation}: no longer guarded"))));
    lines
}

/// The line `OPERATION: CHANGES: EFFECT` for one predecessor of a route.
fn difference(verdict: &Verdict<'_>, predecessor: &RouteRules) -> Difference {
    let changes = verdict.rules.own.changes(&predecessor.own).join("; ");
    let old_rules =
        || verdict.old_rules.iter().filter(|old| std::ptr::eq(old.from.rules, predecessor));
    let is_refused = old_rules().any(|old| matches!(old.outcome, Outcome::Refused(_)));
    let own_rules = old_rules().filter(|old| old.served_as.is_own_rule());
    // Different requests can have different outcomes, and the greatest is shown. `None` means that the
    // predecessor's own rule needs no overlap.
    let effect = match own_rules.map(|old| old.outcome).max() {
        _ if is_refused => {
            "retries of earlier keys would run again, so a reload is refused".to_owned()
        }
        None if verdict.only_tried.contains_key(predecessor.own.operation.as_str()) => {
            "accepted without an overlap".to_owned()
        }
        None if changes.is_empty() => "unchanged".to_owned(),
        None => "every request that had a key keeps it".to_owned(),
        Some(Outcome::Found(position))
            if !verdict.rules.own.gives_second_record(&predecessor.own) =>
        {
            new_fingerprint(verdict.rules.overlaps[position].until)
        }
        Some(Outcome::Found(position)) => {
            let until = format_time(verdict.rules.overlaps[position].until);
            format!("earlier keys stay valid until {until}")
        }
        Some(Outcome::Accepted(_, Reason::OverlapNone)) => {
            "retries of earlier keys will run again".to_owned()
        }
        Some(Outcome::Accepted(..) | Outcome::Refused(_)) => {
            "accepted without an overlap".to_owned()
        }
    };
    let mut parts = vec![verdict.route.operation.to_string(), changes, effect];
    parts.retain(|part| !part.is_empty());
    Difference { text: parts.join(": "), is_refused }
}

/// The guarded operations of the serving policy whose name and requests no guarded route of the new policy takes
/// over.
pub fn without_successor(history: &History, verdicts: &[Verdict<'_>]) -> Vec<String> {
    let mut continued = HashSet::new();
    for verdict in verdicts {
        continued.insert(verdict.route.operation.as_str());
        continued.extend(verdict.predecessors.keys().copied());
    }
    let served = history.serving().into_iter().flat_map(|policy| policy.routes.iter().flatten());
    let operations = served.map(|route| route.own.operation.as_str());
    operations.filter(|operation| !continued.contains(operation)).map(str::to_owned).collect()
}
