//! Malformed frames give a refusal or an unknown outcome, and never a second run.

use oncegate_test_support::StoreKind;
use oncegate_test_support::live::LiveWorld;
use oncegate_test_support::live::Version::Http2;

use super::protocol::{COMPRESSED, OK, PROTOCOLS, Protocol, UNKNOWN, gzip};
use crate::common::retry_outcome;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_response_without_a_readable_status_is_unknown() {
    use Protocol::{Connect, Grpc, Web, WebText};
    let world = LiveWorld::start(StoreKind::Embedded, &[LiveWorld::http2_route("pay")]).await;
    let success = [("grpc-status", "0")];
    let bomb = gzip(&[b"grpc-status: 8\r\nx: ".to_vec(), vec![b'a'; 4 << 20]].concat());
    type Trailers<'a> = &'a [(&'a str, &'a str)];
    let cases: Vec<(Protocol, Vec<u8>, Trailers<'_>)> = vec![
        (Grpc, Grpc.message(b"whole")[..7].to_vec(), &success),
        (Grpc, vec![0, 0], &success),
        (Grpc, vec![0, 0xff, 0xff, 0xff, 0xff, 1], &success),
        (Grpc, Vec::new(), &[("grpc-status", "ok")]),
        (Grpc, Vec::new(), &[("grpc-status", "17")]),
        (Grpc, Vec::new(), &[("grpc-status", "264")]),
        (Grpc, Vec::new(), &[("grpc-status", "")]),
        (Grpc, Vec::new(), &[("grpc-status", "8"), ("grpc-status", "0")]),
        (Web, Web.frame(0x80, b"grpc-status: 8\r\ngrpc-status: 0\r\n"), &[]),
        (Web, Web.end_frame(OK)[..12].to_vec(), &[]),
        (Web, Web.frame(0x80, b"grpc-message: no status\r\n"), &[]),
        (Web, Web.frame(0x80, b"\xff\0:\r\n"), &[]),
        (Web, Web.frame(0x80 | COMPRESSED, b"grpc-status: 0\r\n"), &[]),
        (Web, Web.frame(0x80 | COMPRESSED, &bomb), &[]),
        (Web, vec![0x80, 0xff, 0xff, 0xff, 0xff, b'g'], &[]),
        (Web, [Web.end_frame(8), Web.message(b"after the end")].concat(), &[]),
        (WebText, b"!!!!not base64!!".to_vec(), &[]),
        (WebText, WebText.end_frame(OK)[..9].to_vec(), &[]),
        (Connect, Connect.frame(2, b"{\"error\":"), &[]),
        (Connect, Connect.frame(2, b"{\"error\":{\"code\":\"new\"}}"), &[]),
        (Connect, Connect.frame(2, b"{\"error\":{}}"), &[]),
        (Connect, Connect.frame(2, &[b'['; 20_000]), &[]),
        (Connect, [Connect.end_frame(8), Connect.end_frame(OK)].concat(), &[]),
    ];
    let mut wrong = Vec::new();
    for (number, (protocol, body, trailers)) in cases.into_iter().enumerate() {
        let request = protocol.request(&world, "pay");
        let (reader, mut call) = world.execute(Http2, &request).await;
        let codings = [("grpc-encoding", "gzip"), ("content-type", protocol.media_type())];
        call.head(200, &codings).await;
        let upstream = async {
            call.try_send(&body).await;
            call.end_with(trailers).await;
        };
        // The client may get the upstream's own malformed end, or an error.
        let _ = tokio::join!(reader.try_finish(), upstream);
        let outcome = retry_outcome(&world, &request).await;
        if outcome != "unknown" {
            wrong.push((number, protocol, outcome));
        }
    }
    assert!(wrong.is_empty(), "{wrong:?}");

    for protocol in PROTOCOLS {
        let request = protocol.request(&world, "pay");
        let (reader, call) = protocol.begin(&world, &request).await;
        call.end().await;
        assert_eq!(protocol.status(&reader.finish().await).0, UNKNOWN, "{protocol:?}");
        assert_eq!(retry_outcome(&world, &request).await, "unknown", "{protocol:?}");
    }
    assert!(!world.gateways[0].log().contains("panic"));
}

/// An end frame would become part of the unfinished message, which could then look whole.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_that_breaks_within_a_message_never_completes_that_message() {
    let world = LiveWorld::start(StoreKind::Embedded, &[LiveWorld::http2_route("pay")]).await;
    for protocol in PROTOCOLS {
        let request = protocol.request(&world, "pay");
        let (mut reader, mut call) = protocol.begin(&world, &request).await;
        let half = &protocol.message(b"a message that is cut")[..12];
        call.send(half).await;
        reader.reads(half).await;
        drop(call);
        if let Ok(response) = reader.try_finish().await {
            assert_eq!(response.body, [&protocol.message(b"first"), half].concat(), "{protocol:?}");
            assert_ne!(response.trailers.one("grpc-status"), Some("0"));
        }
        assert_eq!(retry_outcome(&world, &request).await, "unknown", "{protocol:?}");
    }
}
