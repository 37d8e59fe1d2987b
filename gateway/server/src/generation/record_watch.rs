//! Collects which kinds of record the routes of one generation have made, such as a record that an overlap has
//! missed. The gateway copies that to the store, where it shows whether a rollback would lose a key.

use std::collections::HashMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use oncegate_core::Operation;
use oncegate_policy::routes::PolicySet;
use oncegate_rules::stored::records_made::{RecordKinds, RecordsMade};

pub(crate) struct RecordWatch {
    routes: HashMap<Operation, AtomicU32>,
    /// Whether the store lacks one of the kinds.
    pub(crate) has_news: AtomicBool,
    /// The id and the lifetime of the generation's rule set, once that is in the store.
    pub(crate) rule_set: OnceLock<(String, Duration)>,
}

impl RecordWatch {
    pub(crate) fn new(policy: &PolicySet) -> Self {
        let guarded = policy.routes.iter().filter(|route| route.guard.is_some());
        let routes = guarded.map(|route| (route.operation.clone(), AtomicU32::new(0))).collect();
        Self { routes, has_news: AtomicBool::new(false), rule_set: OnceLock::new() }
    }

    /// Notes a new record. Returns whether it is the route's first one of a kind. The usual request only reads.
    pub(crate) fn add(&self, operation: &Operation, RecordKinds(kinds): RecordKinds) -> bool {
        let Some(known) = self.routes.get(operation) else { return false };
        if known.load(Ordering::Relaxed) & kinds == kinds {
            return false;
        }

        let is_first = known.fetch_or(kinds, Ordering::SeqCst) & kinds != kinds;
        self.has_news.store(true, Ordering::SeqCst);
        is_first
    }

    /// What this gateway has made.
    pub(crate) fn made(&self) -> RecordsMade {
        let mut made = RecordsMade { is_complete: true, ..RecordsMade::default() };
        for (operation, kinds) in &self.routes {
            let kinds = kinds.load(Ordering::SeqCst);
            if kinds != 0 {
                made.routes.insert(operation.to_string(), RecordKinds(kinds));
            }
        }
        made
    }
}
