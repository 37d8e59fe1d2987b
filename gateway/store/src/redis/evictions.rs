//! Counts the keys that Redis evicts while this store watches it.
//!
//! The check of the eviction policy is not enough. Somebody can turn eviction on and off between two checks, and the
//! records stay lost after the policy is corrected.

use std::sync::atomic::{AtomicU64, Ordering};

use super::checks::evicted_keys;
use crate::warning::{StoreWarning, WarningKind};

/// The number of keys that all servers have evicted. It still includes servers that have left a cluster.
#[derive(Debug, Default)]
pub(super) struct Evictions(AtomicU64);

/// What one server has reported last: the `run_id` of its process, and its `evicted_keys`.
#[derive(Debug, Default)]
pub(super) struct EvictionWatch(Option<(String, u64)>);

impl Evictions {
    /// The warning, if any key was evicted. `is_allowed` is the setting `allow_eviction`.
    pub(super) fn warning(&self, is_allowed: bool) -> Option<StoreWarning> {
        let keys = self.0.load(Ordering::Relaxed);
        (keys > 0).then(|| StoreWarning {
            kind: if is_allowed { WarningKind::Risk } else { WarningKind::Evicted { keys } },
            text: format!(
                "Redis has evicted keys since this gateway started, {keys} in all. If a record was \
                 among them, its operation runs again when it is retried"
            ),
        })
    }
}

impl EvictionWatch {
    /// Adds the new evictions in a reply to `INFO` to `total`. The first reply of a Redis process adds nothing,
    /// because its keys may have been evicted before any gateway used it.
    pub(super) fn observe(&mut self, info: &str, total: &Evictions) {
        let Some((run_id, evicted)) = evicted_keys(info) else { return };
        if let Some((earlier_run_id, before)) = &self.0
            && *earlier_run_id == run_id
        {
            // The number falls only after `CONFIG RESETSTAT`, and then counts from zero.
            total.0.fetch_add(evicted.checked_sub(*before).unwrap_or(evicted), Ordering::Relaxed);
        }
        self.0 = Some((run_id, evicted));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_rise_within_one_process_counts() {
        let check = |reports: &[(&str, u64)], expected: Option<u64>| {
            let total = Evictions::default();
            let mut watch = EvictionWatch::default();
            for (run_id, keys) in reports {
                watch.observe(&format!("run_id:{run_id}\r\nevicted_keys:{keys}\r\n"), &total);
            }
            let kind = total.warning(false).map(|warning| warning.kind);
            assert_eq!(kind, expected.map(|keys| WarningKind::Evicted { keys }), "{reports:?}");
        };
        check(&[("a", 5), ("a", 5)], None);
        check(&[("a", 5), ("a", 7), ("a", 8)], Some(3));
        check(&[("a", 5), ("a", 0)], None);
        check(&[("a", 5), ("a", 2)], Some(2));
        // A failover, and a proxy that asks another shard each time.
        check(&[("a", 0), ("b", 9), ("a", 0), ("b", 9)], None);
        check(&[("", 0), ("", 9)], None);
    }
}
