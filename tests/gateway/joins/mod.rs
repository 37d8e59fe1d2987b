//! Retries that join a running stream, at the executing gateway and at another one.
//!
//! Some tests name their store, because a join uses the memory of one gateway, or the channels of Redis.

mod faults;
mod last_event_id;
mod live;
mod privacy;
mod slow_readers;

use std::io::Write as _;

use flate2::Compression;
use flate2::write::GzEncoder;
use oncegate_test_support::Route;
use oncegate_test_support::live::LiveWorld;

/// A route whose retries wait longer than any test does. So only a join lets them read in time.
fn waiting(name: &str) -> Route {
    LiveWorld::route(name).set("in_flight", "{ wait = \"300s\" }")
}

/// Compresses pieces into one gzip stream, and flushes after each. The result has one more piece: the end.
fn gzip_pieces(pieces: &[&str]) -> Vec<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    let mut packed = Vec::new();
    for piece in pieces {
        encoder.write_all(piece.as_bytes()).and_then(|()| encoder.flush()).expect("in memory");
        packed.push(std::mem::take(encoder.get_mut()));
    }
    packed.push(encoder.finish().expect("in memory"));
    packed
}
