//! Decompresses an upstream's response for a reader in the gateway, within the memory budget.
//!
//! The budget has counted only the compressed bytes, and the content can be a thousand times as large.

use bytes::Bytes;
use http::HeaderMap;
use oncegate_plugin_host::decompress;

use crate::base::blocking_pool::small_content;
use crate::exchange::gateway::Gateway;
use crate::records::overload::Room;

/// The memory to reserve, as a multiple of the size limit: once for the content, and once for the decoder's window
/// or for the copy that is split into messages.
const COPIES: usize = 2;

/// A decompressed body. It holds its share of the memory budget, so keep it while its bytes are in use.
pub(crate) struct Content<'a> {
    pub(crate) bytes: Bytes,
    _room: Option<Room<'a>>,
}

impl<'a> Content<'a> {
    /// `None` if the body cannot be decompressed within `limit`. A large content waits for its turn.
    pub(crate) async fn of(
        gateway: &'a Gateway,
        headers: &HeaderMap,
        body: &Bytes,
        limit: usize,
    ) -> Option<Self> {
        if let Some(content) = small_content(headers, body) {
            return (content.len() <= limit).then(|| Self { bytes: content.into(), _room: None });
        }
        let room = gateway.overload.response_contents.take(COPIES * limit).await;
        let headers = headers.clone();
        let body = body.clone();
        let content =
            gateway.response_pool.run(async move { decompress(&headers, &body, limit) }).await?;
        Some(Self { bytes: content.into(), _room: room })
    }
}
