//! Which of the shipped alerts a gateway's metrics would raise.
//!
//! Nearly all of them fire when their first series is above zero, at once or after a while. That is all that is
//! tested here, so this is stricter than Prometheus. `make deploy-check` tests the rules themselves.

use std::fs;

use anyhow::{Context as _, Result};
use oncegate_test_support::sources::repository;

/// These compare a series that is not zero in a sound gateway. `status` lists the store's failures too, and its speed
/// depends on the machine.
const NOT_BY_ZERO: [&str; 3] = ["OncegateStoreReplaced", "OncegateStoreAway", "OncegateStoreSlow"];

pub(super) fn firing(metrics: &str) -> Result<Vec<String>> {
    let rules = fs::read_to_string(repository().join("deploy/monitoring/alerts.yaml"))?;
    let mut firing = Vec::new();
    for rule in rules.replace("\\\"", "\"").split("- alert: ").skip(1) {
        let mut lines = rule.lines();
        let (name, expression) =
            lines.next().zip(lines.next()).context("an alert without `expr`")?;
        let Some(at) = expression.find("oncegate_").filter(|_| !NOT_BY_ZERO.contains(&name)) else {
            continue;
        };
        let (metric, matchers) = series(&expression[at..]);
        let is_raised = |line: &str| {
            let (own, labels) = series(line);
            own == metric
                && !line.ends_with(" 0")
                && matchers.split(", ").all(|it| fits(it, labels))
        };
        if metrics.lines().any(is_raised) {
            firing.push(name.to_owned());
        }
    }
    Ok(firing)
}

/// The name at the beginning of a text, and what stands in the braces after it.
fn series(text: &str) -> (&str, &str) {
    let end = text.find(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    let (name, rest) = text.split_at(end.unwrap_or(text.len()));
    let labels = rest.strip_prefix('{').and_then(|rest| rest.split_once('}'));
    (name, labels.unwrap_or_default().0)
}

/// A regular expression may have alternatives, each with `.*` at its beginning or end.
fn fits(matcher: &str, labels: &str) -> bool {
    let Some((name, pattern)) = matcher.trim_end_matches('"').split_once('"') else { return true };
    let start = format!("{}=\"", name.trim_end_matches(['=', '!', '~']));
    let value = labels.split(',').find_map(|label| label.strip_prefix(&start));
    let value = value.unwrap_or_default().trim_end_matches('"');
    let is_match = pattern.split('|').any(|one| match one.split_once(".*") {
        Some((before, after)) => value.starts_with(before) && value.ends_with(after),
        None => value == one,
    });
    is_match != name.contains('!')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_series_raises_only_the_alert_whose_labels_it_has() {
        let metrics = "oncegate_violations_total{reason=\"store-emptied\"} 1\n\
                       oncegate_violations_total{reason=\"superseded\"} 0\n\
                       oncegate_missed_retries_total{operation=\"a\",cause=\"unguarded\"} 3\n\
                       oncegate_problems{code=\"no-key\",severity=\"critical\",operation=\"a\"} 1\n";
        assert_eq!(firing(metrics).expect("the rules"), ["OncegateStoreForgot", "OncegateProblem"]);
    }
}
