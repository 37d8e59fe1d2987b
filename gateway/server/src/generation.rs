//! A *generation* is one validated set of policies, with their plugins and authenticators. A hot reload replaces one
//! generation with another, and a request keeps its generation until it ends.
//!
//! The crate `oncegate-rules` decides what such a change means for existing keys. Nothing here uses the store
//! or the metrics.

pub(crate) mod digests;
pub(crate) mod downloads;
pub(crate) mod frozen;
pub(crate) mod kept_components;
pub(crate) mod new_auths;
pub(crate) mod overlap_watch;
pub(crate) mod plugins;
pub(crate) mod record_watch;
pub(crate) mod rollback_watch;

use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use oncegate_config::bounded::COMPONENT_BYTES_MAX;
use oncegate_config::error::{Problem, Problems};
use oncegate_http::upstream::check;
use oncegate_plugin_host::{Host, LoadError, Plugin, PluginSource, Wasi};
use oncegate_policy::definitions::{Component, PluginSpec};
use oncegate_policy::loading::LoadedConfig;
use oncegate_policy::process::{FormerFingerprintSecret, Recording, Secrets};
use oncegate_policy::routes::{Coverage, Guard, PolicySet, Route};
use oncegate_rules::history::KeyHistory;
use oncegate_rules::policy::{KeySettings, Policy, SecretMarks};
use oncegate_rules::rule::{Form, Rule};
use oncegate_rules::stored::policy_history::Usage;
use oncegate_rules::stored::{Epoch, RuleSet};

use self::digests::PolicyDigests;
use self::downloads::Downloads;
use self::frozen::FrozenPlugins;
use self::kept_components::KeptComponents;
use self::new_auths::NewAuths;
use self::overlap_watch::OverlapWatch;
use self::record_watch::RecordWatch;
use crate::auth::Authenticator;
use crate::auth::webhook::Verifier;
use crate::base::blocking_pool::read_file;
use crate::base::clock;
use crate::base::fingerprint::secret_mark;

/// The previous fingerprint secret, or `None` if there was none.
pub(crate) struct FormerSecret(pub(crate) Option<Vec<u8>>);

/// The policies, with their loaded plugins and authenticators.
pub struct Generation {
    /// Starts at 1, and increases with each applied reload.
    pub(crate) number: u64,
    pub(crate) since: SystemTime,
    pub(crate) policy: PolicySet,
    /// Which requests the policy guards.
    pub(crate) coverage: Coverage,
    pub(crate) policy_digests: PolicyDigests,
    /// The namespace, and short digests (*marks*) of the secrets, by which a changed secret is detected.
    pub(crate) key_settings: KeySettings,
    /// Secret for fingerprints and derived keys, if one is configured.
    pub(crate) fingerprint_secret: Option<Vec<u8>>,
    /// Set while records made with the previous secret must still be found.
    pub(crate) former_secret: Option<FormerSecret>,
    auths: BTreeMap<String, Authenticator>,
    pub(crate) new_auths: NewAuths,
    pub(crate) overlap_watch: OverlapWatch,
    pub(crate) record_watch: Arc<RecordWatch>,
    plugins: BTreeMap<String, Arc<Plugin>>,
    /// The SHA-256 of each plugin's component, in hexadecimal.
    digests: HashMap<String, String>,
    /// A digest of the `config` of all plugins. Only warnings depend on it.
    pub(crate) plugin_configs: u64,
    /// Kept so that a reload needs no server for them, and so that the cache does not evict them.
    pub(crate) downloads: Downloads,
    /// The components that were loaded from files.
    pub(crate) components: KeptComponents,
    /// The earlier versions of the plugins that have changed since.
    frozen_plugins: BTreeMap<String, FrozenPlugins>,
    /// By plugin name.
    verifiers: BTreeMap<String, Arc<Verifier>>,
    secrets: Secrets,
    pub(crate) recording: Recording,
}

impl Generation {
    /// Downloads, compiles and tries every plugin.
    pub async fn build(number: u64, host: &Host, loaded: LoadedConfig) -> Result<Self, Problems> {
        let downloads = Downloads::get(&loaded, &Downloads::default()).await;
        Self::compile(number, host, loaded, downloads.map_err(|failure| failure.problems)?).await
    }

    /// [`Self::build`] for a start. The error is [`Problems`], unless a download failed that may
    /// succeed later.
    pub async fn first(host: &Host, loaded: LoadedConfig) -> anyhow::Result<Self> {
        let downloads = Downloads::get(&loaded, &Downloads::default()).await?;
        Ok(Self::compile(1, host, loaded, downloads).await?)
    }

    /// Compiles and tries every plugin; all failures are reported together.
    pub(crate) async fn compile(
        number: u64,
        host: &Host,
        loaded: LoadedConfig,
        downloads: Downloads,
    ) -> Result<Self, Problems> {
        let secrets = Arc::new(plugin_secrets(&loaded));
        let mut plugins = BTreeMap::new();
        let mut frozen_plugins = BTreeMap::new();
        let mut components = KeptComponents::new(&loaded.settings, &loaded.policy);
        let mut problems = Vec::new();
        for spec in loaded.policy.plugins.values() {
            match load_plugin(host, spec, &downloads, &secrets).await {
                Ok((plugin, frozen, bytes)) => {
                    if let Component::File(file) = &spec.component {
                        components.add(file, plugin.digest_hex(), bytes);
                    }
                    plugins.insert(spec.name.clone(), plugin);
                    frozen_plugins.insert(spec.name.clone(), frozen);
                }
                Err(rule) => {
                    problems.push(problem(
                        &spec.declared_in,
                        format!("plugin.{}", spec.name),
                        rule,
                    ));
                }
            }
        }
        problems
            .extend(loaded.policy.routes.iter().flat_map(|route| missing_exports(route, &plugins)));
        problems.extend(loaded.policy.upstreams.values().filter_map(|upstream| {
            let rule = check(upstream).err()?;
            Some(problem(&upstream.declared_in, format!("upstream.{}", upstream.name), rule))
        }));
        let mut auths = BTreeMap::new();
        for rule in loaded.policy.auths.values() {
            match Authenticator::load(rule).await {
                Ok(auth) => {
                    auths.insert(rule.name.clone(), auth);
                }
                Err(why) => {
                    problems.push(problem(&rule.declared_in, format!("auth.{}", rule.name), why));
                }
            }
        }
        let verifiers = load_verifiers(&loaded, &mut problems);
        if let Some(problems) = Problems::of(problems) {
            return Err(problems);
        }
        let fingerprint_secret = loaded
            .settings
            .secrets
            .fingerprint
            .as_ref()
            .map(|secret| secret.expose().as_bytes().to_vec());
        let former_secret =
            loaded.settings.secrets.fingerprint_former.as_ref().map(|former| match former {
                FormerFingerprintSecret::NoSecret => FormerSecret(None),
                FormerFingerprintSecret::Secret(secret) => {
                    FormerSecret(Some(secret.expose().as_bytes().to_vec()))
                }
            });
        let marks = secrets.iter().map(|(name, secret)| (name.clone(), secret_mark(secret)));
        let key_settings = KeySettings {
            namespace: loaded.settings.store.namespace,
            secrets: SecretMarks {
                current: own_mark(fingerprint_secret.as_deref()),
                former: former_secret.as_ref().map(|former| own_mark(former.0.as_deref())),
            },
            plugin_secrets: marks.collect(),
        };
        let digests =
            plugins.iter().map(|(name, plugin)| (name.clone(), plugin.digest_hex().to_owned()));
        let configs = loaded.policy.plugins.values().map(|plugin| plugin.config_json.as_bytes());
        Ok(Self {
            digests: digests.collect(),
            plugin_configs: configs
                .fold(0, |sum, config| xxhash_rust::xxh3::xxh3_64_with_seed(config, sum)),
            new_auths: NewAuths::default(),
            overlap_watch: OverlapWatch::default(),
            record_watch: Arc::new(RecordWatch::new(&loaded.policy)),
            number,
            since: clock::wall(),
            key_settings,
            coverage: Coverage::of(&loaded.policy),
            policy_digests: PolicyDigests::new(&loaded.policy, &plugins),
            policy: loaded.policy,
            fingerprint_secret,
            former_secret,
            auths,
            verifiers,
            plugins,
            downloads,
            components,
            frozen_plugins,
            secrets: loaded.settings.secrets,
            recording: loaded.settings.recording,
        })
    }

    /// The policy in the form in which `oncegate-rules` checks whether a change is safe.
    pub fn rules(&self) -> Policy<'_> {
        Policy {
            set: &self.policy,
            coverage: &self.coverage,
            digests: &self.digests,
            settings: &self.key_settings,
        }
    }

    /// The epoch of a route: all settings that decide its identities and fingerprints. `None` if it is not guarded.
    pub fn epoch_of(&self, route: &Route) -> Option<Epoch> {
        Rule::of_route(self.rules(), route, Form::Status).as_ref().map(Epoch::of)
    }

    /// What a gateway that serves this generation knows about earlier policies. `stored` has those from the
    /// store, and is `None` if the store cannot be read.
    pub(crate) fn key_history(&self, stored: Option<Vec<(Usage, RuleSet)>>) -> KeyHistory {
        KeyHistory::of_gateway(self.rules(), stored, self.record_watch.made(), |auth| {
            self.new_auths.has_never_worked(auth)
        })
    }

    /// The validated policies.
    pub fn policy(&self) -> &PolicySet {
        &self.policy
    }

    /// Takes over the authenticators' caches from the previous generation, and what it has observed.
    pub(crate) fn inherit_cache(&mut self, before: &Self) {
        self.new_auths = before.new_auths.after_reload(&before.policy, &self.policy);
        self.overlap_watch.inherit(&before.overlap_watch, &before.policy, &self.policy);
        for (name, auth) in &mut self.auths {
            if let Some(earlier) = before.auths.get(name) {
                auth.inherit_cache(earlier);
            }
        }
    }

    /// Validation ensures that every authenticator named by a scope exists.
    pub(crate) fn auth(&self, name: &str) -> Option<&Authenticator> {
        self.auths.get(name)
    }

    /// The route's webhook verifier, with its plugin's name. Validation allows no two different ones.
    pub(crate) fn verifier(&self, guard: &Guard) -> Option<(&String, &Arc<Verifier>)> {
        self.verifier_among(&guard.plugins)
    }

    /// As `verifier`, for any list of plugins, such as that of an overlap.
    pub(crate) fn verifier_among(&self, plugins: &[String]) -> Option<(&String, &Arc<Verifier>)> {
        plugins.iter().find_map(|name| self.verifiers.get_key_value(name))
    }

    pub(crate) fn secret(&self, name: &str) -> Option<&str> {
        self.secrets.named.get(name).map(|secret| secret.expose().as_str())
    }

    /// Validation ensures that every plugin named by a route exists.
    pub(crate) fn plugin(&self, name: &str) -> Option<&Arc<Plugin>> {
        self.plugins.get(name)
    }

    /// A built-in plugin as release 0.1 had it, if it has changed since. The next two are for 0.2 and 0.3.
    pub(crate) fn frozen_plugin(&self, name: &str) -> Option<&Arc<Plugin>> {
        self.frozen_plugins.get(name)?.of_0_1.as_ref()
    }

    pub(crate) fn plugin_of_0_2(&self, name: &str) -> Option<&Arc<Plugin>> {
        self.frozen_plugins.get(name)?.of_0_2.as_ref().or_else(|| self.plugin_of_0_3(name))
    }

    pub(crate) fn plugin_of_0_3(&self, name: &str) -> Option<&Arc<Plugin>> {
        self.frozen_plugins.get(name)?.of_0_3.as_ref()
    }

    /// All plugins, by name.
    pub fn plugins(&self) -> BTreeMap<&str, &Arc<Plugin>> {
        self.plugins.iter().map(|(name, plugin)| (name.as_str(), plugin)).collect()
    }
}

/// The mark of `secrets.fingerprint`. It is empty if there is no such secret.
fn own_mark(secret: Option<&[u8]>) -> String {
    secret.map_or_else(String::new, |secret| format!("fingerprint {}", secret_mark(secret)))
}

/// Loads the verifiers of webhook signatures. This is separate from policy validation, because a reload keeps
/// the secrets that were read at startup.
fn load_verifiers(
    loaded: &LoadedConfig,
    problems: &mut Vec<Problem>,
) -> BTreeMap<String, Arc<Verifier>> {
    let mut verifiers = BTreeMap::new();
    for spec in loaded.policy.plugins.values() {
        let Some(verify) = &spec.verify else { continue };
        match Verifier::load(verify, &loaded.settings.secrets) {
            Ok(verifier) => drop(verifiers.insert(spec.name.clone(), Arc::new(verifier))),
            Err((index, rule)) => {
                let field = format!("plugin.{}.verify.secrets[{index}]", spec.name);
                problems.push(problem(&spec.declared_in, field, rule.to_owned()));
            }
        }
    }
    verifiers
}

/// Reports the route's plugins that lack the exports for `settle` or `probe`.
fn missing_exports(route: &Route, plugins: &BTreeMap<String, Arc<Plugin>>) -> Vec<Problem> {
    let Some(guard) = &route.guard else { return Vec::new() };
    let by_probe = guard.probe.as_ref().and_then(|probe| probe.asking.plugin());
    let asked = [
        ("settle", guard.settle.plugin.as_deref(), Plugin::settles as fn(&Plugin) -> bool),
        ("probe", by_probe, Plugin::probes),
    ];
    asked
        .into_iter()
        .filter_map(|(what, name, can)| {
            let name = name?;
            // A plugin that failed to load is already reported.
            let plugin = plugins.get(name).filter(|plugin| !can(plugin))?;
            let world = if what == "settle" { "settling" } else { "probing" };
            Some(Problem {
                file: None,
                field: format!("plugin.{}", plugin.name()),
                rule: format!(
                    "is the `{what}.plugin` of route `{}`, but lacks the exports for it: build it \
                     for the world `{world}` of the plugin interface",
                    route.operation
                ),
            })
        })
        .collect()
}

/// An empty `file` means that the problem is in no file.
fn problem(file: &Path, field: String, rule: String) -> Problem {
    Problem { file: Some(file.to_owned()).filter(|file| file != Path::new("")), field, rule }
}

fn plugin_secrets(loaded: &LoadedConfig) -> BTreeMap<String, Vec<u8>> {
    let named = loaded.settings.secrets.named.iter();
    named.map(|(name, secret)| (name.clone(), secret.expose().as_bytes().to_vec())).collect()
}

/// The plugin, its [frozen] versions, and its component.
async fn load_plugin(
    host: &Host,
    spec: &PluginSpec,
    downloads: &Downloads,
    secrets: &Arc<BTreeMap<String, Vec<u8>>>,
) -> Result<(Arc<Plugin>, FrozenPlugins, Bytes), String> {
    let (place, bytes) = match &spec.component {
        Component::Builtin(name) => {
            (format!("builtin:{name}"), Bytes::from_static(oncegate_built_in::component(name)?))
        }
        Component::Download(_) => {
            let (address, bytes) =
                downloads.of(&spec.name).ok_or("component was not downloaded")?;
            (address.to_string(), bytes.clone())
        }
        Component::File(path) => {
            let place = path.display().to_string();
            let bytes = read_file(path, COMPONENT_BYTES_MAX).await;
            let bytes =
                bytes.map_err(|error| format!("component {place} cannot be read: {error}"))?;
            (place, Bytes::from(bytes))
        }
    };
    let source = PluginSource {
        name: spec.name.clone(),
        bytes: bytes.clone(),
        config: spec.config_json.clone(),
        sha256: spec.sha256,
        secrets: Arc::clone(secrets),
        reuse: spec.reuse,
        has_time_per_mib: matches!(spec.component, Component::Builtin(_)),
        wasi: if spec.frozen_wasi { Wasi::Frozen } else { Wasi::None },
    };
    let loading = async { Ok((host.load(source).await?, frozen::load(host, spec).await?, bytes)) };
    loading.await.map_err(|error: LoadError| format!("component {place}: {error}"))
}
