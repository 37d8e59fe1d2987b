//! `builtin:grpc`: the key is a field of the message.

use oncegate_test_support::live::LiveWorld;
use oncegate_test_support::live::Version::Http2;
use oncegate_test_support::{Request, Response, StoreKind};

use super::protocol::{COMPRESSED, INVALID_ARGUMENT, OK, PROTOCOLS, Protocol, gzip};

/// A protobuf field with bytes, a string or a message of less than 128 bytes.
fn field(number: u8, content: impl AsRef<[u8]>) -> Vec<u8> {
    [&[number << 3 | 2, content.as_ref().len() as u8], content.as_ref()].concat()
}

async fn start() -> LiveWorld {
    let mut world = LiveWorld::empty(StoreKind::Embedded).await;
    let route = |name: &str| LiveWorld::http2_route(name).set("key", &format!("[{name:?}]"));
    let policy = world
        .policy(&[route("flat"), route("nested")])
        .plugin("flat", "builtin:grpc", "{ field = 3 }")
        .plugin("nested", "builtin:grpc", "{ field = [1, 3] }");
    world.add_gateway(&policy).await;
    world
}

async fn succeeds(world: &LiveWorld, protocol: Protocol, request: &Request) -> Response {
    let (reader, call) = protocol.begin(world, request).await;
    assert_eq!(call.body, request.content());
    protocol.end(call, OK).await;
    reader.finish().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_key_is_read_from_a_field_in_every_protocol() {
    let world = start().await;
    for protocol in PROTOCOLS {
        let key = world.new_key();
        let call = |route, fields: &[Vec<u8>]| {
            protocol.keyless(route).body(protocol.message(&fields.concat()))
        };
        let request = call("flat", &[field(1, "ana"), field(3, &key)]);
        let first = succeeds(&world, protocol, &request).await;
        world.retry(&request).await.is_replay_of(&first);
        let other = world.retry(&call("flat", &[field(1, "ben"), field(3, &key)])).await;
        assert_eq!(
            (protocol.status(&other).0, other.outcome()),
            (INVALID_ARGUMENT, Some("mismatch"))
        );
        succeeds(&world, protocol, &call("flat", &[field(1, "ana"), field(3, world.new_key())]))
            .await;

        // Protobuf has no canonical bytes, and a retry may be compressed.
        world.retry(&call("flat", &[field(3, &key), field(1, "ana")])).await.is_replay_of(&first);
        let coding = if protocol == Protocol::Connect {
            "connect-content-encoding"
        } else {
            "grpc-encoding"
        };
        let packed = protocol.frame(COMPRESSED, &gzip(&[field(1, "ana"), field(3, &key)].concat()));
        world.retry(&request.header(coding, "gzip").body(packed)).await.is_replay_of(&first);

        let nested = call("nested", &[field(1, field(3, &key)), field(3, "not the key")]);
        let first = succeeds(&world, protocol, &nested).await;
        world.retry(&nested).await.is_replay_of(&first);
    }

    let unary = Request::post("/flat").header("Connect-Protocol-Version", "1");
    let unary = unary.header("Content-Type", "application/proto").body(field(3, world.new_key()));
    let (reader, call) = world.execute(Http2, &unary).await;
    call.respond(200, &[("content-type", "application/proto")], field(1, "paid")).await;
    let first = reader.finish().await;
    world.retry(&unary).await.is_replay_of(&first);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_without_a_readable_key_is_refused() {
    let (world, grpc) = (start().await, Protocol::Grpc);
    let key = field(3, world.new_key());
    for body in [
        grpc.message(&field(1, "no key")),
        grpc.message(&field(3, "")),
        grpc.message(&[]),
        grpc.message(&key[..5]),
        grpc.message(&[&key[..], &[0x0a, 0xff, 0xff, 0xff, 0xff, 0x0f]].concat()),
        grpc.message(&[0xff; 30]),
        grpc.message(&key)[..9].to_vec(),
        grpc.frame(COMPRESSED, &key),
        grpc.frame(COMPRESSED, &gzip(&[key.clone(), vec![0; 2 << 20]].concat())),
        vec![0, 0xff, 0xff, 0xff, 0xff],
        Vec::new(),
    ] {
        let request = grpc.keyless("flat").header("grpc-encoding", "gzip").body(&body);
        let response = world.retry(&request).await;
        let (code, message) = grpc.status(&response);
        assert!(code != OK && !message.is_empty(), "{response:?}");
        assert!(matches!(response.outcome(), Some("invalid" | "refused")), "{response:?}");
    }
}
