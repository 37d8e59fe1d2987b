//! Tables of changes and their verdicts. Each policy has one route, and a row gives the fields in which that route
//! differs from [`ROUTE`].

mod guards;
mod kept;
mod outcomes;
mod rollback;
mod secrets;
mod shadow;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crate::example::Example;
use crate::history::{History, KeyHistory};
use crate::judge::{Verdict, judge};
use crate::stored::policy_history::Usage;
use crate::stored::records_made::RecordsMade;
use crate::stored::{KnownRoutes, RuleSet};
use crate::time::from_seconds;

/// 1 January 2030.
const NOW: u64 = 1_893_456_000;
const HOUR: u64 = 60 * 60;
const DAY: u64 = 24 * HOUR;

/// Its responses are kept for a day, and its records can live for eight days.
const ROUTE: [&str; 5] = [
    r#"operation = "pay""#,
    r#"match = { methods = ["POST"], path = "/pay" }"#,
    r#"upstream = "api""#,
    r#"key = ["client"]"#,
    r#"scope = { header = "X-Account" }"#,
];

const DEFINITIONS: &str = r#"
upstream.api.endpoints = ["http://127.0.0.1:9000"]
upstream.other.endpoints = ["http://127.0.0.1:9001"]
plugin.client.component = "builtin:header-key"
plugin.order = { component = "builtin:header-key", config = { header = "X-Order-Key" } }
plugin.content = { component = "builtin:fingerprint", config = { parts = ["method", "path", "body"] } }
auth.north.jwt = { keys = "keys.json", issuer = "north", audience = "shop", algorithms = ["RS256"], tenant = [] }
auth.south.jwt = { keys = "keys.json", issuer = "south", audience = "shop", algorithms = ["RS256"], tenant = [] }
auth.tenants.jwt = { keys = "keys.json", issuer = "north", audience = "shop", algorithms = ["RS256"], tenant = ["org"] }
"#;

const ORDER_KEY: &str = r#"key = ["order"]"#;
const CONTENT_KEY: &str = r#"key = ["content"]"#;
/// It has the rule of [`ROUTE`].
const OVERLAP: &str = r#"overlap = { until = "2030-01-20T00:00:00Z", key = ["client"] }"#;

fn now() -> SystemTime {
    from_seconds(NOW)
}

fn days(count: u64) -> Duration {
    Duration::from_secs(count * DAY)
}

fn policy(fields: &[&str]) -> Example {
    let name = |field: &str| field.split(' ').next().map(str::to_owned);
    let usual = ROUTE.iter().filter(|usual| fields.iter().all(|field| name(field) != name(usual)));
    let lines: Vec<&str> = usual.chain(fields).copied().collect();
    Example::of(&format!("{DEFINITIONS}[[route]]\n{}", lines.join("\n")))
}

/// Each policy comes with the seconds since it was last used. The oldest is first, and each has served until its
/// successor began.
fn rule_sets(policies: &[(&[&str], u64)]) -> Vec<(Usage, RuleSet)> {
    let mut since = NOW - 100 * DAY;
    let mut known = KnownRoutes::default();
    let stored = policies.iter().map(|(fields, age)| {
        let usage = Usage { since, used: NOW - age, secrets: Default::default() };
        since = usage.used + 1;
        let mut set = RuleSet::of(policy(fields).policy());
        set.share_routes(&mut known);
        (usage, set)
    });
    stored.collect()
}

/// What a gateway knows at a reload. `earlier` are the policies before the serving one.
fn gateway(earlier: &[(&[&str], u64)], serving: &[&str]) -> KeyHistory {
    let stored = rule_sets(&[earlier, &[(serving, 0)]].concat());
    KeyHistory::of_gateway(policy(serving).policy(), Some(stored), RecordsMade::default(), |_| {
        false
    })
}

/// What a gateway knows at startup.
fn store(policies: &[(&[&str], u64)]) -> KeyHistory {
    KeyHistory::of_store(rule_sets(policies))
}

fn file(fields: &[&str]) -> KeyHistory {
    KeyHistory::of_files(policy(fields).policy())
}

fn with_verdict<T>(source: KeyHistory, after: &Example, read: impl Fn(&Verdict<'_>) -> T) -> T {
    let history = History::new(source, after.policy());
    read(&judge(&history, after.policy(), now())[0])
}

#[test]
fn stored_policies_share_the_memory_of_equal_routes_only() {
    let source = store(&[(&[], 2 * HOUR), (&[ORDER_KEY], HOUR), (&[], 0)]);
    let history = History::new(source, policy(&[]).policy());
    let route = |position: usize| history.policies[position].routes[0].as_ref().expect("a guard");
    let outline = |position: usize| &history.policies[position].coverage.routes()[0];

    assert_eq!(history.policies.len(), 3);
    assert!(Arc::ptr_eq(route(0), route(2)) && !Arc::ptr_eq(route(0), route(1)));
    assert!(Arc::ptr_eq(outline(0), outline(1)), "the key is no part of the outline");
}
