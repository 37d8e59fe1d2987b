//! What all plugins of a host share: the engine, the ticker, the instance slots and the catalogue.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Instant;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tokio::time::timeout;
use wasmtime::{Engine, Store, UpdateDeadline};

use crate::catalog::{Catalog, CompiledComponent};
use crate::compile_cache::{CompileCache, FunctionCache};
use crate::engine;
use crate::environment::Environment;
use crate::error::{Abort, DeriveError, LoadError};
use crate::imports::HostState;
use crate::instance::{Instance, TRANSFER_BYTES_MAX};
use crate::limits::Limits;
use crate::reuse::IdlePool;
use crate::ticker::Ticker;

/// With larger bodies a call can hold its slot for long, because the host parses them meanwhile.
const SMALL_BODIES_BYTES_MAX: usize = 256 << 10;

pub(crate) struct Runtime {
    pub(crate) engine: Engine,
    pub(crate) ticker: Arc<Ticker>,
    pub(crate) limits: Limits,
    /// One permit for each slot of the engine's pool, so that calls wait here instead of polling
    /// it.
    pub(crate) slots: Arc<Semaphore>,
    /// Calls with large bodies leave one slot to the others. Under a memory limit there may be only two.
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
        let (idle, next_plugin_id) = (IdlePool::default(), AtomicU64::new(0));
        Ok(Self { engine, ticker, limits, slots, large_calls, idle, next_plugin_id, catalog })
    }

    /// Waits until a call that can read this many bytes may take a slot. Hold the result during the call.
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
        let slot = self.slot().await?;
        Instance::fresh(slot, self.store(environment), compiled).await
    }

    /// Waits for a slot, for at most the time limit of a call. A longer wait means that the queue
    /// grows faster than it drains.
    async fn slot(&self) -> Result<OwnedSemaphorePermit, DeriveError> {
        if let Ok(slot) = self.slots.clone().try_acquire_owned() {
            return Ok(slot);
        }
        self.idle.evict_oldest();
        match timeout(self.limits.wall_time, self.slots.clone().acquire_owned()).await {
            Ok(Ok(slot)) => Ok(slot),
            Ok(Err(_)) | Err(_) => Err(DeriveError::Overloaded),
        }
    }

    fn store(&self, environment: &Arc<Environment>) -> Store<HostState> {
        let state = HostState::new(environment.clone(), &self.limits);
        let mut store = Store::new(&self.engine, state);
        store.limiter(|state| &mut state.memory);
        store.set_hostcall_fuel(TRANSFER_BYTES_MAX);
        // At every tick a running guest yields to other tasks, until it times out.
        engine::reset_time_limit(&mut store, &self.limits);
        self.ticker.note_call();
        let ticker = Arc::clone(&self.ticker);
        store.epoch_deadline_callback(move |mut store| {
            ticker.note_running_guest();
            if store.data_mut().deadline.tick(Instant::now()) {
                return Err(Abort::Timeout.into());
            }
            Ok(UpdateDeadline::Yield(1))
        });
        store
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
