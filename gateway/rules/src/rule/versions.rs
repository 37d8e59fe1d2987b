//! Computes the digests by which the key plugins of two *rules* (sets of key settings) are compared.
//!
//! A *version* of a plugin is one component with one `config`. Some changes of a plugin lose no records, such as a
//! new build with `same_keys_as`, or a setting that affects no key. So a list of plugins gets the digest of its
//! current versions, and also those of the earlier versions whose records it finds.

use oncegate_policy::definitions::{PluginProperties, PluginSpec};
use oncegate_policy::matching::PathPattern;
use oncegate_policy::routes::Guard;

use super::digests::{Digests, digest};
use super::form::Form;
use super::key::{Component, Key, PathParameters, Plugin, Unvouched, config_mark};
use super::same_keys;
use crate::policy::Policy;

/// For how many plugins of a rule `same_keys_as` is considered. Each one doubles the number of combinations.
const FORMERS_MAX: usize = 6;

/// The plugins of one rule.
pub(super) struct RulePlugins(Vec<Versions>);

/// The versions of one plugin.
struct Versions {
    plugin: Plugin,
    may_read_path_parameters: bool,
    may_request_retention: bool,
    /// The version in this policy.
    now: Version,
    /// The earlier version that `same_keys_as` names, if the line is about the version in this policy.
    former: Option<Version>,
    /// Set if it is not.
    unvouched: Option<Unvouched>,
    /// The versions that it may have had before it got its `optional_scope`.
    without_optional_scope: Vec<Version>,
}

/// One component with one configuration.
struct Version {
    component: Component,
    config: String,
    /// Whether it reads only headers, and no path parameter.
    reads_headers_alone: bool,
    /// The same without the settings that affect no key, if it has any.
    of_keys: Option<Box<Version>>,
}

/// All plugins of a rule, each in one version.
#[derive(Clone)]
pub(super) struct Combination<'a>(Vec<&'a Version>);

impl RulePlugins {
    pub(super) fn new(policy: Policy<'_>, names: &[String]) -> Self {
        let specs = names.iter().filter_map(|name| policy.set.plugins.get(name));
        Self(specs.map(|spec| Versions::new(policy, spec)).collect())
    }

    /// Describes the setting `key`, with the digests of the plugin lists that are equivalent to it, or that it
    /// extends.
    pub(super) fn key(&self, guard: &Guard, form: Form) -> Key {
        let now = self.now();
        let mut digests = Digests::of(&now.text(form));
        let of_keys = now.of_keys().text(form);
        if of_keys != now.text(form) {
            digests.of_keys = Some(digest(&of_keys));
            // Releases up to 0.5.0 read only `same_as`.
            digests.add_equivalent(&of_keys);
        }
        for former in self.formers() {
            digests.add_equivalent(&former.text(form));
            digests.add_equivalent(&former.of_keys().text(form));
        }
        let mut extended = now.without_last_header_keys();
        // On a route with receipts, a first `optional_scope` needs an overlap. A receipt in the upstream outlives
        // its record, and only an overlap makes the gateway send the earlier receipt.
        // A route with `scope_fallback` needs one too. A credential's record may be marked as a user's, and a request
        // for an account would take that for the mark of another account.
        if !guard.receipts && guard.fallback_sources().is_empty() {
            extended.extend(self.without_optional_scope());
        }
        let extended = extended.iter().flat_map(|earlier| [earlier.clone(), earlier.of_keys()]);
        Key {
            plugins: self.0.iter().map(|versions| versions.plugin.clone()).collect(),
            digests,
            extended: extended.map(|earlier| digest(&earlier.text(form))).collect(),
            unvouched: self.0.iter().filter_map(|versions| versions.unvouched.clone()).collect(),
            depends_on_only_forms: now.may_derive_before_last(),
            may_request_retention: self.0.iter().any(|versions| versions.may_request_retention),
        }
    }

    pub(super) fn path_parameters(&self, path: &PathPattern) -> PathParameters {
        let visible_to = |plugins: &Combination<'_>| match plugins.reads_headers_alone() {
            true => Vec::new(),
            false => path.param_names().into_iter().map(str::to_owned).collect(),
        };
        let names: Vec<String> = visible_to(&self.now());
        let mut digests = Digests::of(&names.join(", "));
        for former in self.formers() {
            digests.add_equivalent(&visible_to(&former).join(", "));
        }
        let is_unused = !self.0.iter().any(|versions| versions.may_read_path_parameters);
        PathParameters { names, digests, is_unused }
    }

    /// All plugins in their current versions.
    pub(super) fn now(&self) -> Combination<'_> {
        Combination(self.0.iter().map(|versions| &versions.now).collect())
    }

    /// All combinations in which at least one plugin has its earlier version.
    pub(super) fn formers(&self) -> Vec<Combination<'_>> {
        let mut combinations = vec![self.now()];
        let changed = (self.0.iter().enumerate())
            .filter_map(|(position, versions)| Some((position, versions.former.as_ref()?)));
        for (position, former) in changed.take(FORMERS_MAX) {
            let more: Vec<_> =
                combinations.iter().map(|others| others.with(position, former)).collect();
            combinations.extend(more);
        }
        // The first combination has only current versions.
        combinations.split_off(1)
    }

    /// The plugin lists that become the current one if one of their plugins gets an `optional_scope`.
    fn without_optional_scope(&self) -> Vec<Combination<'_>> {
        let mut combinations = Vec::new();
        for (position, versions) in self.0.iter().enumerate() {
            for earlier in &versions.without_optional_scope {
                combinations.push(self.now().with(position, earlier));
            }
        }
        combinations
    }
}

impl Versions {
    fn new(policy: Policy<'_>, spec: &PluginSpec) -> Self {
        let plugin = Plugin::of(policy, spec);
        let properties = policy.set.properties_of(&spec.name);
        let with_config = |config: &String| Version::new(plugin.component.clone(), config);
        let earlier_configs =
            properties.optional_scope.iter().flat_map(|scope| &scope.earlier_configs);
        let (former, unvouched) = match &spec.same_keys_as {
            None => (None, None),
            Some(line) if same_keys::vouches_for(line, &plugin) => {
                let config = line.config_json.as_ref().unwrap_or(&spec.config_json);
                (Some(Version::new(same_keys::component_of(line), config)), None)
            }
            Some(line) => (None, Some(same_keys::unvouched(line, &plugin))),
        };
        Self {
            may_read_path_parameters: properties.may_read_path_parameters,
            may_request_retention: properties.may_request_retention,
            now: with_config(&spec.config_json),
            former,
            unvouched,
            without_optional_scope: earlier_configs.map(with_config).collect(),
            plugin,
        }
    }
}

impl Version {
    fn new(component: Component, config_json: &str) -> Self {
        let properties = match &component {
            Component::Builtin(name) => PluginProperties::of_builtin(name, config_json),
            Component::File(_) => PluginProperties::UNKNOWN,
        };
        let with_config = |config: String| Box::new(Self::new(component.clone(), &config));
        Self {
            of_keys: properties.key_config.map(with_config),
            reads_headers_alone: properties.reads_headers_alone,
            config: config_mark(config_json),
            component,
        }
    }
}

impl<'a> Combination<'a> {
    /// Whether one of them is a file, which may use the secrets of plugins.
    pub(super) fn has_file(&self) -> bool {
        self.0.iter().any(|version| matches!(version.component, Component::File(_)))
    }

    fn with(&self, position: usize, version: &'a Version) -> Self {
        let mut versions = self.0.clone();
        versions[position] = version;
        Self(versions)
    }

    /// The lists that become this one if `builtin:header-key` is added at their end, once or several times. The
    /// first plugin that finds a key wins, so that changes no request's key.
    fn without_last_header_keys(&self) -> Vec<Self> {
        let ends = (1..self.0.len()).rev().take_while(|end| self.0[*end].reads_headers_alone);
        ends.map(|end| Self(self.0[..end].to_vec())).collect()
    }

    /// The same plugins without the settings that affect no key.
    fn of_keys(&self) -> Self {
        Self(self.0.iter().map(|version| version.of_keys.as_deref().unwrap_or(version)).collect())
    }

    /// The input of the digest.
    fn text(&self, form: Form) -> String {
        let lines = self.0.iter().map(|version| form.text_of(&version.component, &version.config));
        lines.collect::<Vec<_>>().join("\n")
    }

    /// Whether a plugin that is followed by another one may derive a key.
    fn may_derive_before_last(&self) -> bool {
        self.0.iter().rev().skip(1).any(|version| !version.reads_headers_alone)
    }

    fn reads_headers_alone(&self) -> bool {
        self.0.iter().all(|version| version.reads_headers_alone)
    }
}
