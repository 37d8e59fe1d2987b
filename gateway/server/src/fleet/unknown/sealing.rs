//! Detects whether the gateways' sealing keys, which encrypt stored responses, have changed since the latest
//! scan for unknown outcomes.
//!
//! If the key of a record is lost, its retries get *unknown*, so the index of unknown outcomes must list it.
//! Only a gateway that has the keys of all gateways can tell that no key opens a record.

use crate::records::unknown_index::Snapshot;

/// How the fleet's keys differ from those of the latest scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyChange {
    /// Keys were only added, so records in the index may be readable again.
    Added,
    /// A key was removed, so any record may be unknown now.
    Removed,
}

/// `keys` is the result of `Membership::all_keys`. Returns `None` if nothing has changed, or if the old or the
/// new keys are not known.
pub(super) fn change(index: &Snapshot, keys: Option<&[String]>) -> Option<KeyChange> {
    let before = index.head.scan.as_ref()?.sealing_keys.as_deref()?;
    let keys = keys?;
    let has_all = before.iter().all(|key| keys.contains(key));
    (before != keys).then_some(if has_all { KeyChange::Added } else { KeyChange::Removed })
}
