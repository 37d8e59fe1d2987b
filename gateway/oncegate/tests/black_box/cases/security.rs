//! Replays need valid credentials.

use oncegate_test_support::issuer::{Issuer, seconds_from_now};
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Policy, World, case};
use serde_json::json;

case!(on all,
    /// A replay needs authentication. Missing or expired credentials, and those of a withdrawn
    /// signing key, get 401.
    async fn without_valid_credentials_there_is_no_replay(store) {
        let (issuer, next) = (Issuer::new("1"), Issuer::new("2"));
        let keys = issuer.key_set_file();
        let world = World::start(store, |upstream| Policy::payments_of_bearers(upstream, &keys)).await;
        let with = |token: &str| payment(KEY).header("Authorization", format!("Bearer {token}"));
        let token = issuer.token("alice");
        let first = world.send(with(&token)).await;
        first.is_fresh(201);
        world.send(with(&token)).await.is_replay_of(&first);

        let expired = issuer.token_with("alice", json!({ "exp": seconds_from_now(-60) }));
        for request in [payment(KEY), with(&expired)] {
            let response = world.send(request).await;
            response.is_problem(401, "not-authenticated", "same-key");
            assert_eq!(response.header("Idempotent-Replayed"), None);
        }
        // The issuer withdraws its signing key, and with it all tokens of that key.
        keys.replace(&[&next]);
        world.gateway.reload(Policy::payments_of_bearers(&world.upstream, &keys)).await;
        world.send(with(&token)).await.is_problem(401, "not-authenticated", "same-key");
        world.send(with(&next.token("alice"))).await.is_replay_of(&first);
        assert_eq!(world.upstream.runs(), 1);
    }
);
