//! `Last-Event-ID`: a retry gets what follows that event, during the stream and after it.

use oncegate_test_support::case;
use oncegate_test_support::live::LiveWorld;
use oncegate_test_support::live::Version::Http1;

use super::waiting;
use crate::streams::EVENTS;

/// The stream up to the end of the event `7`, and what follows it.
const STREAMS: &[(&str, &str)] = &[
    ("id: 6\ndata: a\n\nid: 7\ndata: b\n\n", "id: 8\ndata: c\n\n"),
    ("id: 6\r\ndata: a\r\n\r\nid: 7\r\ndata: b\r\n\r\n", "id: 8\r\ndata: c\r\n\r\n"),
    ("id: 6\rdata: a\r\rid: 7\rdata: b\r\r", "id: 8\rdata: c\r\r"),
    // The id may follow the data, and needs no blank.
    ("data: a\nid:7\ndata: b\n\n", "data: c\n\n"),
    // Only the field `id` with exactly this value counts.
    ("id: 77\ndata: id: 7\n\n: id: 7\nidx: 7\ndata: a\n\nid: 7\ndata: b\n\n", "data: c\n\n"),
    // The last `id` of an event counts.
    ("id: 7\nid: 6\ndata: a\n\nid: 5\nid: 7\ndata: b\n\n", "data: c\n\n"),
    // A byte order mark is not part of the first field's name.
    ("\u{feff}id: 7\ndata: a\n\n", "data: c\n\n"),
    ("id: 7\ndata: a\n\n", ""),
];

const LAST: &str = "id: 9\ndata: last\n\n";

case!(on all,
    /// Each stream is sent whole, and byte by byte. So a CRLF and an id are also split between pieces.
    async fn a_retry_gets_what_follows_its_last_event(store) {
        let world = LiveWorld::with_peer(store, &[waiting("chat")]).await;
        for (seen, rest) in STREAMS {
            for size in [usize::MAX, 1] {
                let request = world.request("chat");
                let resumed = request.clone().header("Last-Event-ID", "7");
                let (mut reader, mut call) = world.execute(Http1, &request).await;
                call.head(200, &[EVENTS]).await;
                for piece in [*seen, *rest].concat().as_bytes().chunks(size) {
                    call.send(piece).await;
                    reader.reads(piece).await;
                }
                let mut joined = Vec::new();
                for gateway in &world.gateways {
                    let mut reader = world.join(Http1, gateway, &resumed).await;
                    reader.reads(rest).await;
                    joined.push(reader);
                }
                call.send(LAST).await;
                call.end().await;
                reader.finish().await;
                joined.push(world.join(Http1, &world.gateways[0], &resumed).await);
                for reader in joined {
                    assert_eq!(reader.finish().await.text(), [*rest, LAST].concat(), "{seen:?}");
                }
            }
        }
    }
);

case!(on all,
    async fn an_id_that_is_not_in_the_stream_gives_everything(store) {
        let world = LiveWorld::with_peer(store, &[waiting("chat")]).await;
        let beginning = "id: 7\ndata: a\n\nid\ndata: b\n\n";
        let request = world.request("chat");
        let retries = ["70", ""].map(|id| request.clone().header("Last-Event-ID", id));
        let (mut reader, mut call) = world.execute(Http1, &request).await;
        call.head(200, &[EVENTS]).await;
        call.send(beginning).await;
        reader.reads(beginning).await;
        let mut joined = Vec::new();
        for gateway in &world.gateways {
            for retry in &retries {
                let mut reader = world.join(Http1, gateway, retry).await;
                reader.reads(beginning).await;
                joined.push(reader);
            }
        }
        call.send(LAST).await;
        call.end().await;
        let first = reader.finish().await;
        for reader in joined {
            reader.finish().await.is_replay_of(&first);
        }
        for retry in &retries {
            world.retry(retry).await.is_replay_of(&first);
        }
        let nothing = world.retry(&request.header("Last-Event-ID", "9")).await;
        assert_eq!((nothing.outcome(), nothing.text().as_str()), (Some("replayed"), ""));

        // The header means nothing for another type, and a first request gets what its upstream sends.
        for (media_type, rest) in [("application/x-ndjson", [beginning, LAST].concat()), (EVENTS.1, "id\ndata: b\n\n".to_owned() + LAST)] {
            let request = world.request("chat").header("Last-Event-ID", "7");
            let (reader, mut call) = world.execute(Http1, &request).await;
            assert_eq!(call.headers.one("Last-Event-ID"), Some("7"));
            call.head(200, &[("content-type", media_type)]).await;
            call.send([beginning, LAST].concat()).await;
            call.end().await;
            assert_eq!(reader.finish().await.text(), [beginning, LAST].concat());
            assert_eq!(world.retry(&request).await.text(), rest, "{media_type}");
        }
    }
);
