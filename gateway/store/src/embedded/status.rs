//! The status that the writer thread reports to the store.

pub(super) const DISPLACED: &str = "its directory was deleted, moved or replaced";

#[derive(Clone, Debug)]
pub(super) enum Status {
    Open,
    /// Disk space is low, so new reservations are refused. Holds the message for the operator.
    Full(String),
    /// A write failed, and the process must be restarted. Holds the message for the operator.
    Broken(String),
    /// A write failed for lack of space, or the engine stopped. The store reopens itself.
    Stopped(String),
    /// See [`DISPLACED`]. All calls to the writer are refused until the directory is back.
    Displaced,
    Closed,
}
