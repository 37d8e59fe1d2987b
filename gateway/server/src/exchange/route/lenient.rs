//! Repairs small faults in a request's head that other proxies accept, and that have one safe meaning: raw
//! UTF-8 in the target, an empty `Expect`, and header names with `_` in place of `-`.
//!
//! This runs before anything reads the head, so routes, plugins and the upstream all see the same request.

use http::request::Parts;
use http::{HeaderMap, HeaderName, Uri, header};

use crate::base::percent::percent_encoded;
use crate::base::problem::Problem;

/// A request is refused if it spells one of these with `_`. They decide about the key or the framing, so
/// dropping one silently would hide a client's mistake.
const REFUSED_WITH_UNDERSCORE: [&str; 4] =
    ["content-length", "idempotency-fence", "idempotency-key", "transfer-encoding"];

/// These are dropped if they are spelled with `_`, because the gateway writes them itself.
const DROPPED_WITH_UNDERSCORE: [&str; 3] =
    ["x-forwarded-for", "x-forwarded-host", "x-forwarded-proto"];

pub(super) fn repair(parts: &mut Parts) -> Result<(), Problem> {
    escape_target(parts)?;
    // `Expect` is a list, and may be empty (RFC 9110, 10.1.1).
    let expectations = parts.headers.get_all(header::EXPECT);
    if expectations.iter().next().is_some() && expectations.iter().all(|line| line.is_empty()) {
        parts.headers.remove(header::EXPECT);
    }
    drop_other_spellings(&mut parts.headers)
}

/// Percent-encodes UTF-8 in a target of HTTP/2. For HTTP/1, the listener has done that.
fn escape_target(parts: &mut Parts) -> Result<(), Problem> {
    let Some(target) = parts.uri.path_and_query().filter(|target| !target.as_str().is_ascii())
    else {
        return Ok(());
    };
    let too_long = || Problem::BadRequest("The target is too long when it is encoded.".to_owned());
    let mut uri = parts.uri.clone().into_parts();
    let escaped = percent_encoded(target.as_str().as_bytes());
    uri.path_and_query = Some(escaped.parse().map_err(|_| too_long())?);
    parts.uri = Uri::from_parts(uri).map_err(|_| too_long())?;
    Ok(())
}

/// CGI and WSGI servers read `_` as `-`. So `X_Account` could replace an `X-Account` that the gateway has used.
fn drop_other_spellings(headers: &mut HeaderMap) -> Result<(), Problem> {
    let mut dropped: Vec<HeaderName> = Vec::new();
    for name in headers.keys().filter(|name| name.as_str().contains('_')) {
        let hyphenated = name.as_str().replace('_', "-");
        if REFUSED_WITH_UNDERSCORE.contains(&hyphenated.as_str()) {
            let rule = format!("Some servers read `{name}` as `{hyphenated}`; leave it out.");
            return Err(Problem::BadRequest(rule));
        }
        let contradicts = headers.contains_key(&hyphenated)
            && !headers.get_all(&hyphenated).iter().eq(headers.get_all(name));
        if contradicts || DROPPED_WITH_UNDERSCORE.contains(&hyphenated.as_str()) {
            dropped.push(name.clone());
        }
    }
    for name in dropped {
        headers.remove(name);
    }
    Ok(())
}
