//! Receipts, deliberate repeats, comparison by media type, and forwarding headers.

use std::time::Duration;

use oncegate_policy::routes::{InFlight, PolicySet};

use crate::support::{load_valid, policy_with, problems};

const MINUTE: Duration = Duration::from_secs(60);

fn valid(lines: &str) -> PolicySet {
    load_valid(&[("a.toml", &policy_with(lines))], &[]).policy
}

#[track_caller]
fn assert_refused(policy: &str, rule: &str) {
    let message = problems(&[("a.toml", policy)], &[]);
    assert!(message.contains(rule), "{message}");
}

#[test]
fn options_belong_to_their_route_and_not_to_an_unguarded_one_of_the_same_name() {
    let open = "[[route]]\noperation = 'pay'\nmatch = { path = '/open' }\nupstream = 'u'";
    let policy = valid(&format!("only_consecutive = true\nkeep_undelivered = '10m'\n{open}"));
    let guard = policy.guard_of(&policy.routes[1].operation).expect("the first route's");
    assert_eq!((guard.only_consecutive, guard.keep_undelivered), (true, Some(10 * MINUTE)));
    assert_eq!(policy.routes[1].guard, None);
}

#[test]
fn shadow_mode_asks_for_no_receipts() {
    for (mode, expected) in [("enforce", true), ("shadow", false)] {
        let policy = valid(&format!("receipts = true\nmode = '{mode}'"));
        assert_eq!(policy.routes[0].has_receipts(), expected, "{mode}");
    }
}

#[test]
fn retention_max_covers_an_undelivered_response() {
    for (retention, expected) in [("10s", 10 * MINUTE), ("1h", 60 * MINUTE)] {
        let policy = valid(&format!("retention = '{retention}'\nkeep_undelivered = '10m'"));
        assert_eq!(policy.routes[0].guard.as_ref().expect("a guard").retention_max, expected);
        assert!(policy.warnings.is_empty(), "{:?}", policy.warnings);
    }
    assert_refused(
        &policy_with("retention = '10s'\nretention_max = '1m'\nkeep_undelivered = '10m'"),
        "route[0].retention_max: must be at least `keep_undelivered` (10m), not 1m",
    );
}

#[test]
fn only_consecutive_needs_a_scope_that_tells_callers_apart() {
    let policy = policy_with("only_consecutive = true");
    let shared = policy.replace("{ header = \"X-Api-Key\" }", "'shared'");
    assert_refused(&shared, "route[0].only_consecutive: needs a scope that tells callers apart");
}

#[test]
fn a_duplicate_may_wait_for_an_hour() {
    let policy = valid("in_flight = { wait = '1h' }");
    let guard = policy.routes[0].guard.as_ref().expect("a guard");
    assert_eq!(guard.in_flight, InFlight::Wait(60 * MINUTE));
}

#[test]
fn an_overlap_has_a_mode_of_its_own() {
    let lines = |old: &str| {
        let overlap = format!("overlap = {{ until = '2099-01-01T00:00:00Z', {old} }}");
        format!("fingerprint.mode = 'media-type'\n{overlap}")
    };
    for (old, expected) in [("fingerprint.mode = 'raw'", "raw"), ("operation = 'x'", "media-type")]
    {
        let policy = valid(&lines(old));
        let route = &policy.routes[0];
        let guard = route.guard.as_ref().expect("a guard");
        let [old] = guard.overlap.rules() else { panic!("not one overlap") };
        let modes = [&guard.fingerprint, &old.fingerprint].map(|rule| rule.body.name());
        assert_eq!(modes, ["media-type", expected]);
        assert_ne!(route.key_rule(), Some(old.rule()));
    }
    let same = valid(&lines("fingerprint.mode = 'media-type'"));
    assert!(same.warnings.iter().any(|warning| warning.to_string().contains("has no effect")));
}

#[test]
fn an_identity_service_must_get_the_forwarding_headers() {
    let provider =
        "[upstream.out]\nendpoints = ['http://127.0.0.1:9002']\nforwarded_headers = false";
    let policy = valid(provider);
    let is_told = |name: &str| policy.upstreams[name].forwarded_headers;
    assert_eq!([is_told("u"), is_told("out")], [true, false]);
    let auth = "[auth.a]\nforward = { upstream = 'out', path = '/who', principal = 'X-User' }";
    assert_refused(
        &policy_with(&format!("{provider}\n{auth}")),
        "auth.a: must not use upstream `out`",
    );
}

#[test]
fn an_overlap_does_not_excuse_retries_of_unknown_outcomes_with_receipts() {
    let overlap = "overlap = { until = '2099-01-01T00:00:00Z', key = ['old'] }";
    let plugin = "[plugin.old]\ncomponent = 'builtin:header-key'\nconfig = { header = 'X-Id' }";
    let policy =
        policy_with(&format!("receipts = true\non_unknown = 'retry'\n{overlap}\n{plugin}"));
    assert_refused(&policy, "route[0].on_unknown: must not be \"retry\" with `receipts`");
}
