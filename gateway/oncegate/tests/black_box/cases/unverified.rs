//! Signatures that the gateway does not verify: a forger gets no response and takes no key.

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::upstream::End;
use oncegate_test_support::world::{BODY, KEY, by_authorization, payment_of};
use oncegate_test_support::{Gate, Policy, Reply, Request, Route, Upstream, World, case};

const BY_AUTHORIZATION: &str = "{ header = \"Authorization\" }";

const JUNK: &str = "{\"junk\":true}";

fn sigv4(name: &str, signature: &str) -> String {
    format!(
        "AWS4-HMAC-SHA256 Credential={name}/20260101/eu/pay/aws4_request, Signature={signature}"
    )
}

fn signed(name: &str, signature: &str, body: &str) -> Request {
    payment_of(KEY, body).header("Authorization", sigv4(name, signature))
}

case!(on all,
    async fn signing_keys_with_one_prefix_are_different_callers(store) {
        let world = World::start(store, by_authorization).await;
        let names = ["team/one", "team/two", "team&three"];
        let mut responses = Vec::new();
        for name in names {
            let response = world.send(signed(name, "1", BODY)).await;
            response.is_fresh(201);
            responses.push(response);
        }
        for (name, first) in names.iter().zip(&responses) {
            world.send(signed(name, "2", BODY)).await.is_replay_of(first);
        }
        world.send(signed("team", "1", BODY)).await.is_fresh(201);
        // The record of `team` is also the one that release 0.2.0 has for the others.
        for (name, first) in names.iter().zip(&responses) {
            world.send(signed(name, "3", BODY)).await.is_replay_of(first);
        }
        assert_eq!(world.upstream.runs(), 4);
    }
);

case!(on all,
    /// The caller `team` leaves the same record that release 0.2.0 left for every `team/…`.
    async fn a_record_that_may_be_another_callers_is_neither_replayed_nor_run_again(store) {
        let world = World::start(store, by_authorization).await;
        world.send(signed("team", "1", BODY)).await.is_fresh(201);
        world.send(signed("team/two", "1", BODY)).await.is_problem(409, "answer-withheld", "never");
        assert_eq!(world.upstream.runs(), 1);
    }
);

case!(on all,
    /// The name of the signing key and the request can be guessed, so they are not enough for a
    /// replay.
    async fn a_derived_key_is_replayed_only_to_the_same_signature(store) {
        let world = World::start(store, |upstream| {
            let route = Route::guarded(OPERATION, PAYMENTS).set("key", "[\"body\"]");
            Policy::with(upstream).fingerprint("body", &["body"]).route(route.set("scope", BY_AUTHORIZATION))
        })
        .await;
        let first = world.send(signed("AKID", "valid", BODY)).await;
        first.is_fresh(201);
        world.send(signed("AKID", "forged", BODY)).await.is_problem(409, "answer-withheld", "never");
        world.send(signed("AKID", "valid", BODY)).await.is_replay_of(&first);

        world.upstream.next(Reply::status(500).body("of the owner"));
        assert_eq!(world.send(signed("AKID", "valid", JUNK)).await.status, 500);
        world.send(signed("AKID", "forged", JUNK)).await.is_problem(409, "outcome-unknown", "after-resolution");
        assert_eq!(world.upstream.runs(), 2);
    }
);

case!(on all,
    async fn a_refused_forgery_does_not_block_the_owner_of_the_key(store) {
        let world = World::start(store, by_authorization).await;
        for (name, status, body) in [("A", 400, JUNK), ("B", 404, JUNK), ("C", 400, BODY)] {
            world.upstream.next(Reply::status(status));
            let refused = world.send(signed(name, "forged", body)).await;
            refused.is_fresh(status);
            let paid = world.send(signed(name, "valid", BODY)).await;
            paid.is_fresh(201);
            world.send(signed(name, "valid-anew", BODY)).await.is_replay_of(&paid);
            world.send(signed(name, "forged", body)).await.is_replay_of(&refused);
        }
        assert_eq!(world.upstream.runs(), 6);
    }
);

case!(on all,
    async fn a_new_signature_does_not_run_a_finished_key_again(store) {
        let world = World::start(store, by_authorization).await;
        world.upstream.next(Reply::status(402));
        let declined = world.send(signed("A", "1", BODY)).await;
        world.send(signed("A", "2", BODY)).await.is_replay_of(&declined);
        world.send(signed("B", "1", BODY)).await.is_fresh(201);
        world.send(signed("B", "2", JUNK)).await.is_mismatch();
        assert_eq!(world.upstream.runs(), 2);
    }
);

case!(on all,
    /// OAuth 1 `PLAINTEXT` sends the secret itself. Without the secret, no signature method gets
    /// the replay.
    async fn a_wrong_plaintext_secret_gets_no_response(store) {
        let world = World::start(store, by_authorization).await;
        let send = |method: &str, secret: &str, nonce: u8| {
            let credential = format!(
                r#"OAuth oauth_consumer_key="app", oauth_signature_method="{method}", oauth_nonce="{nonce}", oauth_signature="{secret}""#
            );
            world.send(payment_of(KEY, BODY).header("Authorization", credential))
        };
        let first = send("PLAINTEXT", "secret%26", 1).await;
        first.is_fresh(201);
        world.upstream.next(Reply::status(401));
        assert_eq!(send("PLAINTEXT", "guess%26", 2).await.status, 401);
        world.upstream.next(Reply::status(401));
        assert_eq!(send("HMAC-SHA1", "guess", 3).await.status, 401);
        send("PLAINTEXT", "secret%26", 4).await.is_replay_of(&first);
    }
);

fn webhooks(on_unknown: &'static str) -> impl FnOnce(&Upstream) -> Policy {
    move |upstream| {
        let route = Route::guarded(OPERATION, PAYMENTS).set("key", "[\"message\"]");
        let route = route.set("on_unknown", on_unknown).set("settle", "{ unknown = [\"3xx\"] }");
        let config = "{ style = \"standard\" }";
        Policy::with(upstream).plugin("message", "builtin:webhook-id", config).route(route)
    }
}

fn delivery(id: &str, body: &str) -> Request {
    Request::post(PAYMENTS).header("webhook-id", id).json(body)
}

case!(on all,
    async fn a_webhook_replaces_a_forged_one_without_a_final_response(store) {
        let world = World::start(store, |it| webhooks("\"retry\"")(it).without_waiting()).await;
        for (id, reply) in [("redirected", Reply::status(302)), ("broken", Reply::nothing(End::Reset))] {
            world.upstream.next(reply);
            assert_eq!(world.send(delivery(id, JUNK)).await.outcome(), Some("unknown"));
            let taken = world.send(delivery(id, BODY)).await;
            taken.is_fresh(201);
            world.send(delivery(id, JUNK)).await.is_mismatch();
            world.send(delivery(id, BODY)).await.is_status_of(&taken);
        }
        let gate = Gate::new();
        world.upstream.next(Reply::status(401).held_by(&gate));
        let forged = world.gateway.spawn_send(delivery("slow", JUNK));
        world.upstream.until_runs(5).await;
        world.send(delivery("slow", BODY)).await.is_in_progress();
        gate.open();
        assert_eq!(forged.await.expect("the client lives").status, 401);
        world.send(delivery("slow", BODY)).await.is_fresh(201);
    }
);

case!(on all,
    /// `on_unknown = "hold"` means that nothing runs under a key with an unknown outcome.
    async fn a_held_webhook_is_not_replaced(store) {
        let world = World::start(store, webhooks("\"hold\"")).await;
        world.upstream.next(Reply::nothing(End::Reset));
        assert_eq!(world.send(delivery("held", JUNK)).await.outcome(), Some("unknown"));
        world.send(delivery("held", BODY)).await.is_mismatch();
        assert_eq!(world.upstream.runs(), 1);
    }
);
