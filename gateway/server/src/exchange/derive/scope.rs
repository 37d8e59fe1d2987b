//! Whose key it is, as framed bytes.

use std::sync::Once;

use oncegate_core::Framer;
use oncegate_http::headers::joined_cookies;
use oncegate_plugin_host::{self as plugin_host, Resolved};
use oncegate_policy::ScopeSource;

use super::credential::{self, Credential};

/// Enough for a scope with an API key.
const USUAL_BYTES: usize = 96;

/// How a credential in the scope's header counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reading {
    /// By what is the same in every attempt.
    Lasting,
    /// As it was sent, which is how gateways before this rule filed it.
    AsSent,
}

/// The scope of one request.
pub(super) struct Scope {
    pub(super) framed: Vec<u8>,
    /// Whether [`Reading::AsSent`] gives the same.
    pub(super) is_as_sent: bool,
}

/// What a plugin adds narrows the route's scope and never replaces it. The error names what the
/// request lacks.
pub(super) fn scope_of(
    source: &ScopeSource,
    view: &plugin_host::Request,
    narrowed: &[Resolved],
    reading: Reading,
) -> Result<Scope, String> {
    let mut framed = Vec::with_capacity(USUAL_BYTES);
    let mut is_as_sent = true;
    let mut framer = Framer::new(|bytes| framed.extend_from_slice(bytes));
    match source {
        ScopeSource::Shared => {
            framer.part("shared", None);
        }
        ScopeSource::Principal { of, .. } => {
            let principal = view.principal.as_deref().ok_or("principal")?;
            framer.part(of, Some(principal.as_bytes()));
        }
        ScopeSource::Header(name) => {
            // A session is the same over HTTP/2, where each cookie may stand in a line of its own.
            let cookies = match reading {
                Reading::Lasting if name == "cookie" => joined_cookies(&view.headers),
                Reading::Lasting | Reading::AsSent => None,
            };
            let is_joined = cookies.is_some();
            is_as_sent = !is_joined;
            let as_sent = view.headers.get_all(name).iter().filter(|_| !is_joined);
            let mut values = cookies.iter().chain(as_sent).peekable();
            if values.peek().is_none_or(|value| value.is_empty()) {
                return Err(format!("{name} header"));
            }
            for value in values {
                let credential = match reading {
                    Reading::Lasting => credential::read(name, value, &view.headers),
                    Reading::AsSent => Credential::Constant,
                };
                match credential {
                    Credential::Constant => {
                        framer.part(name, Some(value.as_bytes()));
                    }
                    Credential::MaybeSigned => {
                        warn_of_signature();
                        framer.part(name, Some(value.as_bytes()));
                    }
                    Credential::Of(who) => {
                        is_as_sent = false;
                        // No header has a name with a colon.
                        for (part, value) in who {
                            framer.part(&format!("{name}:{part}"), Some(&value));
                        }
                    }
                    Credential::Changing => return Err(changing(name)),
                }
            }
        }
    }
    for part in narrowed {
        framer.part(&part.tag, part.value.as_deref());
    }
    Ok(Scope { framed, is_as_sent })
}

/// Completes "the request carries no".
fn changing(name: &str) -> String {
    format!(
        "credential that stays the same on a retry (its {name} header is made anew for each request)"
    )
}

/// Once for the whole process: it is about the clients' scheme, and not about one request.
fn warn_of_signature() {
    static SAID: Once = Once::new();
    SAID.call_once(|| {
        tracing::warn!(
            "a client's credential has a signature of an unknown scheme: if that is new for each attempt, retries run again; give the route another scope"
        );
    });
}
