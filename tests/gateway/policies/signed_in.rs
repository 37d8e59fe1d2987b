//! What `oncegate init` writes for signed-in users. `make clients` tries it with a real provider.

use std::path::Path;

use oncegate_test_support::issuer::{Issuer, Provider, seconds_from_now};
use oncegate_test_support::{Policy, Reply, Request, Route, StoreKind, Upstream, World};
use serde_json::json;

use super::init::{oncegate_in, serve, start};

/// The options of `init` for this recipe and provider.
fn options(provider: &Provider, api: &str) -> String {
    format!("--api {api} --caller jwt --issuer {} --audience payments", provider.url())
}

fn bearer(provider: &Provider, user: &str, lasts_s: i64) -> String {
    provider.bearer(user, json!({ "exp": seconds_from_now(lasts_s) }))
}

fn order(credential: &str) -> Request {
    Request::post("/orders").key("a").header("Authorization", credential).json("{}")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_belongs_to_the_user_and_a_bad_token_passes_only_without_one() {
    let (provider, api) = (Provider::start().await, Upstream::start().await);
    let (gateway, _directory) = serve(&api.url(), &options(&provider, "json")).await;
    let first = gateway.send(order(&bearer(&provider, "ana", 600))).await;
    gateway.send(order(&bearer(&provider, "ana", 900))).await.is_replay_of(&first);
    gateway.send(order(&bearer(&provider, "ben", 600))).await.is_fresh(201);
    assert_eq!(provider.discovery.the_run().target, "/.well-known/openid-configuration");

    let forged = Issuer::new("a").token_with("ana", json!({ "iss": provider.discovery.url() }));
    for bad in [bearer(&provider, "ana", -60), format!("Bearer {forged}")] {
        gateway.send(order(&bad)).await.is_problem(401, "not-authenticated", "same-key");
        let refresh = Request::post("/refresh").header("Authorization", bad).json("{}");
        assert_eq!(gateway.send(refresh).await.outcome(), Some("unprotected"));
    }
    assert_eq!(gateway.send(Request::post("/login")).await.outcome(), Some("unprotected"));
    let of_guest = || gateway.send(Request::post("/orders").key("a").json("{}"));
    of_guest().await.is_fresh(201);
    of_guest().await.has_code(409, "answer-withheld");
    assert_eq!(api.runs(), 6);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_in_the_body_is_refused_with_a_bad_token() {
    let (provider, api) = (Provider::start().await, Upstream::start().await);
    let (gateway, _directory) = serve(&api.url(), &options(&provider, "graphql")).await;
    let call = |query: &str| Request::post("/graphql").json(&json!({ "query": query }).to_string());
    let expired = |query: &str| call(query).header("Authorization", bearer(&provider, "ana", -60));
    assert_eq!(gateway.send(expired("mutation Pay { pay }")).await.status, 401);
    let long = format!("{}mutation Pay {{ pay }}", " ".repeat(70_000));
    assert_eq!(gateway.send(expired(&long)).await.status, 401);
    assert_eq!(gateway.send(expired("{ prices }")).await.status, 201);
    assert_eq!(&api.the_run().body[..], br#"{"query":"{ prices }"}"#);
    assert_eq!(gateway.send(call("mutation In { signIn }")).await.status, 201);
}

#[tokio::test]
async fn a_bad_credential_passes_only_by_missing_scope_and_never_with_a_key_made_from_the_caller() {
    let keys = Issuer::new("a").key_set_file();
    let route = |name: &str| {
        Route::guarded(name, &format!("/{name}"))
            .set("key", "[\"own\"]")
            .set("scope", "{ auth = \"users\" }")
            .set("missing_key", "\"forward\"")
    };
    let world = World::start(StoreKind::Embedded, |upstream| {
        Policy::with(upstream)
            .plugin("own", "builtin:composite", r#"{ key = ["principal", "header:X-Order"] }"#)
            .section(&format!(
                "[auth.users]\njwt = {{ keys = {:?}, issuer = \"i\", audience = \"a\", algorithms = [\"ES256\"] }}\n",
                keys.path()
            ))
            .route(route("closed"))
            .route(route("open").set("missing_scope", "\"forward\""))
    })
    .await;
    let bad = |path: &str| Request::post(path).header("Authorization", "Bearer bad");
    for request in [Request::post("/closed"), bad("/closed"), bad("/open").header("X-Order", "7")] {
        world.send(request).await.is_problem(401, "not-authenticated", "same-key");
    }
    assert_eq!(world.send(bad("/open")).await.status, 201);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn discovery_does_not_lead_to_plain_http_on_another_host() {
    let (provider, api) = (Provider::start().await, Upstream::start().await);
    provider.announce(&provider.keys.url().replace("127.0.0.1", "localhost"));
    let (gateway, _directory) = serve(&api.url(), &options(&provider, "json")).await;
    let response = gateway.send(order(&bearer(&provider, "ana", 600))).await;
    response.is_problem(503, "auth-unavailable", "same-key");
    gateway.until_logged("not a host name with https://").await;
    assert_eq!((provider.keys.runs(), api.runs()), (0, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_survive_the_change_from_authorization_to_jwt() {
    let (provider, api) = (Provider::start().await, Upstream::start().await);
    let (gateway, directory) = serve(&api.url(), "--api json --caller authorization").await;
    let token = bearer(&provider, "ana", 600);
    let before = gateway.send(order(&token)).await;
    gateway.terminate().await;

    let line = format!("init --force --upstream {} {}", api.url(), options(&provider, "json"));
    let replaced = oncegate_in(directory.path(), &line);
    assert!(replaced.out.contains("`overlap`") && replaced.err.is_empty(), "{replaced:?}");
    let gateway = start(directory.path()).await;
    gateway.send(order(&token)).await.is_replay_of(&before);
    let after = gateway.send(order(&bearer(&provider, "ben", 600))).await;
    gateway.send(order(&bearer(&provider, "ben", 900))).await.is_replay_of(&after);
    assert_eq!(api.runs(), 2);
    assert_eq!(gateway.send(Request::post("/login").key("a")).await.status, 201);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_can_name_further_claims_and_is_told_when_a_new_file_drops_one() {
    let (provider, api) = (Provider::start().await, Upstream::start().await);
    let further = "--tenant https://shop.example/team --tenant /o/id";
    let (gateway, directory) =
        serve(&api.url(), &format!("{} {further}", options(&provider, "json"))).await;
    for claims in [
        json!({}),
        json!({ "org_id": "a" }),
        json!({ "o": { "id": "a" } }),
        json!({ "https://shop.example/team": "a" }),
        json!({ "https://shop.example/team": "b" }),
    ] {
        let first = gateway.send(order(&provider.bearer("ana", claims.clone()))).await;
        gateway
            .send(order(&provider.bearer("ana", claims)))
            .await
            .is_replay_of(first.is_fresh(201));
    }
    let line = format!("init --force --upstream {} {}", api.url(), options(&provider, "json"));
    let replaced = oncegate_in(directory.path(), &line);
    assert!((replaced.out + &replaced.err).contains("name them with --tenant"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_field_of_userinfo_can_name_the_tenant() {
    let (me, api) = (Upstream::start().await, Upstream::start().await);
    let options = format!(
        "--api json --caller authorization --userinfo {}/me --tenant /session/org",
        me.url()
    );
    let (gateway, _directory) = serve(&api.url(), &options).await;
    for (organization, expected) in
        [("1", "fresh"), ("2", "fresh"), ("null", "fresh"), ("1", "replayed"), ("null", "replayed")]
    {
        me.next(
            Reply::status(200)
                .json(&format!(r#"{{"id": 7, "session": {{"org": {organization}}}}}"#)),
        );
        assert_eq!(
            gateway.send(order("Bearer t")).await.outcome(),
            Some(expected),
            "{organization}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_usual_claims_name_the_tenant_at_the_userinfo_endpoint_of_a_provider() {
    let (provider, api) = (Upstream::start().await, Upstream::start().await);
    let options =
        format!("--api json --caller authorization --userinfo {}/userinfo", provider.url());
    let (gateway, _directory) = serve(&api.url(), &options).await;

    for (organization, expected) in [("a", "fresh"), ("b", "fresh"), ("a", "replayed")] {
        let claims = json!({ "sub": "ana", "org_id": organization });
        provider.next(Reply::status(200).json(&claims.to_string()));
        let response = gateway.send(order(&format!("Bearer for-{organization}"))).await;
        assert_eq!(response.outcome(), Some(expected), "{organization}");
    }
}

/// The write itself may have changed the organization that the application reports.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_tenant_is_guessed_at_an_endpoint_of_the_application() {
    let api = Upstream::start().await;
    let options = "--api json --caller authorization --userinfo /api/userInfo";
    let (gateway, _directory) = serve(&api.url(), options).await;

    for (organization, expected) in [("a", "fresh"), ("b", "replayed")] {
        let claims = json!({ "id": "ana", "org_id": organization });
        api.next(Reply::status(200).json(&claims.to_string()));
        let response = gateway.send(order(&format!("Bearer for-{organization}"))).await;
        assert_eq!(response.outcome(), Some(expected), "{organization}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_text_or_a_whole_number_in_the_json_names_a_user() {
    let (me, api) = (Upstream::start().await, Upstream::start().await);
    let options =
        format!("--api json --caller authorization --userinfo {}/me --user-id /user/id", me.url());
    // Without the fallback, the gateway refuses whatever names no user.
    let directory = tempfile::tempdir().expect("a directory");
    let policy =
        oncegate_in(directory.path(), &format!("init -o - --upstream {} {options}", api.url()));
    let policy = policy.out.replace("scope_fallback", "# scope_fallback");
    std::fs::write(directory.path().join("oncegate.toml"), policy).expect("written");
    let gateway = start(directory.path()).await;
    for (status, body, expected) in [
        (200, r#"{"user": {"id": 7}}"#, 201),
        (200, r#"{"user": {"id": "7"}}"#, 201),
        (200, r#"{"user": {"id": ""}}"#, 401),
        (200, r#"{"user": null}"#, 401),
        (200, "{}", 401),
        (302, r#"{"user": {"id": 7}}"#, 401),
        (401, r#"{"user": {"id": 7}}"#, 401),
        (200, r#"{"user": {"id": true}}"#, 503),
        (200, r#"{"user": {"id": 123456789012345678901234567890}}"#, 503),
        (200, r#"{"id": "private"}"#, 503),
        (200, "<html>private", 503),
        (301, "", 503),
    ] {
        me.next(Reply::status(status).json(body));
        assert_eq!(gateway.send(order("Bearer t")).await.status, expected, "{status} {body}");
    }
    assert_eq!(api.runs(), 1);
    gateway.until_logged("responded with 301").await;
    assert!(gateway.log().contains("at /user/id") && !gateway.log().contains("private"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_provider_gets_the_token_but_not_the_clients_host_address_or_cookies() {
    let (provider, api) = (Upstream::start().await, Upstream::start().await);
    provider.always(|_| Reply::status(200).json(r#"{"sub": "ana"}"#));
    let options =
        format!("--api json --caller authorization --userinfo {}/userinfo", provider.url());
    let (gateway, _directory) = serve(&api.url(), &options).await;
    gateway.send(order("Bearer t").header("Cookie", "id=1")).await.is_fresh(201);
    let asked = provider.the_run();
    assert_eq!(asked.headers.one("Authorization"), Some("Bearer t"));
    assert_eq!(asked.headers.one("Host"), provider.url().strip_prefix("http://"));
    for name in ["Cookie", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Uri"] {
        assert_eq!(asked.headers.one(name), None, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_visitor_with_cookies_can_sign_in_also_where_keys_are_derived() {
    let api = Upstream::start().await;
    api.always(|request| Reply::status(if request.target == "/me" { 401 } else { 200 }).json("{}"));
    let options = "--api forms,graphql,json --caller cookie:id --userinfo /me";
    let (gateway, _directory) = serve(&api.url(), options).await;
    for sign_in in [
        Request::post("/api/login").key("a").json("{}"),
        Request::post("/api/login").json("{}"),
        Request::post("/login")
            .header("Content-Type", "application/x-www-form-urlencoded")
            .body("a=1"),
        Request::post("/graphql").json(r#"{"query": "mutation In { signIn }"}"#),
    ] {
        assert_eq!(gateway.send(sign_in.header("Cookie", "id=visitor")).await.status, 200);
    }
    let calls = api.executions();
    assert_eq!((calls.len(), calls[0].target.as_str()), (5, "/me"));
    assert_eq!(calls[0].headers.one("Host"), calls[1].headers.one("Host"));
}

/// `init` contacts nobody, and no gateway is started.
#[test]
fn init_fits_the_policy_to_the_responses_or_says_what_is_wrong() {
    let jwt = |issuer: &str| format!("json --caller jwt --audience a --issuer {issuer}");
    let beside =
        |options: &str| format!("{options} --audience a --issuer http://keycloak/realms/r");
    for (options, code, text) in [
        (jwt("https://cognito-idp.example/pool"), 0, "audience_claim = \"client_id\""),
        (jwt("https://issuer-cognito-idp.example/pool"), 0, "audience_claim = \"client_id\""),
        (jwt("https://login.microsoftonline.com/common/v2.0"), 2, "one tenant"),
        (jwt("https://id.example/.well-known/jwks.json"), 2, "without `/.well-known"),
        (jwt("http://id.example"), 2, "must begin with https://"),
        (jwt("my-app"), 2, "--userinfo /me"),
        (beside("forms,json --caller jwt,cookie:id"), 0, "cookie = \"id\""),
        (beside("grpc --caller jwt --key-header once"), 0, "allow_addresses"),
        (beside("forms,json --caller jwt"), 2, "add their cookie"),
        (beside("json --caller jwt,cookie:id"), 0, r#"["Authorization", "cookie:id"]"#),
        ("json --caller authorization,header:X-Key".to_owned(), 2, "at most one header"),
        (beside("webhooks --caller jwt"), 2, "callers send tokens"),
        (beside("json --caller authorization"), 2, "need `--caller jwt`"),
        ("json --caller jwt".to_owned(), 2, "--audience: is required"),
        ("json --caller anyone --userinfo /me".to_owned(), 2, "needs the credential"),
        ("graphql --caller cookie:id --userinfo /me".to_owned(), 2, "has no effect"),
        ("json --caller cookie:id --userinfo /me --user-id a.b".to_owned(), 2, "JSON pointer"),
        ("json --caller authorization --tenant org_id".to_owned(), 2, "--tenant: needs"),
        (beside("json --caller jwt --tenant /a~b"), 2, "--tenant: must be a JSON pointer"),
        ("webhooks --key-header X-Once".to_owned(), 2, "reads Idempotency-Key"),
        ("json --caller anyone --key-header X-Api-Key".to_owned(), 2, "belongs in --caller"),
    ] {
        let said = oncegate_in(
            Path::new("."),
            &format!("init -o - --upstream 127.0.0.1:9 --api {options}"),
        );
        let output = if code == 0 { &said.out } else { &said.err };
        assert!(said.code == Some(code) && output.contains(text), "{options}: {said:?}");
    }
}

#[test]
fn init_says_when_authorization_is_the_wrong_caller() {
    for (caller, is_told) in [("authorization", true), ("authorization --userinfo /me", false)] {
        let directory = tempfile::tempdir().expect("a directory");
        let line = format!("init --upstream 127.0.0.1:9 --api json --caller {caller}");
        let said = oncegate_in(directory.path(), &line);
        assert_eq!((said.code, said.out.contains("tokens are refreshed")), (Some(0), is_told));
    }
}
