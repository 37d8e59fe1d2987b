//! Errors of the admin API, and its parsers for queries and bodies. Errors are
//! `application/problem+json` (RFC 9457), and name the field and the rule.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use http_body_util::{BodyExt, Limited};
use oncegate_admin_api::{self as api, BY_CHARS_MAX, FieldError, NOTE_CHARS_MAX};
use oncegate_core::{Fence, Identity, StateName};
use oncegate_store::{Certainty, Error, ErrorKind};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::telemetry::audit::Author;

const BODY_TIMEOUT: Duration = Duration::from_secs(10);

const CURSOR_RULE: &str = "must be the `next` of an earlier response";

/// An error response of the admin API.
#[derive(Debug)]
pub(crate) enum Rejection {
    /// The token is missing or wrong.
    NoToken,
    /// The same, if the policy has no token. Holds the file with the generated one, if it could be written.
    NoGeneratedToken(Option<PathBuf>),
    TooManyWrongTokens,
    /// A cross-origin request.
    FromBrowser,
    /// Never empty.
    Invalid(Vec<FieldError>),
    /// `Content-Type` is not JSON.
    NotJson,
    /// Holds the limit in bytes.
    TooLarge(usize),
    NoRecord(Identity),
    /// A search by key and scope has found nothing. It does not cover every kind of caller and key.
    KeyNotFound(Identity),
    /// There is no record, and this resolution has removed one.
    Removed(Identity, Box<api::Resolved>),
    /// No identity begins with these digits.
    NoRecordBegins(String),
    /// A record in this state cannot be resolved.
    Settled(StateName),
    /// The record has changed since the operator read it.
    OtherFence(StateName, Option<Fence>),
    /// A store command failed. Holds whether it may have taken effect.
    Store(Certainty),
    /// The store is locked, because `oncegate store copy` has marked it for a move of its records. Holds the
    /// description of that mark.
    StoreMarked(String),
    /// The audit log could not be written, so nothing was done.
    Audit,
    /// There are no policy files to reload.
    NoFiles,
    /// The new policies were refused. Holds all reasons.
    Policies(String),
    Starting,
    Draining,
    /// The policies do not allow recording this part of requests.
    NotRecorded(&'static str),
    /// Another recording runs.
    Recording,
    /// Only an embedded store can be backed up.
    NotEmbedded,
    BackupRunning,
    /// Holds the cause.
    BackupFailed(StatusCode, String),
}

pub(super) fn log_failure(error: &Error) {
    tracing::warn!(
        reason = error.code(),
        error = oncegate_http::errors::chain(error),
        "a store command of an operator failed"
    );
}

/// Logs a failed store command, and converts its error.
pub(super) fn failed(error: Error) -> Rejection {
    log_failure(&error);
    match error.kind() == ErrorKind::Locked {
        true => Rejection::StoreMarked(error.to_string()),
        false => Rejection::Store(error.certainty()),
    }
}

/// As [`failed`], for a list. The store may have refused a cursor that the client sent.
pub(super) fn list_failed(error: Error, is_clients_cursor: bool) -> Rejection {
    match is_clients_cursor && error.kind() == ErrorKind::Misconfigured {
        true => Rejection::field("from", format!("{CURSOR_RULE}: {error}")),
        false => failed(error),
    }
}

impl Rejection {
    pub(crate) fn field(field: impl Into<String>, rule: impl Into<String>) -> Self {
        Self::Invalid(vec![FieldError::new(field, rule)])
    }

    pub(super) fn invalid_cursor() -> Self {
        Self::field("from", CURSOR_RULE)
    }

    /// Logs that the audit log cannot be written.
    pub(crate) fn audit(error: std::io::Error) -> Self {
        let error = oncegate_http::errors::chain(&error);
        tracing::error!(error, "the audit log cannot be written, so nothing is changed");
        Self::Audit
    }

    /// The status, code and title of the response.
    fn row(&self) -> (StatusCode, &'static str, &'static str) {
        use StatusCode as S;
        const NO_BACKUP: &str = "No backup was made";
        match self {
            Self::NoToken | Self::NoGeneratedToken(_) => {
                (S::UNAUTHORIZED, "token-required", "A bearer token is required")
            }
            Self::TooManyWrongTokens => {
                (S::TOO_MANY_REQUESTS, "too-many-wrong-tokens", "Too many calls without the token")
            }
            Self::FromBrowser => {
                (S::FORBIDDEN, "from-browser", "Cross-origin requests are not allowed")
            }
            Self::Invalid(_) => (S::BAD_REQUEST, "invalid", "The request is invalid"),
            Self::NotJson => {
                (S::UNSUPPORTED_MEDIA_TYPE, "not-json", "The body must be application/json")
            }
            Self::TooLarge(_) => (S::PAYLOAD_TOO_LARGE, "body-too-large", "The body is too large"),
            Self::NoRecord(_)
            | Self::KeyNotFound(_)
            | Self::Removed(..)
            | Self::NoRecordBegins(_) => {
                (S::NOT_FOUND, "no-record", "There is no record of this identity")
            }
            Self::Settled(_) => {
                (S::CONFLICT, "not-unsettled", "Only a key with an unknown outcome can be resolved")
            }
            Self::OtherFence(..) => {
                (S::CONFLICT, "fence-moved", "The record has changed since you looked at it")
            }
            Self::Store(_) => {
                (S::SERVICE_UNAVAILABLE, "store-unavailable", "The store did not respond")
            }
            Self::StoreMarked(_) => {
                (S::SERVICE_UNAVAILABLE, "store-unavailable", "The store takes no changes")
            }
            Self::Audit => {
                (S::SERVICE_UNAVAILABLE, "audit-unavailable", "The audit log cannot be written")
            }
            Self::NoFiles => (S::CONFLICT, "no-files", "There are no policy files to read again"),
            Self::Policies(_) => {
                (S::UNPROCESSABLE_ENTITY, "policies-refused", "The old policies keep serving")
            }
            Self::Starting => (S::SERVICE_UNAVAILABLE, "starting", "The gateway is starting"),
            Self::Draining => (S::SERVICE_UNAVAILABLE, "draining", "The gateway is stopping"),
            Self::NotRecorded(_) => {
                (S::CONFLICT, "not-recorded", "The policies do not allow this recording")
            }
            Self::Recording => (S::CONFLICT, "recording-runs", "Another recording runs"),
            Self::NotEmbedded => (S::CONFLICT, "no-embedded-store", NO_BACKUP),
            Self::BackupRunning => (S::CONFLICT, "backup-running", NO_BACKUP),
            Self::BackupFailed(status, _) => (*status, "backup-failed", NO_BACKUP),
        }
    }

    fn detail(&self) -> String {
        match self {
            Self::NoToken => "Send the admin token: `Authorization: Bearer …`. The commands of `oncegate` take it from \
                              `--token-file` or ONCEGATE_ADMIN__TOKEN."
                .to_owned(),
            Self::NoGeneratedToken(Some(file)) => format!(
                "The admin token is in the file {}, which only the gateway's user can read. Run the commands of \
                 `oncegate` as that user or with `sudo`, or send the token as `Authorization: Bearer …`. To choose \
                 a token yourself, set `admin.token`.",
                file.display()
            ),
            Self::NoGeneratedToken(None) => "The gateway could not write a file with a generated admin token. Set \
                                             `admin.token`, and restart the gateway."
                .to_owned(),
            Self::TooManyWrongTokens => "Calls with the right token are still accepted.".to_owned(),
            Self::FromBrowser => "A POST must come from a page of this listener. Without `admin.token`, \
                                  the listener responds only to requests for its own address, or \
                                  `localhost`."
                .to_owned(),
            Self::Invalid(errors) => {
                let lines = errors.iter().map(|error| format!("{}: {}", error.field, error.rule));
                lines.collect::<Vec<_>>().join("; ")
            }
            Self::NotJson => "Content-Type: must be application/json".to_owned(),
            Self::TooLarge(limit) => format!("At most {limit} bytes are accepted here."),
            Self::NoRecord(identity) => format!(
                "There is no record for {}: it was never used, has expired or was released.",
                identity.to_hex()
            ),
            Self::KeyNotFound(identity) => format!(
                "There is no record for {}, which is the identity of this key and scope. The key may still \
                 have run. This search does not find a key that came with a machine token or with several \
                 credentials, or one that a plugin has derived or narrowed. For those, give the request to \
                 `oncegate explain`, which prints its identity.",
                identity.to_hex()
            ),
            Self::Removed(identity, resolved) => {
                let api::Resolved { outcome, by, at, .. } = &**resolved;
                let at = at.as_ref().map_or("-", |at| at.0.as_str());
                let identity = identity.to_hex();
                format!("There is no record for {identity}: it was resolved as {outcome} by {by}, at {at}.")
            }
            Self::NoRecordBegins(digits) => format!(
                "No record begins with {digits}: it was never used, has expired or was released."
            ),
            Self::Settled(state) => format!("The record is {}.", state.as_str()),
            Self::OtherFence(..) => {
                "The key was reserved again in the meantime. Look at the record again.".to_owned()
            }
            Self::Store(Certainty::NotApplied) => "Nothing was changed.".to_owned(),
            Self::Store(Certainty::MaybeApplied) => {
                "It may have taken effect all the same. Look at the record before you try again."
                    .to_owned()
            }
            Self::StoreMarked(why) => format!("Repeat this when the move is over: {why}."),
            Self::Audit => "Nothing was changed. The cause is in the gateway's log, unless that log has stalled or its disk is full.".to_owned(),
            Self::NoFiles => "The gateway was started with --upstream.".to_owned(),
            Self::Policies(reasons) => reasons.clone(),
            Self::Starting => "Nothing was changed. Try again when the gateway is ready.".to_owned(),
            Self::Draining => "Nothing was changed.".to_owned(),
            Self::NotRecorded(what) => {
                format!("Set `allow = \"{what}\"` in the section `[recording]`.")
            }
            Self::Recording => "One can run at a time. Try again when it has ended.".to_owned(),
            Self::NotEmbedded => {
                "This gateway has no embedded store. Redis and PostgreSQL are backed up by their own means.".to_owned()
            }
            Self::BackupRunning => "Another backup is being made.".to_owned(),
            Self::BackupFailed(_, cause) => cause.clone(),
        }
    }
}

impl IntoResponse for Rejection {
    fn into_response(self) -> Response {
        let (status, code, title) = self.row();
        let mut problem = api::Problem {
            type_uri: format!("urn:oncegate:problem:{code}"),
            title: title.to_owned(),
            status: status.as_u16(),
            code: code.to_owned(),
            detail: self.detail(),
            ..api::Problem::default()
        };
        let name = |state: &StateName| Some(api::StateName(state.as_str().to_owned()));
        match &self {
            Self::Invalid(errors) => problem.errors.clone_from(errors),
            Self::Settled(state) => problem.state = name(state),
            Self::OtherFence(state, fence) => {
                problem.fence = Some(fence.map(|fence| fence.0));
                problem.state = name(state);
            }
            Self::NoRecord(identity) | Self::KeyNotFound(identity) => {
                problem.identity = Some(identity.to_hex())
            }
            Self::Removed(identity, resolved) => {
                problem.identity = Some(identity.to_hex());
                problem.resolved = Some((**resolved).clone());
            }
            Self::NoRecordBegins(_)
            | Self::NoToken
            | Self::NoGeneratedToken(_)
            | Self::TooManyWrongTokens
            | Self::FromBrowser
            | Self::NotJson
            | Self::TooLarge(_)
            | Self::Store(_)
            | Self::StoreMarked(_)
            | Self::Audit
            | Self::NoFiles
            | Self::Policies(_)
            | Self::Starting
            | Self::Draining
            | Self::NotRecorded(_)
            | Self::Recording
            | Self::NotEmbedded
            | Self::BackupRunning
            | Self::BackupFailed(..) => {}
        }
        const PROBLEM: HeaderValue = HeaderValue::from_static("application/problem+json");
        let mut response =
            (status, [(header::CONTENT_TYPE, PROBLEM)], json!(problem).to_string()).into_response();
        if let Self::NoToken | Self::NoGeneratedToken(_) = self {
            let bearer = HeaderValue::from_static("Bearer");
            response.headers_mut().insert(header::WWW_AUTHENTICATE, bearer);
        } else if let Self::TooManyWrongTokens | Self::Starting = self {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }
}

impl Author {
    pub(crate) fn errors(&self) -> Vec<FieldError> {
        let by =
            [("by", Some(&self.by), BY_CHARS_MAX), ("note", self.note.as_ref(), NOTE_CHARS_MAX)];
        let given = by.into_iter().filter_map(|(field, text, max)| Some((field, text?, max)));
        let bad = |text: &str, max: usize| {
            !(1..=max).contains(&text.chars().count())
                || text.trim().is_empty()
                || text.chars().any(char::is_control)
        };
        given
            .filter(|(_, text, max)| bad(text, *max))
            .map(|(field, _, max)| {
                let rule = "characters, none of them a control character";
                FieldError::new(field, format!("must be 1 to {max} {rule}"))
            })
            .collect()
    }

    pub(crate) fn check(&self) -> Result<(), Rejection> {
        let errors = self.errors();
        if errors.is_empty() { Ok(()) } else { Err(Rejection::Invalid(errors)) }
    }
}

/// Parses the value of a query parameter. The error is the broken rule.
pub(crate) type ParamParser<'a> = &'a mut dyn FnMut(&str) -> Result<(), String>;

/// Parses a query. All parameters are optional; unknown ones are refused.
pub(crate) fn query(
    text: Option<&str>,
    known: &mut [(&str, ParamParser<'_>)],
) -> Result<(), Rejection> {
    let mut errors = Vec::new();
    for pair in text.unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let taken = match known.iter_mut().find(|(known, _)| *known == name) {
            Some((_, take)) => take(value),
            None => {
                let names: Vec<String> =
                    known.iter().map(|(name, _)| format!("`{name}`")).collect();
                Err(format!("is not known; known: {}", names.join(", ")))
            }
        };
        if let Err(rule) = taken {
            errors.push(FieldError::new(name.chars().take(64).collect::<String>(), rule));
        }
    }
    if errors.is_empty() { Ok(()) } else { Err(Rejection::Invalid(errors)) }
}

/// The parser for a number within `bounds`.
pub(crate) fn number(
    into: &mut u64,
    bounds: RangeInclusive<u64>,
) -> impl FnMut(&str) -> Result<(), String> {
    move |text| {
        let number = text.parse().ok().filter(|number| bounds.contains(number));
        *into =
            number.ok_or_else(|| format!("must be from {} to {}", bounds.start(), bounds.end()))?;
        Ok(())
    }
}

/// Reads a JSON body, and refuses trailing data. `T` must refuse unknown and duplicate members.
pub(crate) async fn read<T: DeserializeOwned>(
    headers: &HeaderMap,
    body: Body,
    limit: usize,
) -> Result<T, Rejection> {
    if !is_json(headers) {
        return Err(Rejection::NotJson);
    }
    let bytes = match tokio::time::timeout(BODY_TIMEOUT, Limited::new(body, limit).collect()).await
    {
        Ok(Ok(collected)) => collected.to_bytes(),
        Ok(Err(error)) if error.is::<http_body_util::LengthLimitError>() => {
            return Err(Rejection::TooLarge(limit));
        }
        Ok(Err(_)) | Err(_) => return Err(Rejection::field("body", "must arrive whole, in 10 s")),
    };
    let mut reader = serde_json::Deserializer::from_slice(&bytes);
    let value = serde_path_to_error::deserialize(&mut reader).map_err(|error| {
        let rule = error.inner().to_string();
        Rejection::field(field_of(&error.path().to_string(), &rule), rule)
    })?;
    reader.end().map_err(|error| Rejection::field("body", error.to_string()))?;
    Ok(value)
}

/// The field that a serde error is about. A missing or duplicate member is named only in the message.
fn field_of(path: &str, rule: &str) -> String {
    let path = path.trim_matches(['.', '?']);
    let named = ["missing field `", "duplicate field `"]
        .iter()
        .find_map(|start| rule.strip_prefix(start)?.split_once('`').map(|(name, _)| name));
    match (path, named) {
        ("", None) => "body".to_owned(),
        ("", Some(name)) => name.to_owned(),
        (path, Some(name)) if !path.ends_with(name) => format!("{path}.{name}"),
        (path, _) => path.to_owned(),
    }
}

fn is_json(headers: &HeaderMap) -> bool {
    let media = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    media.is_some_and(|media| {
        let media = media.split(';').next().unwrap_or_default();
        media.trim().eq_ignore_ascii_case("application/json")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_json_error_names_its_field() {
        let check = |path: &str, rule: &str, expected: &str| {
            assert_eq!(field_of(path, rule), expected, "{path} {rule}");
        };
        check(".", "EOF while parsing a value", "body");
        check(".", "missing field `by` at line 1 column 2", "by");
        check("by", "duplicate field `by` at line 1 column 2", "by");
        check("answer", "missing field `status` at line 1", "answer.status");
        check("answer.status", "invalid type: string, expected u16", "answer.status");
        check("why", "unknown field `why`, expected one of", "why");
    }
}
