//! The syntax of a key.

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::world::{BODY, KEY, payment};
use oncegate_test_support::{Policy, Request, Route, Upstream, World, case};

/// [`KEY`] without its quotes.
fn bare() -> &'static str {
    KEY.trim_matches('"')
}

fn strict(upstream: &Upstream) -> Policy {
    let config = "{ header = \"Idempotency-Key\", required = false, syntax = \"strict\" }";
    Policy::new()
        .upstream("payments", &[&upstream.url()])
        .plugin("client-key", "builtin:header-key", config)
        .route(Route::guarded(OPERATION, PAYMENTS))
}

/// The key is optional, and a request without one is forwarded unprotected.
fn optional(upstream: &Upstream) -> Policy {
    Policy::payments_with(upstream, "missing_key", "\"forward\"")
}

case!(on all,
    async fn a_quoted_key_is_accepted_and_forwarded_as_sent(store) {
        let world = World::payments(store).await;
        world.pay(KEY).await.is_fresh(201);
        assert_eq!(world.upstream.the_run().key(), Some(KEY));
    }
);

case!(on all,
    async fn a_bare_key_equals_the_quoted_one(store) {
        let world = World::payments(store).await;
        let first = world.pay(KEY).await;
        first.is_fresh(201);
        world.pay(bare()).await.is_replay_of(&first);
        assert_eq!(world.upstream.runs(), 1);
    }
);

case!(on all,
    async fn a_bare_key_is_refused_in_strict_syntax(store) {
        let world = World::start(store, strict).await;
        world.pay(KEY).await.is_fresh(201);
        world.pay(bare()).await.is_invalid_key();
        assert_eq!(world.upstream.runs(), 1);
    }
);

case!(on all,
    /// An empty key is refused even where keys are optional.
    async fn an_empty_key_is_invalid_and_not_absent(store) {
        let world = World::start(store, optional).await;
        for empty in ["", "\"\"", "   ", "\t"] {
            world.pay(empty).await.is_invalid_key();
        }
        assert_eq!(world.upstream.runs(), 0);
    }
);

case!(on all,
    async fn white_space_counts_only_inside_the_quotes(store) {
        let world = World::payments(store).await;
        let first = world.pay("\"abc\"").await;
        first.is_fresh(201);
        for padded in ["  \"abc\"", "\"abc\"  ", "\t\"abc\" \t"] {
            world.pay(padded).await.is_replay_of(&first);
        }
        world.pay("\" abc\"").await.is_fresh(201);
        world.pay("\"abc \"").await.is_fresh(201);
        assert_eq!(world.upstream.runs(), 3);
    }
);

case!(on all,
    async fn unbalanced_quotes_are_refused(store) {
        let world = World::start(store, strict).await;
        for broken in ["\"abc", "abc\"", "'abc'", "\"a\"bc\"", "\"abc\\\""] {
            world.pay(broken).await.is_invalid_key();
        }
        assert_eq!(world.upstream.runs(), 0);
    }
);

case!(on all,
    async fn unbalanced_quotes_are_refused_where_bare_keys_are_allowed(store) {
        let world = World::payments(store).await;
        for broken in ["\"abc", "abc\"", "a\"bc"] {
            world.pay(broken).await.is_invalid_key();
        }
        assert_eq!(world.upstream.runs(), 0);
    }
);

case!(on all,
    /// The request is not forwarded as an unprotected one.
    async fn a_key_outside_ascii_is_refused_not_ignored(store) {
        let world = World::start(store, optional).await;
        for key in ["ключ-1".as_bytes(), "\"ключ-1\"".as_bytes(), b"\"caf\xe9\""] {
            world.pay(key).await.is_invalid_key();
        }
        assert_eq!(world.upstream.runs(), 0);
    }
);

case!(on all,
    async fn control_bytes_are_refused_and_split_no_log_line(store) {
        let world = World::payments(store).await;
        world.pay("\"a\tforged-by-tab\"").await.is_invalid_key();
        // The HTTP parser refuses these, with a 400 that has no problem document.
        for key in ["\"a\nforged: by-lf\"", "\"a\rforged-by-cr\"", "\"a\0forged-by-nul\"", "\"a\x01\"", "\"a\x7f\""] {
            let response = world.pay(key).await;
            assert_eq!(response.status, 400, "{key:?}: {response:?}");
        }
        assert_eq!(world.upstream.runs(), 0);
        let forged = |line: &str| line.trim_start().starts_with("forged");
        assert!(!world.gateway.log().lines().any(forged), "{}", world.gateway.log());
    }
);

case!(on all,
    /// Two header lines are refused even when they are equal.
    async fn a_repeated_key_line_is_refused_and_reserves_nothing(store) {
        let world = World::payments(store).await;
        let doubled = payment(KEY).key(KEY);
        world.send(doubled.clone()).await.is_invalid_key();
        let first = world.pay(KEY).await;
        first.is_fresh(201);
        world.send(doubled).await.is_invalid_key();
        assert_eq!(world.upstream.the_run().key(), Some(KEY));
    }
);

case!(on all,
    /// Neither two header lines nor a list in one line is split into keys.
    async fn several_keys_are_refused(store) {
        let world = World::payments(store).await;
        world.send(payment("\"a\"").key("\"b\"")).await.is_invalid_key();
        world.pay("\"a\", \"b\"").await.is_invalid_key();
        world.pay("a, b").await.is_invalid_key();
        assert_eq!(world.upstream.runs(), 0);
    }
);

case!(on all,
    async fn a_key_has_1_to_255_bytes(store) {
        let world = World::payments(store).await;
        for length in [1, 255] {
            world.pay(format!("\"{}\"", "k".repeat(length))).await.is_fresh(201);
        }
        for length in [256, 8000] {
            world.pay(format!("\"{}\"", "k".repeat(length))).await.is_invalid_key();
        }
        // 128 characters and 256 bytes: too long, and not ASCII.
        world.pay(format!("\"{}\"", "é".repeat(128))).await.is_invalid_key();
        assert_eq!(world.upstream.runs(), 2);
    }
);

case!(on all,
    async fn a_bare_key_has_1_to_255_bytes(store) {
        let world = World::payments(store).await;
        for length in [1, 255] {
            world.pay("k".repeat(length)).await.is_fresh(201);
        }
        world.pay("k".repeat(256)).await.is_invalid_key();
        assert_eq!(world.upstream.runs(), 2);
    }
);

case!(on all,
    async fn the_header_name_is_case_insensitive(store) {
        let world = World::payments(store).await;
        let first = world.pay(KEY).await;
        first.is_fresh(201);
        for name in ["IDEMPOTENCY-KEY", "idempotency-key", "iDeMpOtEnCy-KeY"] {
            let request = Request::post(PAYMENTS).header(name, KEY).json(BODY);
            world.send(request).await.is_replay_of(&first);
        }
        world.gateway.send_h2(&payment(KEY)).await.is_replay_of(&first);
        assert_eq!(world.upstream.runs(), 1);
    }
);

case!(on all,
    async fn a_required_key_that_is_missing_is_refused(store) {
        let world = World::payments(store).await;
        let keyless = Request::post(PAYMENTS).json(BODY);
        world.send(keyless).await.is_problem(400, "key-missing", "new-key");
        assert_eq!(world.upstream.runs(), 0);
    }
);

case!(on all,
    async fn an_optional_key_that_is_missing_is_counted_unprotected(store) {
        let world = World::start(store, optional).await;
        for run in 1..=2 {
            let response = world.send(Request::post(PAYMENTS).json(BODY)).await;
            assert_eq!((response.status, response.outcome()), (201, Some("unprotected")), "{response:?}");
            assert_eq!(world.upstream.runs(), run);
        }
        assert_eq!(world.gateway.metrics().await.outcome("unprotected"), 2);
    }
);

case!(on all,
    async fn a_request_that_the_gateway_answers_is_not_forwarded(store) {
        let world = World::payments(store).await;
        let first = world.pay(KEY).await;
        first.is_fresh(201);
        world.pay(KEY).await.is_replay_of(&first);
        world.pay("\"\"").await.is_invalid_key();
        world.send(Request::post(PAYMENTS).key(KEY).json("{}")).await.is_mismatch();
        let huge = Request::post(PAYMENTS).key("huge").body(vec![b'x'; 1024 * 1024 + 1]);
        world.send(huge).await.is_problem(413, "body-too-large", "never");
        assert_eq!(world.upstream.seen().heads, 1, "{:?}", world.upstream.seen());
    }
);

case!(on all,
    async fn a_space_inside_a_key_needs_quotes(store) {
        let world = World::payments(store).await;
        world.pay("\"order 7\"").await.is_fresh(201);
        world.pay("order 7").await.is_invalid_key();
        assert_eq!(world.upstream.the_run().key(), Some("\"order 7\""));
    }
);
