//! The conformance report as Markdown for a README: the level, and a table with a row for each group of cases.

use crate::run::{CaseResult, Outcome, Report};

pub(super) fn markdown(report: &Report) -> String {
    let day = humantime::format_rfc3339_seconds(report.at).to_string();
    let mut text = format!("Tried on {}: {}\n\n", &day[..10], report.target);
    if let Some(CaseResult { case, .. }) = report.failures().first() {
        text.push_str(&format!("**Worst failure:** {} (`{}`).\n\n", case.harm.risk(), case.id));
    }
    if let Some(level) = report.level {
        let left_out = report.left_out().map(|left_out| format!(" {left_out}")).unwrap_or_default();
        text.push_str(&format!("**Level `{level}`.** {}{left_out}\n\n", level.promise()));
    }
    text.push_str("| | passed | not passed |\n|---|---|---|\n");
    for (group, tried) in report.groups() {
        let with_outcome = |outcome| tried.iter().filter(move |tried| tried.outcome == outcome);
        let applicable = tried.len() - with_outcome(Outcome::DoesNotApply).count();
        let not_passed = with_outcome(Outcome::Failed).chain(with_outcome(Outcome::Untried));
        let not_passed: Vec<String> = not_passed
            .map(|tried| format!("`{}` ({})", tried.case.id, tried.outcome.word()))
            .collect();
        let passed = with_outcome(Outcome::Passed).count();
        text.push_str(&format!(
            "| {} | {passed} of {applicable} | {} |\n",
            group.title(),
            not_passed.join(", ")
        ));
    }
    text
}
