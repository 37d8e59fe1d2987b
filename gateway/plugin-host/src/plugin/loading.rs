//! Loads a plugin's component: compiles it, reads its manifest, and takes its snapshot.
//!
//! The *manifest* is the result of `configure`. The *snapshot* is a copy of the component in its state after
//! `configure` (see `snapshot`). To take one, the tool wizer must first *instrument* the component, which adds
//! exports that read its state.
//!
//! Where possible, the component is compiled in its instrumented form, which behaves like the original. So one
//! compilation serves for the first instance, for taking the snapshot, and for the instances that check the plugin.

use std::cell::OnceCell;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

use crate::base::error::LoadError;
use crate::base::manifest::Manifest;
use crate::base::source::{ContentDigest, Origin, PluginSource, Wasi};
use crate::compile::instrument::Instrumented;
use crate::plugin::snapshot::SnapshotBuilder;
use crate::run::catalog::{CatalogKey, CompiledComponent};
use crate::run::environment::Environment;
use crate::run::runtime::Runtime;

/// The inputs for loading one component.
pub(crate) struct Loader {
    pub(crate) runtime: Arc<Runtime>,
    pub(crate) source: PluginSource,
    pub(crate) digest: ContentDigest,
    pub(crate) environment: Arc<Environment>,
}

pub(crate) struct LoadedComponent {
    pub(crate) compiled: Arc<CompiledComponent>,
    /// Its snapshot after `configure`, if it has one.
    pub(crate) snapshot: Option<Arc<CompiledComponent>>,
    pub(crate) manifest: Manifest,
}

impl Loader {
    pub(crate) async fn run(self) -> Result<LoadedComponent, LoadError> {
        let loader = Arc::new(self);
        let should_instrument = loader.runtime.limits.prepares && loader.source.wasi == Wasi::None;
        // An unusual component can make wizer panic. Then load it without instrumentation.
        match loader.clone().load_blocking(should_instrument).await {
            Err(None) if should_instrument => loader.load_blocking(false).await,
            result => result,
        }
        .map_err(|error| {
            error.unwrap_or_else(|| LoadError::Compile("loading it was interrupted".into()))
        })
    }

    /// Runs on the blocking pool, because rewriting a large component is slow. `Err(None)` is a
    /// panic.
    async fn load_blocking(
        self: Arc<Self>,
        should_instrument: bool,
    ) -> Result<LoadedComponent, Option<LoadError>> {
        let load = move || Handle::current().block_on(self.load(should_instrument));
        spawn_blocking(load).await.map_err(|_| None)?.map_err(Some)
    }

    async fn load(&self, should_instrument: bool) -> Result<LoadedComponent, LoadError> {
        let Self { runtime, source, digest, .. } = self;
        // Keep the compiled functions in memory until the snapshot is compiled, which reuses them.
        let _functions = runtime.catalog.functions(digest);
        let lazy = LazyInstrumented {
            component: should_instrument.then_some(&source.bytes),
            result: OnceCell::new(),
        };
        let key = CatalogKey::Original(*digest, source.wasi);
        let compiled = runtime.catalog.get(key, self.compile(&lazy)).await?;
        let (manifest, configure_time) = self.first_manifest(&compiled).await?;
        check_secrets(&manifest, source)?;
        let builder = SnapshotBuilder {
            runtime,
            digest: *digest,
            environment: &self.environment,
            compiled: &compiled,
            manifest: &manifest,
            component_bytes: source.bytes.len(),
        };
        // An instance that is reused runs `configure` only once for many calls, so such a plugin gets no snapshot.
        let snapshot = match source.reuse {
            0 | 1 if compiled.is_instrumented => {
                builder
                    .build(configure_time, || lazy.get().map(|(instrumented, _)| instrumented))
                    .await
            }
            _ => None,
        };
        Ok(LoadedComponent { compiled, snapshot, manifest })
    }

    /// Compiles the instrumented form if there is one, and otherwise the original.
    async fn compile(&self, lazy: &LazyInstrumented<'_>) -> Result<CompiledComponent, LoadError> {
        let PluginSource { bytes, wasi, .. } = &self.source;
        let catalog = &self.runtime.catalog;
        let compile = |bytes| catalog.compile(self.digest, bytes, *wasi, Origin::Author);
        if let Some((_, instrumented_bytes)) = lazy.get() {
            match compile(instrumented_bytes.clone()).await {
                Ok(compiled) => return Ok(CompiledComponent { is_instrumented: true, ..compiled }),
                // Report the error for the original component, which its author knows.
                Err(LoadError::Compile(_)) => {}
                Err(error) => return Err(error),
            }
        }
        compile(bytes.clone()).await
    }

    /// Calls `configure` on a new instance. Also returns how long both took.
    async fn first_manifest(
        &self,
        compiled: &CompiledComponent,
    ) -> Result<(Manifest, Duration), LoadError> {
        let failed = |error| LoadError::failed("in `configure`", error);
        let started = Instant::now();
        let instance = self.runtime.instance(compiled, &self.environment).await;
        let result = instance.map_err(failed)?.configure().await.map_err(failed)?;
        Ok((result.map_err(LoadError::Configure)?, started.elapsed()))
    }
}

/// Instruments a component on first use. If the catalog already has the compiled component and its snapshot, as is
/// usual, that work is saved.
struct LazyInstrumented<'a> {
    /// `None` if the component is not to be instrumented.
    component: Option<&'a Bytes>,
    result: OnceCell<Option<(Instrumented<'a>, Bytes)>>,
}

impl<'a> LazyInstrumented<'a> {
    fn get(&self) -> Option<&(Instrumented<'a>, Bytes)> {
        let instrument = || {
            let (instrumented, changed) = Instrumented::new(self.component?)
                .inspect_err(|reason| tracing::debug!(reason, "no copies of a component"))
                .ok()?;
            Some((instrumented, changed.into()))
        };
        self.result.get_or_init(instrument).as_ref()
    }
}

/// Checks that every secret that the manifest declares is configured.
fn check_secrets(manifest: &Manifest, source: &PluginSource) -> Result<(), LoadError> {
    let is_missing = |name: &&str| !source.secrets.contains_key(*name);
    let missing: Vec<String> = manifest.secrets().filter(is_missing).map(str::to_owned).collect();
    if missing.is_empty() { Ok(()) } else { Err(LoadError::MissingSecrets(missing)) }
}
