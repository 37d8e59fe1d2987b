//! Takes a snapshot of a plugin's component after `configure`, so that new instances can skip that call.
//!
//! Without `reuse`, each call gets a new instance, which must run `configure` first. That is the
//! same work each time: an eighth of the call for a small plugin without settings, and more with
//! many. So it runs once, at load. The instance's memories and globals are written into a copy of
//! the component, and fresh instances are made from that.
//!
//! A guest cannot tell the difference. The snapshot holds no request data, because it is taken
//! before any request. Its results are still compared with those of the original: for the samples
//! at load, and in each recheck.
//!
//! Components that `snapshot_check` rejects run `configure` each time. So do those with WASI: their
//! memory would refer to streams that the next instance does not have.
//!
//! A snapshot is compiled like its original, which can double the time to load a plugin, and the memory
//! for its code. So a large component gets none if it has nothing to prepare, like one in Python
//! without settings.

use std::sync::Arc;
use std::time::Duration;

use wasmtime_wizer::ComponentInstanceState;

use crate::base::error::DeriveError;
use crate::base::manifest::Manifest;
use crate::base::source::{ContentDigest, Origin, Wasi};
use crate::compile::instrument::Instrumented;
use crate::run::catalog::{CatalogKey, CompiledComponent};
use crate::run::environment::Environment;
use crate::run::instance::Instance;
use crate::run::runtime::Runtime;
use crate::run::time_limit::thread_cpu_time;

/// The most snapshots of one component, each for another configuration. Further configurations get none if their
/// `configure` is quick, so that startup does not slow down with every route.
const SNAPSHOTS_MAX: usize = 4;
/// The longest time for instantiation and `configure` together that counts as quick.
const QUICK_CONFIGURE: Duration = Duration::from_millis(2);
/// From this size on, a component gets no snapshot if it has nothing to prepare. A smaller one, as most in
/// JavaScript are, compiles so quickly that this test is skipped.
const LARGE_BYTES: usize = 4 << 20;
/// The CPU time of a `configure` that does no work. An interpreter needs a millisecond or two for
/// the page faults of its first call.
const IDLE_CONFIGURE: Duration = Duration::from_millis(5);
/// How often `configure` is timed. The fastest attempt counts, because the first one finds cold caches.
const ATTEMPTS: usize = 5;

/// The inputs of a snapshot.
pub(crate) struct SnapshotBuilder<'a> {
    pub(crate) runtime: &'a Runtime,
    pub(crate) digest: ContentDigest,
    pub(crate) environment: &'a Arc<Environment>,
    /// The instrumented component.
    pub(crate) compiled: &'a CompiledComponent,
    pub(crate) manifest: &'a Manifest,
    /// The size of the author's component.
    pub(crate) component_bytes: usize,
}

impl<'a> SnapshotBuilder<'a> {
    /// The compiled snapshot; `None` if every instance must run `configure`. `took` is the duration
    /// of the first `configure`.
    pub(crate) async fn build<'o>(
        &self,
        took: Duration,
        instrumented: impl FnOnce() -> Option<&'o Instrumented<'o>>,
    ) -> Option<Arc<CompiledComponent>> {
        let catalog = &self.runtime.catalog;
        let Environment { name, config, secrets, .. } = &**self.environment;
        let key = CatalogKey::Snapshot(self.digest, config.clone(), secrets.clone());
        if took <= QUICK_CONFIGURE && catalog.other_snapshots(&key) >= SNAPSHOTS_MAX {
            return None;
        }
        if self.component_bytes >= LARGE_BYTES
            && config == "{}"
            && *self.compiled.is_initialised.get_or_init(|| self.is_initialised()).await
        {
            return None;
        }
        let result =
            catalog.get(key, async { self.take(instrumented().ok_or("it has no state")?).await });
        result
            .await
            .inspect_err(|reason| {
                tracing::debug!(plugin = name, reason, "`configure` is called for each request");
            })
            .ok()
    }

    /// Whether a new instance has nothing to prepare: its memory does not grow, and its `configure`
    /// returns at once. A Go plugin fails this test, because its runtime allocates a heap at startup.
    async fn is_initialised(&self) -> bool {
        // The thread's CPU time can be used across `await`, because a plugin is loaded on a single thread.
        let cpu_time = || thread_cpu_time().unwrap_or_default();
        for _ in 0..ATTEMPTS {
            let Ok(mut instance) = self.runtime.instance(self.compiled, self.environment).await
            else {
                return false;
            };
            let started = cpu_time();
            if instance.configure().await.is_err() || instance.has_allocated() {
                return false;
            }
            let took = cpu_time().saturating_sub(started);
            tracing::debug!(plugin = self.environment.name, ?took, "`configure` was timed");
            if took <= IDLE_CONFIGURE {
                return true;
            }
        }
        false
    }

    /// Runs `configure` in a new instance, writes its state into a copy of the component, and compiles that copy.
    async fn take(&self, instrumented: &Instrumented<'_>) -> Result<CompiledComponent, String> {
        let failed = |error: DeriveError| error.to_string();
        let instance = self.runtime.instance(self.compiled, self.environment).await;
        let mut instance = instance.map_err(failed)?;
        if !instance
            .configure()
            .await
            .map_err(failed)?
            .is_ok_and(|manifest| manifest == *self.manifest)
        {
            return Err("`configure` returns a different result than before".into());
        }
        instance.renew(&self.runtime.limits);
        let mut state = StateReader { instance, failed: None };
        let bytes = instrumented.snapshot(&mut state).await;
        if let Some(error) = state.failed {
            return Err(failed(error));
        }
        let catalog = &self.runtime.catalog;
        let bytes = bytes?.into();
        let compiling = catalog.compile(self.digest, bytes, Wasi::None, Origin::Host);
        compiling.await.map_err(|error| error.to_string())
    }
}

/// Gives wizer the state of an instance, through the accessors that instrumentation added.
struct StateReader {
    instance: Instance,
    /// The first error. Wizer's trait cannot return errors, so wizer gets default values instead.
    failed: Option<DeriveError>,
}

impl StateReader {
    fn value_or_default<T: Default>(&mut self, result: Result<T, DeriveError>) -> T {
        result.unwrap_or_else(|error| {
            self.failed.get_or_insert(error);
            T::default()
        })
    }
}

impl ComponentInstanceState for StateReader {
    async fn call_func_ret_list_u8(
        &mut self,
        interface: &str,
        part: &str,
        contents: impl FnOnce(&[u8]) + Send,
    ) {
        let result = self.instance.read_state::<Vec<u8>>(interface, part).await;
        contents(&self.value_or_default(result));
    }

    async fn call_func_ret_s32(&mut self, interface: &str, part: &str) -> i32 {
        let result = self.instance.read_state(interface, part).await;
        self.value_or_default(result)
    }

    async fn call_func_ret_s64(&mut self, interface: &str, part: &str) -> i64 {
        let result = self.instance.read_state(interface, part).await;
        self.value_or_default(result)
    }

    async fn call_func_ret_f32(&mut self, interface: &str, part: &str) -> u32 {
        let result = self.instance.read_state::<f32>(interface, part).await;
        self.value_or_default(result).to_bits()
    }

    async fn call_func_ret_f64(&mut self, interface: &str, part: &str) -> u64 {
        let result = self.instance.read_state::<f64>(interface, part).await;
        self.value_or_default(result).to_bits()
    }
}
