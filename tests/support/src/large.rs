//! Large documents, policies, stores and answers, for tests of limits and costs.

use std::fmt::Write as _;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::gateway::Launch;
use crate::policy::{OPERATION, PAYMENTS, Policy, Route};
use crate::store::{Store, StoreKind};
use crate::upstream::{Reply, Upstream};
use crate::wait::{Gate, until};
use crate::world::payment;

/// A JSON document of about so many bytes.
pub fn document(bytes: usize) -> String {
    let items = (0..bytes / 20).map(|n| format!("{{\"n\":{n},\"x\":1.50}}"));
    format!("[{}]", items.collect::<Vec<_>>().join(","))
}

/// A guarded route that compares bodies as JSON.
pub fn json_route() -> Route {
    Route::guarded(OPERATION, PAYMENTS)
        .set("fingerprint", "{ mode = \"json\" }")
        .set("max_body", "\"8MiB\"")
}

/// A policy with one mistake in each of its routes.
pub fn mistaken(routes: usize) -> String {
    let mut text = "[upstream.u]\nendpoints = [\"http://127.0.0.1:9\"]\n".to_owned();
    for n in 0..routes {
        write!(
            text,
            "[[route]]\noperation = \"r{n}\"\nmatch = {{ path = \"/r{n}\" }}\nupstream = \"u{n}\"\n"
        )
        .expect("a string takes everything");
    }
    text
}

/// Puts copies of the only record that there is into a Redis, under names of their own. `redis-cli` is
/// asked once for thousands of them.
pub fn fill(store: &Store, copies: usize) {
    const SCRIPT: &str = "local raw = redis.call('GET', KEYS[1]) \
                          for n = 1, tonumber(ARGV[1]) do \
                          redis.call('SET', string.format('test:{%064x}', n), raw, 'PX', 86400000) \
                          end";
    let records = store.records();
    let [record] = &records[..] else { panic!("one record is to be copied: {records:?}") };
    store.cli(&["EVAL", SCRIPT, "1", record, &copies.to_string()]);
}

/// Puts pages into the ledger: for each of the latest hours, and so many operations.
pub fn fill_ledger(store: &Store, hours: usize, operations: usize) {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_secs() / 3600;
    let mut page = String::new();
    for n in 0..operations {
        write!(page, "operation-{n}/fresh 2\noperation-{n}/executions 2\n")
            .expect("a string takes everything");
    }
    for back in 0..hours as u64 {
        store.cli(&["SET", &format!("test:{{hour-{}}}", now - back), &page]);
    }
}

/// The gateway's peak memory with this many responses of 1 MB that end together, and a budget of 64 MiB.
/// Every response must arrive whole, and be replayed.
pub async fn large_responses(operations: usize) -> f64 {
    const RESPONSE: usize = 1_000_000;
    let (upstream, store) = (Upstream::start().await, Store::start(StoreKind::Redis));
    let policy = Policy::payments(&upstream).section("[overload]\nmemory = \"64MiB\"\n");
    let gateway = Launch::new(&store, policy)
        .env("ONCEGATE_STORE__TIMEOUT", "10s")
        .env("ONCEGATE_LISTENER__MAX_CONNECTIONS_PER_ADDRESS", "4096")
        // By default, the allocator keeps freed memory for a while, and how much that is depends on timing.
        // The benchmark P18 measures with the default.
        .env("MIMALLOC_PURGE_DELAY", "0")
        .start()
        .await;
    let gate = Gate::new();
    // Answers with and without a length.
    for n in 0..operations {
        let reply = Reply::status(201).body(vec![b'x'; RESPONSE]).held_by(&gate);
        upstream.next(if n % 2 == 0 { reply } else { reply.chunked() });
    }
    let request = |n| payment(format!("\"{n}\""));
    let running: Vec<_> = (0..operations).map(|n| gateway.spawn_send(request(n))).collect();
    upstream.until_runs(operations).await;
    gate.open();
    for response in running {
        let response = response.await.expect("the client lives");
        assert_eq!((response.status, response.body.len()), (201, RESPONSE));
    }
    for n in 0..operations {
        let replay = async || {
            let response = gateway.send(request(n)).await;
            (response.outcome() == Some("replayed")).then_some(response.body.len())
        };
        assert_eq!(until("a replay", replay).await, RESPONSE);
    }
    assert_eq!(upstream.runs(), operations);
    gateway.memory_peak_bytes() as f64
}
