//! Clients that disconnect during the upload, the execution or the download.

use std::time::Duration;

use oncegate_test_support::policy::PAYMENTS;
use oncegate_test_support::wait::{patiently, until};
use oncegate_test_support::world::{BODY, KEY, payment};
use oncegate_test_support::{Gate, Reply, Request, Response, StoreKind, World, case, http2};

/// How long the upstream goes on after the disconnect. The gateway must have time to notice it, or
/// a wrong cancellation would not show.
const UPSTREAM_DELAY: Duration = Duration::from_millis(500);

/// The upstream executes at once, and responds when the gate opens.
async fn slow_world(store: StoreKind) -> (World, Gate) {
    let world = World::payments(store).await;
    let gate = Gate::new();
    world.upstream.next(Reply::counted(1).held_by(&gate));
    (world, gate)
}

fn open_later(gate: Gate) {
    tokio::spawn(async move {
        tokio::time::sleep(UPSTREAM_DELAY).await;
        gate.open();
    });
}

/// Retries until there is a response. Until then only `in-progress` is allowed.
async fn retry_until_stored(world: &World) -> Response {
    until("the answer to be stored", async || {
        let response = world.pay(KEY).await;
        if response.status == 409 {
            response.is_in_progress();
            return None;
        }
        Some(response)
    })
    .await
}

case!(on all,
    async fn a_retry_after_a_disconnect_gets_the_replay(store) {
        let (world, gate) = slow_world(store).await;
        let mut client = world.gateway.connect().await;
        client.send(&payment(KEY)).await.expect("the request is sent");
        world.upstream.until_runs(1).await;
        drop(client);
        open_later(gate);

        let retry = retry_until_stored(&world).await;
        assert_eq!((retry.outcome(), retry.text().as_str()), (Some("replayed"), "{\"run\":1}"));
        assert_eq!(world.upstream.runs(), 1);
    }
);

case!(on all,
    async fn an_http2_stream_reset_does_not_cancel_the_execution(store) {
        let (world, gate) = slow_world(store).await;
        let request = payment(KEY);
        tokio::select! {
            response = http2::send(world.gateway.address(), &request) => panic!("{response:?}"),
            () = world.upstream.until_runs(1) => {}
        }
        open_later(gate);

        let retry = retry_until_stored(&world).await;
        assert_eq!(retry.text(), "{\"run\":1}");
        assert_eq!(world.upstream.runs(), 1);
    }
);

case!(on all,
    async fn a_partial_upload_reserves_nothing(store) {
        let world = World::payments(store).await;
        let mut client = world.gateway.connect().await;
        client.send_head(&payment(KEY)).await.expect("the head is sent");
        client.send_bytes(&BODY.as_bytes()[..10]).await.expect("a part is sent");
        drop(client);
        world.pay(KEY).await.is_fresh(201);
        assert_eq!(world.upstream.the_run().body, BODY.as_bytes());
    }
);

case!(on all,
    async fn a_retry_after_a_partial_download_gets_the_whole_response(store) {
        let world = World::payments(store).await;
        let large = "x".repeat(900 * 1024);
        world.upstream.next(Reply::status(201).body(&large));
        let mut client = world.gateway.connect().await;
        client.send(&payment(KEY)).await.expect("the request is sent");
        let first = patiently("the first bytes", client.next_bytes()).await.expect("bytes");
        assert!(first.starts_with(b"HTTP/1.1 201"), "{:?}", String::from_utf8_lossy(&first));
        drop(client);

        let retry = world.send(Request::post(PAYMENTS).key(KEY).json(BODY)).await;
        assert_eq!((retry.status, retry.outcome()), (201, Some("replayed")), "{:?}", retry.headers);
        assert_eq!(retry.body, large.as_bytes());
        assert_eq!(world.upstream.runs(), 1);
    }
);
