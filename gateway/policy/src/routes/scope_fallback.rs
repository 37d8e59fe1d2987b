//! The setting `scope_fallback` of a route: headers or cookies that identify a caller when `scope` finds none.
//! For example, a route may authenticate users, and identify partners by their `X-Api-Key`.

use oncegate_config::form::Form;
use oncegate_config::reader::{Node, Read};

use crate::routes::key_rule::ScopeSource;
use crate::values::headers::Header;

/// The headers and cookies of the setting, each as a scope of its own. If `scope` is a header, validation
/// allows only one entry, which must be another header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScopeFallback {
    /// In the order of the policy. Never empty.
    pub sources: Vec<ScopeSource>,
}

impl ScopeFallback {
    /// How an entry that names a cookie begins.
    pub const COOKIE_PREFIX: &str = "cookie:";

    /// The entries as the policy writes them, separated by commas.
    pub fn describe(&self) -> String {
        Self::describe_entries(&self.sources)
    }

    /// Like `describe`, for any list of entries. The text must not change: gateways write it to the store, in
    /// their descriptions of key rules (epochs).
    pub fn describe_entries(sources: &[ScopeSource]) -> String {
        let entry = |source: &ScopeSource| match source.cookie() {
            Some(name) => format!("{}{name}", Self::COOKIE_PREFIX),
            None => source.header().unwrap_or_default().to_owned(),
        };
        sources.iter().map(entry).collect::<Vec<_>>().join(", ")
    }
}

/// One entry of the setting: `"X-Api-Key"` or `"cookie:session"`.
#[derive(Clone, Debug)]
pub(crate) struct FallbackEntry(pub(crate) ScopeSource);

impl Read for FallbackEntry {
    fn read(node: &Node<'_>) -> Option<Self> {
        let Some(name) =
            node.value.as_str().and_then(|text| text.strip_prefix(ScopeFallback::COOKIE_PREFIX))
        else {
            return Header::read(node).map(|header| Self(ScopeSource::Header(header.0)));
        };
        // A cookie's name is a token, like that of a header (RFC 6265, 4.1.1).
        match http::HeaderName::try_from(name) {
            Ok(_) => Some(Self(ScopeSource::Cookie { header: None, cookie: name.to_owned() })),
            Err(_) => {
                node.refuse("must have only a name after `cookie:`, as in \"cookie:session\"")
            }
        }
    }

    fn form() -> Form {
        Header::form().or(Form::text("cookie", "^cookie:[!#$%&'*+.^_`|~0-9A-Za-z-]+$"))
    }
}
