//! `builtin:mcp`: guards tool calls of the Model Context Protocol. The code is in `plugins/built-in/crates/rpc`.

use oncegate_plugin_sdk::export;
use oncegate_rpc::Mcp;

export!(Mcp, interpret, refuse, remember, adapt);
