//! Decides whether a request is guarded, and makes its key and fingerprint.
//!
//! A call has the same key and fingerprint alone and at any place in a batch. So no rearrangement of
//! a batch runs it twice.

use oncegate_plugin_sdk::body::{self, BodyError};
use oncegate_plugin_sdk::{
    Decision, KeySource, Part, Tracking, bad_request, request, tools, tracking, words,
};

use crate::key;
use crate::message::{comparable, request_body};
use crate::request::{AMBIGUOUS, Call, Request};
use crate::settings::{Dialect, Settings};

/// The most that the gateway hands to a plugin at once.
const VALUE_BYTES_MAX: usize = 64 * 1024;

/// One guarded call.
struct Operation {
    /// `None` if it is derived.
    key: Option<String>,
    /// Name and arguments.
    content: Vec<Part>,
    is_notification: bool,
}

pub(crate) fn decide(settings: &Settings) -> Result<Decision, String> {
    let body = request_body()?;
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
    // A repeated member has another code than one in another letter case.
    let is_repeated = decision == bad_request("malformed-call", AMBIGUOUS)
        && body::json_sha256() == Err(BodyError::DuplicateName);
    Ok(if is_repeated { bad_request("malformed-json", AMBIGUOUS) } else { decision })
}

/// Refuses what a server might decode otherwise than the gateway: it could hide a guarded call.
fn check_json(text: &[u8]) -> Result<(), &'static str> {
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
    // The gateway checks the grammar. A repeated member matters only if it is one that is read here.
    let is_json =
        matches!(body::json(""), Ok(_) | Err(BodyError::DuplicateName | BodyError::TooLarge));
    match is_json && !text.starts_with("\u{feff}".as_bytes()) {
        true => Ok(()),
        false => Err("The body must be valid JSON in UTF-8, without a byte order mark."),
    }
}

/// The error is the decision for a request that gets no record.
fn track(request: &Request<'_>, settings: &Settings) -> Result<Tracking, Box<Decision>> {
    request.check_size().map_err(|rule| bad_request("malformed-call", rule))?;
    let targets = request.targets();
    let mut keys = Vec::new();
    for (_, call) in &targets {
        let key = key::sent(call)?;
        let derives = call.sources.is_some_and(|sources| sources.derive);
        keys.extend((key.is_some() || derives).then_some(key));
    }
    // Only a request without any key is left to the route, which may forward it.
    if keys.is_empty() && !settings.required {
        return Err(Decision::Pass.into());
    }
    if targets.len() > 1 && !settings.guards_whole_batches {
        let rule = "A batch may have only one call with effects. Send each of them on its own.";
        return Err(bad_request("batch-refused", rule).into());
    }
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
    let (key, mut fingerprint) = match operations.as_slice() {
        [operation] => operation.key_and_fingerprint(),
        several => of_whole_batch(several),
    };
    // The answer to notifications has no body, so it cannot be replayed to a request with an id.
    let expects_answer = request.calls.iter().any(|call| call.id.is_some());
    fingerprint.extend([Part::Bytes(vec![expects_answer.into()]), Part::Path, Part::Query]);
    Ok(Tracking { fingerprint, ..tracking(key) })
}

/// Whether each response will say which call it answers.
fn has_distinct_ids(request: &Request<'_>) -> bool {
    let ids: Vec<_> = request.calls.iter().filter_map(|call| call.id).map(comparable).collect();
    ids.iter().enumerate().all(|(at, id)| **id != *b"null" && !ids[..at].contains(id))
}

/// The name and the canonical arguments. The gateway's digest of a part includes its JSON pointer,
/// which depends on the place in a batch. So the arguments are hashed here, unless they are too
/// large to be handed to a plugin. Arguments without a canonical form count as they are written.
fn content(
    call: &Call<'_>,
    index: Option<usize>,
    dialect: Dialect,
) -> Result<Vec<Part>, Box<Decision>> {
    let (name, pointer) = match dialect {
        Dialect::JsonRpc => (&call.method, "/params"),
        Dialect::Mcp => (&call.tool, "/params/arguments"),
    };
    let place = index.map(|index| format!("/{index}")).unwrap_or_default();
    let written = call.arguments.map(|arguments| arguments.text).unwrap_or_default();
    let may_be_written = index.is_none() || written.len() <= VALUE_BYTES_MAX;
    let arguments = match body::json(&format!("{place}{pointer}")) {
        Ok(text) => {
            let text = text.as_deref().filter(|text| !["null", "[]"].contains(text));
            Part::Bytes(tools::sha256(text.unwrap_or("{}").as_bytes()))
        }
        Err(_) if may_be_written && body::json_sha256().is_err() => {
            Part::Bytes(tools::sha256(written))
        }
        Err(_) if index.is_none() => Part::JsonPointer(pointer.into()),
        Err(_) => {
            let rule = "Send a call with more than 64 KiB of arguments on its own.";
            return Err(bad_request("batch-refused", rule).into());
        }
    };
    Ok(vec![Part::Bytes(tools::sha256(name.as_bytes())), arguments])
}

impl Operation {
    fn key_and_fingerprint(&self) -> (KeySource, Vec<Part>) {
        let key = match &self.key {
            Some(key) => KeySource::Client(key.clone()),
            None => KeySource::Derived([&[Part::Path], &self.content[..]].concat()),
        };
        let kind = Part::Bytes(vec![self.is_notification.into()]);
        (key, [&self.content[..], &[kind]].concat())
    }

    /// The digests of name and arguments, which a member of a batch always has.
    fn digests(&self) -> Vec<u8> {
        let bytes =
            |part: &Part| if let Part::Bytes(bytes) = part { bytes.clone() } else { vec![] };
        self.content.iter().flat_map(bytes).collect()
    }
}

/// One key and fingerprint for several calls, in any order. A key that all of them share, as from a
/// header, is the key of the batch.
fn of_whole_batch(operations: &[Operation]) -> (KeySource, Vec<Part>) {
    let of_set = |each: &dyn Fn(&Operation) -> Vec<u8>| {
        let mut digests: Vec<_> = operations.iter().map(|one| tools::sha256(&each(one))).collect();
        digests.sort_unstable();
        Part::Bytes(tools::sha256(&digests.concat()))
    };
    let key_of = |one: &Operation| one.key.clone().map_or_else(|| one.digests(), Into::into);
    let first = operations.first().and_then(|first| first.key.as_ref());
    let key = match first.filter(|_| operations.iter().all(|one| one.key.as_ref() == first)) {
        Some(shared) => KeySource::Client(shared.clone()),
        None => KeySource::Derived(vec![Part::Path, of_set(&key_of)]),
    };
    let all_of = |one: &Operation| [one.digests(), vec![one.is_notification.into()], key_of(one)];
    (key, vec![of_set(&|one| all_of(one).concat())])
}
