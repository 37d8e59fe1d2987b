//! The epoch of a rule: everything that decides a request's identity and fingerprint, as text and as a digest.
//!
//! A *rule* is the key settings of a route. Its epoch has one *part* for each setting. Gateways of other
//! releases compare the digests and parse the texts, so both must stay stable.

use std::collections::BTreeMap;
use std::fmt;

use oncegate_core::hex;
use oncegate_policy::matching::RequestFilter;
use oncegate_policy::routes::ScopeSource;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::rule::{
    Callers, Component, Digests, FINGERPRINT_VERSION, Fingerprint, Form, Key, Part, PathParameters,
    Plugin, Rule, Scope, Secrets, digest,
};

/// Releases up to 0.3.0 have no part `OnlyForms`, and those up to 0.5.0 no part `Fallback`. The epoch's
/// digest leaves both out, so that it still matches the digest of those releases.
const NOT_IN_THE_DIGEST: [Part; 2] = [Part::OnlyForms, Part::Fallback];
/// Separates the callers from the tenant in the text of a scope. Release 0.5.0 knows no tenants, but
/// still sees from the longer text that the scope differs.
const BEFORE_TENANT: &str = " with tenant ";
/// In the part `Secrets`, the prefix of the entry for `secrets.fingerprint`. The other entries are for
/// the secrets of plugins.
const OWN_SECRET: &str = "fingerprint ";

/// The epoch of one rule, part by part.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Epoch(BTreeMap<String, EpochPart>);

/// One setting, as text and as digests. `sha256` is the `value` of [`Digests`], which also explains
/// `same_as` and `of_keys`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct EpochPart {
    #[serde(rename = "says")]
    text: String,
    sha256: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    same_as: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    of_keys: Option<String>,
}

impl Epoch {
    /// The epoch of `rule`. It is as detailed as the rule: see [`Form`].
    pub fn of(rule: &Rule) -> Self {
        let parts = Part::ALL.into_iter().filter_map(|part| {
            let text = rule.text_of(part)?;
            let digests = match part {
                Part::Key => rule.key.digests.clone(),
                Part::PathParameters => rule.path_parameters.digests.clone(),
                Part::Secrets => rule.secrets.as_ref()?.digests.clone(),
                // The stored form has no version, so its digest leaves out the version in `text`.
                Part::Fingerprint if rule.fingerprint.version.is_none() => {
                    Digests::of(&rule.fingerprint.comparison)
                }
                Part::Namespace
                | Part::Operation
                | Part::OnlyForms
                | Part::Scope
                | Part::Fallback
                | Part::Fingerprint => Digests::of(&text),
            };
            let Digests { value, of_keys, same_as } = digests;
            Some((part.name().to_owned(), EpochPart { text, sha256: value, same_as, of_keys }))
        });
        Self(parts.collect())
    }

    /// The rule, as far as an epoch describes it. `form` says where the epoch is from.
    pub fn rule(&self, form: Form) -> Rule {
        let list = |part: Part| {
            let entries = self.text(part).split(", ").filter(|entry| !entry.is_empty());
            entries.map(str::to_owned).collect::<Vec<_>>()
        };
        let only_forms = self.text(Part::OnlyForms).parse().ok();
        let (own_secret, of_plugins): (Vec<_>, _) =
            list(Part::Secrets).into_iter().partition(|mark| mark.starts_with(OWN_SECRET));
        Rule {
            operation: self.text(Part::Operation).to_owned(),
            key: Key {
                plugins: self.text(Part::Key).split("), ").filter_map(parse_plugin).collect(),
                digests: self.digests(Part::Key),
                extended: Vec::new(),
                unvouched: Vec::new(),
                depends_on_only_forms: only_forms.is_some(),
                may_request_retention: false,
            },
            only_forms,
            path_parameters: PathParameters {
                names: list(Part::PathParameters),
                digests: self.digests(Part::PathParameters),
                is_unused: false,
            },
            scope: parse_scope(self.text(Part::Scope)),
            fallback: Some(list(Part::Fallback)).filter(|entries| !entries.is_empty()),
            fingerprint: parse_fingerprint(self.text(Part::Fingerprint), form),
            namespace: Some(self.text(Part::Namespace).to_owned()),
            secrets: Some(Secrets {
                own: own_secret.concat(),
                of_plugins,
                digests: self.digests(Part::Secrets),
            }),
            requests: RequestFilter::default(),
            retention: None,
            only_consecutive: None,
            toml: None,
        }
    }

    /// Empties the part `Secrets`, so that gateways which differ only in their secrets get the same epoch.
    #[must_use]
    pub fn without_secrets(mut self) -> Self {
        let sha256 = digest("");
        let none = EpochPart { text: String::new(), sha256, same_as: Vec::new(), of_keys: None };
        self.0.insert(Part::Secrets.name().to_owned(), none);
        self
    }

    /// Gateways with the same digest find each other's records.
    pub fn digest(&self) -> String {
        let mut hasher = Sha256::new();
        for (name, part) in &self.0 {
            if NOT_IN_THE_DIGEST.iter().all(|omitted| omitted.name() != name) {
                hasher.update(name.as_bytes());
                hasher.update([0]);
                hasher.update(part.sha256.as_bytes());
                hasher.update([0]);
            }
        }
        hex(&hasher.finalize())
    }

    /// The first twelve digits of the digest.
    pub fn short(&self) -> String {
        self.digest().chars().take(12).collect()
    }

    fn text(&self, part: Part) -> &str {
        self.0.get(part.name()).map_or("", |part| &part.text)
    }

    fn digests(&self, part: Part) -> Digests {
        let part = self.0.get(part.name()).cloned();
        part.map_or_else(Digests::default, |EpochPart { sha256, same_as, of_keys, .. }| Digests {
            value: sha256,
            of_keys,
            same_as,
        })
    }
}

impl Part {
    /// Its name in an epoch, and in messages.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Namespace => "namespace",
            Self::Operation => "operation",
            Self::Key => "key",
            Self::OnlyForms => "only_forms",
            Self::PathParameters => "path parameters",
            Self::Scope => "scope",
            Self::Fallback => "scope_fallback",
            Self::Fingerprint => "fingerprint",
            Self::Secrets => "secrets",
        }
    }
}

impl Rule {
    /// `None` if the rule's epoch lacks this part.
    pub(crate) fn text_of(&self, part: Part) -> Option<String> {
        let plugin_text = |Plugin { name, component, config }: &Plugin| {
            format!("{name} ({})", Form::Status.text_of(component, config))
        };
        Some(match part {
            Part::Namespace => self.namespace.clone()?,
            Part::Operation => self.operation.clone(),
            Part::Key => self.key.plugins.iter().map(plugin_text).collect::<Vec<_>>().join(", "),
            Part::OnlyForms => {
                self.only_forms.filter(|_| self.key.depends_on_only_forms)?.to_string()
            }
            Part::PathParameters => self.path_parameters.names.join(", "),
            Part::Scope => self.scope.to_string(),
            Part::Fallback => {
                Some(self.fallback.as_ref()?.join(", ")).filter(|text| !text.is_empty())?
            }
            Part::Fingerprint => format!("{}, v{FINGERPRINT_VERSION}", self.fingerprint.comparison),
            Part::Secrets => self.secrets.as_ref()?.text(),
        })
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.callers)?;
        if !self.tenant.is_empty() {
            write!(f, "{BEFORE_TENANT}{}", serde_json::Value::from(self.tenant.clone()))?;
        }
        Ok(())
    }
}

impl fmt::Display for Callers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Shared => f.write_str("shared"),
            Self::Header(name) => write!(f, "header {name}"),
            Self::Cookie { header: None, cookie } => write!(f, "cookie {cookie}"),
            Self::Cookie { header: Some(header), cookie } => {
                write!(f, "header {header} and cookie {cookie}")
            }
            Self::Principal(of) => write!(f, "principal ({of})"),
            Self::Unknown(text) => f.write_str(text),
        }
    }
}

/// Describes a scope for people, as an epoch does.
pub fn describe_scope(scope: &ScopeSource) -> String {
    Callers::of(scope).to_string()
}

fn parse_scope(text: &str) -> Scope {
    // An issuer or a pointer may contain the separator too.
    let split_at = |(position, _)| {
        let (callers, tenant) = text.split_at_checked(position)?;
        let tenant = serde_json::from_str(tenant.strip_prefix(BEFORE_TENANT)?).ok()?;
        Some(Scope { callers: parse_callers(callers), tenant })
    };
    let with_tenant = text.match_indices(BEFORE_TENANT).find_map(split_at);
    with_tenant.unwrap_or_else(|| Scope { callers: parse_callers(text), tenant: Vec::new() })
}

pub(crate) fn parse_callers(text: &str) -> Callers {
    if let Some(of) = text.strip_prefix("principal (").and_then(|rest| rest.strip_suffix(')')) {
        return Callers::Principal(of.to_owned());
    }
    match text.split(' ').collect::<Vec<_>>()[..] {
        ["shared"] => Callers::Shared,
        ["header", name] => Callers::Header(name.to_owned()),
        ["cookie", cookie] => Callers::Cookie { header: None, cookie: cookie.to_owned() },
        ["header", header, "and", "cookie", cookie] => {
            Callers::Cookie { header: Some(header.to_owned()), cookie: cookie.to_owned() }
        }
        _ => Callers::Unknown(text.to_owned()),
    }
}

/// Reads `NAME (COMPONENT, config MARK)`. The closing bracket is optional, because splitting the list
/// of plugins removes it from all but the last.
fn parse_plugin(text: &str) -> Option<Plugin> {
    let (name, version) = text.trim_end_matches(')').split_once(" (")?;
    let (component, config) = version.split_once(", config ")?;
    let component = match component.strip_prefix("builtin:") {
        Some(builtin) => Component::Builtin(builtin.split(' ').next()?.to_owned()),
        None => Component::File(component.strip_prefix("sha256 ")?.to_owned()),
    };
    Some(Plugin { name: name.to_owned(), component, config: config.to_owned() })
}

fn parse_fingerprint(text: &str, form: Form) -> Fingerprint {
    let (comparison, version) = text.rsplit_once(", v").unwrap_or((text, ""));
    let version = version.parse().ok().filter(|_| form == Form::Status);
    Fingerprint { comparison: comparison.to_owned(), version }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_of_a_scope_never_changes_and_is_read_back() {
        let cookie = |header: Option<&str>| Callers::Cookie {
            header: header.map(str::to_owned),
            cookie: "sid".to_owned(),
        };
        let principal = |of: &str| Callers::Principal(of.to_owned());
        for (callers, tenant, text) in [
            (Callers::Shared, &[][..], "shared"),
            (Callers::Header("x-a".to_owned()), &[], "header x-a"),
            (cookie(None), &[], "cookie sid"),
            (cookie(Some("x-a")), &[], "header x-a and cookie sid"),
            (principal("a with tenant b"), &[], "principal (a with tenant b)"),
            (
                principal("p"),
                &["/a", "/b with tenant []"],
                r#"principal (p) with tenant ["/a","/b with tenant []"]"#,
            ),
            (Callers::Unknown("client certificate".to_owned()), &[], "client certificate"),
        ] {
            let tenant = tenant.iter().map(|&pointer: &&str| pointer.to_owned()).collect();
            let scope = Scope { callers, tenant };
            assert_eq!(scope.to_string(), text);
            assert_eq!(parse_scope(text), scope);
        }
    }
}
