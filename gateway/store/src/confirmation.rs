//! Decides which writes must be *confirmed*: the replicas must have them before their call succeeds.
//!
//! The Redis store follows these rules while it waits for replicas. In PostgreSQL every write is confirmed anyway.
//! That store uses the rules to decide whether a call that changes nothing must still write, to get a confirmation.
//!
//! **Every write is confirmed, except those listed here.** Each exception says why it may be lost in a failover.
//! Two more kinds of write do not use this module:
//!
//! - Heartbeats wait like records, so that a heartbeat is lost only if records can be. They succeed in any case.
//! - Additions to the ledger never wait. They are only statistics, and a retry after a failed wait would count twice.

use oncegate_core::{
    Dispatch, DispatchVerdict, Finish, FinishVerdict, Phases, Reassert, ReassertVerdict, Release,
    ReleaseVerdict, Renew, RenewVerdict, Reserve, ReserveVerdict, Resolve, ResolveVerdict,
};

use crate::TypedEvent;
use crate::metadata::MetadataKind;

/// Which writes the replicas must have before a call succeeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Confirm {
    /// The call's own write.
    Write,
    /// The call found nothing left to do, and its caller treats that as success. But an earlier attempt may have
    /// made the change without a confirmation, so the call waits for the writes before it.
    EarlierWrites,
    Nothing,
}

impl Confirm {
    /// For `Store::erase`. `is_erased` is false if there was nothing left to erase.
    pub(crate) fn erasure(is_erased: bool) -> Self {
        if is_erased { Self::Write } else { Self::EarlierWrites }
    }

    /// For a successful change of a metadata value. `has_written` is false if the caller wanted to remove a value
    /// that did not exist.
    pub(crate) fn metadata(name: &str, has_written: bool) -> Self {
        match MetadataKind::of(name) {
            MetadataKind::Rebuilt => Self::Nothing,
            MetadataKind::OfRecords | MetadataKind::OfStore if has_written => Self::Write,
            MetadataKind::OfRecords | MetadataKind::OfStore => Self::EarlierWrites,
        }
    }
}

/// An event that knows which confirmation each of its verdicts needs.
pub(crate) trait Confirmed: TypedEvent {
    fn confirm(&self, verdict: &Self::Verdict) -> Confirm;
}

impl Confirmed for Reserve {
    fn confirm(&self, verdict: &ReserveVerdict) -> Confirm {
        // Only `Proceed` lets the caller send the request upstream. With two phases, `Dispatch` does that instead.
        let may_send =
            self.phases == Phases::One && matches!(verdict, ReserveVerdict::Proceed { .. });
        if may_send { Confirm::Write } else { Confirm::Nothing }
    }
}

impl Confirmed for Dispatch {
    fn confirm(&self, verdict: &DispatchVerdict) -> Confirm {
        match verdict {
            DispatchVerdict::Go => Confirm::Write,
            DispatchVerdict::Lost => Confirm::Nothing,
        }
    }
}

impl Confirmed for Finish {
    fn confirm(&self, verdict: &FinishVerdict) -> Confirm {
        match verdict {
            FinishVerdict::Stored | FinishVerdict::Restored => Confirm::Write,
            FinishVerdict::Superseded => Confirm::Nothing,
        }
    }
}

impl Confirmed for Resolve {
    fn confirm(&self, verdict: &ResolveVerdict) -> Confirm {
        match verdict {
            ResolveVerdict::Resolved => Confirm::Write,
            ResolveVerdict::NoRecord | ResolveVerdict::MovedOn(_) => Confirm::EarlierWrites,
        }
    }
}

impl Confirmed for Renew {
    /// If a renewal is lost, the lease only ends sooner, and safety never depends on a lease.
    fn confirm(&self, _: &RenewVerdict) -> Confirm {
        Confirm::Nothing
    }
}

impl Confirmed for Reassert {
    /// The request is already running, so waiting would protect nothing. If the record is lost again, the next
    /// renewal notices that.
    fn confirm(&self, _: &ReassertVerdict) -> Confirm {
        Confirm::Nothing
    }
}

impl Confirmed for Release {
    /// If a release is lost, the key stays reserved, which is safe. A release also follows each reservation that
    /// could not be confirmed, so it must work while replicas are missing.
    fn confirm(&self, _: &ReleaseVerdict) -> Confirm {
        Confirm::Nothing
    }
}
