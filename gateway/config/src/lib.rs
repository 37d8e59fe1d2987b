//! Code that the programs share: reading configuration files, terminal output and logging.
//!
//! A program declares its fields with [`table!`]. The reader, the reference page and the JSON
//! Schema are generated from that declaration. The reader reports all errors at once. Files are
//! TOML or YAML ([`files`]), and environment variables override them ([`layers`]). This crate does
//! not know what the settings mean.
//!
//! Commands print through [`terminal`]. The module `log` needs the feature `log`.

pub mod bounded;
mod deprecated;
mod encoding;
pub mod error;
pub mod files;
pub mod form;
pub mod format;
mod inline_toml;
#[doc(hidden)]
pub mod internal;
pub mod layers;
#[cfg(feature = "log")]
pub mod log;
#[cfg(feature = "log")]
mod log_filter;
pub mod lookalike;
mod misspelled;
pub mod name;
pub mod reader;
pub mod reference;
mod reference_page;
pub mod scalar;
pub mod secret;
pub mod size;
mod subdirectories;
pub mod table;
pub mod terminal;
pub mod time;
pub mod wording;

#[doc(hidden)]
pub use serde_json::json;
