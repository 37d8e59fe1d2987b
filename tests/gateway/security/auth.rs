//! Authentication by token, API key, client certificate or the operator's own service.

use std::fs;

use oncegate_test_support::issuer::{ISSUER, Issuer, seconds_from_now};
use oncegate_test_support::policy::PAYMENTS;
use oncegate_test_support::tls::{Authority, Client};
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{
    Connection, Gateway, Policy, Reply, Request, Route, Store, StoreKind, Upstream, World, wait,
};
use serde_json::{Value, json};

use crate::common::authenticated_by;

/// `printf %s key-of-acme | sha256sum`
const ACME: &str = "689febd264f8b977e29c0fdb75f839eb248ba07d1561b14f2b95f42756943245";

/// JWT authentication that fetches its key set from the upstream `issuer`.
fn jwt() -> String {
    let keys = "{ upstream = \"issuer\", path = \"/keys\" }";
    format!(
        "jwt = {{ keys = {keys}, issuer = {ISSUER:?}, audience = \"payments\", algorithms = [\"ES256\"] }}"
    )
}

fn with_token(token: &str) -> Request {
    payment(KEY).header("Authorization", format!("Bearer {token}"))
}

#[tokio::test]
async fn a_token_is_refused_if_any_check_fails() {
    let (issuer, stranger) = (Issuer::new("a"), Issuer::new("a"));
    let keys = issuer.key_set_file();
    let policy = |upstream: &Upstream| Policy::payments_of_bearers(upstream, &keys);
    let world = World::start(StoreKind::Embedded, policy).await;
    let with = |changes: Value| issuer.token_with("alice", changes);
    let good = issuer.token("alice");
    let (message, signature) = good.rsplit_once('.').expect("three parts");
    let unsigned = issuer.sign(&json!({ "alg": "none" }), "alice", json!({}));
    let by_secret = issuer.sign(&json!({ "alg": "HS256", "kid": "a" }), "alice", json!({}));
    for (token, what) in [
        (stranger.token("alice"), "another key under the same id"),
        (Issuer::new("b").token("alice"), "a key nobody knows"),
        (with(json!({ "exp": seconds_from_now(-60) })), "expired"),
        (with(json!({ "exp": null })), "without an end"),
        (with(json!({ "nbf": seconds_from_now(90) })), "not valid yet"),
        (with(json!({ "iss": "https://evil.example/" })), "another issuer"),
        (with(json!({ "iss": null })), "no issuer"),
        (with(json!({ "aud": "orders" })), "another audience"),
        (with(json!({ "aud": null })), "no audience"),
        (with(json!({ "sub": null })), "nobody"),
        (with(json!({ "sub": "" })), "an empty name"),
        (with(json!({ "sub": ["alice", "bob"] })), "two names"),
        (unsigned, "no algorithm"),
        (by_secret, "a shared secret"),
        (format!("{message}."), "no signature"),
        (format!("{message}.{}", signature.replace(&signature[..4], "AAAA")), "a broken one"),
        ("hunter2".to_owned(), "no token"),
        (String::new(), "nothing"),
    ] {
        let response = world.send(with_token(&token)).await;
        response.is_problem(401, "not-authenticated", "same-key");
        let challenge = response.header("WWW-Authenticate").unwrap_or_default();
        assert!(challenge.starts_with("Bearer"), "{what}: {challenge:?}");
    }
    let twice = with_token(&good).header("Authorization", format!("Bearer {good}"));
    world.send(twice).await.is_problem(401, "not-authenticated", "same-key");
    assert_eq!(world.upstream.runs(), 0);
    world.send(with_token(&good)).await.is_fresh(201);
    let log = world.gateway.log();
    assert!(!log.contains(message), "a token in the log");
}

#[tokio::test]
async fn a_valid_token_is_accepted_however_the_key_set_is_written() {
    let (issuer, former, stranger) = (Issuer::new("a"), Issuer::new("a"), Issuer::new("a"));
    let key = issuer.public();
    let with = |changes: Value| {
        let mut members = key.as_object().cloned().expect("an object");
        members.extend(changes.as_object().cloned().expect("an object"));
        Value::Object(members)
    };
    let padded = format!("{}=", key["x"].as_str().expect("a coordinate"));
    let unnamed = |issuer: &Issuer| issuer.sign(&json!({ "alg": "ES256" }), "alice", json!({}));
    let store = Store::start(StoreKind::Embedded);
    let (upstream, keys) = (Upstream::start().await, Upstream::start().await);
    let sets = [
        ("listed-often", json!([vec![former.public(); 20], vec![key.clone(); 2]].concat())),
        ("padded", json!([with(json!({ "x": padded }))])),
        ("empty-members", json!([with(json!({ "alg": "", "use": null, "x5c": "" }))])),
        ("beside-unreadable", json!([{ "kty": "RSA", "kid": 7 }, null, key])),
    ];
    let mut policy = Policy::with(&upstream)
        .section(&format!("[upstream.issuer]\nendpoints = [{:?}]\n", keys.url()));
    for (name, _) in &sets {
        let route = Route::guarded(name, &format!("/{name}"));
        policy = policy
            .section(&format!("[auth.{name}]\n{}\n", jwt()))
            .route(route.set("scope", &format!("{{ auth = {name:?} }}")));
    }
    let gateway = Gateway::start(&store, policy).await;
    for (name, set) in &sets {
        keys.next(Reply::status(200).json(&format!("\u{feff}{}", json!({ "keys": set }))));
        for (token, status) in [
            (issuer.token("alice"), 201),
            (unnamed(&issuer), 201),
            (stranger.token("alice"), 401),
            (unnamed(&stranger), 401),
            (issuer.token_with("alice", json!({ "exp": seconds_from_now(-60) })), 401),
        ] {
            let request = Request::post(&format!("/{name}")).key(KEY);
            let response = gateway.send(request.header("Authorization", format!("Bearer {token}")));
            assert_eq!(response.await.status, status, "{name}");
        }
    }
}

#[tokio::test]
async fn the_key_set_is_fetched_once_and_survives_an_outage_and_a_reload() {
    let (first, second) = (Issuer::new("1"), Issuer::new("2"));
    let mut keys = Upstream::start().await;
    let both = Issuer::key_set(&[&first, &second]);
    keys.always(move |_| Reply::status(200).json(&both));
    let section = format!("[upstream.issuer]\nendpoints = [{:?}]\n", keys.url());
    let policy = |upstream: &Upstream| authenticated_by(upstream, &jwt()).section(&section);
    let world = World::start(StoreKind::Embedded, policy).await;
    let response = world.send(with_token(&first.token("alice"))).await;
    response.is_fresh(201);
    world.send(with_token(&second.token("alice"))).await.is_replay_of(&response);
    assert_eq!(keys.the_run().target, "/keys");
    keys.refuse().await;
    world.gateway.reload(policy(&world.upstream)).await;
    world.send(with_token(&first.token("alice"))).await.is_replay_of(&response);
    world.send(with_token(&second.token("bob"))).await.is_fresh(201);
}

#[tokio::test]
async fn an_unreachable_key_set_gives_503() {
    let keys = Upstream::shut();
    let section = format!("[upstream.issuer]\nendpoints = [{:?}]\n", keys.url());
    let policy = |upstream: &Upstream| authenticated_by(upstream, &jwt()).section(&section);
    let world = World::start(StoreKind::Embedded, policy).await;
    let response = world.send(with_token(&Issuer::new("1").token("alice"))).await;
    response.is_problem(503, "auth-unavailable", "same-key");
    assert!(response.retry_after_s() >= 1);
    assert_eq!(world.upstream.runs(), 0);
}

/// The service gets the credentials, the method and the path, but not the key.
#[tokio::test]
async fn forward_authentication_takes_the_principal_from_the_service() {
    let service = Upstream::start().await;
    service.always(|request| match request.headers.one("Cookie") {
        Some("session=1" | "session=2") => Reply::status(204).header("X-Account", "acme"),
        Some("session=3") => Reply::status(204).header("X-Account", "other"),
        Some("session=blocked") => Reply::status(403),
        Some("session=odd") => Reply::status(204),
        Some("session=broken") => Reply::status(500),
        _ => Reply::status(401).header("WWW-Authenticate", "Basic realm=\"x\""),
    });
    let section = format!("[upstream.sessions]\nendpoints = [{:?}]\n", service.url());
    let forward =
        "forward = { upstream = \"sessions\", path = \"/verify\", principal = \"X-Account\" }";
    let world = World::start(StoreKind::Embedded, |upstream| {
        authenticated_by(upstream, forward).section(&section)
    })
    .await;
    let with = |session: &str| payment(KEY).header("Cookie", format!("session={session}"));
    let first = world.send(with("1")).await;
    first.is_fresh(201);
    world.send(with("2")).await.is_replay_of(&first);
    world.send(with("3")).await.is_fresh(201);
    let request = &service.executions()[0];
    assert_eq!((request.method.as_str(), request.target.as_str()), ("GET", "/verify"));
    assert_eq!(request.headers.one("X-Forwarded-Method"), Some("POST"));
    assert_eq!(request.headers.one("X-Forwarded-Uri"), Some(PAYMENTS));
    assert_eq!(request.key(), None, "the key is not its business");

    let unknown = world.send(payment(KEY)).await;
    unknown.is_problem(401, "not-authenticated", "same-key");
    assert_eq!(unknown.header("WWW-Authenticate"), Some("Basic realm=\"x\""));
    world.send(with("blocked")).await.is_problem(403, "forbidden", "never");
    world.send(with("odd")).await.is_problem(503, "auth-unavailable", "same-key");
    world.send(with("broken")).await.is_problem(503, "auth-unavailable", "same-key");
    assert_eq!(world.upstream.runs(), 2);
}

#[tokio::test]
async fn removing_an_api_key_from_the_file_also_ends_its_replays() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("keys.txt");
    fs::write(&file, format!("{ACME} acme\n")).expect("written");
    let keys = format!("api_key = {{ header = \"X-Api-Key\", file = {file:?} }}");
    let world =
        World::start(StoreKind::Embedded, |upstream| authenticated_by(upstream, &keys)).await;
    let acme = || payment(KEY).header("X-Api-Key", "key-of-acme");
    let first = world.send(acme()).await;
    first.is_fresh(201);
    world.send(acme()).await.is_replay_of(&first);
    let other = payment(KEY).header("X-Api-Key", "guessed");
    world.send(other).await.is_problem(401, "not-authenticated", "same-key");
    fs::write(&file, "# nobody\n").expect("written");
    wait::until("the revocation to count", async || {
        (world.send(acme()).await.status == 401).then_some(())
    })
    .await;
    assert_eq!(world.upstream.runs(), 1);
}

/// With `scope_fallback`, a key that is not in the file is its own caller, and the API may still accept it.
#[tokio::test]
async fn a_retry_with_a_removed_api_key_does_not_run_as_a_caller_of_the_fallback() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("keys.txt");
    fs::write(&file, format!("{ACME} acme\n")).expect("written");
    let keys =
        format!("[auth.partners]\napi_key = {{ header = \"X-Api-Key\", file = {file:?} }}\n");
    let route = Route::guarded("pay", PAYMENTS)
        .set("scope", "{ auth = \"partners\" }")
        .set("scope_fallback", "[\"X-Api-Key\"]");
    let policy = |upstream: &Upstream| Policy::with(upstream).section(&keys).route(route);
    let world = World::start(StoreKind::Embedded, policy).await;
    let acme = || payment(KEY).header("X-Api-Key", "key-of-acme");
    world.send(acme()).await.is_fresh(201);

    fs::write(&file, "# nobody\n").expect("written");
    let after_removal = wait::until("the revocation to count", async || {
        Some(world.send(acme()).await).filter(|response| response.outcome() != Some("replayed"))
    });
    after_removal.await.is_problem(401, "not-authenticated", "same-key");
    assert_eq!(world.upstream.runs(), 1);
}

/// So an unauthenticated body costs no memory.
#[tokio::test]
async fn authentication_fails_before_the_body_is_read() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("keys.txt");
    fs::write(&file, "").expect("written");
    let keys = format!("api_key = {{ header = \"X-Api-Key\", file = {file:?} }}");
    let world =
        World::start(StoreKind::Embedded, |upstream| authenticated_by(upstream, &keys)).await;
    let mut client = Connection::to(world.gateway.address()).await;
    client.send_head(&payment(KEY)).await.expect("sent");
    let response = client.response("POST").await.expect("an answer");
    response.is_problem(401, "not-authenticated", "same-key");
}

#[tokio::test]
async fn the_subject_of_a_client_certificate_is_the_principal() {
    let authority = Authority::new();
    authority.install(&authority.identity("gateway"));
    let tls = authority
        .section(&format!("client_ca = {:?}\nclient_certificate = \"optional\"", authority.file()));
    let world = World::start(StoreKind::Embedded, |upstream| {
        authenticated_by(upstream, "client_certificate = \"subject\"").section(&tls)
    })
    .await;
    let peer = world.gateway.address();
    let pay = async |client: Client| {
        let stream = client.connect(peer).await.expect("connected");
        Connection::over(peer, stream).exchange(&payment(KEY)).await
    };
    let billing = || authority.client().showing(authority.identity("billing"));
    let first = pay(billing()).await;
    first.is_fresh(201);
    pay(billing()).await.is_replay_of(&first);
    pay(authority.client().showing(authority.identity("orders"))).await.is_fresh(201);
    let nobody = pay(authority.client()).await;
    nobody.is_problem(401, "not-authenticated", "same-key");
    assert_eq!(nobody.header("WWW-Authenticate"), Some("ClientCertificate realm=\"api\""));
    assert_eq!(world.upstream.runs(), 2);
}

/// Access tokens of Amazon Cognito have `client_id` and no `aud`.
#[tokio::test]
async fn the_policy_says_which_claim_has_the_audience() {
    let issuer = Issuer::new("a");
    let keys = issuer.key_set_file();
    let policy = |upstream: &Upstream| {
        let jwt = format!(
            "{{ keys = {:?}, issuer = {ISSUER:?}, audience = [\"web\", \"app\"], \
             audience_claim = \"client_id\", algorithms = [\"ES256\"] }}",
            keys.path()
        );
        Policy::payments_with(upstream, "scope", "{ auth = \"customers\" }")
            .section(&format!("[auth.customers]\njwt = {jwt}\n"))
    };
    let world = World::start(StoreKind::Embedded, policy).await;
    let pay = |claims: Value| {
        let token = issuer.token_with("alice", claims);
        world.send(payment(KEY).header("Authorization", format!("Bearer {token}")))
    };
    for (claims, what) in [
        (json!({ "aud": null, "client_id": "other" }), "another client"),
        (json!({ "aud": null }), "no client"),
        (json!({ "aud": "app" }), "a token of another kind"),
        (json!({ "aud": null, "client_id": "" }), "an empty one"),
        (json!({ "aud": null, "client_id": { "app": 1 } }), "no text"),
    ] {
        let response = pay(claims).await;
        assert_eq!(response.status, 401, "{what}: {response:?}");
    }
    let first = pay(json!({ "aud": null, "client_id": "app" })).await;
    first.is_fresh(201);
    pay(json!({ "aud": null, "client_id": ["x", "web"] })).await.is_replay_of(&first);
}
