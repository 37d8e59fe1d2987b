//! The configuration of `builtin:grpc`: where the key is, and which fields the fingerprint treats specially.
//!
//! A *path* is a list of protobuf field numbers: `[1, 3]` is field 3 of the message in field 1.

use oncegate_client_key::{ClientKey, Syntax};
use oncegate_plugin_sdk::{Bounds, Config, Problem};
use serde_json::{Map, Value};

use crate::wire::{FIELD_NUMBER_MAX, Rules};

/// The longest path. It bounds the reader's recursion.
const PATH_STEPS_MAX: usize = 16;

const NOT_A_PATH: &str =
    "must be a field number from 1 to 536870911, or a list of 1 to 16 of them for a nested field";

#[derive(Debug)]
pub(crate) struct Settings {
    /// The path of the field that has the key.
    pub(crate) field: Option<Vec<u32>>,
    /// The same path as field names, for the JSON codec.
    pub(crate) json_field: Option<Vec<String>>,
    /// The metadata entry that has the key.
    pub(crate) header: Option<ClientKey>,
    /// The settings `field`, `ignore` and `unordered`, merged into one tree for the reader of messages.
    pub(crate) rules: Rules,
    /// Whether a call without a key is refused. Otherwise the route asks its next plugin.
    pub(crate) required: bool,
    /// The settings `scope` and `retention_ms`.
    pub(crate) bounds: Bounds,
}

impl Settings {
    pub(crate) fn read(text: &str) -> Result<Self, Vec<Problem>> {
        // `Config` has no accessor for paths, so they are taken out before it reads the rest. This first call
        // only reports a configuration that is not a JSON object.
        Config::read(text)?;
        let mut fields = match serde_json::from_str(text) {
            Ok(Value::Object(fields)) => fields,
            _ => Map::new(),
        };
        let paths = ["field", "ignore", "unordered"].map(|name| (name, fields.remove(name)));
        let mut config = Config::read(&Value::Object(fields).to_string())?;
        let [field, ignore, unordered] = paths.map(|(name, value)| {
            // The field was removed, so this reads nothing. It only adds the name to the known fields that the
            // message about an unknown field lists.
            config.text(name);
            value
        });
        let (json_field, header) = (config.text("json_field"), config.text("header"));
        if field.is_none() && header.is_none() {
            config.problem("", "needs `field`, `header` or both, to say where the key is");
        }
        let is_name = |name: &str, punctuation: &[u8]| {
            let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || punctuation.contains(&byte);
            !name.is_empty() && name.bytes().all(is_allowed)
        };
        if header.as_deref().is_some_and(|name| !is_name(name, b"-_.")) {
            config.problem("/header", "is not a metadata name");
        }
        let json_field =
            json_field.map(|path| path.split('.').map(String::from).collect::<Vec<_>>());
        if json_field.iter().flatten().any(|name| !is_name(name, b"_")) {
            let rule = "must be the field's name in the .proto file, with dots for a nested field";
            config.problem("/json_field", rule);
        }
        if json_field.is_some() && field.is_none() {
            config
                .problem("/json_field", "also needs `field`, set to the number of the same field");
        }

        let mut rules = Rules::default();
        let field = field.and_then(|value| path(&value, "/field", &mut config));
        if let Some(field) = &field {
            rules.at(field).is_key = true;
        }
        for path in list_of_paths(ignore, "/ignore", &mut config) {
            rules.at(&path).is_ignored = true;
        }
        for path in list_of_paths(unordered, "/unordered", &mut config) {
            rules.at(&path).is_unordered = true;
        }
        let client_key =
            |header| ClientKey { header, required: false, syntax: Syntax::Lenient, max_bytes: 255 };
        let settings = Self {
            field,
            json_field,
            header: header.map(client_key),
            rules,
            required: config.boolean("required").unwrap_or(false),
            bounds: Bounds::read(&mut config),
        };
        config.finish().map(|()| settings)
    }

    /// What a client has to send, as a phrase for error messages.
    pub(crate) fn asked(&self) -> String {
        let field = self.field.as_ref().map(|path| {
            let numbers = path.iter().map(u32::to_string).collect::<Vec<_>>().join(".");
            let name = self.json_field.as_ref().map(|names| format!(" ({})", names.join(".")));
            format!("field {numbers}{} of the request message", name.unwrap_or_default())
        });
        let header = self.header.as_ref().map(|key| format!("the metadata {}", key.header));
        [field, header].into_iter().flatten().collect::<Vec<_>>().join(" or ")
    }
}

/// Parses a path, which is one field number or a list of them. An error is recorded in `config`, under the JSON
/// pointer `at`.
fn path(value: &Value, at: &str, config: &mut Config) -> Option<Vec<u32>> {
    let steps = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    let number = |step: &Value| {
        u32::try_from(step.as_u64()?).ok().filter(|number| (1..=FIELD_NUMBER_MAX).contains(number))
    };
    let path: Option<Vec<u32>> = steps.iter().map(number).collect();
    let path = path.filter(|path| (1..=PATH_STEPS_MAX).contains(&path.len()));
    if path.is_none() {
        config.problem(at, NOT_A_PATH);
    }
    path
}

fn list_of_paths(value: Option<Value>, at: &str, config: &mut Config) -> Vec<Vec<u32>> {
    let Some(value) = value else { return Vec::new() };
    let Value::Array(items) = value else {
        config.problem(at, "must be a list of fields, such as [5, [1, 2]]");
        return Vec::new();
    };
    let read_path = |(index, item)| path(item, &format!("{at}/{index}"), config);
    items.iter().enumerate().filter_map(read_path).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_mistake_is_named_with_its_place() {
        let places = |config: &str| -> Vec<String> {
            Settings::read(config).expect_err("mistakes").into_iter().map(|one| one.at).collect()
        };
        assert_eq!(places("{}"), [""]);
        let config =
            r#"{"field":0,"header":"a b","json_field":"/id","ignore":[1,[]],"unordered":4}"#;
        assert_eq!(places(config), ["/header", "/json_field", "/field", "/ignore/1", "/unordered"]);
    }
}
