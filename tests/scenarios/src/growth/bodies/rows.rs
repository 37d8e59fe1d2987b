//! Which recipe gets which shapes. Recipes that only hash the bytes of a body have no row.

use std::process::Command;

use anyhow::{Result, ensure};
use bytes::Bytes;
use oncegate_test_support::shapes::{
    BATCH, FIELDS, FORMS, JSON, MUTATION, NOT_FINITE, NUMBERS, OBJECTS, ONE_NAME, PROTOBUF, Shape,
    WIDE_OBJECT,
};

/// The flag and the length of a gRPC message.
const PREFIX_BYTES: usize = 5;

/// Some shapes through one recipe.
pub struct Row {
    /// Its name on the command line.
    pub id: &'static str,
    /// `--api` of `init`.
    pub recipe: &'static str,
    /// What is sent.
    pub shapes: &'static [Shape],
    /// How it is sent.
    pub way: Way,
    pub(super) has_caller: bool,
    /// The status for a large body that exceeds a limit: the fields of a form, or a plugin's longest batch or memory.
    pub(super) refusal: Option<u16>,
    pub(super) path: &'static str,
    /// What the recipe needs around a shape, which takes the place of `*`.
    frame: &'static str,
}

/// How a shape reaches the gateway.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// As a request's body.
    Plain,
    /// The same, compressed.
    Gzip,
    /// As the upstream's refusal, which the gateway searches for a result.
    Response,
    /// The same, compressed.
    GzipResponse,
}

impl Way {
    pub(super) fn is_response(self) -> bool {
        matches!(self, Self::Response | Self::GzipResponse)
    }
}

/// The JSON shapes that cost the most memory in the writer and in the index.
const WORST: &[Shape] = &[ONE_NAME, NOT_FINITE, NUMBERS];
const TOOL_CALL: &str = r#"{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"order","arguments":{"x":*}}}"#;
const MESSAGE: &str = r#"{"jsonrpc":"2.0","id":1,"method":"SendMessage","params":{"message":{"messageId":"m","x":*}}}"#;
const VARIABLES: &str = r#"{"query":"mutation Order { order }","variables":{"x":*}}"#;
const PUSH: &str = r#"{"subscription":"s","message":{"messageId":"m","x":*}}"#;
const EVENT: &str = r#"{"id":"e","detail-type":"order","x":*}"#;

/// Every row.
pub const ROWS: &[Row] = &[
    row("E110", "json", "/orders", JSON),
    Row { refusal: Some(413), ..row("E111", "json", "/orders", FORMS) },
    Row { way: Way::Gzip, ..row("E112", "json", "/orders", &[ONE_NAME]) },
    Row { refusal: Some(413), ..row("E113", "forms", "/orders", FORMS) },
    row("E114", "openai", "/v1/chat/completions", WORST),
    row("E115", "anthropic", "/v1/messages", WORST),
    Row { refusal: Some(413), ..row("E116", "outbound", "/v1/charges", &[ONE_NAME, FIELDS]) },
    Row { refusal: Some(413), ..row("E117", "receipts", "/orders", &[ONE_NAME, FIELDS]) },
    Row { frame: VARIABLES, ..row("E118", "graphql", "/graphql", WORST) },
    Row { refusal: Some(500), ..row("E119", "graphql", "/graphql", &[MUTATION, NUMBERS]) },
    Row { frame: TOOL_CALL, ..row("E120", "mcp", "/mcp", WORST) },
    Row { refusal: Some(400), ..row("E121", "mcp", "/mcp", &[BATCH, NUMBERS, ONE_NAME]) },
    Row { frame: TOOL_CALL, way: Way::Gzip, ..row("E122", "mcp", "/mcp", &[NUMBERS]) },
    Row { frame: MESSAGE, ..row("E123", "a2a", "/a2a", WORST) },
    row("E124", "grpc", "/shop.Shop/Order", &[PROTOBUF]),
    Row { way: Way::Gzip, ..row("E125", "grpc", "/shop.Shop/Order", &[PROTOBUF]) },
    Row { frame: PUSH, has_caller: false, ..row("E126", "pubsub", "/pubsub", WORST) },
    Row { frame: EVENT, has_caller: false, ..row("E127", "eventbridge", "/eventbridge", WORST) },
    Row { frame: EVENT, has_caller: false, ..row("E128", "webhook-by-id", "/webhooks", WORST) },
    Row { way: Way::Response, ..row("E129", "openai", "/v1/chat/completions", &[OBJECTS]) },
    Row {
        frame: TOOL_CALL,
        way: Way::Response,
        ..row("E130", "mcp", "/mcp", &[ONE_NAME, NUMBERS])
    },
    Row { frame: TOOL_CALL, way: Way::GzipResponse, ..row("E131", "mcp", "/mcp", &[ONE_NAME]) },
    Row { has_caller: false, ..row("E132", "webhook-by-id", "/webhooks", &[WIDE_OBJECT]) },
];

impl Row {
    pub(super) fn is_grpc(&self) -> bool {
        self.recipe == "grpc"
    }

    /// The body of a request that brings the gateway almost this much content. For a response, it names that size.
    pub(super) fn body(&self, shape: &Shape, bytes: usize) -> Result<Bytes> {
        let (before, after) = self.frame.split_once('*').unwrap_or_default();
        let value = shape.body(bytes - self.frame.len() - PREFIX_BYTES);
        let content = [before.as_bytes(), &value, after.as_bytes()].concat();
        let sent = match self.way {
            Way::Plain => content,
            Way::Gzip => gzip(&content)?,
            Way::Response | Way::GzipResponse => format!("{before}{bytes}{after}").into_bytes(),
        };
        if !self.is_grpc() {
            return Ok(sent.into());
        }
        let (flag, length) =
            ([u8::from(self.way == Way::Gzip)], u32::try_from(sent.len())?.to_be_bytes());
        Ok([&flag[..], &length, &sent].concat().into())
    }
}

const fn row(
    id: &'static str,
    recipe: &'static str,
    path: &'static str,
    shapes: &'static [Shape],
) -> Row {
    Row { id, recipe, shapes, way: Way::Plain, has_caller: true, refusal: None, path, frame: "*" }
}

pub(super) fn gzip(content: &[u8]) -> Result<Vec<u8>> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, content)?;
    let output = Command::new("gzip").arg("-c").arg(file.path()).output()?;
    ensure!(output.status.success(), "gzip failed");
    Ok(output.stdout)
}
