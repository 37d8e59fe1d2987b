//! Sends data on an HTTP/2 stream as fast as the peer's window allows.

use std::future::poll_fn;

use bytes::Bytes;
use h2::SendStream;

/// Sends all of `data`, and ends the stream if `is_last`. Returns `None` if the stream was closed or reset
/// before that.
pub(crate) async fn send_all(
    mut data: Bytes,
    is_last: bool,
    stream: &mut SendStream<Bytes>,
) -> Option<()> {
    if data.is_empty() && is_last {
        return stream.send_data(data, true).ok();
    }
    while !data.is_empty() {
        stream.reserve_capacity(data.len());
        let capacity = poll_fn(|cx| stream.poll_capacity(cx)).await?.ok()?;
        let chunk = data.split_to(capacity.min(data.len()));
        stream.send_data(chunk, is_last && data.is_empty()).ok()?;
    }
    Some(())
}
