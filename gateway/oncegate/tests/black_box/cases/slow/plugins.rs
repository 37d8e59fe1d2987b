//! Plugins that loop, allocate without end or trap.

use std::time::Duration;

use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{
    Gateway, Policy, Response, Route, Store, Upstream, World, case, guests,
};

/// A plugin that misbehaves on requests with `X-Hostile`. It runs before the plugin that reads the
/// key.
fn hostile(upstream: &Upstream, file: &str, behaviour: &str, on_error: &str) -> Policy {
    let config = format!("{{ behaviour = {behaviour:?}, when_header = \"x-hostile\" }}");
    let route = Route::guarded(OPERATION, PAYMENTS)
        .set("key", "[\"hostile\", \"client-key\"]")
        .set("on_plugin_error", &format!("{on_error:?}"));
    Policy::with(upstream).plugin("hostile", file, &config).route(route)
}

/// Sends a hundred requests whose plugin loops, and repeats that until one gets 503. On some
/// machines all of a hundred find a free instance, one after another.
async fn overload(world: &World) -> Vec<Response> {
    let mut responses: Vec<Response> = Vec::new();
    for _ in 0..20 {
        let attacks = (0..100).map(|_| world.send(payment(KEY).header("X-Hostile", "1")));
        responses.extend(futures::future::join_all(attacks).await);
        if responses.iter().any(|response| response.status == 503) {
            break;
        }
    }
    responses
}

/// More processor time than any plugin call may take.
const PROCESSOR_TIME_MAX: Duration = Duration::from_secs(5);

case!(on all with guests,
    /// Its processor time and memory are limited.
    async fn a_hostile_plugin_fails_only_its_own_request(store) {
        let directory = tempfile::tempdir().expect("a temporary directory can be made");
        let file = guests::write(directory.path(), "hostile.wasm", guests::hostile());
        let file = file.display().to_string();
        for behaviour in ["loop", "memory", "trap"] {
            let upstream = Upstream::start().await;
            let store = Store::start(store);
            // Each endless loop uses a processor for this long.
            let limits = "[plugin_limits]\nwall_time = \"500ms\"\n";
            let policy = hostile(&upstream, &file, behaviour, "reject").section(limits);
            let gateway = Gateway::start(&store, policy).await;
            gateway.send(payment("\"warm\"")).await.is_fresh(201);
            let before = gateway.memory_bytes();
            for _ in 0..3 {
                let used = gateway.processor_time();
                let refused = gateway.send(payment(KEY).header("X-Hostile", "1")).await;
                refused.is_problem(500, "plugin-failed", "same-key");
                let used = gateway.processor_time() - used;
                assert!(used < PROCESSOR_TIME_MAX, "{behaviour}: {used:?}");
            }
            let grown = gateway.memory_bytes().saturating_sub(before);
            assert!(grown < 256 * 1024 * 1024, "{behaviour}: grown by {grown} bytes");
            assert_eq!(upstream.runs(), 1, "{behaviour}");
            assert_eq!(gateway.metrics().await.outcome("plugin-error"), 3, "{behaviour}");
            // The key was never reserved.
            gateway.send(payment(KEY)).await.is_fresh(201);
        }
    }
);

case!(on all with guests,
    /// A request that finds no free instance gets 503 and may be retried. That is no failure of the
    /// plugin.
    async fn too_many_plugin_calls_at_once_are_an_overload(store) {
        let directory = tempfile::tempdir().expect("a temporary directory can be made");
        let file = guests::write(directory.path(), "hostile.wasm", guests::hostile());
        let file = file.display().to_string();
        // Short, because each loop uses a processor for this long. The time waiting for an instance
        // does not count.
        let limits = "[plugin_limits]\nwall_time = \"100ms\"\n";
        let world =
            World::start(store, |up| hostile(up, &file, "loop", "reject").section(limits)).await;
        let responses = overload(&world).await;
        let (late, rejected): (Vec<_>, Vec<_>) =
            responses.iter().partition(|response| response.status == 500);
        assert!(!late.is_empty() && !rejected.is_empty(), "{} late", late.len());
        for response in late {
            response.is_problem(500, "plugin-failed", "same-key");
        }
        for response in rejected {
            response.is_problem(503, "overloaded", "same-key");
            assert_eq!(response.header("retry-after"), Some("1"));
        }
        assert_eq!(world.upstream.runs(), 0);
        world.pay(KEY).await.is_fresh(201);

        // An overload must not fall through to the next plugin: a retry would then get another key.
        let world =
            World::start(store, |up| hostile(up, &file, "loop", "next").section(limits)).await;
        let responses = overload(&world).await;
        let (rejected, others): (Vec<_>, Vec<_>) =
            responses.iter().partition(|response| response.status == 503);
        assert!(!rejected.is_empty(), "all had room");
        for response in others {
            assert!([201, 409].contains(&response.status), "{response:?}");
        }
    }
);

case!(on all with guests,
    async fn on_plugin_error_can_try_the_next_plugin_or_forward(store) {
        let directory = tempfile::tempdir().expect("a temporary directory can be made");
        let file = guests::write(directory.path(), "hostile.wasm", guests::hostile());
        let file = file.display().to_string();
        let attack = || payment(KEY).header("X-Hostile", "1");

        let world = World::start(store, |up| hostile(up, &file, "trap", "next")).await;
        let first = world.send(attack()).await;
        world.send(attack()).await.is_replay_of(first.is_fresh(201));
        assert_eq!(world.upstream.runs(), 1);

        let world = World::start(store, |up| hostile(up, &file, "trap", "forward")).await;
        let response = world.send(attack()).await;
        assert_eq!((response.status, response.outcome()), (201, Some("unprotected")), "{response:?}");
        assert_eq!(world.upstream.runs(), 1);
        assert_eq!(world.gateway.metrics().await.requests(), 1);
    }
);
