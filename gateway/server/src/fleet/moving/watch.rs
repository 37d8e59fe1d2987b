//! A gateway's part in `oncegate store copy`: it reads its store's [mark](crate::records::mark) in the
//! background. A mark says that the store is being copied or has moved, and that nothing may be executed on it.

use std::sync::Arc;
use std::time::Duration;

use oncegate_store::metadata_names::NAMESPACE;
use oncegate_store::{BACKUP_METADATA, Error};
use tokio_util::sync::CancellationToken;

use crate::base::periodic;
use crate::fleet::handle::Handle;
use crate::fleet::ledger::Ledger;
use crate::records::mark::LEASE;
use crate::records::metadata::FOR_GOOD;
use crate::records::metadata::Update;
use crate::records::metered::MeteredStore;

const READ_EVERY: Duration = Duration::from_secs(LEASE.as_secs() / 3);
/// The interval while the store has a mark. It is short, so that a gateway on the target serves soon after the
/// move.
const MARKED_READ_EVERY: Duration = Duration::from_millis(200);

/// Reads the mark before the first request. A failure is counted, and each request then reads it.
pub(crate) async fn begin(handle: &Handle) {
    if handle.store.is_usable() {
        drop(handle.store.read_mark().await);
    }
    if !handle.is_store_shared
        && let Err(error) = describe_store(handle).await
    {
        tracing::debug!(%error, "the store's namespace was not noted");
    }
}

/// Writes into an embedded store what a later `oncegate store copy` cannot see from its directory: the
/// namespace, and that the store is no longer an unused backup.
async fn describe_store(handle: &Handle) -> Result<(), Error> {
    let namespace = Some(handle.namespace.clone().into_bytes());
    for (name, value) in [(NAMESPACE, namespace), (BACKUP_METADATA, None)] {
        let mut update = Update::new(&handle.store, name);
        if update.read().await? != value.as_deref() {
            update.write(value, FOR_GOOD).await?;
        }
    }
    Ok(())
}

/// Reads the mark until `stop` fires.
pub(crate) fn start(store: &Arc<MeteredStore>, ledger: Arc<Ledger>, stop: &CancellationToken) {
    periodic::spawn(stop, store, pause(store), move |store| round(store, Arc::clone(&ledger)));
}

async fn round(store: Arc<MeteredStore>, ledger: Arc<Ledger>) -> Duration {
    if store.is_usable()
        && let Ok(Some(mark)) = store.read_mark().await
        && mark.is_current()
    {
        // The last counts must be in the source before its ledger is copied.
        ledger.flush().await;
    }
    pause(&store)
}

fn pause(store: &MeteredStore) -> Duration {
    if store.mark.known().is_some() { MARKED_READ_EVERY } else { READ_EVERY }
}
