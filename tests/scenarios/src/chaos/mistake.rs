//! Promises that the operator breaks on purpose, to show that the run can fail.

use std::fmt;

/// A mistake that no gateway can make up for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mistake {
    /// `probe.after` is shorter than the upstream may take to commit. Orders run twice.
    ShortAfter,
    /// The export lacks the executions that gave no response. Orders run twice.
    ShortExport,
    /// The export has requests that arrived and were not executed. Orders are lost.
    PaddedExport,
    /// Nobody waits for replicas. Orders run twice after a failover, which one Redis does not have.
    NoWait,
}

impl Mistake {
    /// Every mistake.
    pub const ALL: [Self; 4] =
        [Self::ShortAfter, Self::ShortExport, Self::PaddedExport, Self::NoWait];
}

impl fmt::Display for Mistake {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::ShortAfter => "short-after",
            Self::ShortExport => "short-export",
            Self::PaddedExport => "padded-export",
            Self::NoWait => "no-wait",
        })
    }
}
