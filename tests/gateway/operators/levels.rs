//! The admin API, `status` and the metrics show what each route promises.

use oncegate_test_support::operator::command;
use oncegate_test_support::wait::until;
use oncegate_test_support::world::KEY;
use oncegate_test_support::{Gateway, Policy, Reply, Request, Route, Store, Upstream, case};
use serde_json::{Value, json};

const GAUGE: &str = "oncegate_receipts_distrusted";

fn policy(upstream: &Upstream, receipts: &str) -> Policy {
    Policy::payments(upstream)
        .route(Route::guarded("order", "/orders").set("receipts", receipts))
        .route(Route::guarded("watched", "/watched").set("mode", "\"shadow\""))
        .route(Route::open("open", &["GET"], "/open"))
}

async fn levels(gateway: &Gateway, path: &str) -> Value {
    let response: Value = serde_json::from_slice(&gateway.ask(path).await.body).expect("JSON");
    response["routes"]
        .as_array()
        .expect("routes")
        .iter()
        .map(|route| route["level"].clone())
        .collect()
}

async fn gauges(gateway: &Gateway) -> Vec<String> {
    let text = gateway.ask("/metrics").await.text().to_string();
    text.lines().filter_map(|line| line.strip_prefix(GAUGE)).map(str::to_owned).collect()
}

case!(on shared because "it needs two gateways",
    async fn another_gateway_shows_that_a_route_has_fallen_back_and_why(kind) {
        let (upstream, store) = (Upstream::start().await, Store::start(kind));
        let first = Gateway::start(&store, policy(&upstream, "true")).await;
        let second = Gateway::start(&store, policy(&upstream, "true")).await;
        for path in ["/status", "/routes"] {
            assert_eq!(
                levels(&second, path).await,
                json!(["at-most-once", "awaiting-receipt", null, null])
            );
        }
        assert_eq!(gauges(&second).await, ["{operation=\"order\"} 0"]);
        assert_eq!(second.status().await["route_warnings"], json!([]));

        // This upstream confirms no receipt.
        first.send(Request::post("/orders").key(KEY).json("{}")).await;
        until("the fallback", async || {
            (levels(&second, "/routes").await[1] == "fallen-back").then_some(())
        })
        .await;
        assert_eq!(gauges(&second).await, ["{operation=\"order\"} 1"]);
        let status = command(&second, &["status"], &[]);
        assert_eq!(status.code, Some(0), "{status:?}");
        for text in [
            "\nwarning      order: This route has fallen back",
            "did not confirm the receipt",
            "to payments, fallen back to at most once\n",
        ] {
            assert!(status.out.contains(text), "{text}: {status:?}");
        }

        // The advice of the warning works.
        second.reload(policy(&upstream, "false")).await;
        assert_eq!(gauges(&second).await, [""; 0]);
        second.reload(policy(&upstream, "true")).await;
        until("the reset", async || {
            (levels(&first, "/status").await[1] == "awaiting-receipt").then_some(())
        })
        .await;
        let status = command(&first, &["status"], &[]);
        for text in ["to payments, at most once until its first success\n", "\nreceipts     A handler is"] {
            assert!(status.out.contains(text), "{text}: {status:?}");
        }
        upstream.always(|run| {
            let receipt = run.headers.one("idempotency-receipt").expect("a receipt");
            Reply::status(201).header("Idempotency-Receipt", receipt)
        });
        for key in ["b", "c"] {
            let order = Request::post("/orders").key(key).json("{}");
            let response = second.send(order.clone()).await;
            second.send(order).await.is_replay_of(response.is_fresh(201));
        }
        assert_eq!(second.status().await["route_warnings"], json!([]));
        assert_eq!(levels(&second, "/status").await[1], "exactly-once");
    }
);
