//! Which returns to earlier settings need no overlap, by the kinds of record that the newer settings have made.

use super::outcomes::check;
use super::*;
use crate::judge::Loss::NoOverlap;
use crate::judge::Outcome::{self, Accepted, Refused};
use crate::judge::Reason;
use crate::stored::records_made::RecordKinds;

const ACCEPTED: [Outcome; 1] = [Accepted(NoOverlap, Reason::Rollback)];
const REFUSED: [Outcome; 1] = [Refused(NoOverlap)];

/// `first` has served until `age` seconds ago. Since then, `changed` has made records of these kinds.
fn after_change(first: &[&str], age: u64, changed: &[&str], kinds: RecordKinds) -> KeyHistory {
    let mut stored = rule_sets(&[(first, age), (changed, 0)]);
    let (usage, set) = stored.pop().expect("two policies");
    let made = RecordsMade { is_complete: true, routes: [("pay".to_owned(), kinds)].into() };
    stored.push((usage, set.with_records(made)));
    KeyHistory::of_store(stored)
}

#[test]
fn a_rollback_is_refused_once_its_overlap_has_missed_a_request() {
    let made = |kinds| after_change(&[], 5 * DAY, &[ORDER_KEY, OVERLAP], RecordKinds::ANY | kinds);
    check(made(RecordKinds::by_plugin(0)), &[], &ACCEPTED);
    check(made(RecordKinds::missed_by_overlap(1)), &[], &ACCEPTED);
    check(made(RecordKinds::missed_by_overlap(0)), &[], &REFUSED);
    check(made(RecordKinds::PASSED_BY), &[], &REFUSED);
}

#[test]
fn a_further_plugin_can_go_until_it_has_found_a_key() {
    let longer = [r#"key = ["client", "order"]"#];
    let by = |plugin| RecordKinds::ANY | RecordKinds::by_plugin(plugin);
    check(after_change(&[], HOUR, &longer, by(0)), &[], &ACCEPTED);
    check(after_change(&[], HOUR, &longer, by(1)), &[], &REFUSED);
    check(store(&[(&[], HOUR), (&longer, 0)]), &[], &REFUSED);
}

#[test]
fn a_policy_without_records_can_be_undone_but_not_changed() {
    let forgetting = [ORDER_KEY, r#"overlap = "none""#];
    let made = |kinds| after_change(&[], HOUR, &forgetting, kinds);
    check(made(RecordKinds::default()), &[], &ACCEPTED);
    check(made(RecordKinds::ANY), &[], &REFUSED);
    check(made(RecordKinds::default()), &[CONTENT_KEY], &REFUSED);
}

#[test]
fn a_further_entry_of_tenant_can_go_during_its_transition() {
    let [users, tenants] = [[r#"scope = { auth = "north" }"#], [r#"scope = { auth = "tenants" }"#]];
    check(after_change(&users, DAY, &tenants, RecordKinds::ANY), &users, &ACCEPTED);
    check(after_change(&users, 9 * DAY, &tenants, RecordKinds::ANY), &users, &REFUSED);
    check(after_change(&users, DAY, &tenants, RecordKinds::PASSED_BY), &users, &REFUSED);
}

#[test]
fn only_the_unchanged_policy_of_a_late_gateway_starts_without_being_judged() {
    let during_roll_out = || {
        let mut stored = rule_sets(&[(&[], HOUR), (&[ORDER_KEY, OVERLAP], 0)]);
        stored[0].0.used = NOW;
        let (usage, set) = stored.pop().expect("two policies");
        let kinds = RecordKinds::ANY | RecordKinds::missed_by_overlap(0);
        let made = RecordsMade { is_complete: true, routes: [("pay".to_owned(), kinds)].into() };
        stored.push((usage, set.with_records(made)));
        KeyHistory::of_store(stored)
    };
    check(during_roll_out(), &[], &[Accepted(NoOverlap, Reason::IsServing)]);
    check(during_roll_out(), &[r#"scope_fallback = ["X-Api-Key"]"#], &REFUSED);
}
