//! The advice of each warning is followed. Then a retry must be replayed, and a different request must run.

use std::fmt::Display;
use std::sync::atomic::{AtomicUsize, Ordering};

use oncegate_test_support::issuer::Issuer;
use oncegate_test_support::operator::command;
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::upstream::Reply;
use oncegate_test_support::{Policy, Request, Route, StoreKind, Upstream, World};
use serde_json::json;

use crate::common::{current_problem, oncegate, route_warnings, text};

/// After so many writes, a route that protects none is reported.
const WRITES_MIN: usize = 20;

fn lenient() -> Route {
    Route::guarded(OPERATION, PAYMENTS)
        .set("missing_key", "\"forward\"")
        .set("missing_scope", "\"forward\"")
        .scope_header("X-Api-Key")
}

fn rest() -> Route {
    Route::open("rest", &[], "/").set("match", "{ path = \"/{*rest}\" }")
}

fn usual(upstream: &Upstream) -> Policy {
    Policy::with(upstream).route(lenient()).route(rest())
}

fn key(number: usize) -> String {
    format!("8e03978e-40d5-43e8-bc93-{number:012}")
}

fn order(path: &str, number: usize) -> Request {
    Request::post(path).header("X-Api-Key", "ana").json(&json!({ "id": key(number) }).to_string())
}

/// The advice for the problem that these many different writes raise.
async fn advice(
    world: &World,
    code: &str,
    writes: usize,
    write: impl Fn(usize) -> Request,
) -> String {
    for number in 0..writes {
        world.send(write(number)).await;
    }
    current_problem(&world.gateway, code).await["advice"].as_str().expect("a text").to_owned()
}

/// The rest of the first text in backticks that begins with `start`.
fn quoted<'a>(advice: &'a str, start: &str) -> &'a str {
    let found = advice.split('`').skip(1).step_by(2).find_map(|part| part.strip_prefix(start));
    found.unwrap_or_else(|| panic!("no `{start}` in: {advice}"))
}

fn apply(world: &World, policy: impl Display) {
    world.gateway.write(policy);
    let reloaded = command(&world.gateway, &["reload"], &["--by", "ana"]);
    assert_eq!(reloaded.code, Some(0), "{reloaded:?}");
}

async fn assert_repaired(world: &World, write: impl Fn(usize) -> Request) {
    let before = world.upstream.runs();
    for number in [100, 101] {
        let statuses = [world.send(write(number)).await, world.send(write(number)).await]
            .map(|response| response.headers.one("idempotency-status").map(str::to_owned));
        assert_eq!(statuses, ["fresh", "replayed"].map(|it| Some(it.to_owned())));
    }
    assert_eq!(world.upstream.runs(), before + 2);
    assert_eq!(route_warnings(&world.gateway).await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_plugin_for_an_unread_header() {
    let world = World::start(StoreKind::Embedded, usual).await;
    let earlier = world.send(order(PAYMENTS, 50).key(key(50))).await;
    let write = |number| order(PAYMENTS, number).header("X-Idempotency-Key", key(number));
    let advice = advice(&world, "unused-key-unread-header", 1, write).await;
    let component = quoted(&advice, "component = ").trim_matches('"');
    let policy =
        Policy::with(&world.upstream).plugin("added", component, quoted(&advice, "config = "));
    apply(&world, policy.route(lenient().set("key", r#"["client-key", "added"]"#)).route(rest()));
    assert_repaired(&world, write).await;
    world.send(order(PAYMENTS, 50).key(key(50))).await.is_replay_of(&earlier);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_route_for_an_unguarded_path() {
    let world = World::start(StoreKind::Embedded, usual).await;
    let write = |number| order(&format!("/v2/carts/{number}/orders"), number).key(key(number));
    let advice = advice(&world, "unused-key-unguarded", 1, write).await;
    let added = Route::guarded("added", "/").set("match", quoted(&advice, "match = "));
    apply(&world, usual(&world.upstream).route(added));
    assert_repaired(&world, write).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrected_scope() {
    for (code, writes) in [("unused-key-no-caller", 1), ("no-caller", WRITES_MIN)] {
        let mistyped =
            |upstream: &Upstream| Policy::with(upstream).route(lenient().scope_header("X-Api-Kye"));
        let world = World::start(StoreKind::Embedded, mistyped).await;
        // Any other request with a key would be protected without a caller.
        let for_token = format!("{PAYMENTS}?grant_type=password");
        let write = |number| order(&for_token, number).key(key(number));
        let advice = advice(&world, code, writes, write).await;
        assert!(advice.contains("correct `scope`") && advice.contains("`overlap`"), "{advice}");
        match writes {
            // A route that protects nothing needs no overlap while the store has no records.
            WRITES_MIN => apply(&world, usual(&world.upstream)),
            _ => drop(world.gateway.reload_as_advised(usual(&world.upstream)).await),
        }
        assert_repaired(&world, write).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_route_without_a_key_for_a_sign_in() {
    let all = |upstream: &Upstream| {
        Policy::with(upstream).route(lenient().set("match", "{ path = \"/{*rest}\" }"))
    };
    let world = World::start(StoreKind::Embedded, all).await;
    let sign_in = |number| Request::post("/login?grant_type=password").key(key(number));
    let advice = advice(&world, "unused-key-no-caller", 1, sign_in).await;
    let matching = quoted(&advice, "match = ");
    let watched = Route::guarded("sign-in", "/").set("mode", quoted(&advice, "mode = "));
    let with = |route: Route| all(&world.upstream).route(route.set("match", matching));
    world.gateway.reload_as_advised(with(watched)).await;
    apply(&world, with(Route::open("sign-in", &[], "/")));
    for number in 1..=WRITES_MIN {
        world.send(sign_in(number)).await;
    }
    assert_repaired(&world, |number| order(PAYMENTS, number).key(key(number))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_authenticator_for_refreshed_tokens() {
    let by_token =
        |upstream: &Upstream| Policy::with(upstream).route(lenient().scope_header("X-Token"));
    let (world, issuer) = (World::start(StoreKind::Embedded, by_token).await, Issuer::new("one"));
    let refreshes = AtomicUsize::new(0);
    let write = |number| {
        let token =
            issuer.token_with("ana", json!({ "jti": refreshes.fetch_add(1, Ordering::Relaxed) }));
        let request = order(PAYMENTS, number).key(key(number)).header("X-Token", &token);
        request.header("Authorization", format!("Bearer {token}"))
    };
    let advice = advice(&world, "ran-twice-other-caller", 2, |_| write(0)).await;
    assert_eq!(quoted(&advice, "scope = "), "{ auth = \"NAME\" }");
    let keys = issuer.key_set_file();
    world.gateway.reload_as_advised(Policy::payments_of_bearers(&world.upstream, &keys)).await;
    assert_repaired(&world, write).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrected_authenticator_that_found_no_user() {
    let me = Upstream::start().await;
    me.always(|_| Reply::status(200).json(r#"{"id": "ana"}"#));
    let policy = |upstream: &Upstream, field: &str| {
        let route = lenient().set("scope", "{ auth = \"users\" }");
        Policy::with(upstream)
            .upstream("me", &[&me.url()])
            .route(route.set("scope_fallback", "\"Authorization\""))
            .section(&format!(
                "[auth.users.forward]\nupstream = \"me\"\npath = \"/me\"\nheaders = [\"Authorization\"]\n\
                 principal = \"json:{field}\"\n"
            ))
    };
    let world = World::start(StoreKind::Embedded, |upstream| policy(upstream, "/user_id")).await;
    let refreshes = AtomicUsize::new(0);
    let write = |number| {
        let token = format!("Bearer token-{}", refreshes.fetch_add(1, Ordering::Relaxed));
        order(PAYMENTS, number).key(key(number)).header("Authorization", token)
    };
    advice(&world, "user-not-found", WRITES_MIN, write).await;
    let notice = current_problem(&world.gateway, "user-not-found").await;
    assert_eq!(notice["severity"], "notice", "partners with their own keys look the same");
    world.gateway.until_logged("the authenticator finds no user").await;
    let advice = advice(&world, "ran-twice-other-caller", 1, write).await;
    assert!(advice.contains("Correct `[auth.users]`"), "{advice}");

    world.gateway.reload_as_advised(policy(&world.upstream, "/id")).await;
    assert_repaired(&world, write).await;
    assert!(!world.gateway.status().await["problems"].to_string().contains("user-not-found"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrected_key_and_a_listed_method() {
    let mistyped =
        |upstream: &Upstream| usual(upstream).to_string().replace("Idempotency-Key", "X-Ordre");
    let world = World::start(StoreKind::Embedded, mistyped).await;
    let write = |number| order(PAYMENTS, number).header("X-Order", key(number));
    assert!(advice(&world, "no-key", WRITES_MIN, write).await.contains("correct `key`"));
    apply(&world, mistyped(&world.upstream).replace("X-Ordre", "X-Order"));
    assert_repaired(&world, write).await;

    let world = World::start(StoreKind::Embedded, usual).await;
    let write = |number| Request::new("PUT", PAYMENTS).header("X-Api-Key", "ana").key(key(number));
    assert!(advice(&world, "unlisted-method", WRITES_MIN, write).await.contains("`match.methods`"));
    apply(&world, usual(&world.upstream).to_string().replace(r#"["POST"]"#, r#"["POST", "PUT"]"#));
    assert_repaired(&world, write).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_from_scripts_on_a_route_for_forms() {
    let for_forms = |upstream: &Upstream| {
        let route = lenient().set("key", r#"["form", "client-key"]"#).set("only_forms", "true");
        Policy::with(upstream).fingerprint("form", &["body"]).route(route)
    };
    let world = World::start(StoreKind::Embedded, for_forms).await;
    let advice = advice(&world, "no-form", WRITES_MIN, |number| order(PAYMENTS, number)).await;
    assert!(advice.contains("must send a key"), "{advice}");
    assert_repaired(&world, |number| order(PAYMENTS, number).key(key(number))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_listed_tool() {
    let policy = |upstream: &Upstream, tools: &str| {
        let plugin = format!("{{ tools = {{ {tools} = {{ derive = true }} }} }}");
        Policy::with(upstream)
            .plugin("tools", "builtin:mcp", &plugin)
            .route(lenient().set("key", "[\"tools\"]"))
    };
    let world = World::start(StoreKind::Embedded, |upstream| policy(upstream, "pay")).await;
    world.upstream.always(|_| Reply::status(200).json(r#"{"jsonrpc":"2.0","id":1,"result":{}}"#));
    let write = |number| {
        let params = json!({ "name": "refund", "arguments": { "order": number } });
        let call = json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params });
        order(PAYMENTS, number).body(call.to_string())
    };
    assert!(advice(&world, "unlisted-call", WRITES_MIN, write).await.starts_with("Add its name"));
    apply(&world, policy(&world.upstream, "pay = { derive = true }, refund"));
    assert_repaired(&world, write).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_new_path_of_a_webhook_after_a_prefix() {
    let receive = |path: &str| Route::guarded("receive", path).set("key", "[\"event\"]");
    let all = || lenient().set("match", "{ path = \"/{*rest}\" }");
    let policy = |upstream: &Upstream, routes: [Route; 2]| {
        let policy =
            Policy::with(upstream).plugin("event", "builtin:webhook-id", "{ style = \"stripe\" }");
        routes.into_iter().fold(policy, Policy::route)
    };
    for (code, writes, header) in
        [("other-path", WRITES_MIN, "X-Other"), ("unused-key-unread-header", 1, "Stripe-Signature")]
    {
        let world =
            World::start(StoreKind::Embedded, |it| policy(it, [receive("/webhooks"), all()])).await;
        let event =
            |path, number| Request::post(path).json(&json!({ "id": key(number) }).to_string());
        world.send(event("/webhooks", 50)).await.is_fresh(201);
        let write = |number| event("/api/webhooks", number).header(header, "t=1");
        let advice = advice(&world, code, writes, write).await;
        assert!(advice.contains("the route `receive`") && advice.contains("`overlap`"), "{advice}");
        let moved = receive(quoted(&advice, "path = ").trim_matches('"'));
        world.gateway.reload_as_advised(policy(&world.upstream, [moved, all()])).await;
        assert_repaired(&world, write).await;
        assert_repaired(&world, |number| order("/orders", number).key(key(number))).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_recipe_of_each_sender() {
    let senders: [(&str, &[&str]); 13] = [
        ("unused-key", &["Stripe-Signature"]),
        ("unused-key", &["Paypal-Transmission-Sig"]),
        ("unused-key", &["X-Slack-Signature"]),
        ("unused-key", &["X-Square-Hmacsha256-Signature"]),
        ("unused-key", &["Webhook-Signature", "Webhook-Id"]),
        ("unused-key", &["Svix-Signature", "Svix-Id"]),
        ("unused-key", &["X-Hub-Signature-256", "X-GitHub-Delivery"]),
        ("unused-key", &["X-Shopify-Hmac-Sha256", "X-Shopify-Webhook-Id"]),
        ("unused-key", &["Upstash-Signature", "Upstash-Message-Id"]),
        ("ran-twice", &["Webhook-Id"]),
        ("ran-twice", &["X-Amz-Sns-Message-Id", "X-Amz-Sns-Subscription-Arn"]),
        ("ran-twice", &["X-CloudTasks-TaskName", "X-CloudTasks-QueueName"]),
        ("ran-twice", &["X-Goog-Pubsub-Message-Id", "X-Goog-Pubsub-Subscription-Name"]),
    ];
    for (code, headers) in senders {
        let world = World::start(StoreKind::Embedded, usual).await;
        let write = |number| {
            let event =
                json!({ "id": key(number), "event_id": key(number), "type": "event_callback" });
            let request = Request::post("/hooks/shop").json(&event.to_string());
            headers.iter().fold(request, |request, name| request.header(name, key(number)))
        };
        let writes = if code == "ran-twice" { 2 } else { 1 };
        let advice = advice(&world, &format!("{code}-unguarded"), writes, |_| write(0)).await;
        let init: Vec<&str> = quoted(&advice, "oncegate ").split(' ').collect();
        let recipe = text(&oncegate(&init).stdout);
        let (_, copied) = recipe.split_once("\n[plugin.").expect("a plugin");
        let (copied, _) = copied.rsplit_once("[[route]]").expect("a second route");
        let (before, after) = copied.split_once("path = \"").expect("a path");
        let (_, after) = after.split_once('"').expect("its end");
        let after = after.replace("\"app\"", quoted(&advice, "upstream = "));
        let path = quoted(&advice, "path = ");
        apply(&world, format!("{}\n[plugin.{before}path = {path}{after}", usual(&world.upstream)));
        assert_repaired(&world, write).await;
    }
}
