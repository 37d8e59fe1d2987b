//! What all plugins of a host share: wasmtime's engine, the thread that interrupts long calls (`ticker`), the
//! compiled components (`catalog`), and the instance slots.
//!
//! The engine has a pool with a fixed number of instances. A *slot* is the right to one of them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tokio::time::timeout;
use wasmtime::{Engine, Store, UpdateDeadline};

use crate::base::error::{Abort, DeriveError, LoadError};
use crate::base::limits::Limits;
use crate::compile::compile_cache::{CompileCache, FunctionCache};
use crate::compile::engine;
use crate::run::catalog::{Catalog, CompiledComponent};
use crate::run::environment::Environment;
use crate::run::imports::HostState;
use crate::run::instance::{Instance, TRANSFER_BYTES_MAX};
use crate::run::reuse::IdlePool;
use crate::run::ticker::Ticker;
use crate::run::time_limit::TickAction;

/// A call that can read more bytes than this counts as large. It can hold its slot for long, because the host
/// parses the bodies during the call.
const SMALL_BODIES_BYTES_MAX: usize = 256 << 10;

pub(crate) struct Runtime {
    pub(crate) engine: Engine,
    pub(crate) ticker: Arc<Ticker>,
    pub(crate) limits: Limits,
    /// One permit for each slot of the engine's pool, so that calls wait here instead of polling the pool.
    pub(crate) slots: Arc<Semaphore>,
    /// How many calls of all plugins wait for a slot.
    slot_waiters: Arc<AtomicUsize>,
    /// Limits the calls with large bodies, so that one slot is left for the other calls. Under a memory limit there
    /// may be only two slots.
    large_calls: Semaphore,
    /// Instances between two calls; each holds a slot.
    pub(crate) idle: IdlePool,
    pub(crate) next_plugin_id: AtomicU64,
    pub(crate) catalog: Catalog,
}

impl Runtime {
    /// Starts the engine and its ticker.
    pub(crate) fn start(limits: Limits, cache: Option<CompileCache>) -> Result<Self, LoadError> {
        let failed = |error: wasmtime::Error| LoadError::Engine(format!("{error:#}"));
        let cache = Arc::new(FunctionCache::new(cache.filter(|_| !limits.hurries)));
        let engine = engine::start(&limits, &cache).map_err(failed)?;
        let ticker = Arc::new(Ticker::start(&engine).map_err(|error| failed(error.into()))?);
        let catalog = Catalog::new(&engine, cache, limits.compile_time).map_err(failed)?;
        let slots = Arc::new(Semaphore::new(limits.concurrent_instances.max(1) as usize));
        let large_calls = Semaphore::new(limits.concurrent_instances.max(2) as usize - 1);
        let idle = IdlePool::default();
        let next_plugin_id = AtomicU64::new(0);
        Ok(Self {
            engine,
            ticker,
            limits,
            slots,
            slot_waiters: Arc::default(),
            large_calls,
            idle,
            next_plugin_id,
            catalog,
        })
    }

    /// Waits until a call that can read this many bytes may take a slot. Only a large call waits, and gets a
    /// permit. Hold the result during the call.
    pub(crate) async fn turn(&self, bytes: usize) -> Option<SemaphorePermit<'_>> {
        match bytes > SMALL_BODIES_BYTES_MAX {
            true => Box::pin(self.large_calls.acquire()).await.ok(),
            false => None,
        }
    }

    /// A fresh instance, as soon as a slot is free.
    pub(crate) async fn instance(
        &self,
        compiled: &CompiledComponent,
        environment: &Arc<Environment>,
    ) -> Result<Instance, DeriveError> {
        let slot = self.slot(environment).await?;
        Instance::fresh(slot, self.store(environment), compiled).await
    }

    /// Waits for a slot, for at most the time limit of a call. A longer wait means that the queue
    /// grows faster than it drains.
    async fn slot(&self, environment: &Environment) -> Result<OwnedSemaphorePermit, DeriveError> {
        if let Ok(slot) = self.slots.clone().try_acquire_owned() {
            return Ok(slot);
        }
        self.idle.evict_oldest();
        let _waiting = SlotWaiter::new(&environment.slot_waiters, &self.slot_waiters);
        match timeout(self.limits.wall_time, self.slots.clone().acquire_owned()).await {
            Ok(Ok(slot)) => Ok(slot),
            Ok(Err(_)) | Err(_) => Err(DeriveError::overloaded(&self.limits)),
        }
    }

    /// Makes the wasmtime store of a new instance, with its limits on memory and time.
    fn store(&self, environment: &Arc<Environment>) -> Store<HostState> {
        let state = HostState::new(environment.clone(), &self.limits);
        let mut store = Store::new(&self.engine, state);
        store.limiter(|state| &mut state.memory);
        store.set_hostcall_fuel(TRANSFER_BYTES_MAX);
        engine::reset_time_limit(&mut store, &self.limits);
        self.ticker.note_call();
        let ticker = Arc::clone(&self.ticker);
        let slot_waiters = Arc::clone(&self.slot_waiters);
        store.epoch_deadline_callback(move |mut store| {
            on_tick(store.data_mut(), &ticker, &slot_waiters)
        });
        store
    }
}

/// Runs at each tick that finds a guest running. Lets the call continue, pauses it, or aborts it.
fn on_tick(
    state: &mut HostState,
    ticker: &Ticker,
    slot_waiters: &AtomicUsize,
) -> wasmtime::Result<UpdateDeadline> {
    let HostState { environment, time_limit, .. } = state;
    let other_plugin_waits =
        slot_waiters.load(Ordering::SeqCst) > environment.slot_waiters.load(Ordering::SeqCst);
    match time_limit.tick(other_plugin_waits) {
        TickAction::Continue => Ok(UpdateDeadline::Continue(1)),
        TickAction::TimeOut => Err(Abort::Timeout.into()),
        TickAction::FreeSlot => Err(Abort::SlotNeeded.into()),
        TickAction::Pause => {
            ticker.note_long_call();
            let environment = Arc::clone(environment);
            let stopwatch = Arc::clone(time_limit.stopwatch());
            let pause = async move {
                environment.time_slices.pause_call().await;
                stopwatch.lap();
            };
            Ok(UpdateDeadline::YieldCustom(1, Box::pin(pause)))
        }
    }
}

/// Counts a call while it waits for a slot.
struct SlotWaiter<'a> {
    of_plugin: &'a AtomicUsize,
    of_all: &'a AtomicUsize,
}

impl<'a> SlotWaiter<'a> {
    fn new(of_plugin: &'a AtomicUsize, of_all: &'a AtomicUsize) -> Self {
        of_plugin.fetch_add(1, Ordering::SeqCst);
        of_all.fetch_add(1, Ordering::SeqCst);
        Self { of_plugin, of_all }
    }
}

impl Drop for SlotWaiter<'_> {
    fn drop(&mut self) {
        self.of_all.fetch_sub(1, Ordering::SeqCst);
        self.of_plugin.fetch_sub(1, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn calls_with_large_bodies_leave_a_slot_to_small_ones() {
        let limits = Limits { concurrent_instances: 2, ..Limits::default() };
        let runtime = Runtime::start(limits, None).expect("an engine");
        let at_once = |bytes| timeout(Duration::ZERO, runtime.turn(bytes));
        let first = runtime.turn(1 << 20).await;
        assert!(at_once(1 << 20).await.is_err());
        assert!(at_once(SMALL_BODIES_BYTES_MAX).await.is_ok());
        drop(first);
        assert!(at_once(1 << 20).await.is_ok());
    }
}
