//! The gateway server: the request path, authentication, the admin API and reloads. The command line is
//! in another crate.
//!
//! Each folder uses only those before it: `base`, `rules`, `telemetry`, `records`, `fleet`, `exchange`,
//! `admin`, `app`. A test holds this order.

mod admin;
mod app;
mod base;
mod deprecated;
mod exchange;
mod fleet;
#[cfg(test)]
mod fuzz;
mod records;
mod rules;
mod telemetry;

pub use self::app::reload::WatchedFiles;
pub use self::app::{App, Interrupted, Signals, announce, ask_to_stop, open_side, review_start};
pub use self::base::refusals;
#[allow(deprecated)]
pub use self::deprecated::{Earlier, Line, Watched, rehearse_start};
pub use self::exchange::explain;
pub use self::fleet::history::EarlierKeys;
pub use self::fleet::moving;
pub use self::records::label::{KeyDigest, key_digest};
pub use self::rules::epoch;
pub use self::rules::generation::Generation;
pub use self::rules::plugins::{host as plugin_host, host_or_cache as plugin_host_or_cache};
pub use self::telemetry::decision::DecisionLine;

/// What the gateway's own crates share. These names may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::app::open_any_side as open_side;
    pub use crate::rules::epoch::other_store::other_store_note;
    pub use crate::rules::epoch::removed::removed_guards;
}
