//! The *tenant* of a caller: the organization for which a user acts.
//!
//! An authenticator's setting `tenant` lists the fields that name it, in a token or in the JSON of an endpoint
//! such as `/me`. Their values become part of the identity of each record. So a user who sends the same key for
//! two organizations gets two executions.

use oncegate_core::Framer;
use oncegate_policy::definitions::TenantField;
use serde_json::Value;

/// The fields of `tenant` that a credential has, each as its JSON pointer and its value, sorted by pointer.
///
/// A field that is missing adds nothing. So a user without a tenant has the same identities with the setting
/// as without it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tenant(Vec<(String, String)>);

impl Tenant {
    /// Reads the claims of a verified token, or the JSON that describes a user.
    pub(crate) fn read(fields: &[TenantField], document: &Value) -> Self {
        let entry = |field: &TenantField| {
            let value = text_of(document.pointer(field.pointer())?)?;
            Some((field.pointer().to_owned(), value))
        };
        Self(fields.iter().filter_map(entry).collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The tenant as an authenticator with only these fields would read it.
    pub(crate) fn restricted_to(&self, pointers: &[String]) -> Self {
        Self(self.0.iter().filter(|(pointer, _)| pointers.contains(pointer)).cloned().collect())
    }

    /// Writes the tenant's bytes for the hash of a record's identity. **This is a stored format.** No other
    /// part of an identity has a tag that begins with `tenant/`.
    pub(crate) fn frame(&self, sink: &mut dyn FnMut(&[u8])) {
        let mut framer = Framer::new(sink);
        for (pointer, value) in &self.0 {
            framer.part(&format!("tenant{pointer}"), Some(value.as_bytes()));
        }
    }

    /// For `explain`, after the principal.
    pub(crate) fn describe(&self) -> String {
        self.0.iter().map(|(pointer, value)| format!(", {pointer}: {value}")).collect()
    }
}

/// The canonical text of a tenant field's value. `None` for an empty one. **The text is part of identities.**
///
/// It must not change when the token is refreshed. So the order of a list does not count. Keycloak lists
/// organizations by name, and can add attributes of each. Only the names count then.
fn text_of(value: &Value) -> Option<String> {
    let mut items: Vec<String> = match value {
        Value::Null => Vec::new(),
        Value::String(text) => Vec::from_iter(Some(text.clone()).filter(|text| !text.is_empty())),
        Value::Bool(_) | Value::Number(_) => vec![value.to_string()],
        Value::Array(items) => items.iter().filter_map(text_of).collect(),
        Value::Object(fields) if fields.values().all(Value::is_object) => {
            fields.keys().cloned().collect()
        }
        Value::Object(fields) => {
            let field = |(name, value): (&String, &Value)| {
                Some(format!("{}:{}", Value::from(name.as_str()), Value::from(text_of(value)?)))
            };
            fields.iter().filter_map(field).collect()
        }
    };
    items.sort_unstable();
    items.dedup();
    match items.as_slice() {
        [] => None,
        // A name that looks like a list is written as a list of one name, so that the two never collide.
        [only] if !only.starts_with('[') => items.pop(),
        _ => Some(Value::from(items).to_string()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_tenant_has_one_text_and_no_two_share_it() {
        let groups = [
            (None, vec![json!(null), json!(""), json!([]), json!({})]),
            (Some("7"), vec![json!(7), json!("7")]),
            (
                Some("acme"),
                vec![json!("acme"), json!(["acme"]), json!({ "acme": { "plan": ["gold"] } })],
            ),
            (Some(r#"["a","b"]"#), vec![json!(["b", "a"]), json!({ "a": {}, "b": {} })]),
            (Some(r#"["[\"a\",\"b\"]"]"#), vec![json!(r#"["a","b"]"#)]),
            (Some(r#""id":"1""#), vec![json!({ "id": 1 }), json!({ "id": "1", "name": null })]),
            (Some(r#""id":"2""#), vec![json!({ "id": 2 })]),
        ];
        for (expected, values) in groups {
            for value in values {
                assert_eq!(text_of(&value).as_deref(), expected, "{value}");
            }
        }
    }

    #[test]
    fn only_the_fields_that_a_credential_has_are_framed() {
        let fields =
            ["/firebase/tenant", "org_id"].map(|name| TenantField::parse(name).expect("a field"));
        let framed = |claims: Value| {
            let mut bytes = Vec::new();
            Tenant::read(&fields, &claims).frame(&mut |piece| bytes.extend_from_slice(piece));
            bytes
        };
        assert_eq!(framed(json!({ "sub": "ana", "firebase": {} })), b"");
        let mut expected = Vec::new();
        Framer::new(|piece| expected.extend_from_slice(piece)).part("tenant/org_id", Some(b"acme"));
        assert_eq!(framed(json!({ "org_id": "acme" })), expected);
        assert_ne!(framed(json!({ "firebase": { "tenant": "acme" } })), expected);
    }
}
