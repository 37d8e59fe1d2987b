//! `builtin:json-rpc`: guards calls of JSON-RPC 2.0. The code is in `plugins/built-in/crates/rpc`.

use oncegate_plugin_sdk::export;
use oncegate_rpc::JsonRpc;

export!(JsonRpc, interpret, refuse, remember, adapt);
