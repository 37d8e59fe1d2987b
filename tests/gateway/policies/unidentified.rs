//! Credentials in which the authenticator finds no user, with the policies that `oncegate init` writes.

use std::fs;
use std::time::{Duration, SystemTime};

use oncegate_test_support::issuer::{Issuer, Provider, seconds_from_now};
use oncegate_test_support::operator::command;
use oncegate_test_support::upstream::End;
use oncegate_test_support::wait::{Gate, until};
use oncegate_test_support::{Gateway, Policy, Reply, Request, Route, StoreKind, Upstream, World};
use serde_json::json;
use tempfile::TempDir;

use super::init::{oncegate_in, serve, start};
use crate::common::utc;

fn order() -> Request {
    Request::post("/orders").key("a").json("{}")
}

fn by(credential: &str) -> Request {
    order().header("Authorization", credential)
}

fn jwt_options(provider: &Provider, further: &str) -> String {
    format!("--api json --caller jwt{further} --issuer {} --audience payments", provider.url())
}

fn ana() -> Reply {
    Reply::status(200).json(r#"{"id": "ana"}"#)
}

fn revoked() -> Reply {
    Reply::status(401).json(r#"{"code": "token_not_valid"}"#)
}

/// An API that accepts every credential, and an endpoint that says whose it is.
struct WithUserinfo {
    me: Upstream,
    api: Upstream,
    gateway: Gateway,
    directory: TempDir,
}

impl WithUserinfo {
    async fn start(options: &str) -> Self {
        let (me, api) = (Upstream::start().await, Upstream::start().await);
        let (gateway, directory) =
            serve(&api.url(), &format!("{options} --userinfo {}/me", me.url())).await;
        Self { me, api, gateway, directory }
    }

    async fn send(&self, of_me: Reply, request: Request) -> oncegate_test_support::Response {
        self.me.next(of_me);
        self.gateway.send(request).await
    }
}

const BY_TOKEN: &str = "--api json --caller authorization";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn api_keys_guests_and_foreign_tokens_are_their_own_callers() {
    let (provider, api) = (Provider::start().await, Upstream::start().await);
    let options = jwt_options(&provider, ",header:X-Api-Key,cookie:cart");
    let (gateway, _directory) = serve(&api.url(), &options).await;
    let callers = [
        by(&provider.bearer("ana", json!({}))),
        // Its unverified claim names the same user.
        by(&format!("Bearer {}", Issuer::new("b").token("ana"))),
        by("Bearer partner-7"),
        by("Bearer partner-7").header("X-Api-Key", "1"),
        by("Bearer partner-7").header("X-Api-Key", "2"),
        order().header("X-Api-Key", "1"),
        order().header("Cookie", "cart=1"),
        order().header("Cookie", "cart=2"),
    ];
    for request in &callers {
        let first = gateway.send(request.clone()).await;
        gateway.send(request.clone()).await.is_replay_of(first.is_fresh(201));
    }
    assert_eq!(api.runs(), callers.len());

    api.next(revoked());
    let refused = gateway.send(by("Bearer wrong")).await;
    assert!(refused.status == 401 && refused.text().contains("token_not_valid"));
    let found = command(
        &gateway,
        &["keys", "get"],
        &["--operation", "write", "--key", "a", "--scope", "Bearer partner-7"],
    );
    assert_eq!(found.code, Some(0), "{found:?}");
    assert!(!gateway.log().contains("partner-7"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_is_the_users_under_any_scheme_and_a_machine_keeps_its_keys() {
    let (provider, api) = (Provider::start().await, Upstream::start().await);
    let (gateway, _directory) = serve(&api.url(), &jwt_options(&provider, "")).await;
    let first = gateway.send(by(&provider.bearer("ana", json!({})))).await;
    for scheme in ["", "DPoP ", "JWT "] {
        let token = provider.bearer("ana", json!({})).replace("Bearer ", scheme);
        gateway.send(by(&token)).await.is_replay_of(&first);
    }
    for claims in [
        json!({ "sub": null, "client_id": "ana" }),
        json!({ "sub": null, "client_id": "app", "user_name": "ben" }),
        json!({ "sub": null, "client_id": "app", "user_name": "eve" }),
    ] {
        let first = gateway.send(by(&provider.bearer("", claims.clone()))).await;
        gateway.send(by(&provider.bearer("", claims))).await.is_replay_of(first.is_fresh(201));
    }
    assert_eq!(api.runs(), 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_of_the_issuer_never_becomes_its_own_caller() {
    let (provider, api) = (Provider::start().await, Upstream::start().await);
    let (gateway, directory) = serve(&api.url(), &jwt_options(&provider, "")).await;
    let issuer = json!({ "iss": provider.url() });
    let token = provider.bearer("ana", json!({}));
    let first = gateway.send(by(&token)).await;
    let es512 = provider.signer.sign(&json!({ "alg": "ES512" }), "ana", issuer.clone());
    for (bad, detail) in [
        (provider.bearer("ana", json!({ "exp": seconds_from_now(-60) })), "expired"),
        (provider.bearer("ana", json!({ "aud": "other" })), "another audience"),
        (Issuer::new("withdrawn").token_with("ana", issuer), "not known"),
        (es512, "cannot verify, such as ES512"),
    ] {
        let refused = gateway.send(by(&bad)).await;
        assert!(refused.status == 401 && refused.text().contains(detail), "{detail}");
    }

    // A new gateway has no signing keys, and the provider is away.
    gateway.terminate().await;
    provider.keys.next(Reply::status(503));
    let gateway = start(directory.path()).await;
    gateway.send(by(&token)).await.is_problem(503, "auth-unavailable", "same-key");
    gateway.send(by("Bearer partner-7")).await.is_fresh(201);
    gateway.terminate().await;
    start(directory.path()).await.send(by(&token)).await.is_replay_of(&first);
    assert_eq!(api.runs(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_credential_that_is_revoked_between_two_attempts_neither_runs_nor_is_replayed() {
    let world = WithUserinfo::start(BY_TOKEN).await;
    let first = world.send(ana(), by("Bearer old")).await;
    for request in [by("Bearer old"), by("Bearer old").body("[]")] {
        let refused = world.send(revoked(), request).await;
        assert!(refused.status == 401 && refused.text().contains("token_not_valid"));
    }
    let nobody = world.send(Reply::status(200).json("null"), by("Bearer old")).await;
    nobody.is_problem(401, "not-authenticated", "same-key");
    world.send(ana(), by("Bearer new")).await.is_replay_of(first.is_fresh(201));
    assert_eq!(world.api.runs(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_that_ran_under_its_credential_is_replayed_when_the_user_is_found() {
    let world = WithUserinfo::start(BY_TOKEN).await;
    let first = world.send(revoked(), by("Bearer t")).await;
    for of_me in [ana(), revoked(), ana()] {
        world.send(of_me, by("Bearer t")).await.is_replay_of(first.is_fresh(201));
    }
    assert_eq!(world.api.runs(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_identified_and_an_unidentified_attempt_do_not_run_at_the_same_time() {
    let world = WithUserinfo::start(BY_TOKEN).await;
    let ben = Reply::status(200).json(r#"{"id": "ben"}"#);
    for (runs, of_first, of_retry, expected) in
        [(1, ana(), revoked(), 401), (2, revoked(), ben, 201)]
    {
        let (gate, request) = (Gate::new(), by(&format!("Bearer {runs}")));
        world.api.next(Reply::status(201).held_by(&gate));
        world.me.next(of_first);
        let first = world.gateway.spawn_send(request.clone());
        world.api.until_runs(runs).await;
        world.me.next(of_retry);
        let retry = world.gateway.spawn_send(request);
        world.me.until_runs(runs * 2).await;
        gate.open();
        first.await.expect("a response").is_fresh(201);
        assert_eq!(retry.await.expect("a response").status, expected);
        assert_eq!(world.api.runs(), runs);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_runs_while_the_endpoint_cannot_say_whose_credential_it_is() {
    let world = WithUserinfo::start(BY_TOKEN).await;
    let busy = world.send(Reply::status(429).header("Retry-After", "900"), by("Bearer t")).await;
    assert_eq!((busy.status, busy.retry_after_s()), (429, 900));
    let redirect = |to| Reply::status(307).header("Location", to);
    let moved = world.send(redirect("/login?next=/me"), by("Bearer t")).await;
    assert_eq!((moved.status, moved.header("Location")), (307, Some("/login?next=/me")));
    for of_me in [Reply::status(502), Reply::status(404), redirect("/me/")] {
        world.send(of_me, by("Bearer t")).await.is_problem(503, "auth-unavailable", "same-key");
    }
    assert_eq!(world.api.runs(), 0);
    world.send(Reply::status(422), by("Bearer t")).await.is_fresh(201);
    let upload = Request::post("/files/a%2Fb").key("b").header("Authorization", "Bearer t");
    world.send(ana(), upload).await.is_fresh(201);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_users_response_is_withheld_during_the_overlap_with_a_scope_by_the_credential() {
    let (me, api) = (Upstream::start().await, Upstream::start().await);
    let (gateway, directory) = serve(&api.url(), BY_TOKEN).await;
    let file = directory.path().join("oncegate.toml");
    let old_policy = fs::read(&file).expect("the policy");
    let before = gateway.send(by("Bearer key")).await;
    gateway.terminate().await;
    let line =
        format!("init --force --upstream {} {BY_TOKEN} --userinfo {}/me", api.url(), me.url());
    assert_eq!(oncegate_in(directory.path(), &line).code, Some(0));

    let world = WithUserinfo { me, api, gateway: start(directory.path()).await, directory };
    world.send(revoked(), by("Bearer key")).await.is_replay_of(&before);
    let first = world.send(ana(), by("Bearer t")).await;
    assert_eq!(world.send(revoked(), by("Bearer t")).await.status, 401);

    world.gateway.terminate().await;
    fs::write(&file, old_policy).expect("written");
    start(world.directory.path())
        .await
        .send(by("Bearer t"))
        .await
        .is_replay_of(first.is_fresh(201));
    assert_eq!(world.api.runs(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_without_a_key_causes_no_call_to_the_endpoint() {
    let world = WithUserinfo::start("--api json,graphql --caller authorization").await;
    let with_token = |request: Request| request.header("Authorization", "Bearer t");
    let query = r#"{"query": "{ prices }"}"#;
    for request in [
        Request::post("/orders").json("{}"),
        Request::post("/upload").body(vec![b'a'; 200_000]).chunked(50_000),
        Request::post("/graphql").json(query),
    ] {
        let sent = request.content().to_vec();
        assert_eq!(world.gateway.send(with_token(request)).await.status, 201);
        assert_eq!(world.api.executions().last().expect("a request").body[..], sent[..]);
    }
    assert_eq!(world.me.runs(), 0);

    let pay = || with_token(Request::post("/graphql").json(r#"{"query": "mutation Pay { pay }"}"#));
    world.api.next(Reply::status(200).json(r#"{"data": {"pay": 1}}"#));
    let first = world.send(ana(), pay()).await;
    world.send(ana(), pay()).await.is_replay_of(&first);
    assert_eq!(world.send(revoked(), pay()).await.status, 401);
    assert_eq!(world.api.runs(), 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_policy_without_the_fallback_refuses_as_before_and_can_gain_it_by_a_reload() {
    let (provider, api) = (Provider::start().await, Upstream::start().await);
    let (gateway, directory) = serve(&api.url(), &jwt_options(&provider, "")).await;
    let file = directory.path().join("oncegate.toml");
    let written = fs::read_to_string(&file).expect("the policy");
    let reload = |to: &str| {
        let text = written.replace("scope_fallback = [\"Authorization\"]", to);
        oncegate_test_support::gateway::replace_file(&file, text.as_bytes());
        assert_eq!(command(&gateway, &["reload"], &["--by", "ana"]).code, Some(0));
    };
    let token = provider.bearer("ana", json!({}));
    let first = gateway.send(by(&token)).await;
    // Removing the setting needs an overlap, and adding it does not.
    for setting in ["overlap = \"none\"", "scope_fallback = \"X-Api-Key\""] {
        reload(setting);
        gateway.send(by("Bearer partner-7")).await.is_problem(401, "not-authenticated", "same-key");
        gateway.send(by(&token)).await.is_replay_of(&first);
    }
    gateway.send(order().header("X-Api-Key", "1")).await.is_fresh(201);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn signing_keys_are_found_by_rfc_8414_behind_a_firewall_that_wants_a_user_agent() {
    let (provider, api) = (Provider::start().await, Upstream::start().await);
    let issuer = format!("{}/tenant", provider.url());
    let metadata = json!({ "issuer": issuer, "jwks_uri": provider.keys.url() }).to_string();
    provider.discovery.always(move |request| match request.target.as_str() {
        _ if !request.headers.has("User-Agent") => Reply::status(403),
        "/.well-known/oauth-authorization-server/tenant" => Reply::status(200).json(&metadata),
        _ => Reply::status(404),
    });
    let token = provider.signer.token_with("ana", json!({ "iss": issuer }));
    let options =
        |issuer: &str| format!("--api json --caller jwt --issuer {issuer} --audience payments");
    let (gateway, _directory) = serve(&api.url(), &options(&issuer)).await;
    gateway.send(by(&token)).await.is_fresh(201);

    let (gateway, _directory) = serve(&api.url(), &options(&provider.url())).await;
    gateway.send(by(&token)).await.is_problem(503, "auth-unavailable", "same-key");
    gateway.until_logged("Set `keys.path`").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_users_unknown_outcome_holds_both_records_until_it_is_resolved() {
    let world = WithUserinfo::start(BY_TOKEN).await;
    world.api.next(Reply::nothing(End::Close));
    world.send(ana(), by("Bearer t")).await.is_ambiguous_failure();
    world.send(ana(), by("Bearer t")).await.is_unknown();
    assert_eq!(world.send(revoked(), by("Bearer t")).await.status, 401);
    let listed = until("both records", async || {
        Some(world.gateway.unknown_keys().await).filter(|keys| keys.len() == 2)
    });
    for key in listed.await {
        let identity = key["identity"].as_str().expect("an identity");
        let resolution = r#"{"outcome": "never-happened", "by": "ana"}"#;
        assert_eq!(world.gateway.resolve(identity, resolution).await.status, 200);
    }
    world.send(ana(), by("Bearer t")).await.is_fresh(201);
    assert_eq!(world.api.runs(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_that_the_authenticator_of_an_overlap_refuses_is_not_its_own_caller() {
    let (old, new) = (Issuer::new("old"), Issuer::new("new"));
    let keys = [old.key_set_file(), new.key_set_file()];
    let policy = |upstream: &Upstream, route: Route| {
        let route = route.set("scope_fallback", "'Authorization'");
        ["old", "new"].iter().zip(&keys).fold(Policy::with(upstream).route(route), |policy, (name, keys)| {
            policy.section(&format!(
                "[auth.{name}.jwt]\nkeys = {:?}\nissuer = '{name}'\naudience = 'payments'\nalgorithms = ['ES256']\n",
                keys.path()
            ))
        })
    };
    let route = |auth: &str| {
        Route::guarded("order", "/orders").set("scope", &format!("{{ auth = '{auth}' }}"))
    };
    let world = World::start(StoreKind::Embedded, |upstream| policy(upstream, route("old"))).await;
    let token = |lasts_s| {
        by(&old.token_with("ana", json!({ "iss": "old", "exp": seconds_from_now(lasts_s) })))
    };
    let first = world.send(token(600)).await;

    let until = utc(SystemTime::now() + Duration::from_secs(30 * 86_400));
    let overlap = format!(
        "{{ until = {until:?}, scope = {{ auth = 'old' }}, scope_fallback = 'Authorization' }}"
    );
    world.gateway.reload(policy(&world.upstream, route("new").set("overlap", &overlap))).await;
    world.send(token(-60)).await.is_problem(401, "not-authenticated", "same-key");
    world.send(token(900)).await.is_replay_of(first.is_fresh(201));
    world.send(by("Bearer partner-7")).await.is_fresh(201);
    assert_eq!(world.upstream.runs(), 2);
}
