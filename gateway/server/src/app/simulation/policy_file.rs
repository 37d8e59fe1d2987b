//! The operator's policy file: the model's routes as TOML, with what `oncegate overlap` has written into them.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use oncegate_config::time::format_duration;
use oncegate_operations::{
    Credential, Fingerprint, Guard, Issuer, KeySource, OldRule, Pattern, Policy, Route, Rule, Scope,
};
use oncegate_policy::routes::{OldKeys, ScopeSource};
use serde_json::{Value, json};

use super::fixture::ISSUERS;
use crate::base::clock::since_1970;

pub(super) const WEBHOOK_SECRET: &str = "the secret of the sender";
pub(super) const KEY_SOURCES: [KeySource; 8] = [
    KeySource::KeyHeader,
    KeySource::KeyHeaderForShop,
    KeySource::OrderHeader,
    KeySource::OrderId,
    KeySource::OrderInPath,
    KeySource::Content,
    KeySource::ContentAndShop,
    KeySource::SignedDelivery,
];
const TENANT_CLAIMS: [&str; 2] = ["org", "team"];
const CREDENTIALS: [Credential; 4] =
    [Credential::Account, Credential::ApiKey, Credential::Authorization, Credential::Cart];

#[derive(Clone, Default)]
pub(super) struct PolicyFile {
    /// A later file has a higher number.
    pub(super) number: usize,
    pub(super) routes: Vec<FileRoute>,
    /// The plugins and authenticators that `oncegate overlap` has left in the file, by section and name.
    definitions: BTreeMap<(&'static str, String), Value>,
}

#[derive(Clone, PartialEq)]
pub(super) struct FileRoute {
    /// It stays the same when the route is edited.
    pub(super) id: u64,
    pub(super) route: Route,
    /// The tables that `oncegate overlap` has written.
    pub(super) overlaps: Vec<Value>,
}

impl PolicyFile {
    pub(super) fn policy(&self) -> Policy {
        Policy { routes: self.routes.iter().map(|entry| entry.route.clone()).collect() }
    }

    /// The operator removes each definition that nothing names.
    pub(super) fn text(&self) -> String {
        let mut definitions = self.definitions.clone();
        let named_by_overlaps: String =
            self.routes.iter().map(|entry| json!(entry.overlaps).to_string()).collect();
        definitions.retain(|(_, name), _| named_by_overlaps.contains(&format!("\"{name}\"")));
        for guard in self.routes.iter().filter_map(|entry| entry.route.guard.as_ref()) {
            for source in &guard.rule.keys {
                definitions.insert(("plugin", plugin_name(*source).to_owned()), plugin(*source));
            }
            if let Some((name, fields)) = authenticator(guard.rule.scope) {
                definitions.insert(("auth", name), fields);
            }
        }
        let mut text = format!("secrets.sender = {WEBHOOK_SECRET:?}\n");
        let _ = writeln!(text, "[upstream.api]\nendpoints = [\"http://api\"]");
        for ((section, name), fields) in &definitions {
            let _ = write!(text, "[{section}.{name}]\n{}", lines(fields));
        }
        for entry in &self.routes {
            let _ = write!(text, "[[route]]\n{}", lines(&entry.fields()));
        }
        text
    }

    /// Takes over the overlaps and definitions of the text that `oncegate overlap` has written.
    pub(super) fn read_back(&mut self, text: &str) {
        let written =
            json!(oncegate_config::files::parse(Path::new("policy.toml"), text).expect("TOML"));
        for (position, entry) in self.routes.iter_mut().enumerate() {
            entry.overlaps = match written["route"][position]["overlap"].clone() {
                Value::Array(tables) => tables,
                table @ Value::Object(_) => vec![table],
                Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Vec::new(),
            };
        }
        self.definitions.clear();
        for section in ["plugin", "auth"] {
            for (name, fields) in written[section].as_object().into_iter().flatten() {
                self.definitions.insert((section, name.clone()), fields.clone());
            }
        }
    }

    /// Makes the overlaps look like those that people and earlier releases write. These omit what they have in common with
    /// their route, so they grow with it.
    pub(super) fn leave_out_inherited_fields(&mut self) {
        for entry in &mut self.routes {
            let mut route = entry.fields();
            if route["scope_fallback"].is_null() {
                route["scope_fallback"] = json!([]);
            }
            for table in entry.overlaps.iter_mut().filter_map(Value::as_object_mut) {
                let has_other_scope = table.contains_key("scope");
                table.retain(|name, value| match name.as_str() {
                    "scope_fallback" if has_other_scope && *value != json!([]) => true,
                    "match" | "retention" | "scope_fallback" => route[name] != *value,
                    _ => true,
                });
            }
        }
    }

    /// The routes that differ from those of `before`, one on each line.
    pub(super) fn describe_changes(&self, before: &Self) -> String {
        let removed =
            before.routes.iter().filter(|old| self.routes.iter().all(|entry| entry.id != old.id));
        let removed =
            removed.map(|old| format!("\n    removed: {}", inline(&old.fields()["match"])));
        let changed =
            self.routes.iter().filter(|entry| !before.routes.contains(entry)).map(|entry| {
                let old = before
                    .routes
                    .iter()
                    .find(|old| old.id == entry.id)
                    .map(FileRoute::fields)
                    .unwrap_or_default();
                let mut fields = entry.fields();
                let operation = fields["operation"].clone();
                for name in old.as_object().into_iter().flatten().map(|(name, _)| name) {
                    fields[name] = fields.get(name).cloned().unwrap_or_else(|| "(removed)".into());
                }
                let is_shown = |name: &str, value: &Value| {
                    !["upstream", "missing_scope"].contains(&name) && old[name] != *value
                };
                fields
                    .as_object_mut()
                    .expect("a table")
                    .retain(|name, value| is_shown(name, value));
                format!(
                    "\n    route {}: {}",
                    old.get("operation").unwrap_or(&operation),
                    inline(&fields)
                )
            });
        removed.chain(changed).collect()
    }
}

impl FileRoute {
    fn fields(&self) -> Value {
        let mut fields = json!({ "match": matcher(self.route.pattern), "upstream": "api" });
        let Some(Guard { rule, retention, is_shadow, has_receipts, forwards, forgets }) =
            &self.route.guard
        else {
            fields["operation"] = format!("open-{}", self.id % 1000).into();
            return fields;
        };
        let missing = if *forwards { "forward" } else { "reject" };
        let fallback: Vec<_> = rule.fallback.iter().map(|entry| credential_name(*entry)).collect();
        let optional = [
            ("operation", Some(json!(rule.operation))),
            ("key", Some(rule.keys.iter().map(|source| plugin_name(*source)).collect())),
            ("scope", Some(scope(rule.scope))),
            ("scope_fallback", (!fallback.is_empty()).then(|| json!(fallback))),
            ("fingerprint", fingerprint(rule.fingerprint)),
            ("retention", Some(json!(format_duration(Duration::from_secs(*retention))))),
            ("missing_key", Some(json!(missing))),
            ("missing_scope", (rule.scope != Scope::Shared).then(|| json!(missing))),
            ("mode", is_shadow.then(|| json!("shadow"))),
            ("receipts", has_receipts.then(|| json!(true))),
            ("overlap", (!self.overlaps.is_empty()).then(|| json!(self.overlaps))),
            ("overlap", forgets.then(|| json!("none"))),
        ];
        for (name, value) in optional {
            if let Some(value) = value {
                fields[name] = value;
            }
        }
        fields
    }
}

/// A policy that keeps every plugin of the simulation compiled.
pub(super) fn with_every_plugin() -> String {
    let plugins = KEY_SOURCES
        .map(|source| format!("[plugin.{}]\n{}", plugin_name(source), lines(&plugin(source))));
    let route = "[[route]]\noperation = \"all\"\nmatch.path = \"/\"\nupstream = \"api\"\n";
    format!("{}{}{route}", PolicyFile::default().text(), plugins.concat())
}

/// An overlap as the gateway has read it, in the terms of the model.
pub(super) fn old_rule(old: &OldKeys) -> OldRule {
    let key_source = |name: &String| {
        let name = name.split("-before").next();
        KEY_SOURCES
            .into_iter()
            .find(|source| Some(plugin_name(*source)) == name)
            .expect("a plugin of the simulation")
    };
    let credential = |source: &ScopeSource| {
        let mut all = CREDENTIALS.into_iter();
        all.find(|credential| Some(credential_name(*credential)) == source.header())
            .unwrap_or(Credential::Cart)
    };
    let users = ISSUERS
        .into_iter()
        .flat_map(|issuer| [0, 1, 2].map(|claims| Scope::Users { issuer, claims }));
    let scope = match &old.scope {
        ScopeSource::Shared => Scope::Shared,
        ScopeSource::Header(_) | ScopeSource::Cookie { .. } => {
            Scope::Header(credential(&old.scope))
        }
        ScopeSource::Principal { auth, .. } => {
            let is_named =
                |scope: &Scope| authenticator(*scope).is_some_and(|(name, _)| name == *auth);
            users
                .chain([Scope::Partners, Scope::Members])
                .find(is_named)
                .expect("an authenticator of the simulation")
        }
    };
    let fingerprint =
        match (old.fingerprint.body.ignored().is_empty(), old.fingerprint.headers.is_empty()) {
            (false, _) => Fingerprint::WithoutSentAt,
            (true, false) => Fingerprint::WithShop,
            (true, true) => Fingerprint::Raw,
        };
    let keys = old.plugins.iter().map(key_source).collect();
    let fallback = old.fallback().iter().map(credential).collect();
    let rule = Rule { operation: old.operation.to_string(), keys, scope, fallback, fingerprint };
    let retention = old.retention.map(|retention| retention.as_secs());
    let names_fallback = old.scope_fallback.is_some();
    OldRule { rule, until: since_1970(old.until).as_secs(), retention, names_fallback }
}

pub(super) fn issuer_name(issuer: Issuer) -> &'static str {
    match issuer {
        Issuer::North => "north",
        Issuer::South => "south",
    }
}

fn credential_name(credential: Credential) -> &'static str {
    match credential {
        Credential::Account => "x-account",
        Credential::ApiKey => "x-api-key",
        Credential::Authorization => "authorization",
        Credential::Cart => "cookie:cart",
    }
}

fn plugin_name(source: KeySource) -> &'static str {
    match source {
        KeySource::KeyHeader => "key-header",
        KeySource::KeyHeaderForShop => "key-header-for-shop",
        KeySource::OrderHeader => "order-header",
        KeySource::OrderId => "order-id",
        KeySource::OrderInPath => "order-in-path",
        KeySource::Content => "content",
        KeySource::ContentAndShop => "content-and-shop",
        KeySource::SignedDelivery => "signed-delivery",
    }
}

fn plugin(source: KeySource) -> Value {
    let built_in = |name: &str, config: Value| json!({ "component": format!("builtin:{name}"), "config": config });
    match source {
        KeySource::KeyHeader => json!({ "component": "builtin:header-key" }),
        KeySource::KeyHeaderForShop => {
            built_in("header-key", json!({ "optional_scope": ["header:X-Shop"] }))
        }
        KeySource::OrderHeader => built_in("header-key", json!({ "header": "X-Order-Key" })),
        KeySource::OrderId => built_in("json-fields", json!({ "fields": ["/id"] })),
        KeySource::OrderInPath => {
            built_in("composite", json!({ "key": ["path-param:id", "json:/id"] }))
        }
        KeySource::Content => {
            built_in("fingerprint", json!({ "parts": ["method", "path", "body"] }))
        }
        KeySource::ContentAndShop => {
            built_in("fingerprint", json!({ "parts": ["method", "path", "body", "header:X-Shop"] }))
        }
        KeySource::SignedDelivery => {
            let mut fields = built_in("webhook-id", json!({ "style": "github" }));
            fields["verify"] = json!({ "secrets": ["sender"] });
            fields
        }
    }
}

/// The name and the fields of a scope's authenticator.
fn authenticator(scope: Scope) -> Option<(String, Value)> {
    match scope {
        Scope::Shared | Scope::Header(_) => None,
        Scope::Partners => Some((
            "partners".to_owned(),
            json!({ "api_key": { "header": "X-Api-Key", "file": "partners.txt" } }),
        )),
        Scope::Members => {
            let forward = json!({ "upstream": "api", "path": "/me", "headers": ["X-Api-Key"], "principal": "X-Member" });
            Some(("members".to_owned(), json!({ "forward": forward })))
        }
        Scope::Users { issuer, claims } => {
            let issuer = issuer_name(issuer);
            let mut jwt = json!({ "keys": format!("{issuer}.json"), "issuer": issuer, "audience": "shop", "algorithms": ["EdDSA"] });
            let tenant = &TENANT_CLAIMS[..claims];
            jwt["tenant"] = json!(tenant);
            Some(([&[issuer][..], tenant].concat().join("-"), json!({ "jwt": jwt })))
        }
    }
}

fn scope(scope: Scope) -> Value {
    match (scope, authenticator(scope)) {
        (_, Some((name, _))) => json!({ "auth": name }),
        (Scope::Header(Credential::Cart), None) => json!({ "cookie": "cart" }),
        (Scope::Header(header), None) => json!({ "header": credential_name(header) }),
        (_, None) => json!("shared"),
    }
}

fn fingerprint(fingerprint: Fingerprint) -> Option<Value> {
    match fingerprint {
        Fingerprint::Raw => None,
        Fingerprint::WithoutSentAt => Some(json!({ "mode": "json", "ignore": ["/sent_at"] })),
        Fingerprint::WithShop => Some(json!({ "mode": "raw", "headers": ["X-Shop"] })),
    }
}

fn matcher(pattern: Pattern) -> Value {
    let mut fields = json!({ "path": pattern.path });
    if let Some(host) = pattern.host {
        fields["host"] = host.into();
    }
    if !pattern.methods.is_empty() {
        fields["methods"] = json!(pattern.methods);
    }
    if pattern.has_variants {
        fields["variants"] = true.into();
    }
    fields
}

fn lines(table: &Value) -> String {
    table
        .as_object()
        .into_iter()
        .flatten()
        .map(|(name, value)| format!("{name} = {}\n", inline(value)))
        .collect()
}

/// A value in TOML.
fn inline(value: &Value) -> String {
    match value {
        Value::Array(items) => {
            format!("[{}]", items.iter().map(inline).collect::<Vec<_>>().join(", "))
        }
        Value::Object(_) => format!("{{ {} }}", lines(value).trim_end().replace('\n', ", ")),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value.to_string(),
    }
}
