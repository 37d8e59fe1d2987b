//! Classifies *metadata* by its name: the named values that gateways store beside the records.
//!
//! The class decides whether a write is *confirmed* (waits for the replicas), and whether the value is copied when
//! the records are moved to another store.
//!
//! **A value is confirmed and copied unless it is listed here.** So a new value, or one of a later release, is safe
//! without an entry. A new lock does need an entry: a copy cannot read how long a value has left, and would give the
//! lock a long lifetime.

pub mod names;

/// Whether a metadata value is confirmed, and whether it is copied to another store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetadataKind {
    /// Belongs to the records. It is confirmed, and it is copied with them.
    OfRecords,
    /// Describes the state of this particular store. It is confirmed, and never copied.
    OfStore,
    /// Gateways rebuild it if it is lost, and must be able to write it while replicas are missing. It is neither
    /// confirmed nor copied.
    Rebuilt,
}

impl MetadataKind {
    /// The kind of the value with this name.
    pub fn of(name: &str) -> Self {
        let is_numbered = |prefix: &str, digits: usize| {
            let number = name.strip_prefix(prefix).filter(|number| number.len() == digits);
            number.is_some_and(|number| number.bytes().all(|digit| digit.is_ascii_hexdigit()))
        };
        match name {
            // The lock and the marks of a move to another store, and what an embedded store knows about its directory.
            names::MOVE_LOCK | names::NAMESPACE | names::BACKUP => Self::OfStore,
            _ if is_numbered(names::MOVE_MARK_PREFIX, 1) => Self::OfStore,
            // The gateways and their profiles.
            names::MEMBER_LIST => Self::Rebuilt,
            _ if name.starts_with(names::PROFILE_PREFIX) => Self::Rebuilt,
            // The index of unknown outcomes.
            names::UNKNOWN_HEAD => Self::Rebuilt,
            _ if is_numbered(names::UNKNOWN_BUCKET_PREFIX, 2) => Self::Rebuilt,
            // Locks that only save background work.
            names::SCAN_LOCK => Self::Rebuilt,
            _ if name.starts_with(names::PROBE_LOCK_PREFIX) => Self::Rebuilt,
            // Which responses each caller has received. If that is lost, a deliberate repeat counts as a duplicate.
            _ if is_numbered(names::DELIVERIES_PREFIX, 32) => Self::Rebuilt,
            // It describes the settings of one store, and the next startup checks them again.
            names::DURABILITY_CHECKED => Self::Rebuilt,
            // Only warnings depend on it.
            names::PROTECTED_ENDPOINTS => Self::Rebuilt,
            _ => Self::OfRecords,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_only_resembles_an_exception_belongs_to_the_records() {
        for name in ["", "unreliable-probe-pay", "unknown-erased", "move-history", "fleet-secret"] {
            assert_eq!(MetadataKind::of(name), MetadataKind::OfRecords, "{name}");
        }
    }
}
