//! The code of the plugins `builtin:json-rpc` and `builtin:mcp`, for JSON-RPC 2.0 and the Model Context
//! Protocol (MCP).
//!
//! The two differ in what names an operation (the method, or the tool of a `tools/call`), and in which errors
//! prove that nothing ran. Only the body decides what a request is: the headers `Mcp-Method` and `Mcp-Name` may
//! be absent or disagree with it.
//!
//! The gateway calls five functions of the plugin, which `plugins/wit/plugin.wit` specifies:
//!
//! - `derive` finds the key and the fingerprint of a request.
//! - `interpret` says whether the server's response is stored, frees the key, or leaves the outcome unknown.
//! - `refuse` writes a refusal of the gateway as a JSON-RPC error.
//! - `remember` saves the ids of the first request, and `adapt` replaces them in a replay by those of the
//!   retry.

mod adapt;
mod derive;
mod interpret;
mod json;
#[expect(dead_code, reason = "only the gateway checks the grammar of a whole value")]
#[path = "../../../../../gateway/plugin-host/src/json_scanner.rs"]
mod json_scanner;
mod key;
mod message;
mod refuse;
mod request;
mod settings;
mod task;

use oncegate_plugin_sdk::protocol::{
    Adapt, Edit, GatewayRefusal, Interpret, Interpretation, Refuse, Remember, Replay, Response,
};
use oncegate_plugin_sdk::{Decision, Manifest, Plugin, Problem, manifest};
use settings::{Dialect, Settings};

/// The plugin for either protocol.
pub struct Rpc<const IS_MCP: bool>(Settings);

/// `builtin:json-rpc`.
pub type JsonRpc = Rpc<false>;

/// `builtin:mcp`.
pub type Mcp = Rpc<true>;

impl<const IS_MCP: bool> Plugin for Rpc<IS_MCP> {
    fn configure(config: &str) -> Result<(Self, Manifest), Vec<Problem>> {
        let dialect = if IS_MCP { Dialect::Mcp } else { Dialect::JsonRpc };
        let settings = Settings::read(config, dialect)?;
        let manifest = manifest(dialect.name(), env!("CARGO_PKG_VERSION"));
        let manifest = settings.bounds.needed(manifest.reads_body().decodes_body());
        Ok((Self(settings), manifest.asks_for("the key that the policy names for this call")))
    }

    fn derive(&self) -> Result<Decision, String> {
        derive::decide(&self.0)
    }
}

impl<const IS_MCP: bool> Interpret for Rpc<IS_MCP> {
    fn interpret(&self) -> Result<Option<Interpretation>, String> {
        interpret::interpret(&self.0)
    }
}

impl<const IS_MCP: bool> Refuse for Rpc<IS_MCP> {
    fn refuse(&self, why: &GatewayRefusal) -> Result<Option<Response>, String> {
        refuse::refuse(&self.0, why)
    }
}

impl<const IS_MCP: bool> Remember for Rpc<IS_MCP> {
    fn remember(&self) -> Result<Vec<u8>, String> {
        adapt::remember(&self.0)
    }
}

impl<const IS_MCP: bool> Adapt for Rpc<IS_MCP> {
    fn adapt(&self, about: &Replay) -> Result<Vec<Edit>, String> {
        adapt::adapt(&self.0, about)
    }
}
