//! The values that are added to an OpenAPI document, and how they are written as JSON or YAML.

use indexmap::IndexMap;
use indexmap::map::Entry;
use oncegate_config::format::quoted;

/// Unlike serde_json's value, it keeps the order of members and the spelling of numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Value {
    /// Written without quotes.
    Plain(String),
    Text(String),
    List(Vec<Value>),
    Map(IndexMap<String, Value>),
}

/// Words that YAML 1.1 does not read as text.
const YAML_WORDS: &[&str] = &["y", "n", "yes", "no", "on", "off", "true", "false", "null"];

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl From<&serde_json::Value> for Value {
    fn from(json: &serde_json::Value) -> Self {
        use serde_json::Value as Json;
        match json {
            Json::Null | Json::Bool(_) | Json::Number(_) => Self::Plain(json.to_string()),
            Json::String(text) => Self::Text(text.clone()),
            Json::Array(items) => Self::List(items.iter().map(Self::from).collect()),
            Json::Object(members) => {
                Self::map(members.iter().map(|(name, value)| (name, value.into())))
            }
        }
    }
}

impl Value {
    pub(crate) fn map<K: Into<String>>(members: impl IntoIterator<Item = (K, Self)>) -> Self {
        Self::Map(members.into_iter().map(|(name, value)| (name.into(), value)).collect())
    }

    /// Wraps the value in one map for each name of `path`. With `["a", "b"]`, the result is `{a: {b: VALUE}}`.
    pub(crate) fn below(self, path: &[impl AsRef<str>]) -> Self {
        path.iter().rfold(self, |value, name| Self::map([(name.as_ref(), value)]))
    }

    /// Adds the members that are missing, at every level, and appends to lists. Scalars stay.
    pub(crate) fn merge(&mut self, additions: Self) {
        match (self, additions) {
            (Self::List(items), Self::List(more)) => items.extend(more),
            (Self::Map(members), Self::Map(more)) => {
                for (name, value) in more {
                    match members.entry(name) {
                        Entry::Occupied(mut member) => member.get_mut().merge(value),
                        Entry::Vacant(member) => drop(member.insert(value)),
                    }
                }
            }
            _ => {}
        }
    }

    /// The members of a map, or the items of a list without names.
    fn children(&self) -> Vec<(Option<&str>, &Self)> {
        match self {
            Self::Plain(_) | Self::Text(_) => Vec::new(),
            Self::List(items) => items.iter().map(|item| (None, item)).collect(),
            Self::Map(members) => {
                members.iter().map(|(name, value)| (Some(name.as_str()), value)).collect()
            }
        }
    }

    /// The value on one line, in the syntax of JSON.
    pub(crate) fn inline(&self) -> String {
        let mut out = String::new();
        self.write_flow("", "", &mut out);
        out
    }

    /// Writes the syntax of JSON. `line` is the line break and indentation of the present line, and
    /// `unit` one more level; both are empty for a single line.
    fn write_flow(&self, line: &str, unit: &str, out: &mut String) {
        let (open, close) = match self {
            Self::Plain(text) => return out.push_str(text),
            Self::Text(text) => return out.push_str(&quoted(text)),
            Self::List(_) => ('[', ']'),
            Self::Map(_) => ('{', '}'),
        };
        out.push(open);
        if self.write_flow_children(&[line, unit].concat(), unit, out) {
            out.push_str(line);
        }
        out.push(close);
    }

    /// Writes each child after `line`, with commas between them. Returns whether there was one.
    pub(crate) fn write_flow_children(&self, line: &str, unit: &str, out: &mut String) -> bool {
        let children = self.children();
        for (n, (name, value)) in children.iter().enumerate() {
            if n > 0 {
                out.push_str(if line.is_empty() { ", " } else { "," });
            }
            out.push_str(line);
            out.extend(name.map(|name| quoted(name) + ": "));
            value.write_flow(line, unit, out);
        }
        !children.is_empty()
    }

    /// The children as lines of block YAML, without the indentation of the collection.
    pub(crate) fn block_lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (name, value) in self.children() {
            let mut inner = value.block_lines().into_iter();
            lines.push(match (name, inner.len()) {
                (Some(name), 0) => format!("{}: {}", yaml_key(name), value.inline()),
                (Some(name), _) => format!("{}:", yaml_key(name)),
                (None, _) => format!("- {}", inner.next().unwrap_or_else(|| value.inline())),
            });
            lines.extend(inner.map(|line| format!("  {line}")));
        }
        lines
    }
}

fn yaml_key(name: &str) -> String {
    let is_plain = name
        .starts_with(|character: char| character.is_ascii_alphabetic() || character == '$')
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"$_./+-".contains(&byte))
        && !YAML_WORDS.iter().any(|word| word.eq_ignore_ascii_case(name));
    if is_plain { name.to_owned() } else { quoted(name) }
}
