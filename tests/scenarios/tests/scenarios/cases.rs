//! Retries at several hops.

use oncegate_test_support::case;

case!(on redis because "the experiment starts its own Redis",
    /// Two attempts at each of two hops are four executions without a key, two with a key per
    /// attempt, and one with a key per intent.
    async fn one_key_per_intent_stops_attempts_from_multiplying(store) {
        assert_eq!(store, oncegate_test_support::StoreKind::Redis);
        let report = oncegate_scenarios::chain::run().await.expect("the experiment runs");
        assert_eq!(report.charges(), [4, 2, 1, 1], "{report}");
    }
);
