//! Computes the scope of a request: the bytes that identify its caller. They are *framed*: each value is
//! written with a tag and a length, so that different values never give the same bytes.
//!
//! The parameter `format` selects one of the ways to compute it. See [`KeyFormat`].

use std::sync::Once;

use http::HeaderMap;
use oncegate_core::Framer;
use oncegate_http::headers::joined_cookies;
use oncegate_plugin_host as plugin_host;
use oncegate_policy::routes::{Guard, ScopeSource};

use super::credential::{self, Credential, ScopeBasis};
use super::format::KeyFormat;
use super::placeholder::is_placeholder;
use crate::auth::identification::is_sent;
use crate::base::cookies;

/// Completes the sentence "The request has no …" if its credential changes with each attempt.
pub(super) const UNUSABLE: &str = "credential that stays the same on a retry";

/// Enough for a scope with an API key.
const USUAL_BYTES: usize = 96;

/// The scope of one request.
pub(crate) struct FramedScope {
    pub(crate) framed: Vec<u8>,
    pub(crate) basis: ScopeBasis,
    /// Whether all its credentials are [placeholders](super::placeholder).
    pub(crate) is_placeholder: bool,
    /// Whether it has a token that looks like a JWT, which a client may refresh between two attempts.
    pub(crate) may_have_jwt: bool,
    /// Whether [`KeyFormat::WholeCredential`] gives other bytes.
    pub(crate) differs_with_whole_credential: bool,
    /// Whether [`KeyFormat::CutKeyName`] gives other bytes.
    pub(crate) differs_with_cut_key_name: bool,
}

/// Takes the scope from the source `usual`. If the request lacks that, takes it from the guard's
/// `scope_fallback`. The error names what the request lacks.
pub(crate) fn scope_or_fallback(
    guard: &Guard,
    usual: &ScopeSource,
    view: &plugin_host::Request,
    format: KeyFormat,
) -> Result<FramedScope, String> {
    // `scope_for` chooses the fallback for a missing header. An authenticator that has identified nobody
    // is replaced below, but only if it is the guard's own: `usual` can also be the scope of an old rule.
    let lacks_principal = usual.auth().is_some() && view.principal.is_none();
    if !lacks_principal || *usual != guard.scope {
        return scope_of(guard.scope_for(usual, &view.headers), view, format);
    }
    scope_by_credentials(guard.fallback_sources(), usual, view, format)
}

/// Takes the scope from `fallback`, the entries of `scope_fallback`, after `usual` has identified nobody.
pub(super) fn scope_by_credentials(
    fallback: &[ScopeSource],
    usual: &ScopeSource,
    view: &plugin_host::Request,
    format: KeyFormat,
) -> Result<FramedScope, String> {
    // All credentials count, because only the API knows which of them tells its callers apart. A `scope`
    // with the same header and cookie gives the same bytes, so a policy with it finds these records too.
    let mut sent = fallback.iter().filter(|source| is_sent(source, &view.headers));
    let mut scope = scope_of(sent.next().unwrap_or(usual), view, format)?;
    for source in sent {
        let further = scope_of(source, view, format)?;
        scope.framed.extend(further.framed);
        scope.basis = scope.basis.max(further.basis);
        scope.is_placeholder &= further.is_placeholder;
        scope.may_have_jwt |= further.may_have_jwt;
        scope.differs_with_whole_credential |= further.differs_with_whole_credential;
        scope.differs_with_cut_key_name |= further.differs_with_cut_key_name;
    }
    Ok(scope)
}

/// Takes the scope from one source. The error names what the request lacks.
pub(super) fn scope_of(
    source: &ScopeSource,
    view: &plugin_host::Request,
    format: KeyFormat,
) -> Result<FramedScope, String> {
    let mut framed = Vec::with_capacity(USUAL_BYTES);
    let mut basis = ScopeBasis::Secret;
    let mut may_have_jwt = false;
    let mut differs_with_whole_credential = false;
    let mut differs_with_cut_key_name = false;
    let mut has_caller = matches!(source, ScopeSource::Shared | ScopeSource::Principal { .. });
    let mut framer = Framer::new(|bytes| framed.extend_from_slice(bytes));
    match source {
        ScopeSource::Shared => {
            framer.part("shared", None);
        }
        ScopeSource::Principal { of, .. } => {
            let principal = view.principal.as_deref().ok_or("principal")?;
            framer.part(of, Some(principal.as_bytes()));
        }
        ScopeSource::Cookie { .. } if lacks_scope(source, &view.headers) => {
            return Err(describe_missing(source));
        }
        // The request has the cookie but not the header. The cookie is added after this `match`.
        ScopeSource::Cookie { .. } if present_header(source, &view.headers).is_none() => {}
        ScopeSource::Header(_) | ScopeSource::Cookie { .. } => {
            let name = source.header().unwrap_or_default();
            // HTTP/2 may send each cookie in its own header. Join them to get the same scope.
            let cookies = match format.joins_cookies() && name == "cookie" {
                true => joined_cookies(&view.headers),
                false => None,
            };
            let is_joined = cookies.is_some();
            differs_with_whole_credential = is_joined;
            let as_sent = view.headers.get_all(name).iter().filter(|_| !is_joined);
            let mut values = cookies.iter().chain(as_sent).peekable();
            if values.peek().is_none_or(|value| value.is_empty()) {
                return Err(format!("{name} header"));
            }
            for value in values {
                has_caller |= !is_placeholder(value.as_bytes());
                let credential = credential::read(name, value, &view.headers, format);
                match &credential {
                    Credential::Constant => {
                        may_have_jwt |=
                            name == "authorization" && has_three_parts(value.as_bytes());
                        framer.part(name, Some(value.as_bytes()));
                    }
                    Credential::MaybeSigned => {
                        warn_of_signature();
                        framer.part(name, Some(value.as_bytes()));
                    }
                    Credential::Stable(parts, scope_basis) => {
                        basis = basis.max(*scope_basis);
                        // The whole credential has more than these stable parts.
                        differs_with_whole_credential = true;
                        let earlier =
                            credential::read(name, value, &view.headers, KeyFormat::CutKeyName);
                        differs_with_cut_key_name |= credential != earlier;
                        // A header name has no colon, so these tags cannot collide with one.
                        for (part, value) in parts {
                            framer.part(&format!("{name}:{part}"), Some(value));
                        }
                    }
                    Credential::Changing => return Err(changing(name)),
                }
            }
        }
    }
    if let Some(name) = source.cookie() {
        // A header name has no semicolon, so this tag cannot collide with those above.
        let tag = format!("cookie;{name}");
        for value in cookies::values(&view.headers, name) {
            has_caller |= !is_placeholder(value);
            framer.part(&tag, Some(value));
        }
    }
    Ok(FramedScope {
        framed,
        basis,
        is_placeholder: !has_caller,
        may_have_jwt,
        differs_with_whole_credential,
        differs_with_cut_key_name,
    })
}

fn has_three_parts(token: &[u8]) -> bool {
    token.split(|byte| *byte == b'.').count() == 3
}

/// Whether the scope has a cookie, and the request has neither that nor the scope's header.
pub(crate) fn lacks_scope(source: &ScopeSource, headers: &HeaderMap) -> bool {
    source.cookie().is_some_and(|name| cookies::values(headers, name).next().is_none())
        && present_header(source, headers).is_none()
}

/// The scope's header, unless the request lacks it and the scope has a cookie instead.
fn present_header<'a>(source: &'a ScopeSource, headers: &HeaderMap) -> Option<&'a str> {
    let has_value = |name: &str| headers.get_all(name).iter().any(|value| !value.is_empty());
    source.header().filter(|name| source.cookie().is_none() || has_value(name))
}

/// Completes the sentence "The request has no …".
fn describe_missing(source: &ScopeSource) -> String {
    let header = source.header().map(|name| format!("{name} header or "));
    format!("{}{} cookie", header.unwrap_or_default(), source.cookie().unwrap_or_default())
}

/// Completes the sentence "The request has no …".
fn changing(name: &str) -> String {
    format!("{UNUSABLE} (its {name} header is made anew for each request)")
}

/// Warns once for the process: the cause is the clients' scheme, not one request.
fn warn_of_signature() {
    static WARNED: Once = Once::new();
    WARNED.call_once(|| {
        tracing::warn!(
            "a client's credential has a signature or a nonce in an unknown form: if that is new for each attempt, retries run again; give the route another scope"
        );
    });
}
