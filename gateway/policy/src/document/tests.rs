//! Tests that the JSON Schema accepts every value that the reader accepts, for every field.

use std::cell::RefCell;
use std::collections::HashMap;

use figment::value::Value as ConfigValue;
use oncegate_config::error::Place;
use oncegate_config::form::{Absent, FieldForm};
use oncegate_config::reader::{Node, Read, Report};
use oncegate_config::table::Keys;
use proptest::prelude::*;
use regex::Regex;
use serde_json::{Value, json};

use super::auth::{
    ApiKeyDocument, AuthDocument, ForwardAuthDocument, JwtDocument, JwtKeysDocument,
};
use super::contract::{ContractDocument, RefusalDocument};
use super::plugin::{PluginDocument, VerifyDocument};
use super::probe::{ProbeDocument, ProbeRuleDocument};
use super::route::{
    AfterRetentionDocument, FingerprintDocument, MatchDocument, OverlapDocument, RouteDocument,
    ScopeDocument, SettleDocument,
};
use super::settings::{
    AdminDocument, DrainDocument, ListenerDocument, OverloadDocument, PluginCacheDocument,
    PluginDownloadsDocument, PluginLimitsDocument, ProblemsDocument, RecordingDocument,
    SealingDocument, StoreDocument, TlsDocument,
};
use super::upstream::{HealthDocument, UpstreamDocument};
use super::{FileDocument, SECTIONS};
use crate::process::sections::Secrets;
use crate::responses::problem_form::ProblemTemplateDocument;

/// Sample values of every type: common, unusual but valid, and invalid.
fn values() -> Vec<Value> {
    let texts = [
        "",
        "none",
        "shared",
        "30s",
        "1h 30m",
        "1h30m",
        "2days",
        " 5 s ",
        "1.5h",
        "90 min",
        "0",
        "1y",
        "30",
        "1 MiB",
        "64KiB",
        "0B",
        "64MB",
        "1024GiB",
        "127.0.0.1:8080",
        "[::1]:80",
        "h:80",
        "10.0.0.1",
        "10.0.0.0/8",
        "fd00::/8",
        "10.1.2.3/8",
        "http://127.0.0.1:9001",
        "HTTP://Api.internal/",
        "https://h:8443/",
        "http://[::1]:9001",
        "http://h/path",
        "h",
        "H.Example.",
        "[::1]",
        "a_b",
        "api.example.com:8443",
        "a b",
        "é",
        "x!y",
        "X-Api-Key",
        "x-*-token",
        "Host",
        "/",
        "/a",
        "/a/{b}/{*c}",
        "/a%20b",
        "/a?b=c",
        "/{key}",
        "/a~1b",
        "/a~",
        "POST",
        "post",
        "M-SEARCH",
        "GET",
        "HEAD",
        "2xx",
        "6xx",
        "builtin:header-key",
        "builtin:nobody",
        "my.wasm",
        "plugins/a b.wasm",
        "embedded:./data",
        "embedded:",
        "redis://h:6379/0",
        "rediss+cluster://a,b",
        "redis+sentinel://h/p",
        "redis://:p@h",
        "https://id.example.com/",
        "https://h/?x",
        "2027-01-31T00:00:00Z",
        "2027-01-31T00:00:00.5Z",
        "2027-01-31T00:00:00+00:00",
        "2027-01-31",
        "RS256",
        "HS256",
        "subject",
        "frozen",
        "optional",
        "json",
        "{quoted_key}",
        "Bearer {secret.a}",
        "{kye}",
        "probe",
        "sixteen-bytes-ok",
        "{\"error\": {title}}",
        "error",
        "application/vnd.api+json",
        "text/html",
        "text/xml",
        "stripe",
    ];
    let long = ["a".repeat(64), "a".repeat(65), "0F".repeat(32), "/a".repeat(64)];
    let mut values: Vec<Value> = texts.iter().map(|text| json!(text)).collect();
    values.extend(long.map(Value::from));
    values.extend([0, 1, 100, 200, 409, 410, 503, 600, 4096, -1].map(Value::from));
    values.extend([json!(1.5), json!(true), json!(false), json!(null), json!({}), json!([])]);
    let lists: Vec<Value> = values.iter().map(|value| json!([value])).collect();
    values.extend(lists);
    values.extend([
        json!({ "wait": "5s" }),
        json!({ "wait": "1h" }),
        json!({ "auth": "a" }),
        json!({ "header": "a" }),
        json!({ "path": "/a", "colour": 1 }),
        json!({ "path": "/a" }),
        json!({ "mode": "json", "ignore": ["/a"] }),
        json!({ "upstream": "u", "path": "/a" }),
        json!({ "status": [200, "4xx"] }),
        json!([{ "status": [200] }, { "status": ["3xx"], "pointer": "/a", "equals": 1 }]),
        json!({ "until": "2027-01-31T00:00:00Z" }),
        json!({ "refuse_for": "7d" }),
    ]);
    values
}

/// A minimal JSON Schema validator, for the keywords that our schemas use. `make deploy-check` runs
/// a complete validator on the policies in the repository.
fn validates(schema: &Value, value: &Value) -> bool {
    let Value::Object(keywords) = schema else { return schema.as_bool() != Some(false) };
    keywords.iter().all(|(keyword, rule)| match keyword.as_str() {
        "type" => match rule.as_array() {
            Some(types) => types.iter().any(|kind| has_type(kind, value)),
            None => has_type(rule, value),
        },
        "enum" => rule.as_array().is_some_and(|allowed| allowed.contains(value)),
        "const" => rule == value,
        "anyOf" => {
            rule.as_array().is_some_and(|any| any.iter().any(|schema| validates(schema, value)))
        }
        "pattern" => value.as_str().is_none_or(|text| is_match(rule.as_str().expect("text"), text)),
        "minLength" => {
            value.as_str().is_none_or(|text| text.chars().count() as u64 >= number(rule))
        }
        "minimum" => value.as_f64().is_none_or(|own| own >= number(rule) as f64),
        "maximum" => value.as_f64().is_none_or(|own| own <= number(rule) as f64),
        "items" => {
            value.as_array().is_none_or(|items| items.iter().all(|item| validates(rule, item)))
        }
        "required" => value.as_object().is_none_or(|members| {
            rule.as_array()
                .expect("keys")
                .iter()
                .all(|key| members.contains_key(key.as_str().expect("a key")))
        }),
        "properties" => value.as_object().is_none_or(|members| {
            members
                .iter()
                .all(|(key, value)| rule.get(key).is_none_or(|schema| validates(schema, value)))
        }),
        "additionalProperties" => value.as_object().is_none_or(|members| {
            let known = schema.get("properties");
            let is_known = |key: &str| known.is_some_and(|known| known.get(key).is_some());
            members.iter().all(|(key, value)| is_known(key) || validates(rule, value))
        }),
        "description" | "default" | "examples" | "title" | "$schema" | "patternErrorMessage" => {
            true
        }
        other => panic!("no rule for `{other}`"),
    })
}

/// Caches the regular expressions, because compiling them is much slower than matching.
fn is_match(pattern: &str, text: &str) -> bool {
    thread_local!(static CACHE: RefCell<HashMap<String, Regex>> = RefCell::default());
    CACHE.with_borrow_mut(|cache| {
        let compile = || Regex::new(pattern).expect("an expression");
        cache.entry(pattern.to_owned()).or_insert_with(compile).is_match(text)
    })
}

fn number(value: &Value) -> u64 {
    value.as_u64().expect("a number")
}

fn has_type(kind: &Value, value: &Value) -> bool {
    match kind.as_str().expect("a type") {
        "string" => value.is_string(),
        "boolean" => value.is_boolean(),
        "integer" => value.is_i64() || value.is_u64(),
        "number" => value.is_number(),
        "array" => value.is_array(),
        "object" => value.is_object(),
        other => panic!("no such type: {other}"),
    }
}

/// Whether the reader accepts this value for a field. Errors about other fields are ignored.
fn accepts<T: Read>(key: &str, value: &Value) -> bool {
    let report = Report::default();
    let table = ConfigValue::serialize(json!({ key: value })).expect("JSON is a value");
    T::read(&Node::new(&table, Place::program(""), &report));
    let Err(problems) = report.close() else { return true };
    let of_field = |field: &str| {
        field.strip_prefix(key).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
    };
    !problems.iter().any(|problem| of_field(&problem.field))
}

fn fields<T: Read>() -> Vec<FieldForm> {
    let table = T::form().table.expect("a table");
    table.fields.iter().filter(|field| field.key != FieldForm::ANY_NAME).cloned().collect()
}

/// Compares reader and schema. Returns the number of values that both accept.
fn compare<T: Read>(values: &[Value]) -> usize {
    let mut accepted = 0;
    for field in fields::<T>() {
        let schema = field.schema();
        for value in values.iter().filter(|value| accepts::<T>(field.key, value)) {
            assert!(
                validates(&schema, value),
                "{}: {value} is read, but not by {schema:#}",
                field.key
            );
            accepted += 1;
        }
        // Both must accept the documented default and example.
        let default = match &field.absent {
            Absent::Default(value) => Some(value),
            Absent::Required | Absent::Means(_) => None,
        };
        for shown in default.into_iter().chain(&field.example) {
            assert!(
                accepts::<T>(field.key, shown) && validates(&schema, shown),
                "{}: {shown}",
                field.key
            );
        }
    }
    accepted
}

fn compare_all(values: &[Value]) -> usize {
    let tables = [
        compare::<ListenerDocument>,
        compare::<TlsDocument>,
        compare::<OverloadDocument>,
        compare::<AdminDocument>,
        compare::<StoreDocument>,
        compare::<DrainDocument>,
        compare::<Secrets>,
        compare::<SealingDocument>,
        compare::<PluginLimitsDocument>,
        compare::<PluginCacheDocument>,
        compare::<PluginDownloadsDocument>,
        compare::<RecordingDocument>,
        compare::<ProblemsDocument>,
        compare::<ProblemTemplateDocument>,
        compare::<ContractDocument>,
        compare::<RefusalDocument>,
        compare::<UpstreamDocument>,
        compare::<HealthDocument>,
        compare::<AuthDocument>,
        compare::<JwtDocument>,
        compare::<JwtKeysDocument>,
        compare::<ApiKeyDocument>,
        compare::<ForwardAuthDocument>,
        compare::<PluginDocument>,
        compare::<VerifyDocument>,
        compare::<RouteDocument>,
        compare::<AfterRetentionDocument>,
        compare::<crate::responses::stream::StreamDocument>,
        compare::<MatchDocument>,
        compare::<FingerprintDocument>,
        compare::<ScopeDocument>,
        compare::<OverlapDocument>,
        compare::<SettleDocument>,
        compare::<ProbeDocument>,
        compare::<ProbeRuleDocument>,
    ];
    tables.iter().map(|compare| compare(values)).sum()
}

#[test]
fn the_schema_accepts_every_value_that_the_reader_accepts() {
    let accepted = compare_all(&values());
    assert!(accepted > 1_000, "{accepted}");
}

#[test]
fn the_schema_refuses_what_is_plainly_wrong() {
    let schema: Value = serde_json::from_str(&super::schema()).expect("JSON");
    let route = |member: &str, value: Value| {
        let mut route = json!({ "operation": "o", "match": { "path": "/" }, "upstream": "u" });
        route[member] = value;
        validates(&schema, &json!({ "route": [route] }))
    };
    assert!(route("retention", json!("24h")));
    for (member, value) in [
        ("retension", json!("24h")),
        ("retention", json!(24)),
        ("retention", json!("24 ours")),
        ("on_unknown", json!("keep")),
        ("in_flight_status", json!(500)),
        ("max_body", json!(0)),
        ("match", json!({})),
    ] {
        assert!(!route(member, value.clone()), "{member} = {value}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]

    #[test]
    fn the_schema_accepts_random_text_that_the_reader_accepts(
        texts in prop::collection::vec(
            "[0-9a-zA-Zµ .:/%{}*_~+@?#\\[\\]-]{0,12}|[0-9]{1,3} ?(ms|s|min|h|d|weeks|KiB|B)( [0-9]+s)?",
            50,
        ),
    ) {
        let values: Vec<Value> = texts.into_iter().map(Value::from).collect();
        compare_all(&values);
    }
}

#[test]
fn every_section_is_a_key_of_a_file() {
    for section in SECTIONS {
        assert!(FileDocument::KEYS.contains(section), "{section}");
    }
}
