//! Shares the [`ProtectedEndpoints`] of all gateways through the store. They are the methods and paths on which
//! requests have had a key, so that the gateway can warn when such requests lose their protection.
//!
//! Only warnings depend on them, so a failed sync is simply tried again later.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use oncegate_store::Error;
use oncegate_store::metadata_names::PROTECTED_ENDPOINTS;
use tokio_util::sync::CancellationToken;

use super::handle::Handle;
use crate::base::periodic;
use crate::records::metadata;
use crate::telemetry::protected_endpoints::ProtectedEndpoints;

/// How often new endpoints are saved, and those of other gateways are read.
const SYNC_EVERY: Duration = Duration::from_secs(60);
/// How long the store keeps the value after the last new endpoint.
const KEPT_FOR: Duration = Duration::from_secs(400 * 24 * 60 * 60);

pub(crate) struct SharedEndpoints {
    handle: Arc<Handle>,
    pub(crate) known: ProtectedEndpoints,
}

impl SharedEndpoints {
    pub(super) fn new(handle: Arc<Handle>) -> Self {
        Self { handle, known: ProtectedEndpoints::default() }
    }

    /// Reads the stored endpoints before the first request, and keeps both in step until `stop` fires.
    pub(super) async fn start(self: &Arc<Self>, stop: &CancellationToken) {
        self.sync().await;
        periodic::spawn(stop, self, SYNC_EVERY, |shared| async move {
            shared.sync().await;
            SYNC_EVERY
        });
    }

    /// Saves new endpoints before a shutdown.
    pub(super) async fn flush(&self) {
        if self.known.is_unsaved.load(Ordering::Relaxed) {
            self.sync().await;
        }
    }

    async fn sync(&self) {
        if !self.handle.store.health().ready {
            return;
        }
        let is_unsaved = self.known.is_unsaved.swap(false, Ordering::Acquire);
        if let Err(error) = self.exchange(is_unsaved).await {
            self.known.is_unsaved.fetch_or(is_unsaved, Ordering::Relaxed);
            tracing::debug!(%error, "the protected endpoints were not synchronized; it is tried again");
        }
    }

    async fn exchange(&self, is_unsaved: bool) -> Result<(), Error> {
        let store = &self.handle.store;
        if is_unsaved {
            let merge = |stored: Option<&[u8]>| Some(self.known.merge(stored));
            return metadata::update(store, PROTECTED_ENDPOINTS, KEPT_FOR, merge).await;
        }
        self.known.merge(store.metadata(PROTECTED_ENDPOINTS).await?.as_deref());
        Ok(())
    }
}
