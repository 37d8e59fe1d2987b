//! Warns of a change of the store. A start cannot do that: the new store knows nothing of the old one.

use oncegate_policy::internal::StoreAddress;

/// A note if the records are looked for in another place. Each side is an address and a namespace.
pub fn other_store_note(
    before: (&StoreAddress, &str),
    after: (&StoreAddress, &str),
) -> Option<String> {
    if before.1 != after.1 {
        return Some(format!(
            "`store.namespace` has changed: after a restart the gateway would find no earlier key, and \
             retries would run again. Set it to {:?} again, unless you want to forget all keys",
            before.1
        ));
    }
    (before.0.place() != after.0.place()).then(|| {
        "`store.url` has changed: another store knows no keys, so retries would run again after a \
         restart. Unless it is a new address of the same store, first move the records with \
         `oncegate store copy`, as docs/operations/moving.md describes"
            .to_owned()
    })
}
