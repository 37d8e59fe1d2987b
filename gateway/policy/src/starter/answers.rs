//! Reads what the operator types for `oncegate init`, as an option or as the answer to a question.
//! Each error is a rule that can follow the option's name.

use std::str::FromStr;

use http::HeaderName;
use oncegate_config::wording::{listed, unknown};

use crate::pattern::PathPattern;
use crate::upstream::{Endpoint, parse_endpoint};

/// The senders of webhooks: the styles of `builtin:webhook-id`.
pub const SENDERS: &[&str] =
    &["standard", "github", "paypal", "shopify", "slack", "square", "stripe"];

/// A kind of API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    /// Clients send `Idempotency-Key`.
    Json,
    /// Browsers send HTML forms.
    Forms,
    /// A sender delivers events.
    Webhooks,
    /// GraphQL mutations.
    Graphql,
    /// gRPC calls with a key in their metadata.
    Grpc,
    /// The tools of an MCP server.
    Mcp,
}

/// Each kind with its name and its usual path.
const KINDS: [(Kind, &str, &str); 6] = [
    (Kind::Json, "json", "/"),
    (Kind::Forms, "forms", "/"),
    (Kind::Webhooks, "webhooks", "/webhooks"),
    (Kind::Graphql, "graphql", "/graphql"),
    (Kind::Grpc, "grpc", "/"),
    (Kind::Mcp, "mcp", "/mcp"),
];

/// The kinds of API of one application, written as `forms,json:/api`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Api {
    /// Each with its path: the endpoint of webhooks, GraphQL and MCP, and a prefix for the others.
    pub(super) kinds: Vec<(Kind, String)>,
}

impl Api {
    /// Whether the application has this kind.
    pub fn has(&self, wanted: Kind) -> bool {
        self.kinds.iter().any(|(kind, _)| *kind == wanted)
    }

    /// Whether it has no other kind.
    pub fn is_only(&self, wanted: Kind) -> bool {
        self.kinds.iter().all(|(kind, _)| *kind == wanted)
    }
}

impl FromStr for Api {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let items: Vec<(String, Option<&str>)> = items(text).collect();
        let has_forms = items.iter().any(|(name, _)| name == "forms");
        let mut api = Self { kinds: Vec::new() };
        for (name, path) in &items {
            let Some((kind, _, usual)) = KINDS.into_iter().find(|(_, known, _)| known == name)
            else {
                return Err(unknown(
                    &format!("has the unknown kind {name:?}"),
                    name,
                    &KINDS.map(|(_, name, _)| name),
                ));
            };
            // Forms have the root, so a JSON API beside them needs a path.
            let path = path.unwrap_or(if kind == Kind::Json && has_forms { "/api" } else { usual });
            PathPattern::parse(path).map_err(|rule| format!("the path of {name} {rule}"))?;
            if api.has(kind) {
                return Err(format!(
                    "must not have {name} twice: copy its route in the policy instead"
                ));
            }
            if (kind == Kind::Grpc || api.has(Kind::Grpc)) && items.len() > 1 {
                return Err(
                    "must have grpc alone, because gRPC needs an upstream with HTTP/2".to_owned()
                );
            }
            if api
                .kinds
                .iter()
                .any(|(_, other)| other.trim_end_matches('/') == path.trim_end_matches('/'))
            {
                return Err(format!(
                    "has two kinds at {path:?}: give one its own path, as in {name}:/PATH"
                ));
            }
            api.kinds.push((kind, path.to_owned()));
        }
        Ok(api)
    }
}

/// What identifies a caller, written as `authorization,cookie:session`. With neither header nor cookie,
/// all callers share their keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Caller {
    pub(super) header: Option<String>,
    pub(super) cookie: Option<String>,
}

impl FromStr for Caller {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut caller = Self::default();
        if text.trim().eq_ignore_ascii_case("anyone") {
            return Ok(caller);
        }
        for (source, name) in items(text) {
            let (slot, name) = match (source.as_str(), name) {
                ("authorization", None) => (&mut caller.header, "Authorization"),
                ("header", Some(name)) => (&mut caller.header, name),
                ("cookie", Some(name)) => (&mut caller.cookie, name),
                _ => return Err("must be `authorization`, `header:NAME`, `cookie:NAME`, a header and a cookie with a comma between them, or `anyone`".to_owned()),
            };
            // The text is not quoted, because it may be a credential.
            if HeaderName::try_from(name).is_err() {
                return Err(format!("must have only the name of the {source}, without a value"));
            }
            if slot.replace(name.to_owned()).is_some() {
                return Err("must have at most one header and one cookie".to_owned());
            }
        }
        Ok(caller)
    }
}

/// Reads the URL of the upstream.
pub fn parse_upstream(text: &str) -> Result<Endpoint, String> {
    parse_endpoint(text.trim())
}

/// Reads one of [`SENDERS`].
pub fn parse_sender(text: &str) -> Result<&'static str, String> {
    let found = SENDERS.iter().copied().find(|sender| sender.eq_ignore_ascii_case(text.trim()));
    found.ok_or_else(|| format!("must be one of {}", listed(SENDERS)))
}

/// The items of `a,b:value`, with their names in lower case.
fn items(text: &str) -> impl Iterator<Item = (String, Option<&str>)> {
    text.split(',').map(|item| match item.split_once(':') {
        Some((name, value)) => (name.trim().to_ascii_lowercase(), Some(value.trim())),
        None => (item.trim().to_ascii_lowercase(), None),
    })
}
