//! Reads and loads the component that a command names.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use clap::Args;
use oncegate_config::bounded::{self, COMPONENT_BYTES_MAX, DOCUMENT_BYTES_MAX};
use oncegate_config::terminal::print_stderr;
use oncegate_plugin_host::internal::cut_reads;
use oncegate_plugin_host::{Host, Limits, LoadError, Plugin, PluginSource, Wasi};
use oncegate_registry::{Address, Cache, Downloader, Options, user_cache_directory};

use crate::cache::UserCache;
use crate::failure::Failure;
use crate::progress::with_progress;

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
    /// Its configuration as JSON; `@FILE` reads it from a file.
    #[arg(long, value_name = "JSON", default_value = "{}")]
    config: String,
    /// The time limit for one request, in milliseconds.
    #[arg(long, value_name = "MS", default_value_t = 100)]
    wall_time: u64,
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
    /// With the gateway's compiler, but without a snapshot.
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
    cache: Option<UserCache>,
}

impl PluginArgs {
    /// Loads the plugin, and leaks it: freeing a large one's code would only delay the exit.
    pub(crate) async fn load(&self, purpose: Purpose) -> Result<&'static Plugin, Failure> {
        let plugin = self.settings.loader(&self.component, purpose)?.load(1).await?;
        Ok(Box::leak(Box::new(plugin)))
    }
}

impl Loader {
    /// Loads the plugin with up to `reuse` calls for each instance.
    pub(crate) async fn load(&self, reuse: u32) -> Result<Arc<Plugin>, Failure> {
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

    /// Whether most of its functions came from the cache.
    pub(crate) fn was_cached(&self) -> bool {
        self.host.cache_counts().is_some_and(|counts| counts.hits > 0)
    }
}

impl LoadArgs {
    /// Reads the component; nothing is compiled yet.
    pub(crate) fn loader(&self, component: &str, purpose: Purpose) -> Result<Loader, Failure> {
        self.loader_with(component, self.configuration()?, purpose)
    }

    /// The configuration as JSON text.
    pub(crate) fn configuration(&self) -> Result<String, Failure> {
        Self::read_configuration(&self.config)
    }

    /// JSON text, or what is in the file after `@`.
    pub(crate) fn read_configuration(argument: &str) -> Result<String, Failure> {
        match argument.strip_prefix('@') {
            Some(file) => bounded::read_text(file, DOCUMENT_BYTES_MAX)
                .map_err(|error| Failure::Invalid(format!("{file}: cannot be read: {error}"))),
            None => Ok(argument.to_owned()),
        }
    }

    /// Like [`LoadArgs::loader`], with another configuration.
    pub(crate) fn loader_with(
        &self,
        component: &str,
        config: String,
        purpose: Purpose,
    ) -> Result<Loader, Failure> {
        let mut secrets = BTreeMap::new();
        for secret in &self.secret {
            let Some((name, text)) = secret.split_once('=') else {
                return Err(Failure::Invalid("--secret: must be NAME=TEXT".to_owned()));
            };
            secrets.insert(name.to_owned(), text.as_bytes().to_vec());
        }
        let bytes = read_component(component)?;
        let cache = UserCache::open();
        let limits = Limits {
            wall_time: Duration::from_millis(self.wall_time),
            // An author's machine may be busy, and only the author waits.
            compile_time: Duration::from_secs(3600),
            prepares: purpose == Purpose::Serve,
            ..Limits::default()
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
        // A gateway passes exactly `{}` for no settings, and the templates compare with that text.
        let is_empty = config.split_ascii_whitespace().collect::<String>() == "{}";
        let config = if is_empty { "{}".to_owned() } else { config };
        let source = PluginSource {
            name: component.to_owned(),
            bytes,
            config,
            sha256: None,
            secrets: Arc::new(secrets),
            reuse: 1,
            wasi: if self.frozen_wasi { Wasi::Frozen } else { Wasi::None },
        };
        Ok(Loader { winch, host, source, cache })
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
    let listed = plugin.warnings().into_iter().map(|warning| warning.to_string());
    let warnings: Vec<String> = listed.chain(cut_reads(plugin).map(str::to_owned)).collect();
    warnings.iter().for_each(|warning| print_stderr(format_args!("warning: {warning}")));
    warnings.len()
}
