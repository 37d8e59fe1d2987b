//! `builtin:json-fields`: makes the key from fields of a JSON body.
//!
//! The fields are given as JSON pointers (RFC 6901) and compared in canonical form. So `1` and `1.0` are equal,
//! and neither white space nor the order of fields matters. The gateway parses the body and hashes the values,
//! so the plugin never copies the whole body.

use oncegate_plugin_sdk::words::{self, NOT_A_POINTER, is_pointer};
use oncegate_plugin_sdk::{
    Bounds, Config, Decision, EmptyValues, KeySource, Manifest, Part, Plugin, Problem, bad_request,
    export, manifest, track,
};

/// The plugin's settings.
#[derive(Debug, PartialEq)]
struct JsonFields {
    /// The required fields, at least one. A request that lacks any of them has no key.
    fields: Vec<Part>,
    /// Further fields of the key, which a request may lack. "Missing" then counts as the field's value.
    optional: Vec<Part>,
    /// Whether a request without a key is refused. By default the route asks its next plugin.
    required: bool,
    /// The setting `empty_is_missing`.
    empty: EmptyValues,
    /// The settings `scope` and `retention_ms`.
    bounds: Bounds,
}

impl JsonFields {
    fn read(config: &str) -> Result<Self, Vec<Problem>> {
        let mut config = Config::read(config)?;
        let fields = pointers(&mut config, "fields");
        let optional = pointers(&mut config, "optional");
        let required = config.boolean("required").unwrap_or(false);
        let empty = EmptyValues::read(&mut config);
        let bounds = Bounds::read(&mut config);
        if fields.is_empty() {
            config.problem(
                "/fields",
                "at least one field is needed, because otherwise all requests would get the same \
                 key",
            );
        }
        if optional.iter().any(|part| fields.contains(part)) {
            config.problem("/optional", "must not list a field that is also in /fields");
        }
        config.finish()?;
        Ok(Self { fields, optional, required, empty, bounds })
    }

    /// Decides about the current request. `is_absent` says whether it lacks a part.
    fn decide(&self, is_absent: impl Fn(&Part) -> bool) -> Decision {
        if !self.fields.iter().any(&is_absent) {
            let parts = self.fields.iter().chain(&self.optional).cloned().collect();
            return self.bounds.apply(track(KeySource::Derived(parts)), is_absent);
        }
        self.without_key()
    }

    fn without_key(&self) -> Decision {
        if self.required {
            let detail = "the body lacks a field that identifies this operation";
            return bad_request("key-missing", detail);
        }
        Decision::Pass
    }
}

/// Reads the setting `name` as a list of JSON pointers, and records any errors in `config`.
fn pointers(config: &mut Config, name: &'static str) -> Vec<Part> {
    let texts = config.texts(name).unwrap_or_default();
    for (index, text) in texts.iter().enumerate() {
        if !is_pointer(text) {
            config.problem(&format!("/{name}/{index}"), NOT_A_POINTER);
        }
    }
    texts.into_iter().map(Part::JsonPointer).collect()
}

impl Plugin for JsonFields {
    fn configure(config: &str) -> Result<(Self, Manifest), Vec<Problem>> {
        let plugin = Self::read(config)?;
        let manifest = manifest("json-fields", env!("CARGO_PKG_VERSION"));
        let manifest = manifest.reads_body().decodes_body();
        let manifest = manifest.asks_for(words::asked(&plugin.fields));
        let manifest = plugin.bounds.needed(manifest);
        Ok((plugin, manifest))
    }

    fn derive(&self) -> Result<Decision, String> {
        if self.empty.leave_no_key(&self.fields) {
            return Ok(self.without_key());
        }
        Ok(self.decide(words::is_absent))
    }
}

export!(JsonFields);

#[cfg(test)]
mod tests {
    use super::*;

    fn field(pointer: &str) -> Part {
        Part::JsonPointer(pointer.into())
    }

    #[test]
    fn all_fields_make_the_key_and_optional_ones_count_where_they_are() {
        let config = r#"{"fields":["/order/id"],"optional":["/line"],"retention_ms":5}"#;
        let settings = JsonFields::read(config).expect("settings");
        for absent in [None, Some(field("/line"))] {
            let decision = settings.decide(|part| Some(part) == absent.as_ref());
            let Decision::Track(tracking) = decision else { panic!("{decision:?}") };
            let key = vec![field("/order/id"), field("/line")];
            assert_eq!(tracking.key, KeySource::Derived(key));
            assert_eq!(tracking.retention_ms, Some(5));
        }
    }

    #[test]
    fn without_a_field_there_is_no_key() {
        let read = |config| JsonFields::read(config).expect("settings");
        let pass = read(r#"{"fields":["/a","/b"]}"#);
        assert_eq!(pass.decide(|part| *part == field("/b")), Decision::Pass);
        let refuse = read(r#"{"fields":["/a","/b"],"required":true}"#);
        let decision = refuse.decide(|part| *part == field("/b"));
        assert!(matches!(&decision, Decision::Reject(refusal) if refusal.code == "key-missing"));
    }

    #[test]
    fn mistakes_are_named() {
        for (config, expected) in [
            ("{}", &["/fields"][..]),
            (r#"{"fields":["id"],"optional":["/a","b"]}"#, &["/fields/0", "/optional/1"]),
            (r#"{"fields":["/a"],"optional":["/a"]}"#, &["/optional"]),
            (r#"{"fields":["/a"],"retention_ms":0,"x":1}"#, &["/retention_ms", "/x"]),
        ] {
            let problems = JsonFields::read(config).expect_err(config);
            let places: Vec<&str> = problems.iter().map(|problem| problem.at.as_str()).collect();
            assert_eq!(places, expected, "{config}");
        }
    }
}
