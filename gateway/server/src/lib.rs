//! The server of the Oncegate idempotency gateway: the request path, authentication, the admin API and reloads.
//! The command line is in another crate.
//!
//! Each directory uses only those before it: `base`, `rules`, `telemetry`, `records`, `fleet`, `exchange`,
//! `admin`, `app`. A test checks this order.

mod admin;
mod app;
mod base;
mod exchange;
mod fleet;
#[cfg(test)]
mod fuzz;
mod records;
mod rules;
mod telemetry;

pub use self::app::watch::WatchedFiles;
pub use self::app::{
    App, Interrupted, Signals, announce, ask_to_stop, expect_new_store, has_served_here, open_side,
    quick_policy, start, stored_key_history,
};
pub use self::base::refusals;
pub use self::exchange::{
    SampleError, SamplePolicy, SampleRecord, SampleRequest, explain, sample_caller,
    sample_fingerprint,
};
pub use self::fleet::history::EarlierKeys;
pub use self::fleet::moving;
pub use self::records::label::{KeyDigest, key_digest};
pub use self::rules::carry_over;
pub use self::rules::generation::Generation;
pub use self::rules::kept_components::kept_directories;
pub use self::rules::plugins::{host_or_cache as plugin_host_or_cache, limits as plugin_limits};
pub use self::telemetry::decision::DecisionLine;
pub use self::telemetry::process_log;
