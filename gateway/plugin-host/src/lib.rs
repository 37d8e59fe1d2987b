//! Loads and runs the gateway's WebAssembly plugins with wasmtime. This crate decides what a plugin may read, do,
//! cost and return.
//!
//! A plugin is a third party's WebAssembly component. An operator put it into the policy, so it is
//! trusted with its decisions, and with nothing else:
//!
//! - **It reads** one request (`imports`) and its own configuration. It has no clock, randomness,
//!   files, sockets or environment: a component with an import outside `oncegate:plugin` is not
//!   loaded. Each call gets a fresh instance, so nothing is left of the previous request. A policy
//!   can relax these with `wasi = "frozen"` and `reuse`.
//! - **It has no effects**, except log lines, which are truncated, counted and labelled.
//! - **It costs** at most the [`Limits`]: time, memory, host calls and output size. The ticker
//!   stops an endless loop within a few milliseconds of its limit. Bulk memory operations cannot
//!   be interrupted; the memory limit bounds them. Past a limit, the instance is dropped and the
//!   call returns a [`DeriveError`]. The next request is not affected.
//! - **It returns** a decision, which is validated (`decision`). The host makes keys from *parts*
//!   (`parts`), so no guest hashes or joins values. A protocol plugin also returns meanings,
//!   refusals (`protocol`) and changes to a replay (`edits`), which the host validates and applies.
//!
//! A plugin must be a pure function, because a retry is recognised by getting the same key. The
//! imports and the engine's settings for floating point (`engine`) enforce that. It is also tested:
//! at load, two instances must agree on the manifest and on sample requests (`samples`), and later
//! on one in [`Limits::recheck_one_in`] requests.
//!
//! Read `plugin` first (loading and calling), then `run` (one call), then `output` and `parts`. `compile` and `body`
//! can be read on their own.
//!
//! Two built-in plugins also compile `json_scanner.rs`. Their `.wasm` files contain its path, so moving
//! the file changes their bytes.

mod base;
mod body;
mod compile;
mod host;
mod json_scanner;
mod messages;
#[cfg(test)]
mod oracle;
mod output;
mod parts;
mod plugin;
mod request;
mod run;
mod strict_parsers;

pub use base::error::{DeriveError, LoadError, Problem};
pub use base::limits::Limits;
pub use base::manifest::{Manifest, Needs};
pub use base::source::{PluginSource, Wasi};
pub use body::form::FORM_FIELDS_MAX;
pub use body::yielding::yielding;
pub use compile::compile_cache::{CacheCounts, CompileCache};
pub use compile::static_link::link_libraries;
pub use host::Host;
pub use messages::cut_read::Message;
pub use messages::transcript::{GuestMessage, divert_messages};
pub use messages::warnings::Warning;
pub use output::decision::{Decision, KeySource, Refusal, Tracking};
pub use output::edits::{Adapted, AdaptedMessage};
pub use output::probing::{Finding, ProbeRequest, Question};
pub use output::protocol::{GatewayRefusal, Interpretation, ProtocolExports, Replay};
pub use output::settlement::Settlement;
pub use parts::entries::{Entries, Hasher, Resolved, Value, derived_key, digest};
pub use parts::json_list::JsonList;
pub use parts::part_error::PartError;
pub use parts::{Part, resolve};
pub use plugin::health::{FailedCall, Health};
pub use plugin::inspect::{Import, Inspection};
pub use plugin::{Cost, Plugin};
pub use request::decompress::decompress;
pub use request::decompress_stream::decompress_stream;
pub use request::view::{content_bytes, is_compressed};
pub use request::{BodyCache, Request, Response};
pub use strict_parsers::{as_read_by_0_3, is_read_leniently, was_read_leniently};
