//! A handler rolls back the receipt's transaction and goes on, as after it has caught an error of the database.
//!
//! The receipt's row is then gone. The example must notice that, and commit none of the work. If the handler
//! may have committed it, the example must also keep the request from running again.

use oncegate_test_support::Request;
use oncegate_test_support::wait::until;
use serde_json::json;

use crate::orders::{RECEIPT, forwarded, receipt_id, request};
use crate::shop::Shop;

/// Time for a twin to commit. A slower twin may find a stored 500 instead.
const TWIN_PAUSE_MS: u32 = 1500;
/// The beginning of each example's error message.
const ERROR: &str = "the receipt is gone";

pub(crate) async fn run(shop: &Shop) -> Result<String, String> {
    let handler = shop.example.handler_that_rolls_back();
    let send = async |request: Request| {
        shop.ask(&request).await.map(|response| (response.status, response.headers.has(RECEIPT)))
    };

    let may_commit = shop.example.lets_handlers_commit();
    // The status of the retry, and the effects before and after it.
    let cases: &[_] = match may_commit {
        true => &[("alone", false, (500, 0, 0)), ("commits", true, (500, 1, 1))],
        false => &[("alone", false, (201, 0, 1))],
    };
    for &(reference, commits, (status, before, after)) in cases {
        let first = send(rolling_back(handler, reference, 1, commits)).await?;
        let effects = shop.effects(reference);
        let retry = send(forwarded(handler, "alice", reference, 1)).await?;
        let seen = (first, effects, retry, shop.effects(reference));
        if seen != ((500, false), before, (status, true), after) {
            return Err(format!(
                "{reference}: a rollback, its effects, a retry, and all effects: {seen:?}"
            ));
        }
    }

    // The rollback lets a twin in. Its row must not be mistaken for the one that is gone.
    let twin = async {
        until("the rollback", async || (shop.times_logged("rolled back twin") > 0).then_some(()))
            .await;
        send(forwarded(handler, "alice", "twin", 1)).await
    };
    let (first, twin) =
        tokio::join!(send(rolling_back(handler, "twin", TWIN_PAUSE_MS, false)), twin);
    let seen = (first?, twin?, shop.effects("twin"));
    let is_closed = may_commit && seen == ((500, false), (500, true), 0);
    if seen != ((500, false), (201, true), 1) && !is_closed {
        return Err(format!("a rollback, its twin, and their effects: {seen:?}"));
    }

    match shop.times_logged(ERROR) {
        0 => Err(format!("the log does not say `{ERROR}`")),
        _ => {
            Ok("a handler that rolls back and goes on: 500, and nothing runs twice, also beside a twin"
                .into())
        }
    }
}

fn rolling_back(handler: &str, reference: &str, pause_ms: u32, commits: bool) -> Request {
    let id = receipt_id(reference);
    let order = json!({
        "reference": reference, "amount": 1, "pause_after_rollback_ms": pause_ms, "commits": commits,
    });
    request(handler, "alice", reference, &order).header(RECEIPT, format!("{id}.{id}"))
}
