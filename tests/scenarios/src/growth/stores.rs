//! Costs of admin requests on a full store.

use oncegate_test_support::gateway::{Gateway, Launch};
use oncegate_test_support::large::{fill, fill_ledger};
use oncegate_test_support::policy::Policy;
use oncegate_test_support::redis_wire::RedisWire;
use oncegate_test_support::store::Store;
use oncegate_test_support::upstream::Upstream;
use oncegate_test_support::world::{KEY, payment};

/// The noise of a memory measurement.
const NOISE_BYTES: u64 = 8 << 20;

/// The Redis commands needed to list unknown outcomes among this many finished records.
pub(super) async fn commands_of_a_listing(keys: usize) -> f64 {
    let upstream = Upstream::start().await;
    let mut store = Store::redis();
    let wire = RedisWire::start(store.server().address());
    let gateway = Launch::on_url(&wire.url(), Policy::payments(&upstream)).start().await;
    gateway.send(payment(KEY)).await.is_fresh(201);
    fill(&store, keys);
    wire.reset();
    assert_eq!(gateway.unknown_keys().await.len(), 0);
    let looks = ["SCAN", "EVALSHA"];
    let commands = wire.commands();
    looks.iter().filter_map(|name| commands.get(*name)).sum::<usize>() as f64
}

/// The growth of the gateway's peak memory while it serves `/ledger` for this many hours.
pub(super) async fn memory_of_the_ledger(hours: usize) -> f64 {
    let (upstream, store) = (Upstream::start().await, Store::redis());
    let gateway = Gateway::start(&store, Policy::payments(&upstream)).await;
    fill_ledger(&store, hours, 500);
    let before = gateway.memory_peak_bytes();
    let response = gateway.ask(&format!("/ledger?hours={hours}")).await;
    assert_eq!(response.status, 200, "{response:?}");
    (gateway.memory_peak_bytes() - before).max(NOISE_BYTES) as f64
}
