//! `fingerprint.mode = "media-type"`: each body is compared in the format that its `Content-Type` names.

use std::time::{Duration, SystemTime};

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::world::BODY;
use oncegate_test_support::{Policy, Request, Route, StoreKind, Upstream, World};

use crate::common::{oncegate, text, unhex, utc};

const JSON: &str = "application/json";
const FORM: &str = "application/x-www-form-urlencoded";
const BY_TYPE: &str = "{ mode = \"media-type\", ignore = [\"/attempt\"] }";

fn by_type(upstream: &Upstream) -> Policy {
    Policy::payments_with(upstream, "fingerprint", BY_TYPE)
}

fn typed(content_type: &str, body: impl AsRef<[u8]>) -> Request {
    Request::post(PAYMENTS).header("Content-Type", content_type).body(body)
}

fn upload(boundary: &str, file_name: &str, content: &str) -> Request {
    let head = format!("Content-Disposition: form-data; name=\"f\"; filename=\"{file_name}\"");
    let body = format!("--{boundary}\r\n{head}\r\n\r\n{content}\r\n--{boundary}--\r\n");
    typed(&format!("multipart/form-data; boundary={boundary}"), body)
}

/// [`BODY`] as gzip, with this modification time.
fn gzip(content_type: &str, second: u8) -> Request {
    let mut packed = unhex(
        "1f8b0800000000000203ab564acccd2fcd2b51b232343235d0514a2e2d2a4acd4bae54b252720d0d52aa050031519cdf20000000",
    );
    packed[4] = second;
    typed(content_type, packed).header("Content-Encoding", "gzip")
}

/// Sends each pair under a key of its own.
async fn assert_retries_get(outcome: &str, pairs: Vec<(Request, Request)>) {
    let world = World::start(StoreKind::Embedded, by_type).await;
    let count = pairs.len();
    for (number, (first, retry)) in pairs.into_iter().enumerate() {
        let key = format!("key-{number}");
        world.send(first.key(&key)).await.is_fresh(201);
        assert_eq!(world.send(retry.key(&key)).await.outcome(), Some(outcome), "pair {number}");
    }
    assert_eq!(world.upstream.runs(), count);
}

#[tokio::test]
async fn the_same_content_in_other_bytes_is_replayed() {
    let patch = "application/merge-patch+json";
    let pairs = vec![
        (typed(JSON, r#"{"a":1,"b":2}"#), typed(JSON, r#"{ "b": 2, "a": 1.0 }"#)),
        (typed(JSON, r#"{"a":1}"#), typed("Application/JSON; charset=\"UTF-8\"", r#"{"a": 1}"#)),
        (typed(patch, r#"{"a":1,"b":2}"#), typed(patch, r#"{"b":2,"a":1}"#)),
        (typed(JSON, r#"{"a":1,"attempt":1}"#), typed(JSON, r#"{"a":1,"attempt":2}"#)),
        (typed(JSON, r#"{"a":NaN,"attempt":1}"#), typed(JSON, r#"{"a":NaN,"attempt":2}"#)),
        (typed(JSON, "not json"), typed(JSON, "not json")),
        (typed(FORM, "a[b]=x+y&c=%c3%bc"), typed(FORM, "a%5Bb%5D=x%20y&c=%C3%BC")),
        (upload("one", "a.txt", "x"), upload("two", "a.txt", "x")),
        (gzip(JSON, 1), gzip(JSON, 2)),
        (gzip(JSON, 1), typed(JSON, BODY)),
        (Request::post(PAYMENTS), Request::post(PAYMENTS)),
    ];
    assert_retries_get("replayed", pairs).await;
}

#[tokio::test]
async fn requests_that_a_server_could_read_differently_are_never_equal() {
    let both = |kind: &str, first: &str, retry: &str| (typed(kind, first), typed(kind, retry));
    let twice = |body: &str| typed(JSON, body).header("Content-Type", "text/plain");
    let encoded = |body: &str| typed(JSON, body).header("Content-Encoding", "unheard-of");
    let pairs = vec![
        both(JSON, "[1,2]", "[2,1]"),
        both(JSON, "9007199254740993", "9007199254740992"),
        both(JSON, r#"{"a":1,"a":2}"#, r#"{"a":2,"a":1}"#),
        both(JSON, r#"{"a":1,"a":2}"#, r#"{"a":2}"#),
        both(JSON, "not json", "not  json"),
        both("application/json; charset=iso-8859-1", r#""\u00e9""#, "\"\u{e9}\""),
        both("text/plain", r#"{"attempt":1}"#, r#"{"attempt":2}"#),
        both("application/x-ndjson", "{}", "{ }"),
        (typed(JSON, "{}"), typed("application/merge-patch+json", "{}")),
        (twice("{}"), twice("{ }")),
        both(FORM, "a=1&a=2", "a=2&a=1"),
        both(FORM, "l[][a]=1&l[][b]=2&l[][a]=3", "l[][a]=1&l[][a]=3&l[][b]=2"),
        both(FORM, "a=1&b=2", "a=1%26b%3D2"),
        both(FORM, "a=1;b=2", "a=1%3Bb=2"),
        both(FORM, "a", "a="),
        both(FORM, "a=1&=", "a=1"),
        both(FORM, "a=%u00e9", "a=%25u00e9"),
        both(FORM, "attempt=1", "attempt=2"),
        (upload("b", "a.txt", "x"), upload("b", "a.txt", "y")),
        (upload("b", "a.txt", "x"), upload("b", "b.txt", "x")),
        both("multipart/form-data; boundary=b", "--b\r\nx", "--b\r\ny"),
        (encoded("{}"), encoded("{ }")),
        (encoded("{}"), typed(JSON, "{}")),
        (gzip("text/plain", 1), typed("text/plain", gzip("text/plain", 1).content())),
    ];
    assert_retries_get("mismatch", pairs).await;
}

#[tokio::test]
async fn a_derived_key_is_compared_without_what_the_route_ignores() {
    let world = World::start(StoreKind::Embedded, |upstream| {
        let route = Route::guarded(OPERATION, PAYMENTS).set("key", "[\"id\"]");
        let policy =
            Policy::with(upstream).plugin("id", "builtin:json-fields", "{ fields = [\"/id\"] }");
        policy.route(route.set("fingerprint", BY_TYPE))
    })
    .await;
    let first = world.send(typed(JSON, r#"{"id":7,"n":1,"attempt":1}"#)).await;
    first.is_fresh(201);
    world.send(typed(JSON, r#"{"attempt":2,"n":1,"id":7}"#)).await.is_replay_of(&first);
    world.send(typed(JSON, r#"{"id":7,"n":2,"attempt":3}"#)).await.is_mismatch();
}

/// The released view of `media-type` is `raw`, so these two are the pair that could be confused.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_between_raw_and_media_type_needs_an_overlap_and_keeps_the_records() {
    let [raw, typed_mode] = ["{ mode = \"raw\" }", "{ mode = \"media-type\" }"];
    for (old, new) in [(raw, typed_mode), (typed_mode, raw)] {
        let policy = |upstream: &Upstream| Policy::payments_with(upstream, "fingerprint", old);
        let world = World::start(StoreKind::Embedded, policy).await;
        let send = |content: &str| world.send(upload("one", "a.txt", content).key("before"));
        let first = send("x").await;
        first.is_fresh(201);

        let changed = Route::guarded(OPERATION, PAYMENTS).set("fingerprint", new);
        let with = |route: Route| Policy::with(&world.upstream).route(route);
        let former = format!("fingerprint = {old}");
        world.gateway.reload_refused(with(changed.clone()), "would run again").await;
        let refusal = world.gateway.refusal_of_reload().await;
        assert!(refusal.contains("fingerprint changed from"), "{refusal}");
        let until = utc(SystemTime::now() + Duration::from_secs(3600));
        let overlap = format!("{{ until = {until:?}, {former} }}");
        world.gateway.reload(with(changed.set("overlap", &overlap))).await;

        send("x").await.is_replay_of(&first);
        send("y").await.is_mismatch();
        assert_eq!(world.upstream.runs(), 1);
    }
}

#[tokio::test]
async fn explain_shows_the_body_as_it_is_compared() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("policy.toml").display().to_string();
    std::fs::write(&path, by_type(&Upstream::shut()).to_string()).expect("written");
    let body = r#"{"b": 1.0, "attempt": 3, "a": 2}"#;
    for (kind, compared, has_ignored) in
        [(JSON, r#"{"a":2,"b":1}"#, true), ("text/plain", body, false)]
    {
        let kind = format!("Content-Type: {kind}");
        let request = [PAYMENTS, "-H", "Idempotency-Key: k", "-H", &kind, "-d", body];
        let out = text(&oncegate(&[&["explain", "--config", &path], &request[..]].concat()).stdout);
        assert!(out.contains(compared), "{out}");
        assert_eq!(out.contains("json:/attempt"), has_ignored, "{out}");
    }
}
