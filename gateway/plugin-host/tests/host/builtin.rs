//! The built-in plugins as the gateway runs them: compiled to WebAssembly, through the host.

use std::sync::Arc;
use std::time::Duration;

use oncegate_plugin_host::{
    Decision, Host, KeySource, LoadError, Needs, Part, Plugin, Request, derived_key, resolve,
};

use crate::support::{host, host_with, keep_compiled, load, post, request, source};

/// The kind of decision, with its key, reason or code.
async fn outcome(plugin: &Plugin, request: &Arc<Request>) -> (&'static str, String) {
    match plugin.derive(request).await.expect("a decision") {
        Decision::Track(tracking) => match tracking.key {
            KeySource::Client(key) => ("key", key.expose().to_owned()),
            KeySource::Derived(parts) => {
                let resolved = resolve(&parts, request).expect("well-formed parts");
                ("key", derived_key(&resolved, None).expose().to_owned())
            }
        },
        Decision::Pass => ("pass", String::new()),
        Decision::Bypass(reason) => ("bypass", reason),
        Decision::Reject(refusal) => {
            assert_eq!(refusal.status, 400);
            ("reject", refusal.code)
        }
    }
}

#[tokio::test]
async fn header_key_reads_keys_as_the_specification_and_most_clients_write_them() {
    const UUID: &str = "8e03978e-40d5-43dd-bc93-6894a57f9324";
    let host = host();
    let lenient = load(&host, "oncegate-header-key", "{}").await.expect("loads");
    let strict = load(&host, "oncegate-header-key", r#"{"syntax":"strict"}"#).await.expect("loads");
    let invalid = ("reject", "key-invalid");
    let long = |length: usize| format!("\"{}\"", "k".repeat(length));
    let quoted_uuid = format!("\"{UUID}\"");
    let (k255, k256, k8000, two_byte) =
        (long(255), long(256), long(8000), format!("\"{}\"", "é".repeat(128)));
    let key_255 = "k".repeat(255);

    type Outcome<'a> = (&'static str, &'a str);
    let cases: &[(&str, &[&[u8]], Outcome<'_>, Outcome<'_>)] = &[
        ("quoted", &[quoted_uuid.as_bytes()], ("key", UUID), ("key", UUID)),
        ("bare", &[UUID.as_bytes()], ("key", UUID), invalid),
        ("empty", &[b""], invalid, invalid),
        ("empty string", &[b"\"\""], invalid, invalid),
        ("spaces", &[b"   "], invalid, invalid),
        ("white space around", &[b" \t\"abc\" \t"], ("key", "abc"), ("key", "abc")),
        ("white space inside", &[b"\" abc \""], ("key", " abc "), ("key", " abc ")),
        ("not closed", &[b"\"abc"], invalid, invalid),
        ("not opened", &[b"abc\""], invalid, invalid),
        ("single quotes", &[b"'abc'"], ("key", "'abc'"), invalid),
        ("not ASCII", &["ключ-1".as_bytes()], invalid, invalid),
        ("not ASCII, quoted", &["\"ключ-1\"".as_bytes()], invalid, invalid),
        ("tab", &[b"\"a\tb\""], invalid, invalid),
        ("two equal lines", &[b"\"K\"", b"\"K\""], invalid, invalid),
        ("two lines", &[b"\"a\"", b"\"b\""], invalid, invalid),
        ("a list", &[b"\"a\", \"b\""], invalid, invalid),
        ("a bare list", &[b"a, b"], invalid, invalid),
        ("one byte", &[b"\"k\""], ("key", "k"), ("key", "k")),
        ("255 bytes", &[k255.as_bytes()], ("key", &key_255), ("key", &key_255)),
        ("256 bytes", &[k256.as_bytes()], invalid, invalid),
        ("8000 bytes", &[k8000.as_bytes()], invalid, invalid),
        ("128 characters", &[two_byte.as_bytes()], invalid, invalid),
        ("none", &[], ("pass", ""), ("pass", "")),
        ("space in quotes", &[b"\"order 17\""], ("key", "order 17"), ("key", "order 17")),
        ("space in a bare key", &[b"order 17"], invalid, invalid),
        ("escapes", &[br#""a\"b\\c""#], ("key", r#"a"b\c"#), ("key", r#"a"b\c"#)),
        ("parameters", &[b"\"abc\";v=1;x"], ("key", "abc"), ("key", "abc")),
        ("parameters of a bare key", &[b"abc;v=1"], invalid, invalid),
    ];
    for (name, lines, expected_lenient, expected_strict) in cases {
        let headers: Vec<_> = lines.iter().map(|line| ("idempotency-key", *line)).collect();
        let request = post(&headers, "{}");
        let (kind, text) = outcome(&lenient, &request).await;
        assert_eq!((kind, text.as_str()), *expected_lenient, "{name}, lenient");
        let (kind, text) = outcome(&strict, &request).await;
        assert_eq!((kind, text.as_str()), *expected_strict, "{name}, strict");
    }
}

#[tokio::test]
async fn header_key_can_be_required_renamed_and_shortened() {
    let config = r#"{"header":"X-Request-Id","required":true,"max_bytes":4}"#;
    let plugin = load(&host(), "oncegate-header-key", config).await.expect("loads");
    let check = async |name: &'static str, value: &[u8], expected: (&str, &str)| {
        let (kind, text) = outcome(&plugin, &post(&[(name, value)], "")).await;
        assert_eq!((kind, text.as_str()), expected);
    };
    check("idempotency-key", b"abcd", ("reject", "key-missing")).await;
    check("x-request-id", b"abcd", ("key", "abcd")).await;
    check("x-request-id", b"abcde", ("reject", "key-invalid")).await;
}

#[tokio::test]
async fn header_key_leaves_fingerprint_and_scope_to_the_route() {
    let plugin = load(&host(), "oncegate-header-key", "").await.expect("loads");
    let decision = plugin.derive(&post(&[("idempotency-key", b"k")], "")).await;
    let Ok(Decision::Track(tracking)) = decision else { panic!("{decision:?}") };
    assert!(tracking.fingerprint.is_empty() && tracking.scope.is_empty());
    assert_eq!(tracking.retention, None);
    assert_eq!(plugin.manifest().name, "header-key");
    assert_eq!(plugin.manifest().needs, Needs::default());
}

#[tokio::test]
async fn a_wrong_configuration_is_refused_with_its_place() {
    let host = host();
    let check = async |package: &'static str, config: &str, expected: &[&str]| match load(
        &host, package, config,
    )
    .await
    {
        Err(LoadError::Configure(problems)) => {
            let places: Vec<&str> = problems.iter().map(|p| p.at.as_str()).collect();
            assert_eq!(places, expected, "{config}");
        }
        other => panic!("{config}: {other:?}"),
    };
    check("oncegate-header-key", r#"{"heder":"X","max_bytes":256}"#, &["/max_bytes", "/heder"])
        .await;
    check("oncegate-fingerprint", "{}", &["/parts"]).await;
    check("oncegate-fingerprint", r#"{"parts":["body","x"]}"#, &["/parts/1"]).await;
    check("oncegate-fingerprint", r#"{"parts":["body-json"],"ignore":["a"]}"#, &["/ignore/0"])
        .await;
}

async fn fingerprint(host: &Host, config: &str) -> Arc<Plugin> {
    load(host, "oncegate-fingerprint", config).await.expect("loads")
}

/// Whether two requests get one key.
async fn same(plugin: &Plugin, left: Request, right: Request) -> bool {
    let (left, right) = (Arc::new(left), Arc::new(right));
    let (first, second) = (outcome(plugin, &left).await, outcome(plugin, &right).await);
    assert_eq!((first.0, second.0), ("key", "key"));
    first.1 == second.1
}

#[tokio::test]
async fn fingerprint_compares_bodies_as_configured() {
    let host = host();
    let raw = &fingerprint(&host, r#"{"parts":["method","path","body"]}"#).await;
    let json = &fingerprint(&host, r#"{"parts":["method","path","body-json"]}"#).await;
    let ignore = &fingerprint(&host, r#"{"parts":["body-json"],"ignore":["/sent_at"]}"#).await;
    let body = |text: &str| request(&[], text);
    let cases = [
        ("order, raw", raw, r#"{"a":1,"b":2}"#, r#"{"b":2,"a":1}"#, false),
        ("order, json", json, r#"{"a":1,"b":2}"#, r#"{"b":2,"a":1}"#, true),
        ("spelling, raw", raw, r#"{"a":1}"#, r#"{ "\u0061": 1 }"#, false),
        ("spelling, json", json, r#"{"a":1}"#, r#"{ "\u0061": 1 }"#, true),
        ("array, raw", raw, "[1,2]", "[2,1]", false),
        ("array, json", json, "[1,2]", "[2,1]", false),
        ("large integers", json, r#"{"n":9007199254740993}"#, r#"{"n":9007199254740992}"#, false),
        ("equal numbers", json, r#"{"n":1.0}"#, r#"{"n":1e0}"#, true),
        ("not JSON", json, "not json", "not json", true),
        ("not JSON, different", json, "not json", "not json either", false),
        ("ignored", ignore, r#"{"a":1,"sent_at":1}"#, r#"{"sent_at":2,"a":1}"#, true),
        ("not ignored", ignore, r#"{"a":1,"sent_at":1}"#, r#"{"sent_at":1,"a":2}"#, false),
    ];
    for (name, plugin, left, right, expected) in cases {
        assert_eq!(same(plugin, body(left), body(right)).await, expected, "{name}");
    }
}

#[tokio::test]
async fn fingerprint_compares_forms_without_their_boundary() {
    let form = |boundary: &str, file: &str| {
        let body = format!("--{boundary}\r\nA: b\r\n\r\n{file}\r\n--{boundary}--\r\n");
        let kind = format!("multipart/form-data; boundary={boundary}");
        request(&[("content-type", kind.as_bytes())], &body)
    };
    let host = host();
    let raw = &fingerprint(&host, r#"{"parts":["body"]}"#).await;
    let aware = &fingerprint(&host, r#"{"parts":["body-multipart"]}"#).await;
    assert!(same(aware, form("one", "x"), form("two", "x")).await);
    assert!(!same(raw, form("one", "x"), form("two", "x")).await);
    assert!(!same(aware, form("one", "x"), form("one", "y")).await);
}

#[tokio::test]
async fn fingerprint_keeps_parts_apart() {
    let at = |path: &str, query: Option<&str>, body: &str| Request {
        path: path.into(),
        query: query.map(Into::into),
        ..request(&[], body)
    };
    let host = host();
    let all = &fingerprint(&host, r#"{"parts":["path","query","body"]}"#).await;
    assert!(!same(all, at("/a", None, "bc"), at("/ab", None, "c")).await);
    assert!(!same(all, at("/a", Some(""), ""), at("/a", None, "")).await);
    let params = &fingerprint(&host, r#"{"parts":["query:a","query:b"],"absent":"include"}"#).await;
    let (left, right) = (at("/", Some("a=&a=b&c="), ""), at("/", Some("a=&b=c&b="), ""));
    assert!(!same(params, left, right).await);
}

#[tokio::test]
async fn fingerprint_makes_no_key_from_a_value_that_is_not_there() {
    let host = host();
    let present = request(&[("webhook-id", b"msg_1")], r#"{"id":7}"#);
    let present = Arc::new(Request {
        query: Some("q=1".into()),
        path_params: vec![("p".into(), "1".into())],
        principal: Some("alice".into()),
        ..present
    });
    let absent = post(&[], r#"{"id":null}"#);
    let _compiled = keep_compiled(&host, "oncegate-fingerprint", r#"{"parts":["body"]}"#).await;
    for part in ["header:Webhook-Id", "json:/id", "query:q", "path-param:p", "principal"] {
        let config = |absent: &str| format!(r#"{{"parts":["{part}"],"absent":"{absent}"}}"#);
        for (mode, expected) in [("pass", "pass"), ("reject", "reject"), ("include", "key")] {
            let plugin = fingerprint(&host, &config(mode)).await;
            assert_eq!(outcome(&plugin, &present).await.0, "key", "{part} {mode}");
            assert_eq!(outcome(&plugin, &absent).await.0, expected, "{part} {mode}");
        }
    }
}

#[tokio::test]
async fn fingerprint_hands_on_its_retention_and_needs() {
    let config = r#"{"parts":["principal","body"],"retention_ms":60000}"#;
    let plugin = load(&host(), "oncegate-fingerprint", config).await.expect("loads");
    assert_eq!(plugin.manifest().needs, Needs { body: true, principal: true });
    let request = Arc::new(Request { principal: Some("a".into()), ..request(&[], "x") });
    let Ok(Decision::Track(tracking)) = plugin.derive(&request).await else { panic!() };
    assert_eq!(tracking.retention, Some(Duration::from_secs(60)));
    assert_eq!(tracking.key, KeySource::Derived(vec![Part::Principal, Part::BodyBytes]));
}

#[tokio::test]
async fn a_pinned_plugin_is_loaded_only_with_these_bytes() {
    let host = host();
    let plain = host.load(source("oncegate-header-key", "{}")).await.expect("loads");
    let digest = oncegate_core::unhex(plain.digest_hex()).expect("hexadecimal");
    let pin: [u8; 32] = digest.try_into().expect("32 bytes");
    let mut pinned = source("oncegate-header-key", "{}");
    pinned.sha256 = Some(pin);
    host.load(pinned.clone()).await.expect("the pinned bytes load");
    pinned.sha256 = Some([7; 32]);
    let error = host.load(pinned).await.expect_err("other bytes do not");
    assert_eq!(error.code(), "pin-mismatch");
}

/// Growing memory costs several times the rest of a call, and more with every thread that does it.
#[tokio::test]
async fn an_ordinary_request_needs_no_more_memory_than_a_plugin_begins_with() {
    let host = host_with(|limits| limits.memory_bytes = 2 * 64 * 1024);
    let body = format!(r#"{{"id":"{}","variables":{{"a":1}}}}"#, "x".repeat(4096));
    let request = post(&[("idempotency-key", b"abc"), ("webhook-id", b"abc")], &body);
    for (package, config) in [
        ("oncegate-header-key", "{}"),
        ("oncegate-jwt-subject", "{}"),
        ("oncegate-fingerprint", r#"{"parts":["method","path","body-json"],"ignore":["/at"]}"#),
        ("oncegate-composite", r#"{"key":["json:/id"]}"#),
        ("oncegate-json-fields", r#"{"fields":["/id"]}"#),
        ("oncegate-graphql", "{}"),
        ("oncegate-webhook-id", r#"{"style":"standard"}"#),
    ] {
        let plugin = load(&host, package, config).await.expect(package);
        plugin.derive(&request).await.expect(package);
    }
}

#[tokio::test]
async fn jwt_subject_keeps_the_keys_of_callers_apart() {
    let plugin = load(&host(), "oncegate-jwt-subject", "{}").await.expect("loads");
    let scope = async |principal: Option<&str>| {
        let mut request = request(&[("idempotency-key", b"abc")], "{}");
        // The claims of an unverified token are ignored.
        let token = "Bearer eyJhbGciOiJub25lIn0.eyJzdWIiOiJib2IifQ.";
        request.headers.insert("authorization", token.parse().expect("a value"));
        request.principal = principal.map(Into::into);
        let request = Arc::new(request);
        match plugin.derive(&request).await.expect("a decision") {
            Decision::Track(tracking) => Ok(resolve(&tracking.scope, &request).expect("parts")),
            Decision::Reject(refusal) => Err(refusal.status),
            Decision::Pass | Decision::Bypass(_) => panic!("neither key nor refusal"),
        }
    };
    assert_eq!(scope(Some("alice")).await, scope(Some("alice")).await);
    assert_ne!(scope(Some("alice")).await, scope(Some("bob")).await);
    assert_eq!(scope(None).await, Err(401));
}

/// `oncegate plugin run` uses Winch, and no snapshot.
#[tokio::test]
async fn winch_and_cranelift_give_the_same_decisions() {
    let cranelift = host();
    let winch = host_with(|limits| (limits.hurries, limits.prepares) = (true, false));
    let requests = [
        post(&[("idempotency-key", b"\"abc\"")], "{}"),
        post(&[("idempotency-key", b"\"ab")], r#"{"id":17,"lines":[1.50,"x",null]}"#),
        post(&[("content-type", b"application/json")], r#"{"id":"\u00e9","query":"{a}"}"#),
    ];
    for (package, config) in [
        ("oncegate-header-key", r#"{"syntax":"strict"}"#),
        ("oncegate-fingerprint", r#"{"parts":["method","path","body-json"]}"#),
        ("oncegate-json-fields", r#"{"fields":["/id"]}"#),
        ("oncegate-graphql", "{}"),
    ] {
        let plugins = [&cranelift, &winch].map(|host| load(host, package, config));
        let [cranelift, winch] = futures::future::join_all(plugins).await.try_into().expect("two");
        let (cranelift, winch) = (cranelift.expect("loads"), winch.expect("loads"));
        for request in &requests {
            assert_eq!(winch.derive(request).await, cranelift.derive(request).await, "{package}");
        }
    }
}

#[tokio::test]
async fn header_key_is_not_called_without_its_header_unless_that_is_required() {
    let host = host();
    let keyless = post(&[("idempotency-key", b"for another plugin")], "{}");
    for (config, is_called) in [
        (r#"{"header":"X-Key"}"#, false),
        (r#"{"header":"X-Key","any_text":true,"retention_ms":5}"#, false),
        (r#"{"header":"X-Key","required":true}"#, true),
    ] {
        let plugin = load(&host, "oncegate-header-key", config).await.expect("loads");
        let attributes = &plugin.manifest().attributes;
        let has_shortcut = attributes.contains(&("passes-without-header".into(), "X-Key".into()));
        assert_eq!(has_shortcut, !is_called, "{config}");
        assert_eq!(plugin.decide(&keyless).await, plugin.decide_in_guest(&keyless).await);
    }
}
