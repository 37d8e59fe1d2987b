//! The configuration: where the key is, and which fields the fingerprint treats specially.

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
    /// The numbers that lead to the key's field.
    pub(crate) field: Option<Vec<u32>>,
    /// The names that lead to it, for the JSON codec.
    pub(crate) json_field: Option<Vec<String>>,
    pub(crate) header: Option<ClientKey>,
    pub(crate) rules: Rules,
    pub(crate) required: bool,
    pub(crate) bounds: Bounds,
}

impl Settings {
    pub(crate) fn read(text: &str) -> Result<Self, Vec<Problem>> {
        // `Config` has no accessor for paths, so they are taken out before it reads the rest.
        Config::read(text)?;
        let mut fields = match serde_json::from_str(text) {
            Ok(Value::Object(fields)) => fields,
            _ => Map::new(),
        };
        let paths = ["field", "ignore", "unordered"].map(|name| (name, fields.remove(name)));
        let mut config = Config::read(&Value::Object(fields).to_string())?;
        let [field, ignore, unordered] = paths.map(|(name, value)| {
            // Makes the name known, for the message about an unknown field.
            config.text(name);
            value
        });
        let (json_field, header) = (config.text("json_field"), config.text("header"));
        if field.is_none() && header.is_none() {
            config.problem("", "needs `field`, `header` or both, to say where the key is");
        }
        let is_name = |name: &str, others: &[u8]| {
            let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || others.contains(&byte);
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

    /// What a client has to send.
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
    let each = |(index, item)| path(item, &format!("{at}/{index}"), config);
    items.iter().enumerate().filter_map(each).collect()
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
