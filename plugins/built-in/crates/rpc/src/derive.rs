//! Decides whether a JSON-RPC or MCP request is guarded, and makes its key and fingerprint.
//!
//! A call is *guarded* if the plugin's configuration says where its key comes from. The only guarded call of a
//! batch has the same key as when it is sent alone, whatever its position. So it does not run again if the
//! client batches the retry differently. There are two limits:
//!
//! - With `batches = "whole"`, several guarded calls are one operation with one key. If that key is derived, a
//!   call runs again when it is retried alone, or together with different guarded calls.
//! - The fingerprint also says whether any call of the request has an id. So the retry of a guarded
//!   notification (a call without an id) is refused if only one of the two requests expects a response.

use oncegate_plugin_sdk::body::{self, BodyError};
use oncegate_plugin_sdk::{
    Decision, KeySource, Part, Tracking, account, bad_request, request, tools, tracking, words,
};

use crate::key;
use crate::message::{comparable, request_body, sha256};
use crate::request::{AMBIGUOUS, Call, Request};
use crate::settings::{Dialect, Settings};

/// The largest JSON value that `body::json` returns to a plugin.
const VALUE_BYTES_MAX: usize = 64 * 1024;

/// One guarded call.
struct Operation {
    /// The key that the client sent. `None` if the key is derived from `content`.
    key: Option<String>,
    /// Two parts: one for the name of the method or tool, and one for the arguments.
    content: Vec<Part>,
    is_notification: bool,
}

/// The plugin's `derive`: the key and fingerprint of the current request, or why it has none.
pub(crate) fn decide(settings: &Settings) -> Result<Decision, String> {
    let body = request_body()?;
    // For example the DELETE with which an MCP client ends its session.
    if body.is_empty() && request::method() != "POST" {
        return Ok(Decision::Bypass("no JSON-RPC message".into()));
    }
    if let Err(rule) = check_json(&body) {
        return Ok(bad_request("malformed-json", rule));
    }
    let request = Request::read(&body, settings);
    let decision = match request.doubt {
        Some(doubt) => bad_request("malformed-call", doubt),
        None if !request.has_guarded() => match request.calls.iter().any(|call| call.is_unlisted) {
            // The gateway counts a reason that begins with `unlisted` as a write that it missed.
            true => Decision::Bypass("unlisted method or tool".into()),
            false => Decision::Bypass("no guarded call".into()),
        },
        None => match track(&request, settings) {
            Ok(tracking) => settings.bounds.apply(Decision::Track(tracking), words::is_absent),
            Err(other) => *other,
        },
    };
    // The reference documents two error codes: `malformed-json` for a repeated field, and `malformed-call` for
    // a field in another letter case, such as `Method`. This plugin's JSON reader reports both as `AMBIGUOUS`.
    // So ask the gateway's strict parser whether the body repeats a field.
    let is_repeated = decision == bad_request("malformed-call", AMBIGUOUS)
        && body::json_sha256() == Err(BodyError::DuplicateName);
    Ok(if is_repeated { bad_request("malformed-json", AMBIGUOUS) } else { decision })
}

/// Refuses a body that the server might decode differently from the gateway, because it could hide a guarded
/// call. The error is the message for the client.
fn check_json(text: &[u8]) -> Result<(), &'static str> {
    // Every occurrence of `charset` in the header is checked, because the server might read any of them.
    let is_other_charset = |line: &Vec<u8>| {
        let line = String::from_utf8_lossy(line).to_ascii_lowercase();
        line.split("charset").skip(1).any(|rest| {
            let name = rest.split(';').next().unwrap_or_default();
            !["utf-8", "utf8", "us-ascii"].contains(&name.trim_matches(['=', '"', ' ', '\t']))
        })
    };
    if request::header_values("content-type").iter().any(is_other_charset) {
        return Err("The charset of the body must be UTF-8.");
    }
    // The empty pointer makes the gateway parse the whole body. `TooLarge` and `DuplicateName` do not mean that
    // its grammar is wrong. A repeated field matters only if this plugin reads it, which is checked later.
    let is_json =
        matches!(body::json(""), Ok(_) | Err(BodyError::DuplicateName | BodyError::TooLarge));
    match is_json && !text.starts_with("\u{feff}".as_bytes()) {
        true => Ok(()),
        false => Err("The body must be valid JSON in UTF-8, without a byte order mark."),
    }
}

/// The key and fingerprint of a request that has a guarded call. If the request gets no record, the error is
/// the decision to return instead: a refusal, or `Pass`.
fn track(request: &Request<'_>, settings: &Settings) -> Result<Tracking, Box<Decision>> {
    request.check_size().map_err(|rule| bad_request("malformed-call", rule))?;
    let targets = request.targets();
    // Each guarded call is in one of three states:
    // - The client sent a key: its entry is `Some(key)`.
    // - It sent none, and the configuration has `derive = true`: its entry is `None`.
    // - It has no key at all: it gets no entry, so `keys` ends up shorter than `targets`.
    let mut keys = Vec::new();
    for (_, call) in &targets {
        let key = key::sent(call)?;
        let may_derive = call.sources.is_some_and(|sources| sources.derive);
        keys.extend((key.is_some() || may_derive).then_some(key));
    }
    // `Pass` leaves the request to the route, which may forward it unprotected. That is allowed only if none of
    // its guarded calls has a key.
    if keys.is_empty() && !settings.required {
        return Err(Decision::Pass.into());
    }
    if targets.len() > 1 && !settings.guards_whole_batches {
        let rule = "A batch may have only one call with effects. Send each of them on its own.";
        return Err(bad_request("batch-refused", rule).into());
    }
    // Some guarded call has no key. After this check, `keys` has exactly one entry for each target.
    if keys.len() < targets.len() {
        let advice = key::advice(request, settings.dialect).unwrap_or_default();
        return Err(bad_request("key-missing", advice).into());
    }
    if request.is_batch && !has_distinct_ids(request) {
        let rule = "The ids in a batch with a guarded call must differ, and not be null.";
        return Err(bad_request("batch-refused", rule).into());
    }
    let mut operations = Vec::new();
    for ((index, call), key) in targets.into_iter().zip(keys) {
        let content = content(call, request.is_batch.then_some(index), settings.dialect)?;
        operations.push(Operation { key, content, is_notification: call.id.is_none() });
    }
    let (mut key, mut fingerprint) = match operations.as_slice() {
        [operation] => operation.key_and_fingerprint(),
        several => of_whole_batch(several),
    };
    if let KeySource::Derived(parts) = &mut key {
        parts.extend(settings.accounts.then(account));
    }
    // The response to a request that has only notifications has no body, so it cannot be replayed to a request
    // with an id. This flag gives the two requests different fingerprints.
    let expects_answer = request.calls.iter().any(|call| call.id.is_some());
    fingerprint.extend([Part::Bytes(vec![expects_answer.into()]), Part::Path, Part::Query]);
    Ok(Tracking { fingerprint, ..tracking(key) })
}

/// Whether the ids all differ and none is `null`, so that each response can be matched to its call.
fn has_distinct_ids(request: &Request<'_>) -> bool {
    let ids: Vec<_> = request.calls.iter().filter_map(|call| call.id).map(comparable).collect();
    ids.iter().enumerate().all(|(index, id)| **id != *b"null" && !ids[..index].contains(id))
}

/// The two parts that identify a call: its name and its arguments. `index` is the call's position in a batch,
/// or `None` for a call that was sent alone.
///
/// The arguments could be returned as a `Part::JsonPointer`, for the gateway to hash. But that digest includes
/// the pointer, which depends on the position in a batch. So the arguments are hashed here, unless they are too
/// large to be handed to a plugin.
fn content(
    call: &Call<'_>,
    index: Option<usize>,
    dialect: Dialect,
) -> Result<Vec<Part>, Box<Decision>> {
    let (name, pointer) = match dialect {
        Dialect::JsonRpc => (&call.method, "/params"),
        Dialect::Mcp => (&call.tool, "/params/arguments"),
    };
    let batch_prefix = index.map(|index| format!("/{index}")).unwrap_or_default();
    let raw_text = call.arguments.map(|arguments| arguments.text).unwrap_or_default();
    // In a batch, the size limit also applies to arguments that are hashed as they were sent.
    let may_hash_raw_text = index.is_none() || raw_text.len() <= VALUE_BYTES_MAX;
    let arguments = match body::json(&format!("{batch_prefix}{pointer}")) {
        // The usual case: `text` is the canonical JSON of the arguments. Absent arguments, `null`, `[]` and
        // `{}` all mean "no arguments", so they get one digest, whichever of them a retry uses.
        Ok(text) => {
            let text = text.as_deref().filter(|text| !["null", "[]"].contains(text));
            Part::Bytes(tools::sha256(text.unwrap_or("{}").as_bytes()))
        }
        // The body has no canonical form, for example because the arguments repeat a field (`DuplicateName`) or
        // have half a surrogate pair (reported as `TooLarge`). So hash the arguments byte for byte.
        Err(_) if may_hash_raw_text && body::json_sha256().is_err() => {
            Part::Bytes(sha256(raw_text))
        }
        // The body has a canonical form, so the error is a real `TooLarge`. Outside a batch the pointer is
        // always the same, so the gateway can hash the arguments.
        Err(_) if index.is_none() => Part::JsonPointer(pointer.into()),
        // The arguments are too large, and the call is in a batch, where its pointer depends on its position.
        Err(_) => {
            let rule = "Send a call with more than 64 KiB of arguments on its own.";
            return Err(bad_request("batch-refused", rule).into());
        }
    };
    Ok(vec![Part::Bytes(tools::sha256(name.as_bytes())), arguments])
}

impl Operation {
    /// For a request with one guarded call. The fingerprint is the name, the arguments, and whether the call is
    /// a notification.
    fn key_and_fingerprint(&self) -> (KeySource, Vec<Part>) {
        let key = match &self.key {
            Some(key) => KeySource::Client(key.clone()),
            None => KeySource::Derived([&[Part::Path], &self.content[..]].concat()),
        };
        let notification_flag = Part::Bytes(vec![self.is_notification.into()]);
        (key, [&self.content[..], &[notification_flag]].concat())
    }

    /// The digests of name and arguments, concatenated. Only for a call in a batch: `content` never returns a
    /// `Part::JsonPointer` for such a call, so both parts are bytes.
    fn digests(&self) -> Vec<u8> {
        let bytes =
            |part: &Part| if let Part::Bytes(bytes) = part { bytes.clone() } else { vec![] };
        self.content.iter().flat_map(bytes).collect()
    }
}

/// One key and fingerprint for several guarded calls (`batches = "whole"`), whatever their order.
///
/// - If the client sent the same key with all calls, as in a header, that is the key of the batch. Otherwise
///   the key is derived from the path and from the keys of the calls.
/// - The fingerprint covers the name, the arguments, the notification flag and the key of each call.
fn of_whole_batch(operations: &[Operation]) -> (KeySource, Vec<Part>) {
    // Hashes `bytes_of` each call, and then all these digests. They are sorted, so the order does not matter.
    let unordered_digest = |bytes_of: &dyn Fn(&Operation) -> Vec<u8>| {
        let mut digests: Vec<_> =
            operations.iter().map(|operation| tools::sha256(&bytes_of(operation))).collect();
        digests.sort_unstable();
        Part::Bytes(tools::sha256(&digests.concat()))
    };
    // The key that the client sent with a call, or else the digests of the call's name and arguments.
    let key_bytes = |operation: &Operation| {
        operation.key.clone().map_or_else(|| operation.digests(), Into::into)
    };
    let first_key = operations.first().and_then(|first| first.key.as_ref());
    let key = match first_key
        .filter(|_| operations.iter().all(|operation| operation.key.as_ref() == first_key))
    {
        Some(shared) => KeySource::Client(shared.clone()),
        None => KeySource::Derived(vec![Part::Path, unordered_digest(&key_bytes)]),
    };
    let fingerprint_fields = |operation: &Operation| {
        [operation.digests(), vec![operation.is_notification.into()], key_bytes(operation)]
    };
    (key, vec![unordered_digest(&|operation| fingerprint_fields(operation).concat())])
}
