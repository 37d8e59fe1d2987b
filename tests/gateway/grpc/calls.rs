//! A call runs once: replays, server streams, hedged twins and deadlines.

use oncegate_test_support::live::Version::Http2;
use oncegate_test_support::live::{LiveWorld, Reader};
use oncegate_test_support::{StoreKind, case};

use super::protocol::{OK, PROTOCOLS, Protocol, UNKNOWN, connect_unary};

case!(on all,
    /// The route has no setting for any of this.
    async fn a_call_flows_is_joined_and_is_replayed_in_every_protocol(store) {
        let world = LiveWorld::with_peer(store, &[LiveWorld::http2_route("pay")]).await;
        for protocol in PROTOCOLS {
            let request = protocol.request(&world, "pay");
            let (mut reader, mut call) = protocol.begin(&world, &request).await;
            assert_eq!(call.body, request.content());
            let mut joined = Vec::new();
            for gateway in &world.gateways {
                let mut reader = world.join(protocol.version(), gateway, &request).await;
                reader.reads(protocol.message(b"first")).await;
                joined.push(reader);
            }
            let second = protocol.message(b"second");
            for byte in &second {
                call.send([*byte]).await;
            }
            for reader in joined.iter_mut().chain([&mut reader]) {
                reader.reads(&second).await;
            }
            protocol.end(call, OK).await;
            let first = reader.finish().await;
            assert_eq!(protocol.status(first.is_fresh(200)).0, OK);
            joined.push(world.join(protocol.version(), &world.gateways[0], &request).await);
            for reader in joined {
                let response = reader.finish().await;
                assert_eq!(protocol.status(response.is_replay_of(&first)).0, OK);
                assert_eq!(response.trailers, first.trailers, "{protocol:?}");
            }
        }
    }
);

case!(on all,
    /// The client cancels the twin that reached the upstream, before the head or after it.
    async fn hedged_twins_give_one_execution_that_survives_the_cancelled_one(store) {
        let world = LiveWorld::with_peer(store, &[LiveWorld::http2_route("pay")]).await;
        let grpc = Protocol::Grpc;
        for cancels_early in [true, false] {
            let request = grpc.request(&world, "pay");
            let (mut first, mut call) = world.execute(Http2, &request).await;
            let mut twins = Vec::new();
            for gateway in &world.gateways {
                let mut twin = Reader::open(Http2, gateway.address(), &request).await;
                twin.stays_silent().await;
                twins.push(twin);
            }
            if cancels_early {
                first.reset();
            }
            grpc.head(&mut call).await;
            call.send(grpc.message(b"paid")).await;
            for twin in &mut twins {
                twin.reads(grpc.message(b"paid")).await;
            }
            first.reset();
            grpc.end(call, OK).await;
            for twin in twins {
                let response = twin.finish().await;
                assert_eq!((grpc.status(&response).0, response.outcome()), (OK, Some("replayed")));
            }
        }
    }
);

/// Servers on gRPC's C core refuse a call without `te: trailers`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_upstream_gets_te_and_gets_a_deadline_only_if_the_route_cancels() {
    let routes = [
        LiveWorld::http2_route("pay"),
        LiveWorld::http2_route("cancel").set("stream", "{ on_disconnect = \"cancel\" }"),
        LiveWorld::http2_route("shadow").set("mode", "\"shadow\""),
    ];
    let world = LiveWorld::start(StoreKind::Embedded, &routes).await;
    for (route, is_forwarded) in [("pay", false), ("cancel", true), ("shadow", true)] {
        for (request, name, value) in [
            (Protocol::Grpc.keyless(route), "grpc-timeout", "30S"),
            (Protocol::Web.keyless(route), "grpc-timeout", "30S"),
            (Protocol::Connect.keyless(route), "connect-timeout-ms", "30000"),
            (connect_unary(route), "connect-timeout-ms", "30000"),
        ] {
            let request = request.key(world.new_key()).header(name, value);
            let (_reader, call) = world.execute(Http2, &request).await;
            assert_eq!(call.headers.has(name), is_forwarded, "{route}: {:?}", call.headers);
            if request.headers().has("TE") {
                assert_eq!(call.headers.one("te"), Some("trailers"), "{route}");
            }
        }
    }

    // The client gives up at its deadline, and its retry has another one.
    let (grpc, request) = (Protocol::Grpc, Protocol::Grpc.request(&world, "pay"));
    let (mut reader, mut call) =
        world.execute(Http2, &request.clone().header("grpc-timeout", "1m")).await;
    reader.stays_silent().await;
    reader.reset();
    grpc.head(&mut call).await;
    call.send(grpc.message(b"paid")).await;
    grpc.end(call, OK).await;
    let replay = world.retry(&request.header("grpc-timeout", "30S")).await;
    assert_eq!((grpc.status(&replay).0, replay.body), (OK, grpc.message(b"paid")));
}

/// A reset stream would look like a network error, which clients retry.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_that_breaks_ends_with_the_status_unknown_for_every_reader() {
    let world = LiveWorld::with_peer(StoreKind::Redis, &[LiveWorld::http2_route("pay")]).await;
    for protocol in PROTOCOLS {
        let request = protocol.request(&world, "pay");
        let (first, call) = protocol.begin(&world, &request).await;
        let mut readers = vec![first];
        for gateway in &world.gateways {
            readers.push(world.join(protocol.version(), gateway, &request).await);
        }
        drop(call);
        for reader in readers {
            let (code, message) = protocol.status(&reader.finish().await);
            assert!(code == UNKNOWN && !message.is_empty(), "{protocol:?}: {code} {message}");
        }
        let retry = world.retry(&request).await;
        assert_eq!((protocol.status(&retry).0, retry.outcome()), (UNKNOWN, Some("unknown")));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_in_shadow_mode_gets_its_response_and_its_trailers_unchanged() {
    let route = LiveWorld::http2_route("pay").set("mode", "\"shadow\"");
    let world = LiveWorld::start(StoreKind::Embedded, &[route]).await;
    for protocol in PROTOCOLS {
        let request = protocol.request(&world, "pay");
        let malformed = protocol.request(&world, "pay").body("no frames");
        for request in [request.clone(), request, protocol.keyless("pay"), malformed] {
            let (reader, call) = protocol.begin(&world, &request).await;
            protocol.end(call, OK).await;
            let response = reader.finish().await;
            assert_eq!((protocol.status(&response).0, response.outcome()), (OK, None));
        }
    }
}
