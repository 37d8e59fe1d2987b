//! Calls in which the client sends several messages.

use oncegate_test_support::live::{LiveWorld, Reader};
use oncegate_test_support::wait::patiently;
use oncegate_test_support::{Request, StoreKind};

use super::protocol::{INVALID_ARGUMENT, OK, Protocol, RESOURCE_EXHAUSTED, UNIMPLEMENTED};

const REFUSE: &str = "{ client_streams = \"refuse\" }";

/// Sends these messages, and leaves the request open.
async fn upload(world: &LiveWorld, protocol: Protocol, request: &Request, count: usize) -> Reader {
    let mut reader = Reader::begin_upload(world.gateways[0].address(), request).await;
    for _ in 0..count {
        reader.upload(&protocol.message(b"one of many"), false);
    }
    reader
}

/// Reads the next call whole, and answers it with OK.
async fn succeeds(world: &LiveWorld, protocol: Protocol, messages: usize) {
    let mut call = patiently("the call", world.upstream.next_call()).await;
    call.receive(usize::MAX).await;
    assert_eq!(protocol.frames(&call.body).len(), messages);
    protocol.head(&mut call).await;
    protocol.end(call, OK).await;
}

/// Nothing is reserved, so the key still serves a unary call.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_stream_with_a_key_is_refused_without_waiting_for_its_end() {
    let mut world = LiveWorld::empty(StoreKind::Embedded).await;
    let routes = [LiveWorld::http2_route("pay").set("missing_key", "\"forward\"")];
    world.add_gateway(&world.policy(&routes)).await;
    let cases = [(Protocol::Grpc, 2), (Protocol::Connect, 2), (Protocol::Grpc, 1)];
    for (protocol, count) in cases {
        let request = protocol.request(&world, "pay");
        let response = upload(&world, protocol, &request, count).await.finish().await;
        let (code, message) = protocol.status(&response);
        assert!(code == UNIMPLEMENTED && message.contains("stream"), "{code}: {message}");

        let whole = request.clone().body(protocol.message(b"one of many").repeat(2));
        assert_eq!(protocol.status(&world.retry(&whole).await).0, UNIMPLEMENTED);

        // The end of a unary call may come in a later frame than its message.
        let mut unary = upload(&world, protocol, &request, 1).await;
        unary.stays_silent().await;
        unary.upload(&[], true);
        succeeds(&world, protocol, 1).await;
        assert_eq!(protocol.status(unary.finish().await.is_fresh(200)).0, OK);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_buffered_client_stream_is_one_request_if_it_ends_within_the_limits() {
    let mut world = LiveWorld::empty(StoreKind::Embedded).await;
    let listener = "[listener]\naddress = \"127.0.0.1:0\"\nh2c = true\nbody_timeout = \"2s\"\n";
    let routes = [LiveWorld::http2_route("pay")
        .set("max_body", "\"1KiB\"")
        .set("stream", "{ client_streams = \"buffer\" }")];
    world.add_gateway(&world.policy(&routes).section(listener)).await;
    let grpc = Protocol::Grpc;
    let request = grpc.request(&world, "pay");
    let mut reader = upload(&world, grpc, &request, 3).await;
    reader.upload(&[], true);
    succeeds(&world, grpc, 3).await;
    let first = reader.finish().await;
    let again = |count| request.clone().body(grpc.message(b"one of many").repeat(count));
    world.retry(&again(3)).await.is_replay_of(&first);
    assert_eq!(grpc.status(&world.retry(&again(2)).await).0, INVALID_ARGUMENT);

    for (count, code) in [(100, RESOURCE_EXHAUSTED), (2, UNIMPLEMENTED)] {
        let endless = upload(&world, grpc, &grpc.request(&world, "pay"), count).await;
        assert_eq!(grpc.status(&endless.finish().await).0, code, "{count} messages");
    }
}

/// Each side sends its next message only when it has the other side's last one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_conversation_passes_without_a_key_if_the_route_allows_it_and_in_shadow_mode() {
    let keyless = |name| LiveWorld::http2_route(name).set("missing_key", "\"forward\"");
    let routes = [
        keyless("buffer").set("stream", "{ client_streams = \"buffer\" }"),
        keyless("refuse").set("stream", REFUSE),
        LiveWorld::http2_route("shadow").set("mode", "\"shadow\"").set("stream", REFUSE),
        LiveWorld::http2_route("strict").set("stream", REFUSE),
    ];
    let world = LiveWorld::start(StoreKind::Embedded, &routes).await;
    let (grpc, message) = (Protocol::Grpc, Protocol::Grpc.message(b"one of many"));
    for request in [grpc.keyless("buffer"), grpc.keyless("refuse"), grpc.request(&world, "shadow")]
    {
        let mut reader = upload(&world, grpc, &request, 1).await;
        let mut call = tokio::select! {
            call = world.upstream.next_call() => call,
            head = reader.head() => panic!("{} is refused: {head:?}", request.target()),
        };
        assert_eq!(call.headers.one("te"), Some("trailers"));
        grpc.head(&mut call).await;
        for count in 1..=3 {
            call.receive(count * message.len()).await;
            call.send(grpc.message(b"heard")).await;
            reader.reads(grpc.message(b"heard")).await;
            reader.upload(&message, count == 3);
        }
        call.receive(usize::MAX).await;
        assert_eq!(call.body, message.repeat(4));
        grpc.end(call, OK).await;
        assert_eq!(grpc.status(&reader.finish().await).0, OK);
    }
    let refused = upload(&world, grpc, &grpc.keyless("strict"), 2).await.finish().await;
    assert!([INVALID_ARGUMENT, UNIMPLEMENTED].contains(&grpc.status(&refused).0), "{refused:?}");
}
