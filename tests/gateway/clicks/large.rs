//! A duplicate that waits gets a response above `max_answer`, which no replay has.
//!
//! Some tests name their store, because only PostgreSQL is shared and cannot carry a response between gateways.

use oncegate_test_support::upstream::End;
use oncegate_test_support::wait::patiently;
use oncegate_test_support::{Reply, Response, StoreKind, case};

use super::{Site, form, response_of};

/// More than the buffers of the sockets hold.
const SIZE: usize = 24 << 20;

const MAX_ANSWER: (&str, &str) = ("max_answer", "\"64KiB\"");

async fn start(store: StoreKind) -> Site {
    let mut site = Site::forms(store, &[MAX_ANSWER]).await;
    // Only Redis carries such a response to another gateway.
    if store != StoreKind::Redis {
        site.gateways.truncate(1);
    }
    site
}

/// Bytes that show a piece in the wrong place.
fn file(size: usize) -> Vec<u8> {
    let mut bytes = (0..=250).collect::<Vec<u8>>().repeat(size / 251 + 1);
    bytes.truncate(size);
    bytes
}

fn export(size: usize) -> Reply {
    Reply::status(200).header("Set-Cookie", "private=1").body(file(size))
}

#[track_caller]
fn assert_has_file(response: &Response, outcome: &str, size: usize) {
    assert_eq!(
        (response.status, response.outcome(), response.body.len()),
        (200, Some(outcome), size)
    );
    assert!(response.body == file(size), "other bytes");
    assert_eq!(response.headers.has("set-cookie"), outcome == "fresh");
}

case!(on all,
    async fn the_second_click_gets_the_file_that_the_first_has_left(store) {
        let site = start(store).await;
        for (gateway, reply) in [(0, export(2 << 20)), (1, export(2 << 20).chunked())] {
            let request = form(&format!("/export-{gateway}"));
            let (first, gate) = site.begin(&request, reply).await;
            site.leave(first).await;
            let second = site.click_again(gateway, &request).await;
            gate.open();
            assert_has_file(&second.await.expect("the client lives"), "replayed", 2 << 20);
            assert_eq!(site.outcomes(&[&request]).await, "tombstone");
        }
        assert_eq!(site.upstream.runs(), 2);
    }
);

case!(on all,
    async fn all_who_wait_get_the_file_and_the_gateway_does_not_hold_it(store) {
        let site = start(store).await;
        let (first, gate) = site.begin(&form("/export"), export(SIZE)).await;
        let here = site.click_again(0, &form("/export")).await;
        let there = site.click_again(1, &form("/export")).await;
        let before = site.gateway(0).memory_peak_bytes();
        gate.open();
        assert_has_file(&response_of(first).await, "fresh", SIZE);
        for duplicate in [here, there] {
            assert_has_file(&duplicate.await.expect("the client lives"), "replayed", SIZE);
        }
        let grown = site.gateway(0).memory_peak_bytes().saturating_sub(before);
        assert!(grown < SIZE as u64 / 2, "{grown} bytes");
    }
);

case!(on all,
    async fn a_first_client_that_reads_nothing_does_not_keep_the_file_from_the_second(store) {
        let site = start(store).await;
        let (mut first, gate) = site.begin(&form("/export"), export(SIZE)).await;
        let second = site.click_again(0, &form("/export")).await;
        gate.open();
        assert_has_file(&second.await.expect("the client lives"), "replayed", SIZE);
        assert!(patiently("the break", first.response("POST")).await.is_err());
    }
);

case!(on all,
    async fn a_file_that_breaks_off_does_not_look_whole_to_the_second_click(store) {
        let site = start(store).await;
        let cut = export(2 << 20).chunked().cut_after(1 << 20, End::Reset);
        let (first, gate) = site.begin(&form("/export"), cut).await;
        site.leave(first).await;
        let (before, mut second) = (site.commands(0, "reserve").await, site.gateway(0).connect().await);
        second.send(&form("/export")).await.expect("the request is sent");
        site.until_commands(0, "reserve", before + 2).await;
        gate.open();
        assert!(patiently("the break", second.response("POST")).await.is_err());
        assert_eq!(site.upstream.runs(), 1);
    }
);

case!(on all,
    async fn a_file_that_may_not_be_kept_is_not_shared(store) {
        let site = start(store).await;
        let private = export(1 << 20).header("Idempotency-Keep", "no");
        let (first, gate) = site.begin(&form("/export"), private).await;
        let second = site.click_again(0, &form("/export")).await;
        gate.open();
        assert_has_file(&response_of(first).await, "fresh", 1 << 20);
        assert_eq!(second.await.expect("the client lives").outcome(), Some("tombstone"));
    }
);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn on_postgres_a_second_click_at_another_gateway_is_told_that_the_file_is_not_kept() {
    let site = Site::forms(StoreKind::Postgres, &[MAX_ANSWER]).await;
    let (first, gate) = site.begin(&form("/export"), export(2 << 20)).await;
    let second = site.click_again(1, &form("/export")).await;
    gate.open();
    assert_has_file(&response_of(first).await, "fresh", 2 << 20);
    second.await.expect("the client lives").is_problem(409, "answer-not-kept", "never");
    assert_eq!(site.upstream.runs(), 1);
}
