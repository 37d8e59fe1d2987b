//! The scope by a cookie, and `replay_keep = ["Set-Cookie"]`.

use crate::support::{load_valid, policy_with, problems};

const SEALED: &[(&str, &str)] = &[
    ("ONCEGATE_SEALING__CURRENT", "a"),
    ("ONCEGATE_SEALING_KEYS__A", "CQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQk="),
];

fn with_scope(scope: &str, lines: &str) -> String {
    policy_with(lines).replace("{ header = \"X-Api-Key\" }", scope)
}

#[test]
fn a_scope_names_a_cookie_a_header_or_both() {
    for (scope, header, cookie) in [
        ("{ cookie = '__Host-Sid' }", None, Some("__Host-Sid")),
        ("{ cookie = 'a', header = 'X-Key' }", Some("x-key"), Some("a")),
        ("{ header = 'X-Key' }", Some("x-key"), None),
        ("'shared'", None, None),
    ] {
        let loaded = load_valid(&[("a.toml", &with_scope(scope, ""))], &[]);
        let scope = &loaded.policy.routes[0].guard.as_ref().expect("a guard").scope;
        assert_eq!((scope.header(), scope.cookie()), (header, cookie));
    }
}

#[test]
fn a_wrong_cookie_scope_is_refused() {
    let probe = "probe = { path = '/{scope}/{key}', completed = { status = [200] } }";
    for (scope, lines, rule) in [
        ("{ cookie = '' }", "", "scope.cookie: must be the name of one cookie"),
        ("{ cookie = 'a=b' }", "", "scope.cookie: must be the name of one cookie"),
        ("{ cookie = 'a;b' }", "", "scope.cookie: must be the name of one cookie"),
        ("{ header = 'a;b' }", "", "scope.header: must be the name of a header"),
        ("{ cookie = 'a', auth = 'b' }", "", "scope: must have either `auth`, or"),
        ("{ cookie = 'a' }", probe, "probe: must not contain {scope} where the scope is a cookie"),
    ] {
        let found = problems(&[("a.toml", &with_scope(scope, lines))], &[]);
        assert!(found.contains(rule), "{scope}: {found}");
    }
}

#[test]
fn replaying_cookies_gets_a_warning_where_it_can_give_a_session_away() {
    let (cookie, keep) = ("{ cookie = 'a' }", "replay_keep = ['Set-Cookie']");
    let ignoring = format!("{keep}\nfingerprint = {{ mode = 'json', ignore = ['/password'] }}");
    let by_plugin = with_scope(cookie, keep).replace(
        "header-key\"",
        "fingerprint\"\nconfig = { parts = ['form'], ignore = ['password'] }",
    );
    for (policy, env, expected) in [
        (with_scope(cookie, keep), SEALED, None),
        (with_scope("'shared'", ""), &[], None),
        (with_scope("'shared'", keep), SEALED, Some("in a shared scope")),
        (with_scope(cookie, keep), &[], Some("without encryption")),
        (with_scope(cookie, &ignoring), SEALED, Some("uncompared")),
        (by_plugin, SEALED, Some("uncompared")),
    ] {
        let warnings = load_valid(&[("a.toml", &policy)], env).policy.warnings;
        assert_eq!(warnings.len(), usize::from(expected.is_some()), "{policy}{warnings:?}");
        if let Some(expected) = expected {
            assert_eq!(warnings[0].field, "route[0].replay_keep");
            assert!(warnings[0].note.contains(expected), "{warnings:?}");
        }
    }
}
