//! Refuses a store that acknowledges writes which it can lose, such as a Redis with `appendfsync everysec`.
//!
//! That happens only at the first use, when an operator is there to read the refusal. The store then remembers that
//! it has passed. If the risk appears later, for example with a new standby, gateways keep serving and restarting,
//! and report a critical problem: an outage would do more harm than the risk.

use oncegate_config::error::{Problem, Problems};
use oncegate_store::metadata_names::DURABILITY_CHECKED;
use oncegate_store::{Error, WarningKind};

use crate::records::metadata::FOR_GOOD;
use crate::records::metered::MeteredStore;

/// Returns why the store is refused, or notes that it has passed.
pub(crate) async fn check(store: &MeteredStore) -> Result<Option<Problems>, Error> {
    let refusal = refusal(store).await?;
    // A full store can still replay, so a failed write must not fail the check.
    if refusal.is_none()
        && let Err(error) = store.put_metadata(DURABILITY_CHECKED, b"1".to_vec(), FOR_GOOD).await
    {
        tracing::debug!(%error, "the store's durability is checked again at the next startup");
    }
    Ok(refusal)
}

/// Why a gateway would refuse the store. The store must be ready, because its settings are not known before.
pub(crate) async fn refusal(store: &MeteredStore) -> Result<Option<Problems>, Error> {
    let risk = store
        .health()
        .warnings
        .into_iter()
        .find(|warning| warning.kind == WarningKind::LosesWrites);
    let Some(risk) = risk else { return Ok(None) };
    if store.metadata(DURABILITY_CHECKED).await?.is_some() {
        return Ok(None);
    }
    Ok(Problems::of(vec![Problem { file: None, field: "store.url".to_owned(), rule: risk.text }]))
}
