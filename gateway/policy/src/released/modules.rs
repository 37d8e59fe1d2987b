//! The modules of the stable public API (see `released.rs`) that need no types of their own. They only re-export
//! the gateway's current items and deprecated aliases, at the paths that releases had.

/// Tells public IP addresses from private and special-purpose ones.
pub mod address {
    pub use crate::released::deprecated::holds;
    pub use crate::values::{any_contains, is_public};
}

/// Header patterns, and the headers that a replay omits.
pub mod headers {
    pub use crate::values::{HeaderPattern, REPLAY_DROP_DEFAULT, ReplayDrop};
}

/// Finds the most specific route for a request.
pub mod matcher {
    pub use crate::matching::{Matcher, PathPattern, RouteMatch, SEGMENTS_MAX, Segment};
    pub use crate::values::{method_is_ambiguous, normalise_host};
}

/// The canonical form of a request path.
pub mod path {
    pub use crate::matching::{AmbiguousPaths, PathError, canonical};
}

/// The probe of a route.
pub mod probe {
    pub use crate::released::deprecated::{Asking, question_failed};
    pub use crate::routes::{
        Piece, Probe, ProbeAnswer, ProbeHeader, ProbeRule, ProbeRules, ProbeSource, ProbeValue,
        Template, is_probe_failure,
    };
}

/// What the status of an upstream response means for the reservation.
pub mod settle {
    pub use oncegate_core::{Judgement, Meaning, Proof};

    pub use crate::responses::{
        Delivery, Evidence, RELEASED_BY_DEFAULT, SettleTable, StatusPattern,
    };
}

/// Signals when policy files or plugins may have changed.
pub mod watch {
    pub use crate::loading::{Debounce, Watcher};
}
