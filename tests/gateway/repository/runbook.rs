//! The error codes of the manual, the alerts and the dashboard agree with the gateway.

use std::collections::BTreeSet;

use super::section;
use crate::common::read_file;

const ALERTS: &str = "deploy/monitoring/alerts.yaml";
const DASHBOARD: &str = "deploy/monitoring/dashboard.json";
const EVENTS: &str = "docs/guide/events-operations.md";

/// The names in backticks that begin the table rows of a page.
fn first_cells(page: &str) -> BTreeSet<&str> {
    let rows = page.lines().filter_map(|line| line.strip_prefix("| `"));
    rows.filter_map(|row| row.split_once('`')).map(|(name, _)| name).collect()
}

#[test]
fn the_manual_explains_every_response_of_the_gateway_and_no_other() {
    let source = read_file("gateway/server/src/base/problem/table.rs");
    let (_, table) = source.split_once("table! { self;").expect("the table");
    let (table, _) = table.split_once("\n        }\n").expect("its end");
    let is_code = |text: &&str| {
        !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-')
    };
    let codes: BTreeSet<&str> = table.split('"').skip(1).step_by(2).filter(is_code).collect();
    assert!(codes.len() > 20, "{codes:?}");
    let page = read_file("docs/reference/headers-and-errors.md");
    assert_eq!(first_cells(section(&page, "All codes")), codes);
}

#[test]
fn the_dashboard_has_every_metric_and_neither_it_nor_an_alert_has_another() {
    let metrics = read_file("docs/reference/metrics.md") + &read_file(EVENTS);
    let is_metric = |name: &&str| ["oncegate_", "process_"].iter().any(|own| name.starts_with(own));
    let names: Vec<&str> = first_cells(&metrics).into_iter().filter(is_metric).collect();
    assert!(names.len() > 20, "{names:?}");
    let drawn = read_file(DASHBOARD);
    for name in &names {
        assert!(drawn.contains(name), "{name} is not on the dashboard");
    }
    let known = |word: &&str| !names.iter().any(|name| word.starts_with(name));
    let text = drawn + &read_file(ALERTS);
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    let gone: Vec<&str> =
        words.filter(|word| word.starts_with("oncegate_")).filter(known).collect();
    assert!(gone.is_empty(), "no such metrics: {gone:?}");
}

/// `make docs-test` checks that the linked heading exists.
#[test]
fn every_alert_has_a_severity_a_summary_and_its_runbook_link() {
    let alerts = read_file(ALERTS);
    for alert in alerts.split("- alert: ").skip(1) {
        let anchor = alert.lines().next().unwrap_or_default().to_lowercase();
        let has = |text: &str| alert.contains(text);
        assert!(has("severity: page\n") || has("severity: ticket\n"), "{alert}");
        assert!(has("summary: "), "{alert}");
        assert!(has("runbook: docs/") && has(&format!(".md#{anchor}\n")), "{alert}");
    }
}

#[test]
fn the_dashboard_is_json() {
    let dashboard: serde_json::Value = serde_json::from_str(&read_file(DASHBOARD)).expect("JSON");
    assert!(dashboard["panels"].is_array());
}
