//! The server of the Oncegate idempotency gateway: the request path, authentication, the admin API and reloads.
//! The command line is in another crate.
//!
//! Each directory uses only those before it: `base`, `rules`, `telemetry`, `records`, `fleet`, `exchange`,
//! `admin`, `app`. A test checks this order.

mod admin;
mod app;
mod base;
mod deprecated;
mod exchange;
mod fleet;
#[cfg(test)]
mod fuzz;
mod records;
mod released;
mod rules;
mod telemetry;

pub use self::app::watch::WatchedFiles;
pub use self::app::{App, Interrupted, Signals, announce, ask_to_stop};
#[allow(deprecated)]
pub use self::deprecated::{Earlier, Line, Watched, rehearse_start};
pub use self::fleet::history::EarlierKeys;
pub use self::fleet::moving;
pub use self::records::label::{KeyDigest, key_digest};
pub use self::released::app::{open_side, review_start};
pub use self::released::generation::{Generation, plugin_host, plugin_host_or_cache};
pub use self::released::{epoch, explain, refusals};
pub use self::telemetry::decision::DecisionLine;

/// What the gateway's own crates share. These names may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::app::{expect_new_store, has_served_here, open_side, start, stored_key_history};
    pub use crate::base::refusals;
    pub use crate::exchange::{
        SampleError, SamplePolicy, SampleRecord, SampleRequest, explain, sample_caller,
        sample_fingerprint,
    };
    pub use crate::rules::carry_over;
    pub use crate::rules::generation::Generation;
    pub use crate::rules::plugins::{
        host_or_cache as plugin_host_or_cache, limits as plugin_limits,
    };
    pub use crate::telemetry::process_log;
}
