//! Builds the headers, schemas and responses that are added to the section `components` of an OpenAPI document.
//! Each operation then needs only a `$ref` to them. A *refusal* is one of the gateway's own error responses.

use indexmap::IndexMap;
use oncegate_config::format::SyntaxError;
use serde_json::Value as Json;

use crate::protection::{Header, Refusal};
use crate::tree::Tree;
use crate::value::Value;

/// The beginning of each added component's name.
pub(crate) const PREFIX: &str = "Oncegate";

pub(crate) struct Components<'a> {
    tree: &'a Tree,
    /// By section and name.
    added: IndexMap<(&'static str, String), Value>,
}

impl<'a> Components<'a> {
    pub(crate) fn new(tree: &'a Tree) -> Self {
        Self { tree, added: IndexMap::new() }
    }

    /// The additions, from the root of the document.
    pub(crate) fn into_additions(self) -> impl Iterator<Item = Value> {
        let placed = |((section, name), value): ((&str, String), Value)| {
            value.below(&["components", section, name.as_str()])
        };
        self.added.into_iter().map(placed)
    }

    /// Returns a `$ref` to a component with this value, and adds the component if it is missing. If another value
    /// has the name, a number is appended, as in `OncegateRefusal_2`.
    fn reference(
        &mut self,
        section: &'static str,
        name: &str,
        value: Value,
    ) -> Result<Value, SyntaxError> {
        let stem: String = name.chars().filter(char::is_ascii_alphanumeric).collect();
        let mut key = (section, format!("{PREFIX}{stem}"));
        for number in 2_usize.. {
            // `None` means that the name is free.
            let is_equal = match self.added.get(&key) {
                Some(added) => Some(*added == value),
                None => match self.tree.root().find(&["components", section, key.1.as_str()])? {
                    Some(existing) => Some(self.tree.copy(existing.node)? == value),
                    None => None,
                },
            };
            match is_equal {
                Some(true) => break,
                Some(false) => key.1 = format!("{PREFIX}{stem}_{number}"),
                None => {
                    self.added.insert(key.clone(), value);
                    break;
                }
            }
        }
        Ok(Value::map([("$ref", Value::Text(format!("#/components/{section}/{}", key.1)))]))
    }

    /// The field `headers` of a response. It leaves out the headers in `present`, whatever their letter case.
    /// The result is empty if none is left.
    pub(crate) fn headers<'h>(
        &mut self,
        headers: impl Iterator<Item = &'h Header>,
        present: &[&str],
    ) -> Result<Value, SyntaxError> {
        let mut members: IndexMap<String, Value> = IndexMap::new();
        for Header { name, description } in headers {
            let mut known = present.iter().copied().chain(members.keys().map(String::as_str));
            if !known.any(|known| known.eq_ignore_ascii_case(name)) {
                let header = Value::map([
                    ("description", description.as_str().into()),
                    ("schema", typed("string")),
                ]);
                members.insert(name.clone(), self.reference("headers", name, header)?);
            }
        }
        Ok(Value::map((!members.is_empty()).then_some(("headers", Value::Map(members)))))
    }

    /// The field `content` of a response with this refusal's body.
    pub(crate) fn content(&mut self, refusal: &Refusal) -> Result<Value, SyntaxError> {
        let schema = self.reference("schemas", "Refusal", schema(&sample(refusal)))?;
        Ok(schema.below(&["content", refusal.media_type.as_str(), "schema"]))
    }

    /// A reference to the response for the refusals with one status.
    pub(crate) fn response(
        &mut self,
        first: &Refusal,
        refusals: &[&Refusal],
    ) -> Result<Value, SyntaxError> {
        let mut response = Value::map([("description", Value::Text(describe(refusals)))]);
        response.merge(self.headers(refusals.iter().flat_map(|refusal| &refusal.headers), &[])?);
        response.merge(self.content(first)?);
        let example = Value::from(&sample(first));
        response.merge(example.below(&["content", first.media_type.as_str(), "example"]));
        self.reference("responses", &first.status.to_string(), response)
    }
}

/// The codes and titles, in Markdown.
pub(crate) fn describe(refusals: &[&Refusal]) -> String {
    let line = |refusal: &&Refusal| format!("\n- `{}`: {}.", refusal.code, refusal.title);
    format!("From the idempotency gateway:\n{}", refusals.iter().map(line).collect::<String>())
}

pub(crate) fn typed(name: &str) -> Value {
    Value::map([("type", name.into())])
}

/// The body as JSON, or as text if it is XML.
fn sample(refusal: &Refusal) -> Json {
    serde_json::from_str(&refusal.body).unwrap_or_else(|_| refusal.body.as_str().into())
}

/// Infers a schema from a sample body. The schema is valid in OpenAPI 3.0 and 3.1.
fn schema(sample: &Json) -> Value {
    let anything = || Value::Map(IndexMap::new());
    match sample {
        Json::Null => anything(),
        Json::Bool(_) => typed("boolean"),
        Json::Number(number) => typed(if number.is_f64() { "number" } else { "integer" }),
        Json::String(_) => typed("string"),
        Json::Array(items) => {
            let first = items.first().map(schema);
            let is_uniform = |first: &Value| items.iter().all(|item| schema(item) == *first);
            let items = first.filter(|first| items.len() == 1 || is_uniform(first));
            Value::map([("type", "array".into()), ("items", items.unwrap_or_else(anything))])
        }
        Json::Object(members) => {
            let properties = Value::map(members.iter().map(|(name, value)| (name, schema(value))));
            Value::map([("type", "object".into()), ("properties", properties)])
        }
    }
}
