//! What is checked: the routes and the bounds of each configuration.

use oncegate_core::{OnUnknown, Phases};

use crate::world::{ATTEMPTS, Attempt, Operator, Stage, World};

/// How the clocks of gateways relate to the store's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clocks {
    /// Unrelated: a gateway may find its lease expired or valid at any time. What holds here does
    /// not depend on leases.
    Apart,
    /// They run at the same rate, and the check of the lease and the first byte are one step.
    Together,
}

/// One configuration.
#[derive(Clone, Copy, Debug)]
pub struct Setup {
    /// Its name.
    pub name: &'static str,
    /// One or two phases.
    pub phases: Phases,
    /// Hold or retry.
    pub on_unknown: OnUnknown,
    /// See [`Clocks`].
    pub clocks: Clocks,
    /// One of the attempts asks for something else under the same key.
    pub other: bool,
    /// An operator settles the key, and calls that outlive their record reassert it.
    pub operator: bool,
    /// The upstream's response may be one that cannot be kept.
    pub tombstones: bool,
    /// The upstream's responses are streams, and an attempt that finds the key busy may join one.
    pub streams: bool,
    /// How often each attempt may send a command again.
    pub resends: u8,
    /// How often all attempts together may, where that is bounded as well.
    pub resends_in_all: Option<u8>,
    /// How often each attempt may renew its lease.
    pub renewals: u8,
}

const HOLD: Setup = Setup {
    name: "hold, one phase",
    phases: Phases::One,
    on_unknown: OnUnknown::Hold,
    clocks: Clocks::Apart,
    other: false,
    operator: false,
    tombstones: false,
    streams: false,
    resends: 1,
    resends_in_all: None,
    renewals: 1,
};

/// One phase, hold: the default of a route.
pub const HOLD_ONE: Setup = Setup { resends: 2, renewals: 0, ..HOLD };
/// The same with renewals and answers that cannot be kept.
pub const HOLD_RENEWED: Setup =
    Setup { name: "hold, one phase, slow and large answers", tombstones: true, ..HOLD };
/// Two phases, hold.
pub const HOLD_TWO: Setup = Setup { name: "hold, two phases", phases: Phases::Two, ..HOLD };
/// One of the clients uses the key for something else.
pub const HOLD_OTHER: Setup =
    Setup { name: "hold, a key used for two requests", other: true, renewals: 0, ..HOLD };
/// Retry, one phase.
pub const RETRY_ONE: Setup = Setup {
    name: "retry, one phase",
    on_unknown: OnUnknown::Retry,
    clocks: Clocks::Together,
    renewals: 0,
    ..HOLD
};
/// Retry, two phases.
pub const RETRY_TWO: Setup =
    Setup { name: "retry, two phases", phases: Phases::Two, resends_in_all: Some(2), ..RETRY_ONE };
/// An operator settles the key of a one-phase route.
pub const OPERATOR_ONE: Setup = Setup {
    name: "hold, one phase, an operator",
    clocks: Clocks::Together,
    operator: true,
    resends_in_all: Some(1),
    ..HOLD
};
/// An operator settles the key of a two-phase route.
pub const OPERATOR_TWO: Setup = Setup {
    name: "hold, two phases, an operator",
    phases: Phases::Two,
    renewals: 0,
    ..OPERATOR_ONE
};
/// Streams on a hold route, also slow ones and those that cannot be kept.
pub const HOLD_STREAMS: Setup = Setup {
    name: "hold, streams",
    streams: true,
    tombstones: true,
    resends_in_all: Some(1),
    ..HOLD
};
/// Streams on a retry route, where one key can have several executions.
pub const RETRY_STREAMS: Setup =
    Setup { name: "retry, streams", streams: true, resends: 0, ..RETRY_ONE };

/// Every configuration.
pub const SETUPS: [Setup; 10] = [
    HOLD_ONE,
    HOLD_RENEWED,
    HOLD_TWO,
    HOLD_OTHER,
    RETRY_ONE,
    RETRY_TWO,
    OPERATOR_ONE,
    OPERATOR_TWO,
    HOLD_STREAMS,
    RETRY_STREAMS,
];

impl Setup {
    /// The state in which nothing has happened.
    pub fn start(&self) -> World {
        // When a client comes matters only where a lease is counted from there.
        let stage = match (self.clocks, self.phases) {
            (Clocks::Together, Phases::One) => Stage::Idle,
            (Clocks::Together, Phases::Two) | (Clocks::Apart, _) => Stage::Reserving,
        };
        let mut attempts = [Attempt {
            stage,
            resends_left: self.resends,
            renewals_left: self.renewals,
            ..Attempt::default()
        }; ATTEMPTS];
        attempts[ATTEMPTS - 1].other = self.other;
        World {
            record: None,
            attempts,
            operator: if self.operator { Operator::Present } else { Operator::Away },
            resends_left: self.resends_in_all,
            top_granted: 0,
            top_sent: 0,
        }
    }
}
