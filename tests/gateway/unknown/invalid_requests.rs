//! Validation of the admin API's requests to find and resolve keys.

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::upstream::End;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{
    Gateway, Policy, Reply, Request, Response, Route, Store, StoreKind, Upstream, World,
};
use serde_json::Value;

use super::{assert_invalid, make_unknown};

fn body_of(response: &Response) -> Value {
    serde_json::from_slice(&response.body).unwrap_or_else(|error| panic!("{error}: {response:?}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_resolution_is_read_strictly_and_every_error_names_its_field() {
    let world = World::payments(StoreKind::Embedded).await;
    let World { gateway, upstream, .. } = &world;
    make_unknown(gateway, upstream, KEY).await;
    let identity = gateway.the_unknown_key().await;
    let response =
        |response: &str| format!(r#"{{"outcome":"completed","by":"a","answer":{response}}}"#);
    for (resolution, field, rule) in [
        ("", "body", "EOF"),
        ("[]", "body", "expected an object"),
        ("{}", "outcome", "missing field `outcome`"),
        (r#"{"outcome":"never-happened"}"#, "by", "missing field `by`"),
        (r#"{"outcome":"lost","by":"a"}"#, "outcome", "expected `never-happened` or `completed`"),
        (r#"{"outcome":"never-happened","by":"a","why":1}"#, "why", "unknown field `why`"),
        (r#"{"outcome":"never-happened","by":"a","by":"b"}"#, "by", "duplicate field `by`"),
        (r#"{"outcome":"never-happened","by":"a"} x"#, "body", "trailing"),
        (r#"{"outcome":"never-happened","by":" "}"#, "by", "must be 1 to 128 characters"),
        (r#"{"outcome":"never-happened","by":"a\nb"}"#, "by", "control character"),
        (r#"{"outcome":"never-happened","by":"a","note":""}"#, "note", "must be 1 to 1024"),
        (r#"{"outcome":"never-happened","by":"a","fence":-1}"#, "fence", "expected u64"),
        (r#"{"outcome":"never-happened","by":"a","answer":{"status":200}}"#, "answer", "completed"),
    ] {
        assert_invalid(gateway, &identity, resolution, field, rule).await;
    }
    for (given, field, rule) in [
        (r#"{"status":99}"#, "answer.status", "from 200 to 599"),
        (r#"{"status":"201"}"#, "answer.status", "expected u16"),
        (
            r#"{"status":201,"body":"a","body_base64":"YQ=="}"#,
            "answer.body_base64",
            "together with `body`",
        ),
        (r#"{"status":201,"body_base64":"%%"}"#, "answer.body_base64", "base64"),
        (r#"{"status":201,"headers":[["a b","c"]]}"#, "answer.headers[0]", "name of a header"),
        (r#"{"status":201,"headers":[["a","b\r\nc"]]}"#, "answer.headers[0]", "value of a header"),
        (r#"{"status":201,"headers":[["Content-Length","1"]]}"#, "answer.headers[0]", "itself"),
        (r#"{"status":201,"headers":[["Connection","a"]]}"#, "answer.headers[0]", "itself"),
        (r#"{"status":201,"headers":[["Idempotency-Status","a"]]}"#, "answer.headers[0]", "itself"),
        (r#"{"status":201,"headers":[["Set-Cookie","a"]]}"#, "answer.headers[0]", "leaves out"),
        (r#"{"status":201,"trailers":[]}"#, "answer.trailers", "unknown field `trailers`"),
    ] {
        assert_invalid(gateway, &identity, &response(given), field, rule).await;
    }
    let several = r#"{"outcome":"completed","by":"","note":"","answer":{"status":1}}"#;
    let all = gateway.resolve(&identity, several).await.has_code(400, "invalid");
    assert_eq!(all["errors"].as_array().map(Vec::len), Some(3), "{all}");

    let path = format!("/keys/{identity}/resolve");
    let good = r#"{"outcome":"never-happened","by":"ana"}"#;
    let untyped = gateway.admin(&Request::post(&path).body(good)).await;
    untyped.has_code(415, "not-json");
    let page = Request::post(&path).header("Origin", "http://evil.example").json(good);
    gateway.admin(&page).await.has_code(403, "from-browser");
    let huge = format!(r#"{{"outcome":"never-happened","by":"{}"}}"#, "a".repeat(3 << 20));
    gateway.resolve(&identity, &huge).await.has_code(413, "body-too-large");
    for bad in ["/keys/ab", "/keys/..", &format!("/keys/{}", "zz".repeat(32))] {
        let response = gateway.ask(bad).await;
        assert_eq!(response.has_code(400, "invalid")["errors"][0]["field"], "identity", "{bad}");
    }
    for bad in ["state=lost", "limit=0", "limit=1001", "limit=x", "colour=red"] {
        let response = gateway.ask(&format!("/keys?{bad}")).await;
        let field = bad.split('=').next();
        assert_eq!(
            response.has_code(400, "invalid")["errors"][0]["field"].as_str(),
            field,
            "{bad}"
        );
    }
    // Nothing has changed.
    gateway.send(payment(KEY)).await.is_unknown();
    assert_eq!(gateway.metrics().await.sum("oncegate_resolutions_total", &[]), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn find_validates_its_fields_and_respects_the_scope() {
    let upstream = Upstream::start().await;
    let policy = Policy::with(&upstream)
        .route(Route::guarded(OPERATION, PAYMENTS).scope_header("X-Api-Key"))
        .route(Route::guarded("shared-one", "/shared"))
        .route(Route::open("open-one", &["POST"], "/open"));
    let store = Store::start(StoreKind::Embedded);
    let gateway = Gateway::start(&store, policy).await;
    upstream.next(Reply::nothing(End::Reset));
    gateway.send(payment(KEY).header("X-Api-Key", "tenant-1")).await.is_ambiguous_failure();
    let find =
        async |resolution: &str| gateway.admin(&Request::post("/keys/find").json(resolution)).await;

    let mine = find(r#"{"operation":"create-payment","scope":"tenant-1","key":"8e03978e-40d5-43dd-bc93-6894a57f9324"}"#).await;
    let identity = gateway.the_unknown_key().await;
    assert_eq!(body_of(&mine)["identity"], identity.as_str(), "{mine:?}");
    assert_eq!(body_of(&mine)["record"]["state"], "unknown", "{mine:?}");
    let theirs = find(r#"{"operation":"create-payment","scope":"tenant-2","key":"8e03978e-40d5-43dd-bc93-6894a57f9324"}"#).await;
    // The key of another scope looks like a key that was never used.
    let never = find(r#"{"operation":"create-payment","scope":"tenant-1","key":"never"}"#).await;
    for nothing in [theirs, never] {
        let problem = nothing.has_code(404, "no-record");
        assert_ne!(problem["identity"], identity.as_str(), "{problem}");
    }

    for (resolution, field) in [
        (r#"{"operation":"create-payment","key":"k"}"#, "scope"),
        (r#"{"operation":"create-payment","scope":"","key":"k"}"#, "scope"),
        (r#"{"operation":"shared-one","scope":"s","key":"k"}"#, "scope"),
        (r#"{"operation":"open-one","key":"k"}"#, "operation"),
        (r#"{"operation":"nothing","key":"k"}"#, "operation"),
        (r#"{"operation":"shared-one","key":""}"#, "key"),
        (r#"{"operation":"shared-one","key":"é"}"#, "key"),
        (r#"{"operation":"shared-one","key":"k","colour":1}"#, "colour"),
    ] {
        let problem = find(resolution).await.has_code(400, "invalid");
        assert_eq!(problem["errors"][0]["field"], field, "{resolution}: {problem}");
    }
}
