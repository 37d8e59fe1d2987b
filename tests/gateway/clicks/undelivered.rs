//! `keep_undelivered`: a response that reached no client outlives a short retention.

use std::time::{Duration, Instant};

use oncegate_test_support::wait::until;
use oncegate_test_support::world::KEY;
use oncegate_test_support::{Gate, Reply, Request, StoreKind, case};

use super::{Site, form, response_of};

const RETENTION: Duration = Duration::from_secs(2);

async fn start(store: StoreKind) -> Site {
    Site::forms(store, &[("retention", "\"2s\""), ("keep_undelivered", "\"10m\"")]).await
}

/// Repeats a request until it runs again.
async fn until_it_runs(site: &Site, request: &Request) {
    let runs = async || (site.outcomes(&[request]).await == "fresh").then_some(());
    until("the request to run again", runs).await;
}

/// Waits until a response that is delivered now has expired.
async fn let_retention_pass(site: &Site) {
    site.outcomes(&[&form("/clock")]).await;
    until_it_runs(site, &form("/clock")).await;
}

case!(on all,
    async fn a_response_without_a_client_is_kept_and_its_retention_begins_with_the_replay(store) {
        let site = start(store).await;
        site.abandon(&form("/order")).await;
        let_retention_pass(&site).await;

        let before_replay = Instant::now();
        let replay = site.gateway(1).send(form("/order")).await;
        assert_eq!((replay.outcome(), replay.text().as_str()), (Some("replayed"), "{\"run\":1}"));
        until_it_runs(&site, &form("/order")).await;
        assert!(before_replay.elapsed() >= RETENTION);
    }
);

case!(on all,
    async fn after_a_double_click_the_short_retention_applies(store) {
        let site = start(store).await;
        let (first, gate) = site.begin(&form("/order"), Reply::counted(1)).await;
        site.leave(first).await;
        let second = site.click_again(1, &form("/order")).await;
        gate.open();
        assert_eq!(second.await.expect("the client lives").outcome(), Some("replayed"));
        let_retention_pass(&site).await;
        assert_eq!(site.outcomes(&[&form("/order")]).await, "fresh");
    }
);

case!(on all,
    async fn a_key_that_the_client_sent_is_kept_for_the_whole_time(store) {
        let site = start(store).await;
        let order = &form("/order").key(KEY);
        site.abandon(order).await;
        for _ in 0..2 {
            let_retention_pass(&site).await;
            assert_eq!(site.outcomes(&[order]).await, "replayed");
        }
    }
);

case!(on all,
    async fn a_response_that_came_after_answer_within_is_kept(store) {
        let settings =
            [("retention", "\"2s\""), ("keep_undelivered", "\"10m\""), ("answer_within", "\"2s\"")];
        let site = Site::forms(store, &settings).await;
        let (client, gate) = site.begin(&form("/order"), Reply::counted(1)).await;
        assert_eq!(response_of(client).await.outcome(), Some("still-running"));
        gate.open();
        site.until_commands(0, "finish", 1).await;
        let_retention_pass(&site).await;
        assert_eq!(site.outcomes(&[&form("/order")]).await, "replayed");
    }
);

case!(on all,
    async fn a_stream_is_kept_only_if_nobody_read_its_end(store) {
        let site = start(store).await;
        let events = || {
            Reply::status(200).header("Content-Type", "text/event-stream").body("data: 1\n\n").chunked()
        };
        site.upstream.next(events());
        site.outcomes(&[&form("/read")]).await;
        let end = Gate::new();
        let (client, head) = site.begin(&form("/left"), events().then_after(&end, "data: 2\n\n")).await;
        site.leave(client).await;
        head.open();
        let is_running = async || site.gateway(0).metrics().await.sum("oncegate_streams_running", &[]) == 1;
        until("the stream to begin", async || is_running().await.then_some(())).await;
        end.open();
        site.until_commands(0, "finish", 2).await;
        let_retention_pass(&site).await;
        assert_eq!(site.outcomes(&[&form("/read"), &form("/left")]).await, "fresh replayed");
    }
);
