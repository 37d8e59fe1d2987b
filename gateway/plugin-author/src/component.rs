//! Reads and loads the plugin that an `oncegate plugin` command names. A *component* is a plugin's WebAssembly file.
//!
//! Its configuration, limits and secrets come from the options, or else from a policy, so that it runs as it would
//! in a gateway. There are two compilers: Winch compiles quickly, and Cranelift, which the gateway uses, optimises.

pub(crate) mod cache;
pub(crate) mod policy;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use clap::Args;
use oncegate_config::bounded::{self, COMPONENT_BYTES_MAX, DOCUMENT_BYTES_MAX};
use oncegate_config::terminal::print_stderr;
use oncegate_plugin_host::{Host, Limits, LoadError, Plugin, PluginSource, Wasi};
use oncegate_policy::definitions::{Component, PluginSpec};
use oncegate_registry::{Address, Cache, Downloader, Options, user_cache_directory};
use oncegate_server::plugin_limits;

use crate::component::cache::UserCache;
use crate::component::policy::PluginPolicy;
use crate::failure::Failure;
use crate::progress::with_progress;
use crate::results::printed;
use crate::samples::recorded::RecordedRequest;

/// The default of `plugin_limits.wall_time`.
const WALL_TIME: Duration = Duration::from_millis(100);

/// A component and its configuration.
#[derive(Args)]
pub(crate) struct PluginArgs {
    /// The component.
    pub(crate) component: String,
    #[command(flatten)]
    pub(crate) settings: LoadArgs,
}

/// What the gateway would load a component with.
#[derive(Args)]
pub(crate) struct LoadArgs {
    /// A policy file or directory: run the plugin with its config, limits, secrets and routes. The
    /// default is the policy.toml beside the component, if it uses that component.
    #[arg(long, value_name = "PATH")]
    pub(crate) policy: Option<PathBuf>,
    /// The plugin's configuration as JSON; `@FILE` reads it from a file. The default is the
    /// policy's, or else {}.
    #[arg(long, value_name = "JSON")]
    config: Option<String>,
    /// The time limit for one request, in milliseconds. The default is the policy's, or else 100.
    #[arg(long, value_name = "MS")]
    wall_time: Option<u64>,
    /// Run the plugin with frozen WASI, as `wasi = "frozen"` in a policy does.
    #[arg(long)]
    frozen_wasi: bool,
    /// A secret for `hmac-sha256`, as NAME=TEXT; may be repeated. For tests only.
    #[arg(long, value_name = "NAME=TEXT")]
    secret: Vec<String>,
}

/// What a plugin is loaded for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// For a few calls: compiled quickly, with Winch where possible.
    Run,
    /// With the gateway's compiler, but without taking a snapshot of the configured plugin.
    Compare,
    /// Exactly as the gateway loads it.
    Serve,
}

/// Loads one component, once or several times.
pub(crate) struct Loader {
    /// A host that compiles with Winch. It is tried first.
    winch: Option<Host>,
    host: Host,
    pub(crate) source: PluginSource,
    pub(crate) policy: Option<PluginPolicy>,
    cache: Option<UserCache>,
}

impl PluginArgs {
    pub(crate) fn loader(&self, purpose: Purpose) -> Result<Loader, Failure> {
        self.settings.loader(&self.component, purpose)
    }
}

impl Loader {
    /// Gives each request its route in the policy.
    pub(crate) fn route(&self, requests: &mut [RecordedRequest]) {
        if let Some(policy) = &self.policy {
            requests.iter_mut().for_each(|recorded| policy.route(recorded));
        }
    }

    /// Loads the plugin, and leaks it: freeing a large one's code would only delay the exit.
    pub(crate) async fn load_until_exit(&self) -> Result<&'static Arc<Plugin>, Failure> {
        let plugin = self.load(1).await?;
        Ok(Box::leak(Box::new(plugin)))
    }

    /// Loads the plugin with up to `reuse` calls for each instance, and shows what it prints.
    pub(crate) async fn load(&self, reuse: u32) -> Result<Arc<Plugin>, Failure> {
        let (plugin, lines) = printed::while_loading(self.compile_and_configure(reuse)).await;
        if !lines.is_empty() {
            print_stderr(format_args!("while loading\n{}", printed::indented(&lines).trim_end()));
        }
        plugin
    }

    async fn compile_and_configure(&self, reuse: u32) -> Result<Arc<Plugin>, Failure> {
        let name = &self.source.name;
        let source = PluginSource { reuse, ..self.source.clone() };
        if let Some(winch) = &self.winch {
            let loading = winch.load(source.clone());
            match with_progress(&format!("{name}: compiling"), loading).await {
                // Winch lacks some instructions. Cranelift compiles them, or reports the real
                // error.
                Err(LoadError::Compile(_)) => {}
                loaded => return loaded.map_err(|error| load_failure(name, &error)),
            }
        }
        let what = format!("{name}: compiling; this is remembered for the next time");
        let plugin = with_progress(&what, self.host.load(source)).await;
        let plugin = plugin.map_err(|error| load_failure(name, &error))?;
        if let Some(cache) = &self.cache {
            cache.note_loaded(name.as_ref(), plugin.digest_hex());
        }
        Ok(plugin)
    }

    /// Loads another plugin of the policy. A section with this loader's component gets its bytes.
    pub(crate) async fn load_section(
        &self,
        policy: &PluginPolicy,
        name: &str,
    ) -> Result<Arc<Plugin>, Failure> {
        let section = policy.loaded.policy.plugins.get(name).context("it is not defined")?;
        let has_same_component =
            policy.sections_of(&self.source.name).iter().any(|candidate| candidate.name == name);
        let component = match &section.component {
            Component::Builtin(name) => format!("builtin:{name}"),
            Component::File(path) => path.display().to_string(),
            Component::Download(address) => address.clone(),
        };
        let source = PluginSource {
            name: name.to_owned(),
            bytes: if has_same_component {
                self.source.bytes.clone()
            } else {
                read_component(&component)?
            },
            config: section.config_json.clone(),
            wasi: if section.frozen_wasi { Wasi::Frozen } else { Wasi::None },
            ..self.source.clone()
        };
        let plugin = with_progress(&format!("{name}: compiling"), self.host.load(source)).await;
        plugin.map_err(|error| load_failure(&component, &error))
    }

    /// Whether most of its functions came from the cache.
    pub(crate) fn was_cached(&self) -> bool {
        self.host.cache_counts().is_some_and(|counts| counts.hits > 0)
    }
}

impl LoadArgs {
    /// Reads the component; nothing is compiled yet.
    pub(crate) fn loader(&self, component: &str, purpose: Purpose) -> Result<Loader, Failure> {
        self.loader_for(component, &[component], purpose)
    }

    /// JSON text, or what is in the file after `@`.
    pub(crate) fn read_configuration(argument: &str) -> Result<String, Failure> {
        let config = match argument.strip_prefix('@') {
            Some(file) => bounded::read_text(file, DOCUMENT_BYTES_MAX)
                .map_err(|error| Failure::Invalid(format!("{file}: cannot be read: {error}")))?,
            None => argument.to_owned(),
        };
        // A gateway passes exactly `{}` for no settings, and the templates compare with that text.
        let is_empty = config.split_ascii_whitespace().collect::<String>() == "{}";
        Ok(if is_empty { "{}".to_owned() } else { config })
    }

    /// Like [`LoadArgs::loader`], with the settings of the first of `versions` that the policy uses. `plugin compare`
    /// passes two components here, of which the policy usually names only one.
    pub(crate) fn loader_for(
        &self,
        component: &str,
        versions: &[&str],
        purpose: Purpose,
    ) -> Result<Loader, Failure> {
        self.loader_of(component, read_component(component)?, versions, purpose)
    }

    /// Like [`LoadArgs::loader_for`], for bytes that are not in the component's file yet.
    pub(crate) fn loader_of(
        &self,
        component: &str,
        bytes: Bytes,
        versions: &[&str],
        purpose: Purpose,
    ) -> Result<Loader, Failure> {
        let policy = match &self.policy {
            Some(path) => Some(PluginPolicy::read(path)?),
            None => versions.iter().find_map(|version| PluginPolicy::beside(version)),
        };
        let section = policy.as_ref().and_then(|policy| self.section(policy, versions));
        let config = match &self.config {
            Some(argument) => Self::read_configuration(argument)?,
            None => section.map_or("{}", |section| &section.config_json).to_owned(),
        };
        let is_frozen = self.frozen_wasi || section.is_some_and(|section| section.frozen_wasi);
        let settings = policy.as_ref().map(|policy| &policy.loaded.settings);
        let named = settings.into_iter().flat_map(|settings| &settings.secrets.named);
        let mut secrets: BTreeMap<_, _> = named
            .map(|(name, secret)| (name.clone(), secret.expose().as_bytes().to_vec()))
            .collect();
        for secret in &self.secret {
            let Some((name, text)) = secret.split_once('=') else {
                return Err(Failure::Invalid("--secret: must be NAME=TEXT".to_owned()));
            };
            secrets.insert(name.to_owned(), text.as_bytes().to_vec());
        }
        let cache = UserCache::open();
        let limits =
            settings.map_or(Limits { wall_time: WALL_TIME, ..Limits::default() }, plugin_limits);
        let limits = Limits {
            wall_time: self.wall_time.map_or(limits.wall_time, Duration::from_millis),
            // An author's machine may be busy, and only the author waits.
            compile_time: Duration::from_secs(3600),
            prepares: purpose == Purpose::Serve,
            ..limits
        };
        // Winch does not support every CPU.
        let start_winch = || Host::new(Limits { hurries: true, ..limits.clone() }).ok();
        let winch = (purpose == Purpose::Run).then(start_winch).flatten();
        let host = Host::with_cache(limits, cache.as_ref().map(UserCache::settings));
        let host = host.context("the engine")?;
        if let Some(previous) = cache.as_ref().and_then(|cache| cache.previous(component.as_ref()))
        {
            host.reuse_functions_of(&previous);
        }
        let source = PluginSource {
            name: component.to_owned(),
            bytes,
            config,
            sha256: None,
            secrets: Arc::new(secrets),
            reuse: 1,
            has_time_per_mib: false,
            wasi: if is_frozen { Wasi::Frozen } else { Wasi::None },
        };
        Ok(Loader { winch, host, source, policy, cache })
    }

    /// The plugin's section in the policy. Warns if that leaves its configuration in doubt.
    fn section<'a>(&self, policy: &'a PluginPolicy, versions: &[&str]) -> Option<&'a PluginSpec> {
        let mut by_version = versions.iter().map(|version| policy.sections_of(version));
        let sections = by_version.find(|sections| !sections.is_empty()).unwrap_or_default();
        let path = policy.path.display();
        let component = versions.join(" or ");
        match &sections[..] {
            _ if self.config.is_some() => {}
            [] => print_stderr(format_args!(
                "warning: {path} does not use {component}, so the plugin gets no config. Pass one with --config"
            )),
            [first, others @ ..]
                if others.iter().any(|other| other.config_json != first.config_json) =>
            {
                print_stderr(format_args!(
                    "warning: {path} has several configs for {component}, and that of [plugin.{}] is used. Pass another with --config",
                    first.name
                ));
            }
            _ => {}
        }
        sections.first().copied()
    }
}

pub(crate) fn read_component(name: &str) -> Result<Bytes, Failure> {
    if name.starts_with("oci://") {
        let runtime = tokio::runtime::Handle::current();
        return tokio::task::block_in_place(|| runtime.block_on(download(name)));
    }
    match name.strip_prefix("builtin:") {
        Some(name) => {
            oncegate_built_in::component(name).map(Bytes::from_static).map_err(Failure::Invalid)
        }
        None => bounded::read(name, COMPONENT_BYTES_MAX)
            .map(Bytes::from)
            .map_err(|error| Failure::Invalid(format!("{name}: cannot be read: {error}"))),
    }
}

/// Gets a component from a registry, or from the user's cache.
async fn download(name: &str) -> Result<Bytes, Failure> {
    const TIMEOUT: Duration = Duration::from_secs(600);
    const CACHE_BYTES_MAX: u64 = 256 << 20;
    let address: Address = name.parse().map_err(|error| registry_failure("COMPONENT", &error))?;
    let downloader = Downloader {
        options: Options::new(TIMEOUT),
        component_bytes_max: Limits::default().component_bytes,
        cache: user_cache_directory().map(|directory| Cache::new(directory, CACHE_BYTES_MAX)),
    };
    let download = with_progress("downloading", downloader.get(&address, None, &[])).await;
    let download = download.map_err(|error| registry_failure(name, &error))?;
    downloader.evict().await;
    Ok(download.component().clone())
}

pub(crate) fn registry_failure(subject: &str, error: &oncegate_registry::Error) -> Failure {
    let text = format!("{subject}: {error}");
    if error.is_temporary() {
        Failure::Failed(anyhow::anyhow!(text))
    } else {
        Failure::Invalid(text)
    }
}

pub(crate) fn load_failure(component: &str, error: &LoadError) -> Failure {
    Failure::Invalid(format!("{component}: {} ({})", error, error.code()))
}

/// Prints the plugin's warnings, and returns their number.
pub(crate) fn print_warnings(plugin: &Plugin) -> usize {
    let warnings = plugin.warnings();
    warnings.iter().for_each(|warning| print_stderr(format_args!("warning: {warning}")));
    warnings.len()
}
