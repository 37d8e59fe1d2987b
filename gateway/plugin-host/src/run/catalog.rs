//! An in-memory cache of compiled plugin components. It has one entry for each distinct component, and one for each
//! *snapshot*, which is a copy of a component in its state after `configure`.
//!
//! Compiling takes milliseconds to seconds. So the same bytes are compiled once, however many
//! routes or generations use them, also when they are loaded concurrently. Entries are weak
//! references: the code is freed with the last plugin that uses it, so reloads do not grow the
//! process. `compile_cache` keeps compiled code across restarts.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Mutex as AsyncMutex, OnceCell};
use tokio::task::JoinError;
use tokio::time::timeout;
use wasmtime::Engine;
use wasmtime::component::{Component, HasSelf, InstancePre, Linker};

use crate::base::bindings::{self, GuestIndices};
use crate::base::error::LoadError;
use crate::base::source::{ContentDigest, Origin, Wasi};
use crate::base::text::one_line;
use crate::compile::compile_cache::{CacheCounts, FunctionCache, Functions};
use crate::compile::compile_cost;
use crate::compile::static_link::link_libraries;
use crate::output::protocol::ProtocolExports;
use crate::run::imports::{self, HostState};
use crate::run::wasi;

/// A compiled component with its imports checked and linked, ready to be instantiated.
pub(crate) struct CompiledComponent {
    pub(crate) digest: ContentDigest,
    pub(crate) pre: InstancePre<HostState>,
    /// What every plugin exports.
    pub(crate) exports: GuestIndices,
    /// Whether it exports `settle`.
    pub(crate) settles: bool,
    /// Whether it exports `ask` and `judge`.
    pub(crate) probes: bool,
    pub(crate) protocol: ProtocolExports,
    /// Whether it has the exports that a snapshot needs (see `instrument`).
    pub(crate) is_instrumented: bool,
    /// Whether `configure` has nothing to prepare when `config` is empty, so that no snapshot is needed. This is
    /// measured once, so that a reload cannot come to another result and compile a snapshot.
    pub(crate) is_initialised: OnceCell<bool>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) enum CatalogKey {
    /// A component as its author built it.
    Original(ContentDigest, Wasi),
    /// Its snapshot after `configure`, for this configuration and these secrets.
    Snapshot(ContentDigest, String, Arc<BTreeMap<String, Vec<u8>>>),
}

/// One component of the catalog. The task that holds the lock compiles it; the others wait and then find the
/// result.
type Entry = AsyncMutex<Weak<CompiledComponent>>;

pub(crate) struct Catalog {
    linker: Linker<HostState>,
    cache: Arc<FunctionCache>,
    compile_time: Duration,
    entries: Mutex<HashMap<CatalogKey, Arc<Entry>>>,
}

impl Catalog {
    pub(crate) fn new(
        engine: &Engine,
        cache: Arc<FunctionCache>,
        compile_time: Duration,
    ) -> wasmtime::Result<Self> {
        let mut linker = Linker::new(engine);
        bindings::Guest::add_to_linker::<_, HasSelf<_>>(&mut linker, |state| state)?;
        Ok(Self { linker, cache, compile_time, entries: Mutex::default() })
    }

    /// Returns the entry for `key`. Runs `build` only if there is none.
    pub(crate) async fn get<E>(
        &self,
        key: CatalogKey,
        build: impl Future<Output = Result<CompiledComponent, E>>,
    ) -> Result<Arc<CompiledComponent>, E> {
        let entry = self.entry(key);
        let mut weak = entry.lock().await;
        if let Some(compiled) = weak.upgrade() {
            return Ok(compiled);
        }
        let compiled = Arc::new(build.await?);
        *weak = Arc::downgrade(&compiled);
        Ok(compiled)
    }

    /// The cached functions of a component. They stay in memory while the result is held.
    pub(crate) fn functions(&self, digest: &ContentDigest) -> Arc<Functions> {
        self.cache.functions(self.linker.engine(), digest)
    }

    /// Compiles a component, or an instrumented form or snapshot of it. `digest` is the original's.
    pub(crate) async fn compile(
        &self,
        digest: ContentDigest,
        bytes: Bytes,
        wasi: Wasi,
        origin: Origin,
    ) -> Result<CompiledComponent, LoadError> {
        let linker = self.linker.clone();
        let cache = self.cache.clone();
        let compiling = move || {
            let engine = linker.engine();
            let compile = || component(engine, &digest, &bytes, origin);
            let component = cache.component(engine, &digest, &bytes, origin, compile)?;
            link(linker, digest, &component, wasi)
        };
        // The compiler cannot be interrupted: after a timeout it runs on, and its result is
        // dropped.
        match timeout(self.compile_time, tokio::task::spawn_blocking(compiling)).await {
            Ok(Ok(result)) => result,
            Err(_) => Err(LoadError::CompileTime { max: self.compile_time }),
            Ok(Err(failed)) => Err(LoadError::Compile(panic_message(failed))),
        }
    }

    /// Lets later compilations take functions from the cache file of a previous build.
    pub(crate) fn reuse_functions_of(&self, previous: &ContentDigest) {
        self.cache.reuse_functions_of(self.linker.engine(), previous);
    }

    /// Statistics of the disk cache, if there is one.
    pub(crate) fn cache_counts(&self) -> Option<CacheCounts> {
        self.cache.counts()
    }

    /// How many different components are compiled and in use.
    pub(crate) fn in_use(&self) -> usize {
        self.used_entries().keys().filter(|key| matches!(key, CatalogKey::Original(..))).count()
    }

    /// How many snapshots of the same component exist for other configurations.
    pub(crate) fn other_snapshots(&self, key: &CatalogKey) -> usize {
        let CatalogKey::Snapshot(digest, ..) = key else { return 0 };
        let is_other = |other: &&CatalogKey| {
            *other != key && matches!(other, CatalogKey::Snapshot(same, ..) if same == digest)
        };
        self.used_entries().keys().filter(is_other).count()
    }

    fn entry(&self, key: CatalogKey) -> Arc<Entry> {
        self.used_entries().entry(key).or_default().clone()
    }

    /// Locks the map, and removes the entries that are no longer used.
    fn used_entries(&self) -> MutexGuard<'_, HashMap<CatalogKey, Arc<Entry>>> {
        // A panic cannot leave the map inconsistent.
        let mut entries = self.entries.lock();
        entries.retain(|_, entry| is_used(entry));
        entries
    }
}

/// The first line of the compiler's panic message, which may contain a whole function.
fn panic_message(failed: JoinError) -> String {
    let message = failed.try_into_panic().ok().map(|message| match message.downcast::<String>() {
        Ok(message) => *message,
        Err(message) => {
            message.downcast::<&str>().map_or_else(|_| String::new(), |message| message.to_string())
        }
    });
    let message = message.unwrap_or_default();
    one_line(format!("the compiler failed: {}", message.lines().next().unwrap_or_default()), 200)
}

/// Whether a task is about to compile into the entry, or its component is in use.
fn is_used(entry: &Arc<Entry>) -> bool {
    Arc::strong_count(entry) > 1 || entry.try_lock().is_ok_and(|weak| weak.strong_count() > 0)
}

/// Checks a component's imports and exports, and links it.
fn link(
    mut linker: Linker<HostState>,
    digest: ContentDigest,
    component: &Component,
    wasi: Wasi,
) -> Result<CompiledComponent, LoadError> {
    imports::check_imports(linker.engine(), component, wasi)?;
    let wrong_interface = |error: wasmtime::Error| LoadError::WrongInterface(format!("{error:#}"));
    if wasi == Wasi::Frozen {
        wasi::link(&mut linker, component).map_err(wrong_interface)?;
    }
    let pre = linker.instantiate_pre(component).map_err(wrong_interface)?;
    let exports = GuestIndices::new(&pre).map_err(wrong_interface)?;
    let has = |name: &str| component.get_export_index(None, name).is_some();
    if has("ask") != has("judge") {
        let rule =
            "it exports only one of `ask` and `judge`, but a plugin must export both or neither";
        return Err(LoadError::WrongInterface(rule.into()));
    }
    let settles = has("settle");
    let probes = has("ask");
    let protocol = ProtocolExports {
        interpret: has("interpret"),
        refuse: has("refuse"),
        remember: has("remember"),
        adapt: has("adapt"),
    };
    Ok(CompiledComponent {
        digest,
        pre,
        exports,
        settles,
        probes,
        protocol,
        is_instrumented: false,
        is_initialised: OnceCell::new(),
    })
}

/// Rejects a core module. It has the magic number of a component, but another version.
pub(crate) fn check_kind(bytes: &[u8]) -> Result<(), LoadError> {
    match bytes.starts_with(b"\0asm\x01\0\0\0") {
        true => Err(LoadError::CoreModule),
        false => Ok(()),
    }
}

/// Compiles a component, unless that would be too expensive.
fn component(
    engine: &Engine,
    digest: &ContentDigest,
    bytes: &[u8],
    origin: Origin,
) -> Result<Component, LoadError> {
    check_kind(bytes)?;
    let failed = |why: String| LoadError::Compile(why);
    // Only the author's code needs this check. A snapshot has the code of its original, which was checked.
    if matches!(origin, Origin::Author) {
        compile_cost::check(bytes).map_err(failed)?;
    }
    let compile =
        |bytes: &[u8]| Component::new(engine, bytes).map_err(|error| format!("{error:#}"));
    // A component with dynamic libraries instantiates faster if they are merged first (see `static_link`). If that
    // fails, the original is compiled.
    let link_error = match link_libraries(bytes).map(|linked| compile(&linked?)) {
        Some(Ok(component)) => return Ok(component),
        Some(Err(error)) => Some(error),
        None => None,
    };
    // If the original has an error too, only that is reported, because its author knows the original.
    let component = compile(bytes).map_err(failed)?;
    if let Some(error) = link_error {
        tracing::warn!(
            sha256 = oncegate_core::hex(digest),
            error = one_line(error, 200),
            "the libraries of a plugin cannot be linked, so each of its calls takes several times as long"
        );
    }
    Ok(component)
}
