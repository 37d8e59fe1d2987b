//! The output of `oncegate-conformance receipts`: a line for each case, and a verdict on whether a route may have
//! `receipts = true`.

use std::time::Duration;

use super::cases::{CASES, ReceiptCase};
use crate::run::Outcome;

/// How a case ended, and the requests that it sent.
pub(super) struct Tried {
    pub(super) case: &'static ReceiptCase,
    pub(super) outcome: Outcome,
    pub(super) observed: String,
    pub(super) steps: Vec<String>,
}

impl Tried {
    /// Whether this result keeps the API from being approved.
    pub(super) fn blocks_approval(&self) -> bool {
        matches!(self.outcome, Outcome::Failed | Outcome::Untried) && self.manual_check().is_none()
    }

    /// What the verdict says in place of an optional case that was not tried.
    fn manual_check(&self) -> Option<&'static str> {
        self.case.manual_check.filter(|_| self.outcome == Outcome::Untried)
    }
}

/// The output of `--dry-run`: the requests that each case would send.
pub(super) fn requests<'a>(tried: impl Iterator<Item = &'a Tried>) -> String {
    let mut text = String::new();
    for Tried { case, steps, .. } in tried {
        text.push_str(&format!("{}\n", case.id));
        text.extend(steps.iter().map(|step| format!("  {step}\n")));
    }
    text + "Nothing was sent.\n"
}

/// The output of a real run. `took` is the time since the first request, and so the age of the oldest receipt.
pub(super) fn report(tried: &[Tried], took: Duration) -> String {
    let mut text = String::new();
    for result @ Tried { case, outcome, observed, steps } in tried {
        text.push_str(&format!("  {} {:<22} {}\n", outcome.sign(), case.id, case.says));
        match outcome {
            Outcome::Passed => {}
            Outcome::Untried | Outcome::DoesNotApply => {
                let word =
                    if result.manual_check().is_some() { "left to you" } else { outcome.word() };
                text.push_str(&format!("      {word}: {observed}\n"));
            }
            Outcome::Failed => {
                text.push_str(&format!("      saw: {observed}\n"));
                text.extend(steps.iter().map(|step| format!("        {step}\n")));
            }
        }
    }
    let count = |outcome| {
        tried
            .iter()
            .filter(|result| result.outcome == outcome && result.manual_check().is_none())
            .count()
    };
    let [passed, failed, untried] = [Outcome::Passed, Outcome::Failed, Outcome::Untried].map(count);
    let mut manual_checks: Vec<&str> = tried.iter().filter_map(Tried::manual_check).collect();
    manual_checks.dedup();
    let manual_checks: String =
        manual_checks.iter().map(|manual_check| format!("{manual_check}, ")).collect();
    let verdict = match (tried.iter().any(Tried::blocks_approval), tried.len() == CASES.len()) {
        (true, _) => "do not set `receipts = true` yet".to_owned(),
        (false, true) => format!(
            "a route can have `receipts = true` once you have checked what this run could not \
             test: {manual_checks}throttling, receipts older than {} s, other handlers",
            took.as_secs()
        ),
        (false, false) if manual_checks.is_empty() => "not all cases were selected".to_owned(),
        (false, false) => {
            format!("this run could not test {manual_checks}and not all cases were selected")
        }
    };
    format!("{text}\nreceipts: {passed} passed, {failed} failed, {untried} not tried; {verdict}\n")
}
