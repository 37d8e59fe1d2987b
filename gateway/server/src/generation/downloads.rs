//! Downloads the WebAssembly plugins that a policy names by an address, before the policy is loaded.
//!
//! From then on such a plugin is like one from a file. Changes of key settings are detected by the digest of
//! the component, not by its address.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use oncegate_config::error::{Problem, Problems};
use oncegate_policy::definitions::{Component, PluginSpec};
use oncegate_policy::loading::LoadedConfig;
use oncegate_policy::process::Settings;
use oncegate_registry::{Address, Cache, Download, Downloader, Options, user_cache_directory};

/// How many components are downloaded at a time.
const CONCURRENT_MAX: usize = 4;

/// The downloaded components of one generation, by plugin name.
#[derive(Clone, Default)]
pub(crate) struct Downloads(Arc<BTreeMap<String, (Address, Download)>>);

/// The plugins that could not be downloaded.
pub(crate) struct DownloadFailure {
    pub(crate) problems: Problems,
    /// Whether the same policy may succeed later.
    pub(crate) is_temporary: bool,
}

impl Downloads {
    /// Downloads the policy's plugins. No server is contacted for those that the cache or `earlier` has.
    pub(crate) async fn get(
        loaded: &LoadedConfig,
        earlier: &Self,
    ) -> Result<Self, DownloadFailure> {
        let specs = loaded.policy.plugins.values();
        let specs = specs.filter_map(|spec| match &spec.component {
            Component::Download(address) => Some((spec, address.as_str())),
            Component::Builtin(_) | Component::File(_) => None,
        });
        let specs: Vec<_> = specs.collect();
        if specs.is_empty() {
            return Ok(Self::default());
        }
        let downloader = downloader(&loaded.settings);
        let earlier: Vec<&Download> = earlier.0.values().map(|(_, download)| download).collect();
        let results = download_all(&downloader, &specs, &earlier).await;
        // While the results exist, their files are not evicted.
        downloader.evict().await;
        let mut downloads = BTreeMap::new();
        let mut problems = Vec::new();
        let mut is_temporary = true;
        for ((spec, _), result) in specs.iter().zip(results) {
            match result {
                Ok(download) => drop(downloads.insert(spec.name.clone(), download)),
                Err((rule, may_succeed)) => {
                    is_temporary &= may_succeed;
                    let file = Some(spec.declared_in.clone()).filter(|file| file != Path::new(""));
                    let field = format!("plugin.{}.component", spec.name);
                    problems.push(Problem { file, field, rule });
                }
            }
        }
        match Problems::of(problems) {
            None => Ok(Self(Arc::new(downloads))),
            Some(problems) => Err(DownloadFailure { problems, is_temporary }),
        }
    }

    /// The address and the bytes of a plugin, if it was downloaded.
    pub(crate) fn of(&self, plugin: &str) -> Option<(&Address, &Bytes)> {
        self.0.get(plugin).map(|(address, download)| (address, download.component()))
    }
}

/// A temporary failure is no mistake in the policy, so commands give it another exit code.
impl From<DownloadFailure> for anyhow::Error {
    fn from(failure: DownloadFailure) -> Self {
        match failure.is_temporary {
            true => Self::msg(failure.problems.to_string()),
            false => failure.problems.into(),
        }
    }
}

/// The error has the message for a [`Problem`], and whether the failure is temporary.
type DownloadResult = Result<(Address, Download), (String, bool)>;

/// Boxed, because the compiler cannot prove that a stream of borrowing futures is `Send` across an
/// `await`.
fn download_all<'a>(
    downloader: &'a Downloader,
    specs: &[(&'a PluginSpec, &'a str)],
    earlier: &'a [&'a Download],
) -> BoxFuture<'a, Vec<DownloadResult>> {
    let pending: Vec<_> = specs.iter().map(|&one| download(downloader, one, earlier)).collect();
    Box::pin(stream::iter(pending).buffered(CONCURRENT_MAX).collect())
}

async fn download(
    downloader: &Downloader,
    (spec, address): (&PluginSpec, &str),
    earlier: &[&Download],
) -> DownloadResult {
    let address = address.parse::<Address>().map_err(|error| (error.to_string(), false))?;
    match downloader.get(&address, spec.sha256, earlier).await {
        Ok(download) => Ok((address, download)),
        Err(error) if error.is_temporary() => {
            Err((format!("{address} cannot be downloaded: {error}"), true))
        }
        Err(error) => Err((format!("{address}: {error}"), false)),
    }
}

fn downloader(settings: &Settings) -> Downloader {
    let configured = &settings.plugin_downloads;
    let mut options = Options::new(configured.timeout);
    options.ca_file.clone_from(&configured.ca_file);
    options.plain_http.clone_from(&configured.plain_http);
    let beside_compiled = || Some(settings.plugin_cache.as_ref()?.directory.join("downloads"));
    let directory = configured.directory.clone().or_else(beside_compiled);
    let directory = directory.or_else(user_cache_directory);
    Downloader {
        options,
        component_bytes_max: settings.plugin_limits.component_size,
        cache: directory.map(|directory| Cache::new(directory, configured.cache_size as u64)),
    }
}
