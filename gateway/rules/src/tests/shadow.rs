//! Which rules of a route in shadow mode need an overlap.

use super::outcomes::check;
use super::*;
use crate::judge::Loss::NoOverlap;
use crate::judge::Outcome::Refused;
use crate::stored::policy_history::SETS_MAX;

const SHADOW: &str = r#"mode = "shadow""#;

#[test]
fn a_rule_that_was_only_tried_needs_no_overlap() {
    check(gateway(&[], &[SHADOW]), &[ORDER_KEY], &[]);
    check(store(&[(&[SHADOW], 0)]), &[ORDER_KEY], &[]);
    check(file(&[SHADOW]), &[ORDER_KEY], &[]);
    check(gateway(&[(&[], 9 * DAY)], &[SHADOW]), &[ORDER_KEY], &[]);
    check(gateway(&[(&[SHADOW], HOUR)], &[SHADOW, ORDER_KEY, OVERLAP]), &[ORDER_KEY], &[]);
}

#[test]
fn the_records_of_an_enforced_rule_still_count() {
    let refused = [Refused(NoOverlap)];
    check(gateway(&[(&[], DAY)], &[SHADOW]), &[ORDER_KEY], &refused);
    // The longer list has found the records of the enforced one without an overlap.
    let longer = r#"key = ["client", "order"]"#;
    check(gateway(&[(&[], DAY)], &[SHADOW, longer]), &[CONTENT_KEY], &refused);
    // Only the overlap is needed, and not the key that was tried beside it.
    let trying = [SHADOW, CONTENT_KEY, OVERLAP];
    check(gateway(&[(&[], DAY)], &trying), &[ORDER_KEY], &refused);
    check(file(&trying), &[ORDER_KEY], &refused);
}

#[test]
fn a_gateway_that_is_late_accepts_what_another_one_enforces() {
    let mut stored = rule_sets(&[(&[SHADOW], HOUR), (&[ORDER_KEY], 0)]);
    stored[0].0.used = NOW;
    let history = KeyHistory::of_gateway(
        policy(&[SHADOW]).policy(),
        Some(stored),
        RecordsMade::default(),
        |_| false,
    );
    check(history, &[ORDER_KEY], &[]);
}

#[test]
fn a_tried_rule_does_not_stand_for_an_enforced_one_that_was_given_up() {
    for tried in [CONTENT_KEY, r#"scope = "shared""#] {
        let trying = [SHADOW, tried, r#"overlap = "none""#];
        check(gateway(&[(&[], DAY)], &trying), &[ORDER_KEY], &[]);
    }
}

#[test]
fn a_late_gateway_does_not_bring_back_a_rule_that_was_only_tried() {
    let mut stored = rule_sets(&[(&[SHADOW, CONTENT_KEY], HOUR), (&[], 0)]);
    stored[0].0.used = NOW;
    with_verdict(KeyHistory::of_store(stored), &policy(&[ORDER_KEY]), |verdict| {
        let derives = verdict.old_rules.iter().map(|old| old.rule.key.may_derive());
        assert_eq!(Vec::from_iter(derives), [false]);
    });
}

#[test]
fn a_rule_in_shadow_mode_is_needed_also_while_its_enforced_predecessor_is_in_force() {
    let mut stored = rule_sets(&[(&[], HOUR), (&[SHADOW], 0)]);
    (stored[0].0.used, stored[1].0.since) = (NOW, NOW - 10);
    with_verdict(KeyHistory::of_store(stored), &policy(&[ORDER_KEY]), |verdict| {
        assert!(verdict.old_rules.iter().any(|old| old.from.rules.is_shadow));
    });
}

#[test]
fn a_gateway_needs_a_history_that_covers_the_lifetime_of_records() {
    let without_store =
        KeyHistory::of_gateway(policy(&[SHADOW]).policy(), None, RecordsMade::default(), |_| false);
    check(without_store, &[ORDER_KEY], &[Refused(NoOverlap)]);
    let full = |oldest: u64| {
        let mut policies = vec![(&[SHADOW][..], 0); SETS_MAX];
        policies[0].1 = oldest;
        gateway(&policies[..SETS_MAX - 1], &[SHADOW])
    };
    check(full(7 * DAY), &[ORDER_KEY], &[Refused(NoOverlap)]);
    check(full(9 * DAY), &[ORDER_KEY], &[]);
}
