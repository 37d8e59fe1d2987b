//! The generated policy of `oncegate serve --upstream`.

use oncegate_config::layers::Environment;
use oncegate_policy::loading::{Quick, quick};
use oncegate_policy::process::StoreAddress;
use oncegate_policy::routes::{MissingKey, ScopeSource};

#[test]
fn a_gateway_needs_no_policy_file() {
    let options = Quick { upstream: "http://127.0.0.1:3000".to_owned(), ..Quick::default() };
    let loaded = quick(&options, &Environment::default()).expect("sound");
    let post = loaded.policy.route("h", "POST", "/any/path").expect("a route");
    let guard = post.route.guard_for("POST").expect("guarded");
    assert_eq!(guard.missing_key, MissingKey::Forward);
    assert_eq!(guard.scope, ScopeSource::Header("authorization".to_owned()));
    for method in ["GET", "HEAD", "OPTIONS", "TRACE"] {
        let safe = loaded.policy.route("h", method, "/").expect("a route");
        assert!(safe.route.guard_for(method).is_none(), "{method}");
    }
    // An unusual method does not bypass the guard.
    for method in ["PUT", "PATCH", "DELETE", "post", "MKCOL"] {
        let other = loaded.policy.route("h", method, "/").expect("a route");
        assert!(other.route.guard_for(method).is_some(), "{method}");
    }
    assert_eq!(loaded.policy.routes.len(), 1);
    assert_eq!(loaded.policy.files, Vec::<std::path::PathBuf>::new());

    let options = Quick {
        listen: Some("0.0.0.0:8000".to_owned()),
        store: Some("redis://cache:6379".to_owned()),
        scope: Some("shared".to_owned()),
        ..options
    };
    let loaded = quick(&options, &Environment::default()).expect("sound");
    assert_eq!(loaded.settings.listener.address.port(), 8_000);
    assert_eq!(loaded.settings.store.address, StoreAddress::Redis("redis://cache:6379".to_owned()));
    let post = loaded.policy.route("h", "POST", "/").expect("a route");
    assert_eq!(post.route.guard.as_ref().map(|guard| &guard.scope), Some(&ScopeSource::Shared));

    let options = Quick { upstream: "example.com".to_owned(), ..Quick::default() };
    let message = quick(&options, &Environment::default()).expect_err("refused").to_string();
    assert!(
        message.starts_with("upstream.default.endpoints[0]: must be \"http://\" or"),
        "{message}"
    );
}

/// `--upstream http://payments:8080` has no option for `allow_addresses`. A public name must still
/// resolve to a public address.
#[test]
fn without_a_file_a_private_name_may_have_private_addresses() {
    for (url, networks) in [
        ("http://payments:8080", 4),
        ("http://payments.prod.svc.cluster.local", 4),
        ("http://payments.example.com", 0),
    ] {
        let scope = Some("shared".to_owned());
        let options = Quick { upstream: url.to_owned(), scope, ..Quick::default() };
        let loaded = quick(&options, &Environment::default()).expect("sound");
        assert_eq!(loaded.policy.warnings, []);
        assert_eq!(loaded.policy.upstreams["default"].allow_addresses.len(), networks, "{url}");
    }
}

#[test]
fn without_a_file_the_timeout_and_the_body_limit_can_be_set() {
    let options = Quick { upstream: "http://127.0.0.1:3000".to_owned(), ..Quick::default() };
    for size in ["2MiB", "2097152"] {
        let limited = Quick {
            upstream_timeout: Some("2m".to_owned()),
            max_body: Some(size.to_owned()),
            ..options.clone()
        };
        let loaded = quick(&limited, &Environment::default());
        let route = &loaded.expect("valid").policy.routes[0];
        assert_eq!(route.upstream_timeout.as_secs(), 120);
        assert_eq!(route.guard.as_ref().map(|guard| guard.max_body), Some(2 << 20));
    }
}
