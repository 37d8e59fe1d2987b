//! Rewrites a replayed response so that it has the JSON-RPC ids, progress tokens and MCP session of the retry.
//! The response may be a stored one, or a stream that is still running.
//!
//! A retry may use new ids, and may order its batch differently. So each call gets a *label*, a name that
//! depends on neither. `remember` stores the labels of the first request together with its ids. `adapt` then
//! gives each response the id of the retry's call with the same label. A call that only the retry has gets an
//! error, because it was never forwarded.

use std::borrow::Cow;
use std::ops::Range;

use oncegate_plugin_sdk::protocol::{Edit, GatewayRefusal, Replay};
use oncegate_plugin_sdk::{request, tools};

use crate::json::Json;
use crate::message::{
    BATCH_MAX, Kind, Message, answer_body, comparable, is_stream, request_body, sha256,
};
use crate::request::{Call, Request};
use crate::settings::{Dialect, Settings};
use crate::{key, refuse, task};

const SESSION: &str = "mcp-session-id";
const PROGRESS: &str = "notifications/progress";

/// The label of a request's only guarded call. The fingerprint has already compared that call.
const SOLE: &str = "sole";

/// The longest text that the gateway makes canonical for a plugin.
const CANONICAL_BYTES_MAX: usize = 1 << 20;

/// One call of the first request or of the retry.
struct Entry<'a> {
    label: Cow<'a, str>,
    id: Option<Json<'a>>,
    /// MCP's progress token.
    token: Option<Json<'a>>,
    /// The [`session_digest`] of the first request. Always `None` in an entry of the retry.
    session: Option<Cow<'a, str>>,
}

/// What the gateway stores for `adapt`: a JSON array with one object for each call, such as
/// `[{"label":"sole","id":7}]`. Ids and tokens are copied byte for byte.
pub(crate) fn remember(settings: &Settings) -> Result<Vec<u8>, String> {
    let body = request_body()?;
    let request = Request::read(&body, settings);
    request.check_size()?;
    let session = session_digest(settings);
    let write = |entry: &Entry<'_>| {
        let mut out = format!(r#"{{"label":"{}""#, entry.label).into_bytes();
        for (name, value) in [(r#","id":"#, entry.id), (r#","token":"#, entry.token)] {
            out.extend(value.iter().flat_map(|value| [name.as_bytes(), value.text].concat()));
        }
        if let Some(session) = &session {
            out.extend(format!(r#","session":"{session}""#).bytes());
        }
        out.push(b'}');
        out
    };
    let entries: Vec<Vec<u8>> = entries(&request).iter().map(write).collect();
    Ok([b"[", entries.join(&b',').as_slice(), b"]"].concat())
}

/// The edits for one replayed message, which is a whole body, or one event or line of a stream.
pub(crate) fn adapt(settings: &Settings, about: &Replay) -> Result<Vec<Edit>, String> {
    let bytes = answer_body().ok_or("a message is too large to get the id of the retry")?;
    let is_stream = is_stream();
    let mut edits = Vec::new();
    if settings.dialect == Dialect::Mcp && (!is_stream || bytes.is_empty()) {
        // MCP's TypeScript client adopts the session id of any response, so it must not get that of the first
        // request. The headers of a stream can be edited only in the first call, whose message is empty.
        edits.push(match request::header(SESSION) {
            Some(session) => Edit::SetHeader((SESSION.into(), session)),
            None => Edit::RemoveHeader(SESSION.into()),
        });
    }
    // Anything that is not JSON-RPC is replayed unchanged.
    let Some(root) = Json::of(&bytes) else { return Ok(edits) };
    let Some(messages) = Message::all(root) else { return Ok(edits) };
    // Most messages of a stream are notifications without an id or token to replace. For those, the retry's
    // body is not read.
    let needs_retry = messages.iter().any(|message| match &message.kind {
        Kind::Call { method, .. } => method == PROGRESS,
        Kind::Result(_) | Kind::Error(_) => true,
    });
    let body = if needs_retry { request_body()? } else { Vec::new() };
    let request = Request::read(&body, settings);
    let first = remembered(&about.remembered);
    let pairing = Pairing { first, retry: entries(&request), is_live: about.live };

    if let Some(error) = task_error(&request, &messages, &pairing, settings) {
        let whole = root.range();
        edits.push(Edit::Splice((whole.start as u64, whole.len() as u64, error)));
        return Ok(edits);
    }

    let kept: Vec<_> = messages.iter().filter_map(|message| pairing.fit(message)).collect();
    // A stream must have the errors for unforwarded calls only once, so they go with one particular response.
    let are_errors_due = !is_stream || messages.iter().any(|message| pairing.is_leading(message));
    let errors = if are_errors_due { pairing.errors(settings) } else { Vec::new() };
    let count = kept.len() + errors.len();
    if count == 0 {
        edits.push(Edit::Drop);
        return Ok(edits);
    }
    // A batch gets an array, even of one response. The exceptions are a stream, which may send its responses
    // one by one, and a single error that is about the whole request.
    let is_general_error = !root.is_array() && messages.iter().all(Message::is_general_error);
    let is_array = count > 1 || (request.is_batch && !is_stream && !is_general_error);

    let mut out = Splices { edits, at: root.range().start, pending: Vec::new() };
    // What precedes the next message: the opening bracket, if any, and from then on a comma.
    let mut separator: &[u8] = if is_array { b"[" } else { b"" };
    for Kept { message, change } in kept {
        out.insert(std::mem::replace(&mut separator, b","));
        match change {
            Some((old, new)) => {
                out.keep(message.start..old.start);
                out.insert(new);
                out.keep(old.end..message.end);
            }
            None => out.keep(message),
        }
    }
    for error in errors {
        out.insert(std::mem::replace(&mut separator, b","));
        out.insert(&error);
    }
    out.insert(if is_array { b"]" } else { b"" });
    // Keeping an empty range at the end writes the pending bytes, and removes the rest of the original.
    out.keep(root.range().end..root.range().end);
    Ok(out.edits)
}

/// The error that replaces a stored MCP task, if the retry could not fetch the task's result; see `task.rs`.
/// This applies only if request, retry and response each have a single message.
fn task_error(
    retry: &Request<'_>,
    messages: &[Message<'_>],
    pairing: &Pairing<'_>,
    settings: &Settings,
) -> Option<Vec<u8>> {
    let ([call], [message]) = (retry.calls.as_slice(), messages) else { return None };
    let Kind::Result(result) = message.kind else { return None };
    if settings.dialect != Dialect::Mcp || retry.is_batch || pairing.first.len() > 1 {
        return None;
    }
    let first_session = pairing.first.first().and_then(|entry| entry.session.as_deref());
    let is_other_session = settings.tasks_need_session
        && first_session
            .is_some_and(|session| Some(session) != session_digest(settings).as_deref());
    let why = task::refusal(result, call, is_other_session)?;
    Some(refuse::error(call.id?.text, &why, settings))
}

/// A digest of the current request's session id, which is a credential and must not be stored itself. `None`
/// without the setting `tasks_need_session`, or without a session.
fn session_digest(settings: &Settings) -> Option<String> {
    let session = settings.tasks_need_session.then(|| request::header(SESSION))??;
    Some(tools::hex(&tools::sha256(session.as_bytes())[..16]))
}

/// Labels the calls of a request. The label is `SOLE`, or else the call's digest and a counter that tells
/// identical calls apart.
fn entries<'a>(request: &Request<'a>) -> Vec<Entry<'a>> {
    let targets = request.targets();
    let mut digests: Vec<String> = Vec::new();
    let mut entries = Vec::new();
    for (index, call) in request.calls.iter().enumerate() {
        let label = if matches!(targets[..], [(sole, _)] if sole == index) {
            SOLE.into()
        } else {
            let digest = digest(call);
            let repeats = digests.iter().filter(|earlier| **earlier == digest).count();
            let label = format!("{digest}-{repeats}");
            digests.push(digest);
            label.into()
        };
        entries.push(Entry { label, id: call.id, token: call.progress_token(), session: None });
    }
    entries
}

/// A digest of the call's method, tool, key and arguments. Each is preceded by its length, so that they cannot
/// run into each other.
fn digest(call: &Call<'_>) -> String {
    let written = String::from_utf8_lossy(call.arguments.map_or(b"{}", |json| json.text));
    let is_short = written.len() <= CANONICAL_BYTES_MAX;
    let canonical = is_short.then(|| tools::canonical_json(&written).ok()).flatten();
    let canonical = canonical.as_deref().unwrap_or(&written);
    // As in the fingerprint, there is one form for "no arguments".
    let arguments = if ["null", "[]"].contains(&canonical) { "{}" } else { canonical };
    let key = key::sent(call).ok().flatten().unwrap_or_default();
    let mut framed = Vec::new();
    for part in [&*call.method, &*call.tool, &key, arguments] {
        framed.extend((part.len() as u64).to_be_bytes());
        framed.extend(part.as_bytes());
    }
    tools::hex(&sha256(&framed)[..16])
}

/// Parses what `remember` wrote for the first request.
fn remembered(bytes: &[u8]) -> Vec<Entry<'_>> {
    let calls = Json::of(bytes).and_then(|root| root.elements(BATCH_MAX)).unwrap_or_default();
    let entries = calls.into_iter().filter_map(|call| {
        let [label, id, token, session] = call.members(["label", "id", "token", "session"])?.values;
        Some(Entry { label: label?.string()?, id, token, session: session.and_then(Json::string) })
    });
    entries.collect()
}

/// A message that the retry gets, with at most one value replaced. The ranges are offsets in the original.
struct Kept<'a> {
    message: Range<usize>,
    /// The range of an id or progress token, and the retry's value for it.
    change: Option<(Range<usize>, &'a [u8])>,
}

/// The calls of the first request and of the retry, which are matched by their labels.
struct Pairing<'a> {
    /// Empty for a record from before the route had this plugin.
    first: Vec<Entry<'a>>,
    retry: Vec<Entry<'a>>,
    /// Whether the retry has joined a stream that is still running.
    is_live: bool,
}

impl<'a> Pairing<'a> {
    /// How the retry gets this message. `None` if the message is left out.
    fn fit(&self, message: &Message<'_>) -> Option<Kept<'a>> {
        // Each arm gives the replacement, or `None` for "keep unchanged". Every `?` leaves the message out. So
        // `condition.then_some(None)?` keeps it unchanged if the condition holds, and otherwise leaves it out.
        let change = match (&message.kind, message.id) {
            // Progress is passed on only if the retry's call has a progress token too.
            (Kind::Call { method, params }, None) if method == PROGRESS => {
                let token = (*params)?.at(&["progressToken"]).ok()??;
                Some((token.range(), self.partner(token, |entry| entry.token)?.token?.text))
            }
            // Once the stream has ended, the server no longer waits for responses to its own requests. So those
            // requests, and their cancellations, go only to a retry that has joined a running stream.
            (Kind::Call { method, .. }, id) => {
                let is_about_request = id.is_some() || method == "notifications/cancelled";
                (self.is_live || !is_about_request).then_some(None)?
            }
            (Kind::Result(_) | Kind::Error(_), None) => None,
            (Kind::Result(_) | Kind::Error(_), Some(id)) => {
                match self.partner(id, |entry| entry.id).and_then(|entry| entry.id) {
                    Some(new) => Some((id.range(), new.text)),
                    // No call of the retry waits for this response. But an error with the id `null` concerns
                    // all.
                    None => message.is_general_error().then_some(None)?,
                }
            }
        };
        Some(Kept { message: message.json.range(), change })
    }

    /// Finds the first request's call that has `value` in `field` (its id or its token), and returns the
    /// retry's call with the same label.
    fn partner(
        &self,
        value: Json<'_>,
        field: fn(&Entry<'a>) -> Option<Json<'a>>,
    ) -> Option<&Entry<'a>> {
        // If the first request had only one call, or nothing was remembered, every message is about the sole
        // call.
        let label = if self.first.len() <= 1 {
            SOLE
        } else {
            let find = |is_equal: &dyn Fn(Json<'a>) -> bool| {
                self.first.iter().find(|entry| field(entry).is_some_and(is_equal))
            };
            let find_by_canonical_form = || {
                let value = comparable(value);
                find(&|other| comparable(other) == value)
            };
            // Try the exact text first, and the canonical form only if the server has rewritten the value.
            &find(&|other| other.text == value.text).or_else(find_by_canonical_form)?.label
        };
        self.retry.iter().find(|entry| entry.label == label)
    }

    /// Whether the replay should have a response for this call of the retry.
    fn has_response(&self, call: &Entry<'_>) -> bool {
        call.label == SOLE
            || self.first.iter().any(|entry| entry.label == call.label && entry.id.is_some())
    }

    /// Whether this is the response to the first of the retry's calls that has one.
    fn is_leading(&self, message: &Message<'_>) -> bool {
        let leading = self.retry.iter().find(|call| call.id.is_some() && self.has_response(call));
        let id = message.id.filter(|_| message.is_response());
        let partner = id.and_then(|id| self.partner(id, |entry| entry.id));
        partner.zip(leading).is_some_and(|(partner, leading)| partner.label == leading.label)
    }

    /// The errors for those calls of the retry that have an id, but for which the replay has no response.
    fn errors(&self, settings: &Settings) -> Vec<Vec<u8>> {
        let error = |id: Json<'_>| {
            let why = GatewayRefusal {
                status: 409,
                code: "not-forwarded".into(),
                title: "Not sent: another call in this batch is a retry".into(),
                detail: "Send this call again on its own.".into(),
                retry: "same-key".into(),
                retry_after_ms: None,
                attributes: Vec::new(),
            };
            refuse::error(id.text, &why, settings)
        };
        let unsent = self.retry.iter().filter(|call| !self.has_response(call));
        unsent.filter_map(|call| call.id).map(error).collect()
    }
}

/// Builds the edits that turn the original into a new message. The caller lists the new message from left to
/// right: ranges of the original to `keep`, in ascending order, and new bytes to `insert`. The kept ranges are
/// not copied.
struct Splices {
    edits: Vec<Edit>,
    /// The end of the last range that was kept.
    at: usize,
    /// The bytes that were inserted since then.
    pending: Vec<u8>,
}

impl Splices {
    fn insert(&mut self, bytes: &[u8]) {
        self.pending.extend(bytes);
    }

    /// Replaces everything between the last kept range and this one by the pending bytes.
    fn keep(&mut self, range: Range<usize>) {
        if range.start > self.at || !self.pending.is_empty() {
            let (offset, length) = (self.at as u64, (range.start - self.at) as u64);
            self.edits.push(Edit::Splice((offset, length, std::mem::take(&mut self.pending))));
        }
        self.at = range.end;
    }
}
