//! `problem_form`: the format of the gateway's error responses.

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::upstream::End;
use oncegate_test_support::world::{BODY, KEY, payment_of};
use oncegate_test_support::{Policy, Reply, Request, Response, Route, StoreKind, Upstream, World};
use serde_json::{Value, json};

/// Checks the media type, and parses the body as JSON.
#[track_caller]
fn document(response: &Response, media_type: &str) -> Value {
    assert_eq!(response.header("Content-Type"), Some(media_type), "{response:?}");
    serde_json::from_slice(&response.body).unwrap_or_else(|error| panic!("{error}: {response:?}"))
}

/// SDKs such as Stripe's recognise an error by the member `error`. The retry advice is the same in
/// every form, in the header and in the body.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_route_chooses_the_form_of_its_errors() {
    let template = r#"'{"errors":[{"message":"{title}!","extensions":{"code":{code},"status":{status},"retry":{retry}}}]}'"#;
    let template = format!("{{ template = {template}, media_type = \"application/vnd.a+json\" }}");
    let reused = "This key was already used for a different request";
    let forms = [
        (None, "application/problem+json", "/retry"),
        (Some("\"problem\""), "application/problem+json", "/retry"),
        (Some("\"error\""), "application/json", "/error/retry"),
        (Some(template.as_str()), "application/vnd.a+json", "/errors/0/extensions/retry"),
    ];
    for (form, media_type, retry) in forms {
        let route = Route::guarded(OPERATION, PAYMENTS);
        let route = form.map_or(route.clone(), |form| route.set("problem_form", form));
        let policy = |upstream: &Upstream| Policy::with(upstream).route(route);
        let world = World::start(StoreKind::Embedded, policy).await;
        world.pay(KEY).await.is_fresh(201);
        let mismatch = world.send(payment_of(KEY, "{\"amount\":1}")).await;
        world.upstream.next(Reply::nothing(End::Close));
        let lost = world.pay("\"lost\"").await;
        let unknown = world.pay("\"lost\"").await;
        let long = world.pay("x".repeat(256)).await;
        for (response, status, expected) in [
            (&mismatch, 422, "new-key"),
            (&lost, 502, "after-resolution"),
            (&unknown, 409, "after-resolution"),
            (&long, 400, "new-key"),
        ] {
            assert_eq!(response.status, status, "{response:?}");
            assert_eq!(response.header("Idempotency-Retry"), Some(expected), "{response:?}");
            let body = document(response, media_type);
            assert_eq!(body.pointer(retry), Some(&json!(expected)), "{body}");
        }
        let body = document(&mismatch, media_type);
        match form {
            Some("\"error\"") => {
                assert_eq!(body["error"]["type"], "idempotency_error");
                assert_eq!(body["error"]["code"], "key-reused");
                let message = body["error"]["message"].as_str().unwrap_or_default();
                assert!(message.starts_with(reused), "{body}");
            }
            None | Some("\"problem\"") => {
                mismatch.is_mismatch();
            }
            Some(_) => {
                let extensions = json!({ "code": "key-reused", "status": 422, "retry": "new-key" });
                let message = format!("{reused}!");
                let error = json!({ "message": message, "extensions": extensions });
                assert_eq!(body, json!({ "errors": [error] }));
            }
        }
    }
}

/// It also applies to requests that match no route.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_default_form_applies_to_all_routes_unless_a_route_overrides_it() {
    let mut world = World::start(StoreKind::Embedded, |upstream| {
        Policy::payments(upstream)
            .section("[problems]\nform = \"error\"")
            .route(Route::open("read", &["GET"], "/read"))
            .route(Route::open("read-plain", &["GET"], "/plain").set("problem_form", "\"problem\""))
    })
    .await;
    world.upstream.refuse().await;
    for (request, status, code) in [
        (Request::post(PAYMENTS).json(BODY), 400, "key-missing"),
        (Request::get("/nowhere"), 404, "no-route"),
        (Request::get("/read"), 502, "upstream-failed"),
    ] {
        let response = world.send(request).await;
        assert_eq!(response.status, status, "{response:?}");
        assert_eq!(document(&response, "application/json")["error"]["code"], code);
    }
    world.send(Request::get("/plain")).await.is_problem(502, "upstream-failed", "same-key");
}
