//! The user's description of the server under test: which request creates something, how to count what was
//! created, and how the server takes keys. It comes from a file or from command-line options.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, anyhow};
use oncegate_config::files;
use serde::{Deserialize, Deserializer};

/// A placeholder in paths, headers and bodies, for a text that is new for each operation.
pub const UNIQUE: &str = "{unique}";
/// A placeholder in paths, headers and bodies. It becomes `1`, or `2` in a different request with the same key.
pub const VARIANT: &str = "{variant}";

/// Header lines by their names.
pub type Headers = BTreeMap<String, String>;

/// A server, and how to try it.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Description {
    /// The URL of the server.
    #[serde(default)]
    pub target: String,
    /// The request that creates something.
    #[serde(default)]
    pub create: Create,
    /// How to count what was created. Without it, a case that checks how often something ran cannot pass.
    pub count: Option<Count>,
    /// What the server says about its keys.
    #[serde(default)]
    pub key: Key,
    /// The client that sends the requests, with its credentials.
    #[serde(default)]
    pub client: Client,
    /// Another client of the same server.
    pub other_client: Option<Client>,
    /// What makes the operation take a second or more, if the server has such a thing.
    pub slow: Option<Change>,
    /// What makes the service refuse the operation.
    pub fails: Option<Change>,
    /// Another operation that takes keys.
    pub elsewhere: Option<Change>,
    /// Cases and groups that do not apply to this server, each with the reason.
    #[serde(default)]
    pub does_not_apply: BTreeMap<String, String>,
}

/// The request that creates something.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Create {
    /// The method.
    pub method: String,
    /// Path and query; that of the target if it is empty.
    pub path: String,
    /// Its headers.
    pub headers: Headers,
    /// Its body.
    pub body: String,
}

impl Default for Create {
    fn default() -> Self {
        Self {
            method: "POST".to_owned(),
            path: String::new(),
            headers: Headers::new(),
            body: String::new(),
        }
    }
}

/// How to count: a GET whose response is a number, or a list.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Count {
    /// Path and query at the target, or a whole URL.
    pub path: String,
    /// Where in a JSON response the number or the list is, such as `/data/total`.
    #[serde(default)]
    pub at: String,
}

/// What the server says about its keys.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Key {
    /// The header that carries them.
    pub header: String,
    /// Whether the operation needs one.
    pub required: bool,
    /// Whether they must be in quotes.
    pub quoted: bool,
    /// How long they are kept.
    #[serde(deserialize_with = "duration")]
    pub retention: Option<Duration>,
}

impl Default for Key {
    fn default() -> Self {
        let header = "Idempotency-Key".to_owned();
        Self { header, required: true, quoted: false, retention: None }
    }
}

/// A client of the server.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Client {
    /// What it sends with every request.
    #[serde(default)]
    pub headers: Headers,
}

/// Changes to the `[create]` request, as in `[slow]`, `[fails]` and `[elsewhere]`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Change {
    /// Another path.
    pub path: Option<String>,
    /// More headers.
    pub headers: Headers,
    /// Another body.
    pub body: Option<String>,
}

fn duration<'a, D: Deserializer<'a>>(input: D) -> Result<Option<Duration>, D::Error> {
    let text = String::deserialize(input)?;
    humantime::parse_duration(&text).map(Some).map_err(serde::de::Error::custom)
}

impl Description {
    /// Reads a file: TOML, YAML or JSON.
    pub fn read(file: &Path) -> Result<Self> {
        files::read(file).map_err(|error| anyhow!("{}: {error}", file.display()))
    }

    /// Whether the request contains `{variant}`. Without it, no case can send a different request with a used key.
    pub fn has_variants(&self) -> bool {
        let create = &self.create;
        create.body.contains(VARIANT)
            || create.path.contains(VARIANT)
            || create.headers.values().any(|value| value.contains(VARIANT))
    }
}

/// Fills in the placeholders of a URL, so that it can be parsed.
pub fn url_without_marks(url: &str) -> String {
    url.replace(UNIQUE, "0").replace(VARIANT, "0")
}
