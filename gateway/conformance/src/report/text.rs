//! The conformance report as plain text for a terminal.

use crate::level::Level;
use crate::run::{CaseResult, Outcome, Report};

/// The failures, the worst first. Then a line for each case, and everything about those that failed.
pub fn text(report: &Report) -> String {
    let mut text = String::new();
    let failures = report.failures();
    if !failures.is_empty() {
        text.push_str("\nFailed, the worst first\n");
    }
    for CaseResult { case, outcome, .. } in failures {
        text.push_str(&format!("  {} {:<22} {}\n", outcome.sign(), case.id, case.harm.risk()));
    }
    for (group, tried) in report.groups() {
        text.push_str(&format!("\n{}\n", group.title()));
        tried.iter().for_each(|tried| text.push_str(&case(tried)));
    }
    text.push_str(&level(report));
    text + &report.summary()
}

fn case(tried: &CaseResult) -> String {
    let CaseResult { case, outcome, saw, steps, .. } = tried;
    let line = format!("  {} {:<22} {}\n", outcome.sign(), case.id, case.says);
    match outcome {
        Outcome::Passed => line,
        Outcome::Untried | Outcome::DoesNotApply => {
            format!("{line}      {}: {saw}\n", outcome.word())
        }
        Outcome::Failed => {
            let steps: String = steps.iter().map(|step| format!("        {step}\n")).collect();
            format!("{line}      saw: {saw}\n{steps}      {}\n      {}\n", case.source, case.link)
        }
    }
}

fn level(report: &Report) -> String {
    let Some(level) = report.level else { return "\n".to_owned() };
    let mut text = format!("\nWhat clients can rely on: {level}\n  {}\n", level.promise());
    if let Some(CaseResult { case, .. }) = report.failures().first() {
        text.push_str(&format!("  Worst failure: {} ({})\n", case.harm.risk(), case.id));
    }
    if let Some(left_out) = report.left_out() {
        text.push_str(&format!("  {left_out}\n"));
    }
    if let Some(next) = report.next_level().filter(|next| *next != Level::None) {
        let missing: Vec<&str> = report.missing_for(next).map(|tried| tried.case.id).collect();
        text.push_str(&format!("  Missing for {next}: {}\n", missing.join(", ")));
    }
    text + "\n"
}
