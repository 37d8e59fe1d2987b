//! Defines a *rule*, and says when two rules find the same records.
//!
//! A rule is one set of key settings, mainly `operation`, `key`, `scope` and `fingerprint`. A guarded route has its
//! own rule, and an old rule for each of its *overlaps*, which keep earlier settings in use after a change. Rules
//! are compared setting by setting, and each setting is a `Part`. See `docs/reference/overlaps.md`.
//!
//! Three methods say how dangerous an old rule is. Each implies the one before it:
//!
//! | the old rule had | `may_be_merged_by` | `may_be_misled_by` | `keeps_short_retention_of` |
//! |---|---|---|---|
//! | another operation or fingerprint | no | no | no |
//! | the client's key in another header, or another header as its scope | yes | no | no |
//! | the client's key, and `scope = "shared"` | yes | yes | no |
//! | a key that it derived from the content, and the new rule has another | yes | yes | yes |

mod changes;
mod digests;
mod form;
mod key;
mod same_keys;
mod scope;
mod secrets;
mod toml;
mod versions;

use oncegate_policy::matching::RequestFilter;
use oncegate_policy::routes::{
    FingerprintRule, Guard, KeyRule, OldKeys, Retention, Route, RuleOutline,
};

pub(crate) use self::digests::{Digests, digest};
pub(crate) use self::form::BUILTIN_VERSION;
pub use self::form::Form;
pub use self::key::{Component, Key, PathParameters, Plugin, config_mark};
pub use self::same_keys::version_name;
pub use self::scope::{Callers, Scope};
pub(crate) use self::secrets::Secrets;
pub use self::toml::Toml;
use self::versions::RulePlugins;
use crate::policy::Policy;

/// The version of the format of fingerprints.
pub const FINGERPRINT_VERSION: u8 = 1;

/// The settings that decide which record a request finds.
///
/// An optional field is `None` if the source does not know it. For example, release 0.5.0 stores no retention, and
/// `/status` has only the *epoch*, which lists the parts of the rule.
#[derive(Clone, Debug)]
pub struct Rule {
    /// `operation`.
    pub operation: String,
    /// The plugins in `key`.
    pub key: Key,
    /// `only_forms`.
    pub only_forms: Option<bool>,
    /// The parameters of the route's path.
    pub path_parameters: PathParameters,
    /// `scope`, with the `tenant` of its authenticator.
    pub scope: Scope,
    /// The entries of `scope_fallback`, as its epoch has them. [`Rule::fallback`] returns those that count.
    pub fallback: Option<Vec<String>>,
    /// `fingerprint`.
    pub fingerprint: Fingerprint,
    /// `store.namespace`.
    pub(crate) namespace: Option<String>,
    /// Short digests of the secrets on which its keys and fingerprints depend.
    pub(crate) secrets: Option<Secrets>,

    /// The requests to which it applies. This field and the following ones change no key, but an old rule keeps
    /// them.
    pub requests: RequestFilter,
    /// For how long its records count.
    pub retention: Option<Retention>,
    /// `only_consecutive`.
    pub only_consecutive: Option<bool>,
    /// `scope` and `fingerprint` as TOML, so that they can be written into an overlap.
    pub toml: Option<Toml>,
}

/// A setting in which two rules can differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each is a field of `Rule`")]
pub enum Part {
    Namespace,
    Operation,
    Key,
    OnlyForms,
    PathParameters,
    Scope,
    Fallback,
    Fingerprint,
    Secrets,
}

/// What must be equal in two requests with the same key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fingerprint {
    /// The result of [`describe_comparison`]. It is compared as a whole.
    pub(crate) comparison: String,
    /// Only [`Form::Status`] has it.
    pub(crate) version: Option<u8>,
}

impl Part {
    /// In the order in which messages list them.
    pub(crate) const ALL: [Self; 9] = [
        Self::Namespace,
        Self::Operation,
        Self::Key,
        Self::OnlyForms,
        Self::PathParameters,
        Self::Scope,
        Self::Fallback,
        Self::Fingerprint,
        Self::Secrets,
    ];
}

impl Rule {
    /// The route's own rule, or `None` if it is not guarded.
    pub fn of_route(policy: Policy<'_>, route: &Route, form: Form) -> Option<Self> {
        Some(Self::new(policy, route, route.guard.as_ref()?, route.key_rule()?, form))
    }

    /// The rule of one of the route's overlaps.
    pub fn of_overlap(policy: Policy<'_>, route: &Route, old: &OldKeys, form: Form) -> Self {
        let guard = route.guard.as_ref().expect("only a guarded route has an overlap");
        Self::new(policy, route, guard, old.rule(), form)
    }

    fn new(
        policy: Policy<'_>,
        route: &Route,
        guard: &Guard,
        rule: KeyRule<'_>,
        form: Form,
    ) -> Self {
        let plugins = RulePlugins::new(policy, rule.plugins);
        let mut requests = rule.old.map(|old| old.requests.clone()).unwrap_or_default();
        let path = requests.path.get_or_insert_with(|| route.matcher.path.clone());
        let only_consecutive = rule.old.and_then(|old| old.only_consecutive);
        Self {
            operation: rule.operation.to_string(),
            key: plugins.key(guard, form),
            only_forms: Some(rule.only_forms),
            path_parameters: plugins.path_parameters(path),
            scope: Scope::new(rule.scope, policy.set.tenant_fields(rule.scope)),
            fallback: Some(scope::fallback_of(guard, rule)),
            fingerprint: Fingerprint {
                comparison: describe_comparison(rule.fingerprint),
                version: (form == Form::Status).then_some(FINGERPRINT_VERSION),
            },
            namespace: Some(policy.settings.namespace.clone()),
            secrets: Some(Secrets::new(policy, &plugins, form)),
            requests,
            retention: Some(guard.retention_of(rule.old)),
            only_consecutive: Some(only_consecutive.unwrap_or(guard.only_consecutive)),
            toml: Some(Toml::of(rule)),
        }
    }

    /// The entries of `scope_fallback` that its scope can have, as far as they are known.
    pub fn fallback(&self) -> Vec<&str> {
        let entries = self.fallback.iter().flatten().map(String::as_str);
        entries.filter(|entry| self.scope.callers.can_fall_back_to(entry)).collect()
    }

    /// Whether it is known to have no `scope_fallback`.
    pub fn lacks_fallback(&self) -> bool {
        self.fallback.is_some() && self.fallback().is_empty()
    }

    /// Whether it finds all records of `earlier`. It may find keys in further requests, or tell further callers apart.
    pub fn finds_records_of(&self, earlier: &Self) -> bool {
        self.losing_parts(earlier).all(|part| part == Part::Key && self.key.extends(&earlier.key))
    }

    /// Whether this rule, usually that of an overlap, is the same as the rule `served`. It may differ in what an
    /// overlap takes from its route: the path parameters, further entries of `tenant`, and a first
    /// `scope_fallback`. Secrets are not compared.
    pub fn repeats(&self, served: &Self) -> bool {
        self.losing_parts(served).all(|part| matches!(part, Part::PathParameters | Part::Secrets))
    }

    /// Whether `part` has changed since `earlier` in a way that can lose records. Further entries in `tenant` lose
    /// none.
    pub fn differs_in(&self, earlier: &Self, part: Part) -> bool {
        let has_only_more_tenants = part == Part::Scope && self.scope.extends(&earlier.scope);
        self.has_changed(earlier, part) && !has_only_more_tenants
    }

    /// Whether a request can have a second record, under the `old` rule. Otherwise both rules give it the same record.
    pub fn gives_second_record(&self, old: &Self) -> bool {
        self.losing_parts(old)
            .any(|part| !matches!(part, Part::Fingerprint | Part::Namespace | Part::Secrets))
    }

    /// Whether it may find a record that the `old` rule has stored with another fingerprint.
    pub(crate) fn needs_fingerprint_of(&self, old: &Self) -> bool {
        self.outline().needs_fingerprint_of(&old.outline())
    }

    fn outline(&self) -> RuleOutline<'_, &Callers, Fingerprint> {
        RuleOutline {
            operation: &self.operation,
            callers: &self.scope.callers,
            has_fallback: !self.fallback().is_empty(),
            fingerprint: &self.fingerprint,
        }
    }

    /// Whether the `old` rule may give one record to requests that this rule tells apart.
    pub fn may_be_merged_by(&self, old: &Self) -> bool {
        self.losing_parts(old).any(|part| matches!(part, Part::Key | Part::Scope | Part::Fallback))
    }

    /// Whether the `old` rule may mistake a new request for a retry, although its client has done nothing wrong.
    /// That can happen if the rule derives its keys from the request, or if all callers share their keys.
    pub fn may_be_misled_by(&self, old: &Self) -> bool {
        self.may_be_merged_by(old) && (old.key.may_derive() || old.scope.callers == Callers::Shared)
    }

    /// Whether the `old` rule should keep its retention even if its route has a longer one. That is so for a
    /// derived key, which would otherwise block equal requests for longer than it ever did. For any other key, a
    /// shorter retention only lets retries run again.
    pub fn keeps_short_retention_of(&self, old: &Self) -> bool {
        self.may_be_merged_by(old) && old.key.may_derive()
    }

    /// Whether no part has changed since `earlier`.
    pub(crate) fn is_unchanged_from(&self, earlier: &Self) -> bool {
        self.changed_parts(earlier).next().is_none()
    }

    /// Like `is_unchanged_from`, but another build of a plugin counts as a change even with `same_keys_as`.
    pub(crate) fn is_exactly(&self, earlier: &Self) -> bool {
        let mut digests = self.key.digests.present();
        self.is_unchanged_from(earlier)
            && digests.any(|digest| earlier.key.digests.present().any(|other| other == digest))
    }

    /// Whether `part` is the only one that has changed since `earlier`.
    pub fn has_only_changed(&self, earlier: &Self, part: Part) -> bool {
        self.changed_parts(earlier).eq([part])
    }

    pub(crate) fn changed_parts<'a>(&'a self, earlier: &'a Self) -> impl Iterator<Item = Part> {
        Part::ALL.into_iter().filter(|part| self.has_changed(earlier, *part))
    }

    /// The parts whose change can lose records of `earlier`.
    fn losing_parts<'a>(&'a self, earlier: &'a Self) -> impl Iterator<Item = Part> {
        Part::ALL.into_iter().filter(|part| self.differs_in(earlier, *part))
    }

    /// Whether `part` differs from that of `earlier`. If one of the two rules does not know it, it counts as
    /// unchanged.
    pub(crate) fn has_changed(&self, earlier: &Self, part: Part) -> bool {
        match part {
            Part::Namespace => {
                let both = self.namespace.as_ref().zip(earlier.namespace.as_ref());
                both.is_some_and(|(new, old)| new != old)
            }
            Part::Operation => self.operation != earlier.operation,
            Part::Key => !self.key.digests.is_equivalent_to(&earlier.key.digests),
            Part::OnlyForms => {
                self.key.depends_on_only_forms
                    && earlier.key.depends_on_only_forms
                    && self.only_forms != earlier.only_forms
            }
            Part::PathParameters => {
                !self.path_parameters.is_equivalent_to(&earlier.path_parameters)
            }
            Part::Scope => self.scope != earlier.scope,
            // Adding a `scope_fallback` where there was none loses no key.
            Part::Fallback => {
                !earlier.fallback().is_empty() && self.fallback() != earlier.fallback()
            }
            Part::Fingerprint => self.fingerprint != earlier.fingerprint,
            Part::Secrets => {
                let both = self.secrets.as_ref().zip(earlier.secrets.as_ref());
                both.is_some_and(|(new, old)| !new.digests.is_equivalent_to(&old.digests))
            }
        }
    }

    /// Whether the namespace or a secret has changed. No overlap covers that.
    pub(crate) fn has_other_settings_than(&self, earlier: &Self) -> bool {
        // The secrets of plugins count only for a rule that has a plugin from a file, so they come and go with such
        // a plugin. If the plugins differ and `secrets.fingerprint` does not, that is only a change of `key`.
        let [new_mark, old_mark] =
            [self, earlier].map(|rule| rule.secrets.as_ref().map(|marks| &marks.own));
        let is_due_to_plugins = self.has_changed(earlier, Part::Key) && new_mark == old_mark;
        self.has_changed(earlier, Part::Namespace)
            || (self.has_changed(earlier, Part::Secrets) && !is_due_to_plugins)
    }
}

/// Describes a fingerprint. The text is part of epochs, so it never changes for a released mode.
pub fn describe_comparison(rule: &FingerprintRule) -> String {
    let pointers: Vec<&str> = rule.body.ignored().iter().map(|pointer| pointer.as_str()).collect();
    let mode = match pointers.is_empty() {
        true => rule.body.name().to_owned(),
        false => format!("{} without {}", rule.body.name(), pointers.join(", ")),
    };
    let headers = match rule.headers.is_empty() {
        true => String::new(),
        false => format!(" with headers {}", rule.headers.join(", ")),
    };
    let accounts = if rule.accounts { " with accounts" } else { "" };
    format!("{mode}{headers}{accounts}")
}
