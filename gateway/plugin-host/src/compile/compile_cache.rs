//! The cache of the machine code that plugins compile to. It keeps whole components (WebAssembly files) for a restart,
//! and single functions for a component that is similar to an earlier one.
//!
//! **The cache files hold machine code, and only their HMAC protects the process.** Neither wasmtime
//! nor Cranelift checks the code. Whoever can forge a file can run code in the gateway.
//!
//! The HMAC covers a file's name and content, under a key that is not in the directory. A file that
//! was changed, truncated, renamed or written under another key is logged, counted and replaced.
//! The HMAC does not detect an older file of the same name, but that holds code of the same
//! component from the same compiler.
//!
//! A whole component (see `precompiled`) loads without the compiler. Single functions (Cranelift's
//! incremental cache) save only about half of the time, because each is still translated to find
//! its key. They are in one file for each component and engine:
//! `{component's SHA-256}-{engine's hash}.functions`. While a component is loading, its functions
//! are also in memory, with or without a directory. So its snapshot, a copy of the component with the state that it
//! has after `configure` (see `snapshot`), reuses them.
//!
//! A new build of a plugin shares most functions with the previous one. After
//! [`Host::reuse_functions_of`](crate::Host::reuse_functions_of), only changed ones are compiled.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::hash::{Hash, Hasher};
use std::sync::{Arc, OnceLock, Weak};
use std::thread;
use std::time::Instant;

use oncegate_core::hex;
use parking_lot::{Mutex, MutexGuard};
use sha2::{Digest, Sha256};
use wasmtime::component::Component;
use wasmtime::{CacheStore, Engine};

use crate::base::source::{ContentDigest, Origin};
use crate::compile::compile_files::CacheDirectory;
pub use crate::compile::compile_files::{CacheCounts, CompileCache};
use crate::compile::function_pack::{FunctionKey, FunctionPack};
use crate::compile::precompiled::Precompiled;
use crate::compile::static_link;

/// A file is not rewritten if it lacks at most one in this many functions.
const MISSING_ONE_IN: usize = 50;

/// The function cache of one host.
pub(crate) struct FunctionCache {
    /// `None`: functions are kept only while their component is loading.
    directory: Option<Arc<CacheDirectory>>,
    store: Arc<CompilerStore>,
    /// One component at a time; the compiler uses all cores for it.
    compile_lock: Mutex<()>,
    /// The functions of the components that are loading.
    loading: Mutex<HashMap<ContentDigest, Weak<Functions>>>,
    /// The cache file of a previous build.
    previous: OnceLock<Arc<CacheFile>>,
}

impl FunctionCache {
    pub(crate) fn new(settings: Option<CompileCache>) -> Self {
        Self {
            directory: settings.map(|settings| Arc::new(CacheDirectory::new(settings))),
            store: Arc::default(),
            compile_lock: Mutex::default(),
            loading: Mutex::default(),
            previous: OnceLock::new(),
        }
    }

    /// Also takes functions from the file of a previous build. Only the first call has an effect.
    pub(crate) fn reuse_functions_of(&self, engine: &Engine, previous: &ContentDigest) {
        if let Some(file) = self.file(engine, previous) {
            self.previous.get_or_init(|| Arc::new(file));
        }
    }

    /// The store that Cranelift calls.
    pub(crate) fn store(&self) -> Arc<dyn CacheStore> {
        self.store.clone()
    }

    /// `None` without a cache directory.
    pub(crate) fn counts(&self) -> Option<CacheCounts> {
        self.directory.as_ref().map(|directory| directory.counts())
    }

    /// The functions of a component, shared by all tasks that are loading it.
    pub(crate) fn functions(&self, engine: &Engine, digest: &ContentDigest) -> Arc<Functions> {
        let mut loading = self.loading.lock();
        loading.retain(|_, functions| functions.strong_count() > 0);
        if let Some(functions) = loading.get(digest).and_then(Weak::upgrade) {
            return functions;
        }
        let file = self.file(engine, digest);
        let previous = self.previous.get().cloned();
        let functions = Arc::new(Functions { file, previous, state: Mutex::default() });
        loading.insert(*digest, Arc::downgrade(&functions));
        functions
    }

    /// The compiled form of `bytes`: from the disk, or else from `compile`. `digest` is that of the
    /// author's component.
    pub(crate) fn component<E>(
        &self,
        engine: &Engine,
        digest: &ContentDigest,
        bytes: &[u8],
        origin: Origin,
        compile: impl FnOnce() -> Result<Component, E>,
    ) -> Result<Component, E> {
        let functions = self.functions(engine, digest);
        let Some(directory) = &self.directory else {
            return self.compile(&functions, origin, compile);
        };
        let precompiled = Precompiled::new(directory, &name_prefix(engine, digest), bytes);
        if let Some(component) = precompiled.load(engine) {
            if matches!(origin, Origin::Author) {
                directory.count_compilation(true);
            }
            return Ok(component);
        }
        self.compile(&functions, origin, compile).inspect(|component| precompiled.store(component))
    }

    /// Runs `compile` with `functions` as the compiler's cache, and adds new functions to them.
    ///
    /// A snapshot shares most functions with its original, so it is not counted as a hit or miss.
    fn compile<T, E>(
        &self,
        functions: &Arc<Functions>,
        origin: Origin,
        compile: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        let _lock = self.compile_lock.lock();
        functions.state().reset_counts();
        let _guard = self.store.activate(functions);
        let started = Instant::now();
        let compiled = thread::scope(|scope| {
            // Read the file while the compiler parses the component.
            scope.spawn(|| functions.preload());
            compile()
        });
        let mut state = functions.state();
        let took = started.elapsed();
        let requested = state.requested;
        let new = state.missing;
        let taken = state.borrowed.len();
        tracing::debug!(?took, functions = requested, new, taken, "a component was compiled");
        if compiled.is_ok() {
            state.has_succeeded = true;
            if let (Some(directory), Origin::Author) = (&self.directory, origin) {
                directory.count_compilation(new <= requested / 2);
            }
        }
        compiled
    }

    fn file(&self, engine: &Engine, digest: &ContentDigest) -> Option<CacheFile> {
        let directory = self.directory.clone()?;
        let name = format!("{}.functions", name_prefix(engine, digest));
        Some(CacheFile { directory, name, functions: OnceLock::new() })
    }
}

/// How the names of a component's files begin.
fn name_prefix(engine: &Engine, digest: &ContentDigest) -> String {
    let mut compatible = Sha256Hasher(Sha256::new());
    engine.precompile_compatibility_hash().hash(&mut compatible);
    static_link::REVISION.hash(&mut compatible);
    let engine: [u8; 32] = compatible.0.finalize().into();
    format!("{}-{}", hex(digest), hex(&engine[..8]))
}

/// A hasher that is stable across runs, unlike those of the standard library.
struct Sha256Hasher(Sha256);

impl Hasher for Sha256Hasher {
    fn write(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    fn finish(&self) -> u64 {
        let digest: [u8; 32] = self.0.clone().finalize().into();
        digest.iter().take(8).fold(0, |number, byte| (number << 8) | u64::from(*byte))
    }
}

/// A cache file, read on first use.
struct CacheFile {
    directory: Arc<CacheDirectory>,
    name: String,
    functions: OnceLock<FunctionPack>,
}

impl CacheFile {
    fn functions(&self) -> &FunctionPack {
        self.functions.get_or_init(|| self.directory.read_functions(&self.name))
    }
}

/// The functions of a component while it is loading. New ones are written to disk on drop.
pub(crate) struct Functions {
    file: Option<CacheFile>,
    previous: Option<Arc<CacheFile>>,
    state: Mutex<CompileState>,
}

#[derive(Default)]
struct CompileState {
    /// The functions that were compiled, because no cache file had them.
    functions: HashMap<FunctionKey, Vec<u8>>,
    /// The functions that came from the previous build.
    borrowed: HashSet<FunctionKey>,
    /// At least one compilation has succeeded.
    has_succeeded: bool,
    /// How many functions the latest compilation looked up.
    requested: usize,
    /// How many of those it had to compile.
    missing: usize,
}

impl CompileState {
    fn reset_counts(&mut self) {
        (self.requested, self.missing) = (0, 0);
    }
}

impl Functions {
    fn preload(&self) {
        let found = self.file.as_ref().map(CacheFile::functions);
        if let (Some(previous), true) = (&self.previous, found.is_none_or(FunctionPack::is_empty)) {
            previous.functions();
        }
    }

    fn get(&self, key: &FunctionKey) -> Option<Vec<u8>> {
        let mut state = self.state();
        state.requested += 1;
        if let Some(function) = state.functions.get(key) {
            return Some(function.clone());
        }
        drop(state);
        if let Some(function) = self.file.as_ref()?.functions().get(key) {
            return Some(function.to_vec());
        }
        let function = self.previous.as_ref()?.functions().get(key)?;
        self.state().borrowed.insert(*key);
        Some(function.to_vec())
    }

    fn state(&self) -> MutexGuard<'_, CompileState> {
        self.state.lock()
    }
}

impl Drop for Functions {
    fn drop(&mut self) {
        let state = self.state.get_mut();
        let Some(file) = &self.file else { return };
        // Do not rewrite the file for a few new functions. A function's cache key can differ if the compiler's worker
        // has taken the previous function from the cache. So one in eight is new in the second run, and hardly any
        // in later runs.
        let is_up_to_date =
            state.borrowed.is_empty() && state.functions.len() <= state.requested / MISSING_ONE_IN;
        if is_up_to_date || !state.has_succeeded {
            return;
        }
        let previous = self.previous.iter().flat_map(|previous| {
            let entry = |key| Some((key, previous.functions().get(key)?));
            state.borrowed.iter().filter_map(entry)
        });
        let new = state.functions.iter().map(|(key, function)| (key, function.as_slice()));
        file.directory
            .write_functions(&file.name, file.functions().iter().chain(previous).chain(new));
    }
}

/// Serves Cranelift's look-ups from the functions of the component that is being compiled.
#[derive(Default)]
struct CompilerStore(Mutex<Option<Arc<Functions>>>);

impl std::fmt::Debug for CompilerStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("CompilerStore")
    }
}

impl CompilerStore {
    /// Serves from `functions` until the guard is dropped.
    fn activate(&self, functions: &Arc<Functions>) -> StoreGuard<'_> {
        *self.0.lock() = Some(functions.clone());
        StoreGuard(self)
    }

    fn functions(&self) -> Option<Arc<Functions>> {
        self.0.lock().clone()
    }
}

struct StoreGuard<'a>(&'a CompilerStore);

impl Drop for StoreGuard<'_> {
    fn drop(&mut self) {
        *self.0.0.lock() = None;
    }
}

impl CacheStore for CompilerStore {
    fn get(&self, key: &[u8]) -> Option<Cow<'_, [u8]>> {
        self.functions()?.get(key.try_into().ok()?).map(Cow::Owned)
    }

    fn insert(&self, key: &[u8], function: Vec<u8>) -> bool {
        let (Some(functions), Ok(key)) = (self.functions(), key.try_into()) else { return false };
        let mut state = functions.state();
        state.functions.insert(key, function);
        state.missing += 1;
        true
    }
}
