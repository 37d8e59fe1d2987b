//! A handler rolls back the receipt's transaction and goes on, as after it has caught an error of the database.
//!
//! The receipt's row is then gone. The example must notice that, commit nothing, and confirm nothing.

use oncegate_test_support::Request;
use oncegate_test_support::wait::until;
use serde_json::json;

use crate::orders::{RECEIPT, forwarded, receipt_id, request};
use crate::shop::Shop;

/// Time for a twin to commit. The result must be the same if the twin is slower.
const TWIN_PAUSE_MS: u32 = 1500;
/// The beginning of each example's error message.
const ERROR: &str = "the receipt is gone";

pub(crate) async fn run(shop: &Shop) -> Result<String, String> {
    let handler = shop.example.handler_that_rolls_back();
    let send = async |request: Request| {
        shop.ask(&request).await.map(|response| (response.status, response.headers.has(RECEIPT)))
    };

    let alone = send(rolling_back(handler, "alone", 1)).await?;
    let effects = shop.effects("alone");
    let retry = send(forwarded(handler, "alice", "alone", 1)).await?;
    let seen = (alone, effects, retry, shop.effects("alone"));
    if seen != ((500, false), 0, (201, true), 1) {
        return Err(format!("a rollback, its effects, a retry, and all effects: {seen:?}"));
    }

    // The rollback lets a twin in. Its row must not be mistaken for the one that is gone.
    let twin = async {
        until("the rollback", async || (shop.times_logged("rolled back twin") > 0).then_some(()))
            .await;
        send(forwarded(handler, "alice", "twin", 1)).await
    };
    let (first, twin) = tokio::join!(send(rolling_back(handler, "twin", TWIN_PAUSE_MS)), twin);
    let seen = (first?, twin?, shop.effects("twin"));
    if seen != ((500, false), (201, true), 1) {
        return Err(format!("a rollback, its twin, and their effects: {seen:?}"));
    }

    match shop.times_logged(ERROR) {
        0 => Err(format!("the log does not say `{ERROR}`")),
        _ => {
            Ok("a handler that rolls back and goes on: 500 and no effect, also beside a twin"
                .into())
        }
    }
}

fn rolling_back(handler: &str, reference: &str, pause_ms: u32) -> Request {
    let id = receipt_id(reference);
    let order = json!({ "reference": reference, "amount": 1, "pause_after_rollback_ms": pause_ms });
    request(handler, "alice", reference, &order).header(RECEIPT, format!("{id}.{id}"))
}
