//! Streamed responses on guarded routes: how they flow, how they end, and what a retry gets afterwards.
//!
//! Some tests name their store, because a running stream is in the gateway. `store` pauses and watches Redis.

mod ends;
mod flow;
mod process;
mod settings;
mod sizes;
mod store;

use oncegate_test_support::Request;
use oncegate_test_support::live::{Call, LiveWorld, Reader, Version};

pub(crate) const EVENTS: (&str, &str) = ("content-type", "text/event-stream");

pub(crate) const ONE: &str = "id: 1\ndata: one\n\n";
pub(crate) const TWO: &str = "id: 2\ndata: two\n\n";
pub(crate) const THREE: &str = "id: 3\ndata: three\n\n";

/// Executes the request, and passes the first event from the upstream to the client.
pub(crate) async fn begin(
    world: &LiveWorld,
    version: Version,
    request: &Request,
) -> (Reader, Call) {
    let (mut reader, mut call) = world.execute(version, request).await;
    call.head(200, &[EVENTS]).await;
    call.send(ONE).await;
    reader.reads(ONE).await;
    (reader, call)
}

/// An event of exactly this size. Its id and its data depend on its number.
pub(crate) fn event_of(number: usize, size: usize) -> String {
    let start = format!("id: {number}\ndata: ");
    let letter = char::from(b'a' + (number % 26) as u8).to_string();
    format!("{start}{}\n\n", letter.repeat(size - start.len() - 2))
}

/// Waits until the first gateway has counted this many streams of a route with this end.
pub(crate) async fn until_ended(world: &LiveWorld, route: &str, end: &str, count: u64) {
    let labels = [("operation", route), ("end", end)];
    world.until_metric("oncegate_streams_total", &labels, count).await;
}
