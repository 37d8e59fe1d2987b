//! The conformance report as JSON, for scripts and for `oncegate-conformance compare`.

use serde_json::{Value, json};

use crate::run::{CaseResult, Report};

pub(super) fn json(report: &Report) -> String {
    let value = json!({
        "target": report.target,
        "at": humantime::format_rfc3339_seconds(report.at).to_string(),
        "requests": report.requests,
        "level": report.level,
        "cases": report.tried.iter().map(case).collect::<Vec<_>>(),
    });
    format!("{value:#}\n")
}

fn case(tried: &CaseResult) -> Value {
    let CaseResult { case, outcome, saw, steps, took } = tried;
    json!({
        "id": case.id,
        "group": case.group.name(),
        "level": case.level,
        "harm": case.harm,
        "says": case.says,
        "outcome": outcome.word(),
        "saw": saw,
        "steps": steps,
        "source": case.source,
        "link": case.link,
        "milliseconds": u64::try_from(took.as_millis()).unwrap_or(u64::MAX),
    })
}
