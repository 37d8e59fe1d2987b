//! Persisted GraphQL queries (Apollo, Relay). The client names a document by its hash or id, and
//! sends the text only when the server asks for it or has failed.

use oncegate_test_support::{
    Gateway, Policy, Reply, Request, Response, Route, Store, StoreKind, Upstream, case,
};

const PAY: &str = "mutation Pay($id: ID!) { pay(id: $id) { ok } }";

const NOT_FOUND: &str = r#"{"errors":[{"message":"PersistedQueryNotFound"}]}"#;

/// The SHA-256 of [`PAY`].
const PAY_SHA256: &str = "96c818aff560825d7ce3298f127d92bb99374fd2c377f0c222e9cac2ef85ba0d";

struct GraphqlApi {
    upstream: Upstream,
    gateway: Gateway,
    _store: Store,
}

impl GraphqlApi {
    async fn start(kind: StoreKind, config: &str) -> Self {
        let (upstream, store) = (Upstream::start().await, Store::start(kind));
        let gateway = Gateway::start(&store, policy(&upstream, "graphql", config)).await;
        Self { upstream, gateway, _store: store }
    }

    async fn send(&self, body: &str) -> Response {
        self.gateway.send(Request::post("/graphql").json(body)).await
    }
}

fn policy(upstream: &Upstream, plugin: &str, config: &str) -> Policy {
    let route = Route::guarded("graphql", "/graphql").set("key", "[\"mutation\"]");
    let policy = Policy::new().upstream("payments", &[&upstream.url()]);
    let component = format!("builtin:{plugin}");
    policy.plugin("mutation", &component, config).route(route.set("overlap", "\"none\""))
}

fn hashed(name: &str, hash: &str, id: u32) -> String {
    format!(
        r#"{{"operationName":"{name}","variables":{{"id":{id}}},"extensions":{{"persistedQuery":{{"version":1,"sha256Hash":"{hash}"}}}}}}"#
    )
}

fn text(id: u32) -> String {
    format!(r#"{{"operationName":"Pay","variables":{{"id":{id}}},"query":"{PAY}"}}"#)
}

fn with_both(id: u32) -> String {
    let text = format!(r#"{{"query":"{PAY}","#);
    hashed("Pay", PAY_SHA256, id).replacen('{', &text, 1)
}

#[track_caller]
fn is_unprotected(response: &Response) {
    assert_eq!((response.status, response.outcome()), (201, Some("unprotected")), "{response:?}");
}

case!(on all,
    /// Nothing shows that it is a mutation, so each request is executed.
    async fn a_persisted_read_is_never_answered_from_the_store(store) {
        let api = GraphqlApi::start(store, "{ }").await;
        let batch = format!("[{},{{\"query\":\"{{ a }}\"}}]", hashed("Balance", "ab", 1));
        for body in [
            hashed("Balance", "ab", 1),
            r#"{"operationName":"Balance","variables":{},"documentId":"77"}"#.to_owned(),
            r#"{"variables":{},"doc_id":"77"}"#.to_owned(),
            batch,
        ] {
            let runs = api.upstream.runs();
            for _ in 0..3 {
                is_unprotected(&api.send(&body).await);
            }
            assert_eq!(api.upstream.runs(), runs + 3, "{body}");
        }
        // A failure is not stored either.
        api.upstream.next(Reply::status(500));
        assert_eq!(api.send(&hashed("Balance", "ab", 2)).await.status, 500);
        is_unprotected(&api.send(&hashed("Balance", "ab", 2)).await);
    }
);

case!(on all,
    /// The client then sends the text, which runs.
    async fn persisted_query_not_found_releases_the_key(store) {
        for config in ["{ }", "{ mutations = [\"Pay\"] }"] {
            let api = GraphqlApi::start(store, config).await;
            for (id, status) in [(1, 200), (2, 400), (3, 404)] {
                api.upstream.next(Reply::status(status).json(NOT_FOUND));
                assert_eq!(api.send(&hashed("Pay", PAY_SHA256, id)).await.status, status);
                let paid = api.send(&with_both(id)).await;
                paid.is_fresh(201);
                // The text has shown that this hash is a mutation.
                api.send(&hashed("Pay", PAY_SHA256, id)).await.is_replay_of(&paid);
                api.send(&with_both(id)).await.is_replay_of(&paid);
            }
            assert_eq!(api.upstream.runs(), 6, "{config}");
        }
    }
);

case!(on all,
    /// Apollo Client sends the text at once after a 500 for the hash. The mutation may have been
    /// executed, so it does not run again.
    async fn the_text_after_a_failed_hash_is_the_same_mutation(store) {
        for config in ["{ }", "{ mutations = [\"Pay\"] }"] {
            let api = GraphqlApi::start(store, config).await;
            api.upstream.next(Reply::status(500));
            assert_eq!(api.send(&hashed("Pay", PAY_SHA256, 1)).await.status, 500);
            let second = api.send(&text(1)).await;
            assert_eq!((second.status, second.outcome()), (500, Some("unknown")), "{second:?}");
            assert_eq!(api.upstream.runs(), 1, "{config}");
            api.send(&text(2)).await.is_fresh(201);
        }
    }
);

case!(on all,
    /// The policy lists the mutation, so a retry by its hash gets the replay.
    async fn a_listed_mutation_runs_once_however_it_is_sent(store) {
        let api = GraphqlApi::start(store, "{ mutations = [\"Pay\", \"77\"] }").await;
        let paid = api.send(&hashed("Pay", PAY_SHA256, 1)).await;
        paid.is_fresh(201);
        api.send(&hashed("Pay", PAY_SHA256, 1)).await.is_replay_of(&paid);
        api.send(&text(1)).await.is_replay_of(&paid);
        let by_id = r#"{"variables":{"id":1},"doc_id":"77"}"#;
        let first = api.send(by_id).await;
        first.is_fresh(201);
        api.send(by_id).await.is_replay_of(&first);
        assert_eq!(api.upstream.runs(), 2);
    }
);

case!(on all,
    /// Earlier releases derived another key for a mutation that was sent by its hash.
    async fn a_record_under_the_former_key_of_a_persisted_mutation_is_found(store) {
        let config = "{ key = [\"text:graphql\", \"text:persisted\", \"text:Pay\", \"json:/variables\"] }";
        let (upstream, store) = (Upstream::start().await, Store::start(store));
        let gateway = Gateway::start(&store, policy(&upstream, "composite", config)).await;
        let send = async || {
            let request = Request::post("/graphql").json(&hashed("Pay", PAY_SHA256, 1));
            gateway.send(request).await
        };
        let paid = send().await;
        paid.is_fresh(201);
        gateway.reload(policy(&upstream, "graphql", "{ mutations = [\"Pay\"] }")).await;
        send().await.is_replay_of(&paid);
        assert_eq!(upstream.runs(), 1);
    }
);

case!(on all,
    /// The plugin cannot tell whether a hash without a name is a mutation. The client's key says
    /// that it is.
    async fn a_hash_without_a_name_runs_once_under_the_clients_key(store) {
        let (upstream, store) = (Upstream::start().await, Store::start(store));
        let route = Route::guarded("graphql", "/graphql").set("key", "[\"mutation\", \"client-key\"]");
        let policy = Policy::with(&upstream).plugin("mutation", "builtin:graphql", "{ }").route(route);
        let gateway = Gateway::start(&store, policy).await;
        let body = r#"{"variables":{"id":1},"extensions":{"persistedQuery":{"sha256Hash":"ab"}}}"#;
        let keyless = || Request::post("/graphql").json(body);
        upstream.next(Reply::status(200).json(NOT_FOUND));
        assert_eq!(gateway.send(keyless().key("k")).await.outcome(), Some("released"));
        let paid = gateway.send(keyless().key("k")).await;
        paid.is_fresh(201);
        gateway.send(keyless().key("k")).await.is_replay_of(&paid);
        is_unprotected(&gateway.send(keyless()).await);
        assert_eq!(upstream.runs(), 3);
    }
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_field_frees_the_key_only_if_the_mutation_has_no_result() {
    let api = GraphqlApi::start(StoreKind::Embedded, "{ }").await;
    let refused = r#"{"errors":[{"message":"no","path":["pay"]}],"data":{"pay":null}}"#;
    api.upstream.next(Reply::status(401).json(refused));
    assert_eq!(api.send(&text(1)).await.outcome(), Some("released"));
    let partial = r#"{"errors":[{"message":"no","path":["pay","ok"]}],"data":{"pay":{"ok":null}}}"#;
    api.upstream.next(Reply::status(403).json(partial));
    let first = api.send(&text(1)).await;
    api.send(&text(1)).await.is_replay_of(first.is_fresh(403));
    assert_eq!(api.upstream.runs(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refusal_that_is_too_large_to_read_does_not_free_the_key() {
    let api = GraphqlApi::start(StoreKind::Embedded, "{ }").await;
    let report = "x".repeat(17 << 20);
    let partial = format!(
        r#"{{"data":{{"pay":{{"report":"{report}","ok":null}}}},"errors":[{{"message":"no","path":["pay","ok"]}}]}}"#
    );
    api.upstream.next(Reply::status(403).json(&partial));

    assert_eq!(api.send(&text(1)).await.status, 403);
    assert_eq!(api.send(&text(1)).await.outcome(), Some("unknown"));
    assert_eq!(api.upstream.runs(), 1);
}
