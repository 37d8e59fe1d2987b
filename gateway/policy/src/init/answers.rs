//! Parses what the operator types for `oncegate init`, as an option or as the answer to a question.
//!
//! The answers choose *recipes*, the ready-made policies in `policies/recipes`, and say how to fit them. Each error
//! is worded to follow the option's name, as in "--api: must not have json twice".

use std::collections::HashSet;
use std::str::FromStr;

use http::HeaderName;
use oncegate_config::wording::{listed, unknown};

use super::recipe::{RECIPES, Recipe};
use crate::definitions::endpoint::{Endpoint, parse_endpoint};
use crate::matching::pattern::PathPattern;

/// The senders of webhooks: the styles of `builtin:webhook-id`.
pub const SENDERS: &[&str] =
    &["standard", "github", "paypal", "shopify", "slack", "square", "stripe"];

/// The *wide* recipes: those that guard all paths below their base path, by a key that the client sends.
pub(super) const WIDE: [&str; 5] = ["json", "receipts", "aws", "proxy-retries", "openai"];

/// The recipes that cannot be joined with another, each with the reason.
const ALONE: [(&str, &str); 2] = [
    ("grpc", "gRPC needs an upstream with HTTP/2"),
    ("outbound", "its upstream is a provider, not your application"),
];

/// The kinds of API of one application: names of recipes, written as `forms,json:/api`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Api {
    pub(super) parts: Vec<Part>,
}

/// A recipe, and where the application serves it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Part {
    pub(super) recipe: &'static Recipe,
    /// The path at which the recipe's routes begin. It replaces [`Recipe::base_path`].
    pub(super) path: String,
}

impl Api {
    /// Whether the application receives webhooks, so that their sender must be chosen.
    pub fn has_webhooks(&self) -> bool {
        self.parts.iter().any(|part| part.recipe.name == "webhooks")
    }
}

impl FromStr for Api {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let items: Vec<(String, Option<&str>)> = items(text).collect();
        let has_forms = items.iter().any(|(name, _)| name == "forms");
        let has_wide = items.iter().any(|(name, _)| WIDE.contains(&name.as_str()));
        let mut parts: Vec<Part> = Vec::new();
        for (name, path) in &items {
            let Some(recipe) = Recipe::named(name) else {
                let names: Vec<&str> = RECIPES.iter().map(|recipe| recipe.name).collect();
                return Err(unknown(&format!("has the unknown kind {name:?}"), name, &names));
            };
            let base = recipe.base_path()?;
            // Without a path from the operator, the recipe's own base path is used, with these exceptions.
            let path = path.unwrap_or(match base.as_str() {
                // The recipe `forms` takes the root, so an API beside it needs another path.
                "" if has_forms && name != "forms" => "/api",
                "" => "/",
                // The wide recipe beside it gets the rest of `/v1`.
                _ if has_wide && name == "anthropic" => "/v1/messages",
                base => base,
            });
            PathPattern::parse(path).map_err(|rule| format!("the path of {name} {rule}"))?;
            if parts.iter().any(|part| part.recipe == recipe) {
                return Err(format!(
                    "must not have {name} twice: copy its route in the policy instead"
                ));
            }
            if let Some((_, reason)) = ALONE.iter().find(|(alone, _)| alone == name)
                && items.len() > 1
            {
                return Err(format!("must have {name} alone, because {reason}"));
            }
            parts.push(Part { recipe, path: path.to_owned() });
        }
        let mut paths = HashSet::new();
        match parts.iter().find(|part| !paths.insert(part.path.trim_end_matches('/'))) {
            Some(Part { recipe, path }) => Err(format!(
                "has two kinds at {path:?}: give one its own path, as in {}:/PATH",
                recipe.name
            )),
            None => Ok(Self { parts }),
        }
    }
}

/// What identifies a caller, written as `authorization,cookie:session`. With neither header nor cookie,
/// all callers share their keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Caller {
    pub(super) header: Option<String>,
    pub(super) cookie: Option<String>,
    /// The header has a JWT, whose subject is the caller.
    pub(super) is_jwt: bool,
    /// Further headers and cookies, as `scope_fallback` has them. They need an authenticator.
    pub(super) further: Vec<String>,
}

impl FromStr for Caller {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut caller = Self::default();
        if text.trim().eq_ignore_ascii_case("anyone") {
            return Ok(caller);
        }
        for (source, name) in items(text) {
            caller.is_jwt |= source == "jwt";
            let (slot, name) = match (source.as_str(), name) {
                ("authorization" | "jwt", None) => (&mut caller.header, "Authorization"),
                ("header", Some(name)) => (&mut caller.header, name),
                ("cookie", Some(name)) => (&mut caller.cookie, name),
                _ => return Err("must be `authorization`, `jwt`, `header:NAME`, `cookie:NAME`, a header and a cookie with a comma between them, or `anyone`".to_owned()),
            };
            // The error does not quote the text, because it may be a credential.
            if HeaderName::try_from(name).is_err() {
                return Err(format!("must have only the name of the {source}, without a value"));
            }
            // The first header and the first cookie make the scope. Any others go into `further`.
            match slot {
                None => *slot = Some(name.to_owned()),
                Some(_) if source == "cookie" => caller.further.push(format!("cookie:{name}")),
                Some(_) if source == "header" => caller.further.push(name.to_owned()),
                Some(_) => return Err(format!("must have `{source}` once, before other headers")),
            }
        }
        Ok(caller)
    }
}

/// Reads the URL of the upstream. `host:port` means `http://`, or `https://` with the port 443.
pub fn parse_upstream(text: &str) -> Result<Endpoint, String> {
    let text = text.trim();
    let port = text.trim_end_matches('/').rsplit_once(':').map(|(_, port)| port.parse::<u16>());
    parse_endpoint(text).or_else(|rule| match port {
        Some(Ok(port)) if !text.contains("://") => {
            let scheme = if port == 443 { "https" } else { "http" };
            parse_endpoint(&format!("{scheme}://{text}")).map_err(|_| rule)
        }
        Some(_) | None => Err(rule),
    })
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
