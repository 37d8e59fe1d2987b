//! Scopes and operations keep equal keys apart.

use oncegate_test_support::issuer::Issuer;
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::world::{BODY, KEY, payment, payment_of};
use oncegate_test_support::{Gate, Policy, Reply, Request, Route, Upstream, World, case};

fn scoped_by(header: &'static str) -> impl FnOnce(&Upstream) -> Policy {
    move |upstream| {
        Policy::with(upstream).route(Route::guarded(OPERATION, PAYMENTS).scope_header(header))
    }
}

fn as_tenant(tenant: &str, request: Request) -> Request {
    request.header("X-Api-Key", tenant)
}

case!(on all,
    async fn tenants_do_not_share_keys(store) {
        let world = World::start(store, scoped_by("X-Api-Key")).await;
        let a = world.send(as_tenant("tenant-a", payment(KEY))).await;
        let b = world.send(as_tenant("tenant-b", payment(KEY))).await;
        a.is_fresh(201);
        b.is_fresh(201);
        assert_ne!(a.text(), b.text(), "each has its own execution");
        world.send(as_tenant("tenant-a", payment(KEY))).await.is_replay_of(&a);
        world.send(as_tenant("tenant-b", payment(KEY))).await.is_replay_of(&b);
        assert_eq!(world.upstream.runs(), 2);
    }
);

case!(on all,
    /// Requests without the header do not share a common scope.
    async fn a_request_without_its_scope_is_refused(store) {
        let world = World::start(store, scoped_by("Cookie")).await;
        for session in ["session=alice", "session=bob"] {
            world.send(payment(KEY).header("Cookie", session)).await.is_fresh(201);
        }
        assert_eq!(world.upstream.runs(), 2);
        world.pay(KEY).await.is_problem(401, "scope-missing", "same-key");
        assert_eq!(world.upstream.runs(), 2);
    }
);

case!(on all,
    async fn one_tenant_cannot_block_the_key_of_another(store) {
        let world = World::start(store, scoped_by("X-Api-Key")).await;
        let gate = Gate::new();
        world.upstream.next(Reply::counted(1).held_by(&gate));
        let squatter =
            world.gateway.spawn_send(as_tenant("tenant-a", payment_of(KEY, "{\"amount\":1}")));
        world.upstream.until_runs(1).await;
        // No 409 or 422 while the other tenant's request runs, and no replay of it afterwards.
        let honest = world.send(as_tenant("tenant-b", payment(KEY))).await;
        honest.is_fresh(201);
        gate.open();
        squatter.await.expect("the client lives").is_fresh(201);
        world.send(as_tenant("tenant-b", payment(KEY))).await.is_replay_of(&honest);
        assert_eq!(world.upstream.runs(), 2);
    }
);

case!(on all,
    async fn another_path_is_another_operation(store) {
        let world = World::start(store, |upstream| {
            Policy::with(upstream)
                .route(Route::guarded("create-order", "/orders"))
                .route(Route::guarded("cancel-order", "/orders/7/cancel"))
        })
        .await;
        let order = world.send(Request::post("/orders").key(KEY).json(BODY)).await;
        let cancel = world.send(Request::post("/orders/7/cancel").key(KEY).json(BODY)).await;
        order.is_fresh(201);
        cancel.is_fresh(201);
        let paths: Vec<_> =
            world.upstream.executions().iter().map(|run| run.path().to_owned()).collect();
        assert_eq!(paths, ["/orders", "/orders/7/cancel"]);
    }
);

case!(on all,
    async fn another_query_is_a_mismatch(store) {
        let world = World::payments(store).await;
        let transfer = |to: &str| Request::post(&format!("{PAYMENTS}?to={to}")).key(KEY).json(BODY);
        let first = world.send(transfer("alice")).await;
        first.is_fresh(201);
        world.send(transfer("mallory")).await.is_mismatch();
        world.send(Request::post(PAYMENTS).key(KEY).json(BODY)).await.is_mismatch();
        world.send(transfer("alice")).await.is_replay_of(&first);
        assert_eq!(world.upstream.the_run().query(), Some("to=alice"));
    }
);

case!(on all,
    async fn operations_do_not_share_keys(store) {
        let world = World::start(store, |upstream| {
            Policy::payments(upstream).route(Route::guarded("create-receipt", "/v1/receipts"))
        })
        .await;
        let receipt = || Request::post("/v1/receipts").key(KEY).json(BODY);
        let paid = world.pay(KEY).await;
        let written = world.send(receipt()).await;
        paid.is_fresh(201);
        written.is_fresh(201);
        world.pay(KEY).await.is_replay_of(&paid);
        world.send(receipt()).await.is_replay_of(&written);
        assert_eq!(world.upstream.runs(), 2);
    }
);

case!(on all,
    /// Another client that uses the same key with another body gets a mismatch, and nothing of the
    /// first response.
    async fn a_shared_scope_never_replays_to_another_body(store) {
        let world = World::payments(store).await;
        world.upstream.next(Reply::status(201).json("{\"secret\":\"of the first client\"}"));
        let one = world.send(payment(KEY).header("X-Forwarded-For", "203.0.113.7")).await;
        one.is_fresh(201);
        let other = payment_of(KEY, "{\"amount\":9}").header("X-Forwarded-For", "203.0.113.7");
        let other = world.send(other).await;
        other.is_mismatch();
        assert!(!other.text().contains("secret"), "{}", other.text());
        assert_eq!(world.upstream.runs(), 1);
    }
);

case!(on all,
    /// With the raw header as the scope, each token is a scope of its own. The manual warns of
    /// this.
    async fn a_refreshed_raw_token_is_another_scope(store) {
        let world = World::start(store, scoped_by("Authorization")).await;
        let with = |token: &str| payment(KEY).header("Authorization", format!("Bearer {token}"));
        let before = world.send(with("token-1")).await;
        before.is_fresh(201);
        world.send(with("token-2")).await.is_fresh(201);
        world.send(with("token-1")).await.is_replay_of(&before);
        assert_eq!(world.upstream.runs(), 2);
    }
);

case!(on all,
    async fn a_refreshed_token_with_the_same_subject_is_the_same_caller(store) {
        let issuer = Issuer::new("1");
        let keys = issuer.key_set_file();
        let world = World::start(store, |upstream| Policy::payments_of_bearers(upstream, &keys)).await;
        let with = |token: &str| payment(KEY).header("Authorization", format!("Bearer {token}"));
        let (before, after) = (issuer.token("alice"), issuer.token("alice"));
        assert_ne!(before, after);
        let first = world.send(with(&before)).await;
        first.is_fresh(201);
        world.send(with(&after)).await.is_replay_of(&first);
        world.send(with(&issuer.token("bob"))).await.is_fresh(201);
        assert_eq!(world.upstream.runs(), 2);
    }
);
