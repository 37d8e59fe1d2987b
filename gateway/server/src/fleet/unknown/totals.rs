//! Counts the entries of the index of unknown outcomes by operation and reason, for metrics and the admin API.

use std::collections::{BTreeMap, HashMap};

use oncegate_core::UnknownReason;
use oncegate_policy::routes::{Mode, PolicySet};

use crate::base::owner::{self, OperationMark};
use crate::records::unknown_index::Entry;
use crate::telemetry::metrics::{NO_OPERATION, UnknownGauges};

/// Finds the name of an entry's operation. The entry itself has only a few bytes that stand for it, its *mark*.
pub(crate) struct Operations<'a>(HashMap<OperationMark, &'a str>);

impl<'a> Operations<'a> {
    pub(crate) fn of(policy: &'a PolicySet) -> Self {
        let operations = policy.routes.iter().map(|route| &route.operation);
        Self(
            operations
                .flat_map(|operation| {
                    owner::marks_of(operation).map(|mark| (mark, operation.as_str()))
                })
                .collect(),
        )
    }

    /// `None` for a record of 0.1.0, of a removed route, or one that cannot be read.
    pub(crate) fn name(&self, entry: &Entry) -> Option<&'a str> {
        self.0.get(&entry.operation).copied()
    }
}

/// Leaves out the operations in shadow mode. Their records block no retry, so they need no alert.
pub(crate) fn enforced<'e>(
    entries: impl Iterator<Item = &'e Entry>,
    policy: &PolicySet,
) -> impl Iterator<Item = &'e Entry> {
    let mut is_enforced: HashMap<OperationMark, bool> = HashMap::new();
    for route in &policy.routes {
        if let Some(guard) = &route.guard {
            for mark in owner::marks_of(&route.operation) {
                *is_enforced.entry(mark).or_default() |= guard.mode == Mode::Enforce;
            }
        }
    }
    entries.filter(move |entry| is_enforced.get(&entry.operation) != Some(&false))
}

/// The summary of a group of entries. Unreadable records have no times, so they are only counted.
#[derive(Clone, Copy, Default)]
pub(crate) struct Total {
    pub(crate) count: u64,
    pub(crate) oldest: Option<Entry>,
    pub(crate) first_to_expire: Option<Entry>,
}

impl Total {
    fn add(&mut self, entry: &Entry) {
        self.count += 1;
        if entry.reason == UnknownReason::Unreadable {
            return;
        }
        if self.oldest.is_none_or(|oldest| entry.since < oldest.since) {
            self.oldest = Some(*entry);
        }
        if self.first_to_expire.is_none_or(|first| entry.expires_at < first.expires_at) {
            self.first_to_expire = Some(*entry);
        }
    }
}

#[derive(Default)]
pub(crate) struct Totals<'a> {
    pub(crate) all: Total,
    /// By operation and reason.
    pub(crate) groups: BTreeMap<(Option<&'a str>, &'static str), Total>,
}

impl<'a> Totals<'a> {
    pub(crate) fn of<'e>(entries: impl Iterator<Item = &'e Entry>, names: &Operations<'a>) -> Self {
        let mut totals = Self::default();
        for entry in entries {
            totals.all.add(entry);
            totals.groups.entry((names.name(entry), entry.reason.as_str())).or_default().add(entry);
        }
        totals
    }

    pub(crate) fn gauges(&self, is_complete: bool) -> UnknownGauges<'a> {
        let groups = self.groups.iter().map(|((operation, reason), total)| {
            ([operation.unwrap_or(NO_OPERATION), reason], total.count)
        });
        UnknownGauges {
            groups: groups.collect(),
            oldest: self.all.oldest.map(|entry| entry.since),
            first_expiry: self.all.first_to_expire.map(|entry| entry.expires_at),
            is_complete,
        }
    }
}
