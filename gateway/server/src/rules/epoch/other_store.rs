//! Warns of a change of the store. A start cannot do that: the new store knows nothing of the old one.

use oncegate_policy::process::StoreSettings;

/// A note if the records are looked for in another place.
pub fn other_store_note(before: &StoreSettings, after: &StoreSettings) -> Option<String> {
    if before.namespace != after.namespace {
        return Some(format!(
            "`store.namespace` has changed: after a restart the gateway would find no earlier key, and \
             retries would run again. Set it to {:?} again, unless you want to forget all keys",
            before.namespace
        ));
    }
    (before.address.place() != after.address.place()).then(|| {
        "`store.url` has changed: a different store does not have the earlier keys, so retries \
         would run again after a restart. Unless it is a new address of the same store, first \
         move the records with `oncegate store copy`, as docs/operations/moving.md describes"
            .to_owned()
    })
}
