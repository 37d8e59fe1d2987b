//! Store timeouts, readiness, Redis Cluster, and many keys.

use std::env;

use futures::future::join_all;
use oncegate_test_support::gateway::Launch;
use oncegate_test_support::redis::RedisCluster;
use oncegate_test_support::wait::until;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Gate, Policy, Reply, Upstream, World, case};

case!(on redis because "it pauses the one process of Redis",
    /// The response is marked, and the retry does not run.
    async fn a_response_that_cannot_be_stored_still_reaches_the_client(store) {
        let mut world = World::payments(store).await;
        let gate = Gate::new();
        world.upstream.next(Reply::counted(1).held_by(&gate));
        let first = world.gateway.spawn_send(payment(KEY));
        world.upstream.until_runs(1).await;
        world.store.server().pause();
        gate.open();
        let first = first.await.expect("the client lives");
        assert_eq!((first.status, first.text().as_str()), (201, "{\"run\":1}"), "{first:?}");
        assert_ne!(first.outcome(), Some("fresh"), "it must be marked: {first:?}");
        world.store.server().resume();
        // The gateway keeps the owner token, and stores the response when the store is back.
        let retry = until("the answer to be stored after all", async || {
            let response = world.pay(KEY).await;
            (response.outcome() == Some("replayed")).then_some(response)
        })
        .await;
        assert_eq!(retry.text(), "{\"run\":1}");
        assert_eq!(world.upstream.runs(), 1);
    }
);

case!(on redis because "it changes settings of Redis",
    /// `/readyz` gives the reason. The gateway recovers without a restart.
    async fn the_gateway_is_not_ready_while_redis_refuses_writes(store) {
        let world = World::payments(store).await;
        let first = world.pay(KEY).await;
        first.is_fresh(201);
        assert!(world.gateway.is_ready().await);
        for (setting, refusing, taking, why) in [
            ("min-replicas-to-write", "1", "0", "min-replicas-to-write"),
            ("maxmemory", "1", "0", "OOM"),
        ] {
            assert_eq!(world.store.cli(&["CONFIG", "SET", setting, refusing]), "OK");
            world.pay("\"new\"").await.is_problem(503, "store-unavailable", "same-key");
            let readiness = until("readiness to say no", async || {
                let readiness = world.gateway.ask("/readyz").await;
                (readiness.status == 503).then_some(readiness)
            })
            .await;
            assert!(readiness.text().contains(why), "{}", readiness.text());
            // Completed records can still be read.
            world.pay(KEY).await.is_replay_of(&first);
            assert_eq!(world.store.cli(&["CONFIG", "SET", setting, taking]), "OK");
            until("readiness to say yes", async || world.gateway.is_ready().await.then_some(()))
                .await;
            world.pay(format!("\"after {setting}\"")).await.is_fresh(201);
        }
        assert_eq!(world.upstream.runs(), 3);
    }
);

case!(on redis because "only Redis has slots",
    /// Each step of a request works, whichever primary has the key.
    async fn on_a_cluster_every_script_touches_one_slot(_store) {
        let cluster = RedisCluster::start();
        let upstream = Upstream::start().await;
        let policy = || Policy::payments_with(&upstream, "two_phase", "true");
        let gateway = Launch::on_url(&cluster.url(), policy()).start().await;
        for number in 0..20 {
            let key = format!("\"{number}\"");
            let first = gateway.send(payment(&key)).await;
            gateway.send(payment(&key)).await.is_replay_of(first.is_fresh(201));
        }
        assert_eq!(upstream.runs(), 20);
        for primary in 0..3 {
            assert!(!cluster.node(primary).records().is_empty(), "no key on node {primary}");
        }
        // The scripts that release a key and mark it unknown work too.
        upstream.next(oncegate_test_support::Reply::status(429));
        assert_eq!(gateway.send(payment("\"released\"")).await.outcome(), Some("released"));
        gateway.send(payment("\"released\"")).await.is_fresh(201);
        upstream.next(oncegate_test_support::Reply::status(500));
        assert_eq!(gateway.send(payment("\"unknown\"")).await.outcome(), Some("unknown"));
        assert_eq!(gateway.send(payment("\"unknown\"")).await.outcome(), Some("unknown"));
        assert_eq!(upstream.runs(), 23);
        let metrics = gateway.metrics().await;
        assert_eq!(metrics.sum("oncegate_store_errors_total", &[]), 0, "{}", metrics.text);
    }
);

case!(on redis because "it takes long, and the embedded store's cache would count",
    /// The second half of the keys takes less memory than a table with one lock for each key would.
    /// `ONCEGATE_KEYS=100000` tries more keys, and takes minutes.
    async fn memory_does_not_grow_with_the_number_of_keys(store) {
        const CLIENTS: usize = 10;
        const BYTES_OF_A_LOCK: u64 = 256;
        let keys = env::var("ONCEGATE_KEYS").map_or(20_000, |keys| keys.parse().expect("a number"));
        let each = keys / 2 / CLIENTS;
        let world = World::payments(store).await;
        let pay = async |half: &str| {
            let client = async |client: usize| {
                let mut connection = world.gateway.connect().await;
                for number in 0..each {
                    let key = format!("\"{half}-{client}-{number}\"");
                    let response = connection.exchange(&payment(key)).await;
                    response.is_fresh(201);
                    if response.headers.one("connection") == Some("close") {
                        connection = world.gateway.connect().await;
                    }
                }
            };
            join_all((0..CLIENTS).map(client)).await;
            world.gateway.memory_bytes()
        };
        let (first, second) = (pay("first").await, pay("second").await);
        assert_eq!(world.upstream.runs(), 2 * CLIENTS * each);
        let (grown, keys) = (second.saturating_sub(first), (CLIENTS * each) as u64);
        println!("{grown} bytes more after {keys} keys more");
        assert!(grown < BYTES_OF_A_LOCK * keys, "{grown} bytes more after {keys} keys more");
    }
);
