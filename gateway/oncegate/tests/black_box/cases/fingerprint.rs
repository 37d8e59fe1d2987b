//! Which requests under one key count as the same request.

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::world::{BODY, KEY, payment, payment_of};
use oncegate_test_support::{
    Gate, Gateway, Policy, Reply, Request, Route, Store, StoreKind, Upstream, World, case,
};

fn in_mode(mode: &'static str) -> impl FnOnce(&Upstream) -> Policy {
    let fingerprint = format!("{{ mode = {mode:?} }}");
    move |upstream| Policy::payments_with(upstream, "fingerprint", &fingerprint)
}

/// Asserts that the second request is a replay of the first in this fingerprint mode.
async fn assert_same_request(store: StoreKind, mode: &'static str, one: &Request, other: &Request) {
    let world = World::start(store, in_mode(mode)).await;
    let first = world.send(one.clone()).await;
    first.is_fresh(201);
    world.send(other.clone()).await.is_replay_of(&first);
    assert_eq!(world.upstream.runs(), 1);
}

/// Asserts that the second request is a mismatch in this fingerprint mode, and that the first still
/// replays.
async fn assert_mismatch(store: StoreKind, mode: &'static str, one: &Request, other: &Request) {
    let world = World::start(store, in_mode(mode)).await;
    let first = world.send(one.clone()).await;
    first.is_fresh(201);
    world.send(other.clone()).await.is_mismatch();
    world.send(one.clone()).await.is_replay_of(&first);
    assert_eq!(world.upstream.runs(), 1);
}

case!(on all,
    async fn the_order_of_json_members_counts_only_in_raw_mode(store) {
        let one = payment_of(KEY, "{\"a\":1,\"b\":2}");
        let other = payment_of(KEY, "{\"b\":2,\"a\":1}");
        assert_same_request(store, "json", &one, &other).await;
        assert_mismatch(store, "raw", &one, &other).await;
    }
);

case!(on all,
    async fn json_white_space_and_escapes_count_only_in_raw_mode(store) {
        let one = payment_of(KEY, "{\"name\":\"a\",\"n\":10}");
        let other = payment_of(KEY, "{ \"name\" : \"\\u0061\",\r\n \"n\" : 1e1 }");
        assert_same_request(store, "json", &one, &other).await;
        assert_mismatch(store, "raw", &one, &other).await;
    }
);

case!(on all,
    async fn the_order_of_a_json_array_always_counts(store) {
        let one = payment_of(KEY, "[1,2]");
        let other = payment_of(KEY, "[2,1]");
        assert_mismatch(store, "json", &one, &other).await;
        assert_mismatch(store, "raw", &one, &other).await;
    }
);

case!(on all,
    async fn numbers_that_are_equal_as_doubles_are_different_requests(store) {
        let amount = |text: &str| payment_of(KEY, &format!("{{\"n\":{text}}}"));
        assert_mismatch(store, "json", &amount("9007199254740993"), &amount("9007199254740992")).await;
        assert_mismatch(store, "json", &amount("0.1"), &amount("0.10000000000000000001")).await;
    }
);

case!(on all,
    async fn invalid_json_is_compared_by_its_bytes_and_forwarded(store) {
        let world = World::start(store, in_mode("json")).await;
        let broken = || payment_of(KEY, "{\"amount\": ");
        let first = world.send(broken()).await;
        first.is_fresh(201);
        world.send(broken()).await.is_replay_of(&first);
        world.send(payment_of(KEY, "{\"amount\":")).await.is_mismatch();
        assert_eq!(world.upstream.the_run().body, b"{\"amount\": ");
    }
);

/// A form with one field and one file, as a browser writes it.
fn form(boundary: &str, file: &str) -> Request {
    let body = format!(
        "--{boundary}\r\nContent-Disposition: form-data; name=\"amount\"\r\n\r\n1250\r\n\
         --{boundary}\r\nContent-Disposition: form-data; name=\"scan\"; filename=\"scan.txt\"\r\n\
         Content-Type: text/plain\r\n\r\n{file}\r\n--{boundary}--\r\n"
    );
    Request::post(PAYMENTS)
        .key(KEY)
        .header("Content-Type", format!("multipart/form-data; boundary={boundary}"))
        .body(body)
}

case!(on all,
    async fn a_new_multipart_boundary_counts_only_in_raw_mode(store) {
        let one = form("----one-8f2a", "receipt");
        let other = form("----two-77c1", "receipt");
        assert_same_request(store, "multipart", &one, &other).await;
        assert_mismatch(store, "raw", &one, &other).await;
    }
);

case!(on all,
    async fn another_file_in_a_form_is_a_mismatch(store) {
        let one = form("----one-8f2a", "receipt");
        assert_mismatch(store, "multipart", &one, &form("----one-8f2a", "other receipt")).await;
    }
);

case!(on all,
    async fn chunked_encoding_is_not_part_of_the_fingerprint(store) {
        let one = payment(KEY);
        assert_same_request(store, "raw", &one, &one.clone().chunked(5)).await;
        assert_same_request(store, "raw", &one.clone().chunked(3), &one.clone().chunked(7)).await;
    }
);

case!(on all,
    async fn bytes_moved_between_query_and_body_are_a_mismatch(store) {
        let world = World::payments(store).await;
        let with = |query: &str, body: &str| {
            Request::post(&format!("{PAYMENTS}{query}")).key(KEY).json(body)
        };
        let first = world.send(with("?a=&a=b&c=", "")).await;
        first.is_fresh(201);
        world.send(with("?a=&b=c&b=", "")).await.is_mismatch();
        world.send(with("?a=&a=b&", "c=")).await.is_mismatch();
        world.send(with("?a=&a=b&c=", "")).await.is_replay_of(&first);
        assert_eq!(world.upstream.runs(), 1);
    }
);

case!(on all,
    async fn bytes_moved_between_query_and_body_give_another_derived_key(store) {
        let world = World::start(store, |upstream| {
            let derived = |path: &str| Route::guarded("derived", path).set("key", "[\"derived\"]");
            Policy::with(upstream)
                .fingerprint("derived", &["query", "body"])
                .route(derived("/a"))
        })
        .await;
        world.send(Request::post("/a?x=1").body("23")).await.is_fresh(201);
        world.send(Request::post("/a?x=12").body("3")).await.is_fresh(201);
        world.send(Request::post("/a?x=123").body("")).await.is_fresh(201);
        assert_eq!(world.upstream.runs(), 3);
    }
);

case!(on all,
    async fn running_and_completed_records_have_the_same_fingerprint(store) {
        let world = World::without_waiting(store).await;
        let gate = Gate::new();
        world.upstream.next(Reply::counted(1).held_by(&gate));
        let first = world.gateway.spawn_send(payment(KEY));
        world.upstream.until_runs(1).await;
        world.pay(KEY).await.is_in_progress();
        world.send(payment_of(KEY, "{}")).await.is_mismatch();
        gate.open();
        let first = first.await.expect("the client lives");
        first.is_fresh(201);
        world.pay(KEY).await.is_replay_of(&first);
        world.send(payment_of(KEY, "{}")).await.is_mismatch();
        assert_eq!(world.upstream.runs(), 1);
    }
);

case!(on all,
    async fn no_key_is_derived_by_default(store) {
        let world = World::start(store, |upstream| {
            Policy::payments_with(upstream, "missing_key", "\"forward\"")
        })
        .await;
        for _ in 0..2 {
            let response = world.send(Request::post(PAYMENTS).json(BODY)).await;
            assert_eq!(response.outcome(), Some("unprotected"), "{response:?}");
        }
        assert_eq!(world.upstream.runs(), 2);
    }
);

case!(on all,
    async fn equal_requests_with_different_keys_both_run(store) {
        let world = World::payments(store).await;
        world.pay("\"K1\"").await.is_fresh(201);
        world.pay("\"K2\"").await.is_fresh(201);
        assert_eq!(world.upstream.runs(), 2);
        let metrics = world.gateway.metrics().await;
        assert_eq!(metrics.sum("oncegate_key_misuse_total", &[("kind", "new-key")]), 1);
    }
);

case!(on shared because "it needs two gateways",
    /// Without the secret, nobody can test a guessed body against a stored fingerprint.
    async fn the_fingerprint_depends_on_its_secret(store) {
        let upstream = Upstream::start().await;
        let store = Store::start(store);
        let with_secret = |secret: &str| {
            Policy::payments(&upstream)
                .section(&format!("[secrets]\nfingerprint = {secret:?}\n"))
        };
        let pin = || payment_of(KEY, "{\"pin\":1234}");
        let one = Gateway::start(&store, with_secret("0123456789abcdef0123456789abcdef")).await;
        let first = one.send(pin()).await;
        first.is_fresh(201);
        one.send(pin()).await.is_replay_of(&first);
        let same = Gateway::start(&store, with_secret("0123456789abcdef0123456789abcdef")).await;
        let guesser = Launch::new(&store, with_secret("ffffffffffffffffffffffffffffffff"));
        let guesser = guesser.argument("--forget-earlier-keys").start().await;
        guesser.send(pin()).await.is_mismatch();
        same.send(pin()).await.is_replay_of(&first);
        assert_eq!(upstream.runs(), 1);
    }
);

case!(on all,
    async fn a_changed_body_is_refused_by_default(store) {
        assert_mismatch(store, "raw", &payment(KEY), &payment_of(KEY, "{\"amount\":1}")).await;
    }
);

case!(on all,
    /// Then a changed body is a new operation.
    async fn the_body_is_part_of_the_identity_only_by_policy(store) {
        let world = World::start(store, |upstream| {
            Policy::with(upstream)
                .fingerprint("key-and-body", &["header:Idempotency-Key", "body"])
                .route(Route::guarded(OPERATION, PAYMENTS).set("key", "[\"key-and-body\"]"))
        })
        .await;
        let first = world.pay(KEY).await;
        first.is_fresh(201);
        world.send(payment_of(KEY, "{\"amount\":1}")).await.is_fresh(201);
        world.pay(KEY).await.is_replay_of(&first);
        assert_eq!(world.upstream.runs(), 2);
    }
);
