//! Ordinary software gives "did not run" statuses after the work, and the gateway then frees the key.
//!
//! With a receipt, the retry has no second effect. Each case also runs without one, to show that it would.

use oncegate_rig::clients::send;
use oncegate_test_support::nginx::Nginx;
use oncegate_test_support::wait::patiently;
use oncegate_test_support::{Gateway, Reply, Store, StoreKind, Upstream};
use serde_json::{Value, json};

use crate::orders;
use crate::shop::Shop;

/// How often the client sends its request.
const TRIES: usize = 3;

#[derive(Clone, Copy, Debug)]
enum Case {
    /// After the commit, axios gets a 429. Express answers with that status.
    AxiosAfterCommit,
    /// The same inside the transaction, which is rolled back with or without a receipt.
    AxiosBeforeCommit,
    /// nginx gives up on a slow response, and shows a maintenance page with 503 and `Retry-After`.
    NginxErrorPage,
}

/// Needs the Express shop.
pub(crate) async fn run(shop: &Shop) -> Result<String, String> {
    let mut lines = Vec::new();
    for (case, refusal, effects_without) in [
        (Case::AxiosAfterCommit, 429, TRIES),
        (Case::AxiosBeforeCommit, 429, 1),
        (Case::NginxErrorPage, 503, TRIES),
    ] {
        let (statuses, effects) = run_case(shop, case, true).await;
        let (_, without) = run_case(shop, case, false).await;
        let line =
            format!("{case:?}: {statuses:?}; effects: {effects}, without receipts {without}");
        let has_recovered = statuses.first() == Some(&refusal) && statuses.last() == Some(&201);
        if !has_recovered || (effects, without) != (1, effects_without) {
            return Err(line);
        }
        lines.push(line);
    }
    Ok(lines.join("\n  "))
}

/// Returns the statuses that the client got, and the number of effects.
async fn run_case(shop: &Shop, case: Case, has_receipts: bool) -> (Vec<u16>, usize) {
    let reference = format!("{case:?}-{has_receipts}");
    let mail = Upstream::start().await;
    (1..TRIES).for_each(|_| mail.next(Reply::status(429)));
    let nginx = Nginx::start("", &maintenance_page(shop)).await;
    let (upstream, field, value): (_, _, Value) = match case {
        Case::AxiosAfterCommit => (shop.address(), "notify_after_commit", mail.url().into()),
        Case::AxiosBeforeCommit => (shop.address(), "notify_before_commit", mail.url().into()),
        Case::NginxErrorPage => (nginx.address(), "delay_ms", 1500.into()),
    };
    let store = Store::start(StoreKind::Embedded);
    let gateway = Gateway::start(&store, orders::policy(upstream, has_receipts)).await;
    let first = json!({ "reference": "first", "amount": 1 });
    let key = format!("first-{reference}");
    gateway.send(orders::request("returns", "alice", &key, &first)).await.is_fresh(201);

    let order = json!({ "reference": reference, "amount": 1, field: value });
    let request = orders::request("returns", "alice", &reference, &order);
    let mut statuses = Vec::new();
    for _ in 0..TRIES {
        let response = patiently("an answer", send(gateway.address(), &request)).await;
        statuses.push(response.expect("the gateway answers").status);
    }
    // The lock waits for the transactions that are still open.
    let rows = format!("SELECT id FROM orders WHERE reference = '{reference}' LOCK IN SHARE MODE");
    (statuses, shop.database.sql(&rows).lines().count())
}

fn maintenance_page(shop: &Shop) -> String {
    format!(
        "error_page 502 503 504 = @away;
         location @away {{ add_header Retry-After 30 always; return 503 \"Back soon\"; }}
         location / {{ proxy_pass http://{}; proxy_read_timeout 1s; }}",
        shop.address()
    )
}
