//! What an old rule keeps: its requests, its callers, its retention and its end.

use super::*;
use crate::judge::{Flaw, Time};

const ALL_PATHS: &str = r#"match = { methods = ["POST"], path = "/{resource}" }"#;
const FALLBACK: &str = r#"scope_fallback = ["X-Api-Key"]"#;
const LONGER: &str = r#"retention = "3d""#;
const SHARED: &str = r#"scope = "shared""#;
const OF_CONTENT: &str = r#"overlap = { until = "2030-01-20T00:00:00Z", key = ["content"] }"#;
const OF_SHARED: &str = r#"overlap = { until = "2030-01-20T00:00:00Z", scope = "shared" }"#;

/// The route was `first`, has become `changed` with an overlap, and now also gets the field `further`.
fn flaw(first: &[&str], changed: &[&str], further: &str) -> Option<Flaw> {
    let after = policy(&[changed, &[further]].concat());
    with_verdict(gateway(&[(first, HOUR)], changed), &after, |verdict| {
        verdict.flaws.values().next().cloned()
    })
}

fn retention(is: u64, should_be: u64) -> Time {
    Time { setting: "retention", is: days(is), should_be: days(should_be) }
}

#[test]
fn an_overlap_is_too_wide_only_if_it_can_mistake_a_request() {
    let further_paths = Some(Flaw::FurtherRequests("POST /{resource}".to_owned()));
    let of_content = |further| flaw(&[CONTENT_KEY], &[OF_CONTENT], further);
    assert_eq!(of_content(ALL_PATHS), further_paths);
    assert_eq!(of_content(FALLBACK), Some(Flaw::FurtherCallers));
    assert_eq!(of_content(LONGER), Some(Flaw::TooLong(retention(3, 1))));
    let of_forms = file(&[CONTENT_KEY, "only_forms = true"]);
    let found = with_verdict(of_forms, &policy(&[OF_CONTENT]), |verdict| verdict.flaws.clone());
    assert_eq!(Vec::from_iter(found.into_values()), [Flaw::NotOnlyForms]);

    assert_eq!(flaw(&[SHARED], &[OF_SHARED], ALL_PATHS), further_paths);
    assert_eq!(flaw(&[SHARED], &[OF_SHARED], LONGER), None);

    let renamed = r#"overlap = { until = "2030-01-20T00:00:00Z", operation = "charge" }"#;
    for further in [ALL_PATHS, FALLBACK, LONGER] {
        assert_eq!(flaw(&[], &[ORDER_KEY, OVERLAP], further), None, "{further}");
        let first = [CONTENT_KEY, r#"operation = "charge""#];
        assert_eq!(flaw(&first, &[CONTENT_KEY, renamed], further), None, "{further}");
    }
}

#[test]
fn an_appended_plugin_does_not_hide_that_an_overlap_grows() {
    let flaw = |first: &[&str], overlap: &str, further: &[&str]| {
        let after = policy(&[&[r#"key = ["content", "client"]"#, overlap], further].concat());
        let history =
            gateway(&[(&[first, &[CONTENT_KEY]].concat(), HOUR)], &[CONTENT_KEY, overlap]);
        with_verdict(history, &after, |verdict| verdict.flaws.values().next().cloned())
    };
    let of_shared = |further| flaw(&[SHARED], OF_SHARED, further);
    assert_eq!(of_shared(&[]), None);
    assert_eq!(of_shared(&[ALL_PATHS]), Some(Flaw::FurtherRequests("POST /{resource}".to_owned())));
    assert_eq!(of_shared(&[LONGER]), Some(Flaw::TooLong(retention(3, 1))));

    let renamed = r#"overlap = { until = "2030-01-20T00:00:00Z", operation = "charge" }"#;
    assert_eq!(flaw(&[r#"operation = "charge""#], renamed, &[ALL_PATHS]), None);
}

#[test]
fn a_fallback_gives_a_shared_scope_no_further_callers() {
    let overlap = OF_SHARED.replace(" }", r#", scope_fallback = ["X-Api-Key"] }"#);
    with_verdict(file(&[SHARED]), &policy(&[&overlap]), |verdict| {
        assert_eq!(verdict.flaws.values().next(), None);
    });
}

#[test]
fn an_old_rule_keeps_only_the_fallback_that_its_scope_can_have() {
    let own = [
        r#"scope = { auth = "north" }"#,
        r#"scope_fallback = ["X-Api-Key", "X-Account", "cookie:cart"]"#,
    ];
    let kept = |scope: &str| {
        let overlap = format!(r#"overlap = {{ until = "2030-01-20T00:00:00Z", scope = {scope} }}"#);
        with_verdict(file(&[own[0], own[1], &overlap]), &policy(&own), |verdict| {
            verdict.old_rules[0].rule.fallback().join(", ")
        })
    };

    assert_eq!(kept(r#"{ cookie = "cart" }"#), "");
    assert_eq!(kept(r#"{ header = "X-Account" }"#), "x-api-key");
}

#[test]
fn an_overlap_may_keep_any_retention_that_its_rule_has_had() {
    let history = gateway(&[(&[CONTENT_KEY, LONGER], HOUR)], &[CONTENT_KEY]);
    assert!(with_verdict(history, &policy(&[OF_CONTENT, LONGER]), |verdict| verdict
        .flaws
        .is_empty()));
}

#[test]
fn each_request_of_an_overlap_keeps_the_retention_that_its_rule_had_for_it() {
    let overlaps = r#"overlap = [
        { until = "2030-01-20T00:00:00Z", key = ["content"], retention = "1d" },
        { until = "2030-01-21T00:00:00Z", key = ["content"], retention = "3d", path = "/pay" },
    ]"#;
    let after = policy(&[ORDER_KEY, ALL_PATHS]);
    with_verdict(file(&[ALL_PATHS, overlaps]), &after, |verdict| {
        for old in verdict.old_rules.iter().filter(|old| old.rule.key.may_derive()) {
            for request in old.requests.iter().map(|at| &verdict.samples.list()[*at]) {
                let is_pay = request.path.trim_end_matches('/').eq_ignore_ascii_case("/pay");
                let expected = days(if is_pay { 3 } else { 1 });
                assert_eq!(old.rule.retention.map(|times| times.usual), Some(expected));
            }
        }
        assert_eq!(verdict.old_rules.len(), 4);
    });
}

#[test]
fn an_overlap_is_too_short_only_for_the_keys_of_clients() {
    let pinned = |overlap: &str| overlap.replace(" }", r#", retention = "1d" }"#);
    let too_short = Some(Flaw::TooShort(retention(1, 3)));
    assert_eq!(flaw(&[], &[ORDER_KEY, &pinned(OVERLAP)], LONGER), too_short);
    assert_eq!(flaw(&[CONTENT_KEY], &[&pinned(OF_CONTENT)], LONGER), None);
}

#[test]
fn an_overlap_that_has_grown_stays_as_it_has_served() {
    let needs = |first: &[&str], own: &str, overlap: &str| {
        let history = gateway(&[(first, HOUR)], &[own, overlap, ALL_PATHS, FALLBACK]);
        with_verdict(history, &policy(&[own, ALL_PATHS, FALLBACK]), |verdict| {
            let of_serving = verdict.old_rules.iter().filter(|old| old.from.position == 0);
            let requests = of_serving.clone().flat_map(|old| &old.requests);
            let mut paths: Vec<_> =
                requests.map(|at| verdict.samples.list()[*at].path.clone()).collect();
            paths.sort();
            let has_fallback = of_serving.clone().all(|old| !old.rule.fallback().is_empty());
            (paths.join(" "), has_fallback)
        })
    };
    assert_eq!(needs(&[], ORDER_KEY, OVERLAP), ("/pay /{}".to_owned(), true));
    assert_eq!(needs(&[CONTENT_KEY], ORDER_KEY, OF_CONTENT), ("/pay /{}".to_owned(), true));

    for further in [ALL_PATHS, FALLBACK, LONGER] {
        assert_eq!(flaw(&[CONTENT_KEY], &[OF_CONTENT, further], ""), None, "{further}");
    }
    assert_eq!(
        flaw(&[CONTENT_KEY], &[OF_CONTENT, ALL_PATHS], FALLBACK),
        Some(Flaw::FurtherCallers)
    );
}

#[test]
fn the_overlap_of_a_fingerprint_keeps_the_callers_that_its_route_has_had() {
    let json = r#"fingerprint = { mode = "json" }"#;
    let overlap = r#"overlap = { until = "2030-01-20T00:00:00Z", fingerprint = { mode = "raw" } }"#;
    let history = gateway(&[(&[CONTENT_KEY], HOUR)], &[CONTENT_KEY, json, overlap, FALLBACK]);
    let fallbacks = with_verdict(history, &policy(&[json]), |verdict| {
        let of_serving = verdict.old_rules.iter().filter(|old| old.from.position == 0);
        of_serving.map(|old| old.rule.fallback().join(", ")).collect::<Vec<_>>()
    });
    assert_eq!(fallbacks, ["x-api-key", "x-api-key"]);
}

#[test]
fn a_new_overlap_lasts_as_long_as_the_records_unless_only_the_fingerprint_differs() {
    let hours = |after: &[&str]| {
        let end = with_verdict(file(&[]), &policy(after), |verdict| {
            verdict.ends_of(&verdict.old_rules[0], now()).usual
        });
        end.duration_since(now()).expect("a later time").as_secs() / HOUR
    };
    let json = r#"fingerprint = { mode = "json" }"#;
    assert_eq!(hours(&[ORDER_KEY]), 15 * 24);
    assert_eq!(hours(&[json]), 24);
    assert_eq!(hours(&[json, r#"client_retries_for = "2h""#]), 26);
    // The new records live for only four days, and the overlap must still find the old ones.
    assert_eq!(hours(&[json, r#"retention = "12h""#]), 5 * 24);
}

#[test]
fn the_overlap_of_a_fingerprint_is_extended_if_no_other_rule_finds_its_records() {
    let json = r#"fingerprint = { mode = "json" }"#;
    let overlap = r#"overlap = { until = "2030-01-02T00:00:00Z", fingerprint = { mode = "raw" } }"#;
    let end = |further: &str| {
        with_verdict(file(&[json, overlap]), &policy(&[json, further]), |verdict| {
            verdict.ends_of(&verdict.old_rules[0], now()).usual
        })
    };
    assert_eq!(end(""), now() + days(1));
    assert_eq!(end(ORDER_KEY), now() + days(1));
    assert_eq!(end(r#"key = ["client", "order"]"#), now() + days(9));
    assert_eq!(end(r#"retention = "12h""#), now() + days(5));
}
