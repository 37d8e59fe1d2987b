//! Each way to write a handler, without a gateway: one order meets every refusal, and then runs once.

use crate::conformance;
use crate::orders::{RECEIPT, forwarded};
use crate::shop::Shop;

pub(crate) async fn run(shop: &Shop) -> Result<String, String> {
    for handler in shop.example.handlers() {
        runs_after_refusals(shop, handler).await.map_err(|why| format!("{handler}: {why}"))?;
        conformance::handler_cases(shop, handler)?;
    }
    Ok(format!("handlers that roll back refusals: {}", shop.example.handlers().join(", ")))
}

async fn runs_after_refusals(shop: &Shop, handler: &str) -> Result<(), String> {
    let reference = format!("{handler}-{}", shop.has_atomic_requests);
    let order = async |amount| shop.ask(&forwarded(handler, "alice", &reference, amount)).await;
    shop.set_busy(true);
    let throttled = order(1).await;
    shop.set_busy(false);
    let responses =
        [throttled?, order(-1).await?, order(1000).await?, order(1).await?, order(1).await?];
    let seen = responses.each_ref().map(|one| (one.status, one.headers.has(RECEIPT)));
    let [.., first, found] = responses.each_ref().map(|one| one.header("Location"));
    match (seen, shop.effects(&reference)) {
        ([(429, false), (400 | 422, false), (409, false), (201, true), (201, true)], 1)
            if first.is_some() && found == first =>
        {
            Ok(())
        }
        (_, effects) => Err(format!(
            "(status, confirmed): {seen:?}; {effects} effects; Location {first:?}, then {found:?}"
        )),
    }
}
