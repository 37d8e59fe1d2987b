//! What a message of the server says about the guarded calls. Only a proof that nothing ran frees a
//! key.

use oncegate_plugin_sdk::protocol::{Interpretation, interpretation};
use oncegate_plugin_sdk::{Meaning, answer, body};

use crate::json::Json;
use crate::key;
use crate::message::{Kind, Message, answer_body, comparable, is_stream, request_body};
use crate::request::Request;
use crate::settings::{Dialect, Settings};

const PARSE_ERROR: i64 = -32700;
const INVALID_REQUEST: i64 = -32600;
const METHOD_NOT_FOUND: i64 = -32601;
const INVALID_PARAMS: i64 = -32602;
const INTERNAL_ERROR: i64 = -32603;

/// MCP's errors with which a tool asks the client to call again: missing client capability, and URL
/// elicitation required.
const MCP_CALL_AGAIN: [i64; 2] = [-32021, -32042];

/// The HTTP statuses with which a transport refuses a request, such as 404 for an expired session.
const TRANSPORT_REFUSALS: [u16; 6] = [400, 404, 405, 406, 413, 415];

/// How MCP's specification and SDKs begin the message of an error that comes before a tool starts.
const BEFORE_THE_TOOL: [&str; 10] = [
    "parse error: invalid json-rpc message",
    "method not found",
    "invalid request:",
    "invalid params",
    "invalid arguments",
    "invalid tools/call request",
    "invalid or expired requeststate",
    "input validation error",
    "received request before initialization",
    "unknown tool",
];

/// What is known of an answer besides its messages.
#[derive(Clone, Copy)]
struct Head {
    status: u16,
    is_stream: bool,
}

pub(crate) fn interpret(settings: &Settings) -> Result<Option<Interpretation>, String> {
    let status = answer::status();
    let is_success = (200..300).contains(&status);
    let head = Head { status, is_stream: is_success && is_stream() };
    let Some(bytes) = answer_body() else {
        // Too large to be read or kept. An error that frees a key is never that large.
        return Ok(is_success.then(|| interpretation(Meaning::Store, false)));
    };
    let root = Json::of(&bytes);
    let messages = root.and_then(Message::all);
    if head.is_stream && !bytes.is_empty() {
        match &messages {
            None => return Ok(root.map(|_| interpretation(Meaning::Unknown, false))),
            Some(messages) if !messages.iter().any(Message::is_response) => return Ok(None),
            Some(_) => {}
        }
    }
    // A2A streams many results. Reading the request for each would take its size times their number.
    let is_result = |message: &Message<'_>| matches!(message.kind, Kind::Result(_));
    if let (Dialect::JsonRpc, true, Some(messages)) = (settings.dialect, head.is_stream, &messages)
        && messages.iter().all(is_result)
    {
        return Ok(Some(interpretation(Meaning::Store, false)));
    }
    let sent = request_body()?;
    let request = Request::read(&sent, settings);
    let messages = messages.unwrap_or_default();
    let responses = responses(&request, &messages, root.is_some_and(Json::is_array), head);
    let meaning = match is_success {
        true if settings.retries_tool_errors && is_keyless_tool_error(&request, &responses) => {
            Some(Meaning::Release)
        }
        true => of_success(&responses, !head.is_stream || bytes.is_empty(), head, settings),
        false if has_result(&request, &messages, settings) => {
            Some(if status < 500 { Meaning::Store } else { Meaning::Unknown })
        }
        false => of_failure(&responses, head, settings),
    };
    // Other protocols on JSON-RPC, such as A2A, stream many responses to one call.
    let is_last = settings.dialect == Dialect::Mcp && !request.is_batch;
    Ok(meaning.map(|meaning| interpretation(meaning, is_last)))
}

/// What the server says to one guarded call.
enum Response<'a> {
    Given(&'a Message<'a>),
    Missing,
    /// The call is a notification.
    NotDue,
}

/// At least one entry for each guarded call.
fn responses<'a>(
    request: &Request<'_>,
    messages: &'a [Message<'a>],
    is_array: bool,
    head: Head,
) -> Vec<Response<'a>> {
    let answers = messages.iter().filter(|message| message.is_response());
    let answers: Vec<_> = answers.map(|message| (message.id.map(comparable), message)).collect();
    let mut responses = Vec::new();
    for (_, call) in request.targets() {
        let id = call.id.map(comparable);
        // An error without an id may be about another member of a batch, unless it is the whole
        // answer in place of a response that is due.
        let is_alone = !request.is_batch || (!is_array && !head.is_stream && id.is_some());
        let before = responses.len();
        for (answered, message) in &answers {
            if (id.is_some() && *answered == id) || (is_alone && message.is_general_error()) {
                responses.push(Response::Given(message));
            }
        }
        if responses.len() == before {
            responses.push(if id.is_some() { Response::Missing } else { Response::NotDue });
        }
    }
    responses
}

/// `is_final` says that no further message follows.
fn of_success(
    responses: &[Response<'_>],
    is_final: bool,
    head: Head,
    settings: &Settings,
) -> Option<Meaning> {
    if !is_final && !responses.iter().any(|response| matches!(response, Response::Given(_))) {
        return None;
    }
    let meaning = |response: &Response<'_>| match response {
        Response::Given(message) => match message.kind {
            Kind::Result(result) if needs_input(result, settings.dialect) => Meaning::Release,
            Kind::Result(_) => Meaning::Store,
            Kind::Error(error) => of_error(error, head, settings).unwrap_or(Meaning::Unknown),
            Kind::Call { .. } => Meaning::Unknown,
        },
        Response::Missing if is_final => Meaning::Unknown,
        // The call may have run, so the error of another call must not free the key.
        Response::Missing | Response::NotDue => Meaning::Store,
    };
    responses.iter().map(meaning).reduce(safer)
}

/// Whether any call of the request has a result. The server has then executed it, whatever the HTTP
/// status says.
fn has_result(request: &Request<'_>, messages: &[Message<'_>], settings: &Settings) -> bool {
    let ids: Vec<_> = request.calls.iter().filter_map(|call| call.id).map(comparable).collect();
    messages.iter().any(|message| {
        matches!(message.kind, Kind::Result(result) if !needs_input(result, settings.dialect))
            && message.id.is_some_and(|id| ids.contains(&comparable(id)))
    })
}

/// `None` leaves the decision to the HTTP status.
fn of_failure(responses: &[Response<'_>], head: Head, settings: &Settings) -> Option<Meaning> {
    let is_refusal = TRANSPORT_REFUSALS.contains(&head.status);
    let meaning = |response: &Response<'_>| {
        let Response::Given(message) = response else {
            return is_refusal.then_some(Meaning::Release);
        };
        let Kind::Error(error) = message.kind else { return None };
        // Some JSON-RPC servers send a method's own errors with 400. MCP's send them with 200.
        let may_be_from_method = settings.dialect == Dialect::JsonRpc
            && head.status == 400
            && !message.is_general_error();
        of_error(error, head, settings).or(match code_of(error) {
            Some(INTERNAL_ERROR) => is_refusal.then_some(Meaning::Unknown),
            _ => (is_refusal && !may_be_from_method).then_some(Meaning::Release),
        })
    };
    let meanings: Vec<_> = responses.iter().map(meaning).collect();
    match meanings.iter().flatten().copied().reduce(safer)? {
        meaning if !meanings.contains(&None) => Some(meaning),
        Meaning::Release => None,
        // One call may have run, so the status must not free the key for the others.
        Meaning::Store | Meaning::Unknown => Some(Meaning::Unknown),
    }
}

fn safer(one: Meaning, other: Meaning) -> Meaning {
    match (one, other) {
        (Meaning::Unknown, _) | (_, Meaning::Unknown) => Meaning::Unknown,
        (Meaning::Store, _) | (_, Meaning::Store) => Meaning::Store,
        (Meaning::Release, Meaning::Release) => Meaning::Release,
    }
}

/// Whether a single call without a key of its own has the result `isError`. Its caller can ask for
/// another try only by sending the same call again.
fn is_keyless_tool_error(request: &Request<'_>, responses: &[Response<'_>]) -> bool {
    let ([call], [Response::Given(message)]) = (request.calls.as_slice(), responses) else {
        return false;
    };
    let Kind::Result(result) = message.kind else { return false };
    matches!(result.at(&["isError"]), Ok(Some(flag)) if flag.text == b"true")
        && matches!(key::sent(call), Ok(None))
}

/// Whether the client is to repeat the call with the user's input, under the same key.
fn needs_input(result: Json<'_>, dialect: Dialect) -> bool {
    let kind = || result.at(&["resultType"]).ok()??.string();
    dialect == Dialect::Mcp && kind().is_some_and(|kind| kind == "input_required")
}

fn code_of(error: Json<'_>) -> Option<i64> {
    error.at(&["code"]).ok()??.integer()
}

/// The meaning of an error that the policy lists, that proves that nothing ran, or that shows that
/// something did.
fn of_error(error: Json<'_>, head: Head, settings: &Settings) -> Option<Meaning> {
    let code = code_of(error)?;
    if let Some(listed) = settings.error_meaning(code) {
        return Some(listed);
    }
    // The gateway has parsed this request, so the error may be about other JSON. A2A's Python SDK sends
    // it, without an id, when an agent that has acted fails to parse a model's reply.
    if code == PARSE_ERROR
        && body::json("/jsonrpc").is_ok()
        && !(settings.dialect == Dialect::Mcp && is_before_the_tool(error))
    {
        return Some(Meaning::Unknown);
    }
    let is_standard =
        [PARSE_ERROR, INVALID_REQUEST, METHOD_NOT_FOUND, INVALID_PARAMS].contains(&code);
    let is_proof = match settings.dialect {
        // In a stream, earlier messages may have shown that the method runs.
        Dialect::JsonRpc => is_standard && !head.is_stream,
        Dialect::Mcp if MCP_CALL_AGAIN.contains(&code) => true,
        // In a stream, earlier messages may have shown that the tool runs.
        Dialect::Mcp => is_standard && !head.is_stream && is_before_the_tool(error),
    };
    is_proof.then_some(Meaning::Release)
}

/// In MCP the standard codes prove nothing. The TypeScript SDK sends "invalid params" when a tool
/// has returned an invalid result. The Python SDK sends it for any validation error in a low-level
/// handler, and passes on the errors of requests that a running tool makes.
fn is_before_the_tool(error: Json<'_>) -> bool {
    let Some(message) = error.at(&["message"]).ok().flatten().and_then(Json::string) else {
        return false;
    };
    let message = message.to_ascii_lowercase();
    let unwrapped = message.strip_prefix("mcp error ").and_then(|rest| rest.split_once(": "));
    let message = unwrapped.map_or(message.as_str(), |(_, message)| message);
    let is_about_tool = |end: &&str| message.starts_with("tool ") && message.ends_with(*end);
    BEFORE_THE_TOOL.iter().any(|start| message.starts_with(start))
        || [" not found", " disabled"].iter().any(is_about_tool)
        || message == "invalid request"
}
