//! Which changes may remove a guard. Each policy is the route of [`ROUTE`] in some form, and perhaps others.

use super::*;
use crate::review::review;

const OPEN: &str = "[[route]]\noperation = 'rest'\nmatch.path = '/{*rest}'\nupstream = 'api'\n";
const OTHER: &str = "[[route]]\noperation = 'mail'\nmatch.path = '/mail'\nupstream = 'api'\n\
                     key = ['client']\nscope = 'shared'\n";

fn guarded(more: &str) -> String {
    format!("[[route]]\n{}\n{more}", ROUTE.join("\n"))
}

fn in_shadow_mode() -> String {
    guarded(&format!("mode = 'shadow'\n{OPEN}"))
}

/// Whether `after` is refused after the `earlier` policies, each with the seconds since its last use. A reload and a
/// startup must agree.
#[track_caller]
fn is_refused(earlier: &[(&str, u64)], after: &str) -> bool {
    let example = |routes: &str| Example::of(&format!("{DEFINITIONS}{routes}"));
    let stored = || {
        let mut since = NOW - 100 * DAY;
        let mut stored = Vec::new();
        for (routes, age) in earlier {
            let usage = Usage { since, used: NOW - age, secrets: Default::default() };
            since = usage.used + 1;
            stored.push((usage, RuleSet::of(example(routes).policy())));
        }
        stored
    };

    let serving = example(earlier.last().expect("a policy").0);
    let of_gateway =
        KeyHistory::of_gateway(serving.policy(), Some(stored()), RecordsMade::default(), |_| false);
    let [at_reload, at_startup] = [of_gateway, KeyHistory::of_store(stored())]
        .map(|history| !review(history, example(after).policy(), now()).review.problems.is_empty());
    assert_eq!(at_reload, at_startup);
    at_startup
}

#[test]
fn an_enforced_request_must_not_be_forwarded() {
    let whole = guarded(OPEN);
    assert!(is_refused(&[(&whole, 0)], OPEN));
    assert!(is_refused(&[(&whole, 0)], &whole.replace("\"/pay\"", "\"/pya\"")));
    assert!(!is_refused(&[(&whole, 0)], OTHER), "it gets 404");
    assert!(!is_refused(&[(&whole, 0)], &in_shadow_mode()));
}

#[test]
fn a_guard_can_go_after_shadow_mode_or_after_its_records() {
    let whole = guarded(OPEN);
    let open = format!("{OTHER}{OPEN}");
    assert!(!is_refused(&[(&whole, HOUR), (&in_shadow_mode(), 0)], OPEN));
    assert!(is_refused(&[(&in_shadow_mode(), HOUR), (&whole, 0)], OPEN));
    assert!(is_refused(&[(&whole, 7 * DAY), (OTHER, 0)], &open));
    assert!(!is_refused(&[(&whole, 9 * DAY), (OTHER, 0)], &open));
}

#[test]
fn shadow_mode_gives_up_only_the_requests_that_it_has_forwarded() {
    let with_match = |fields: &str, mode: &str| {
        format!(
            "[[route]]\noperation = 'pay'\nupstream = 'api'\nkey = ['client']\nscope = 'shared'\n\
             mode = '{mode}'\nmatch = {{ {fields} }}\n"
        )
    };
    let for_one_host = OPEN.replace("upstream", "match.host = 'shop.test'\nupstream");

    for (enforced, narrower, after) in [
        ("path = '/pay'", "path = '/pay', methods = ['POST']", OPEN),
        ("path = '/pay', variants = true", "path = '/pay'", OPEN),
        ("path = '/pay', variants = true", "path = '/pay'", &for_one_host),
    ] {
        let before = with_match(enforced, "enforce");
        let [whole, part] = [enforced, narrower].map(|fields| with_match(fields, "shadow"));
        assert!(is_refused(&[(&before, HOUR), (&part, 0)], after), "{narrower}, then {after}");
        assert!(!is_refused(&[(&before, HOUR), (&whole, 0)], after), "{enforced}, then {after}");
    }
}

#[test]
fn a_new_guard_can_be_undone() {
    let whole = guarded(OPEN);
    assert!(!is_refused(&[(OPEN, HOUR), (&whole, 0)], OPEN));
    assert!(is_refused(&[(OPEN, HOUR), (&whole, 0)], &format!("{OTHER}{OPEN}")));
    assert!(is_refused(&[(OPEN, DAY), (OTHER, HOUR), (&whole, 0)], OPEN));
}

#[test]
fn the_policy_that_served_last_starts_without_the_guard() {
    assert!(!is_refused(&[(&guarded(OPEN), HOUR), (OPEN, 0)], OPEN));
}
