//! With `on_unknown = "retry"`, the upstream may answer a retry with 409 because the first attempt still runs.

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::upstream::End;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Policy, Reply, Route, StoreKind, World, case};

/// The outcome of one attempt for each reply, and of one more.
async fn outcomes(store: StoreKind, settle: &str, replies: Vec<Reply>) -> String {
    let route =
        Route::guarded(OPERATION, PAYMENTS).set("on_unknown", "'retry'").set("settle", settle);
    let world = World::start(store, |upstream| Policy::with(upstream).route(route)).await;
    let mut outcomes = Vec::new();
    for reply in replies.into_iter().chain([Reply::status(201)]) {
        world.upstream.next(reply);
        let response = world.send(payment(KEY)).await;
        outcomes.push(format!("{} {}", response.status, response.outcome().unwrap_or_default()));
    }
    outcomes.join(", ")
}

case!(on all,
    async fn a_conflict_after_an_unknown_attempt_is_not_the_result(store) {
        let mut replies = vec![Reply::nothing(End::Reset)];
        replies.extend([409, 429, 409, 200].map(Reply::status));
        let expected = "502 unknown, 409 unknown, 429 released, 409 unknown, 200 fresh, 200 replayed";
        assert_eq!(outcomes(store, "{}", replies).await, expected);
    }
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_conflict_is_final_at_the_first_attempt_or_if_the_route_says_so() {
    let first = outcomes(StoreKind::Embedded, "{}", vec![Reply::status(409)]).await;
    assert_eq!(first, "409 fresh, 409 replayed");
    let replies = [504, 409].map(Reply::status).into();
    let listed = outcomes(StoreKind::Embedded, "{ store = [409] }", replies).await;
    assert_eq!(listed, "504 unknown, 409 fresh, 409 replayed");
}
