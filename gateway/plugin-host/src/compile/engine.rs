//! Configures the wasmtime engine that compiles and runs plugins (its *guests*), and gives the reason for each setting.
//!
//! It compiles with Cranelift. With `Limits::hurries` it uses Winch, which compiles faster and gives slower code.

use wasmtime::{
    Collector, Config, Enabled, Engine, InstanceAllocationStrategy, OptLevel,
    PoolingAllocationConfig, Store, Strategy,
};

use crate::base::limits::Limits;
use crate::compile::compile_cache::FunctionCache;

/// Core instances, memories and tables that one component may consist of. A small guest has a
/// handful; Python brings a hundred core instances, script engines a few memories and tables.
const CORE_INSTANCES_PER_COMPONENT: u32 = 128;
const MEMORIES_PER_COMPONENT: u32 = 3;
const TABLES_PER_COMPONENT: u32 = 8;

/// How much of a memory and of a table is reset for the next instance by overwriting it. The rest goes back to the
/// kernel, which stalls the other threads of the process, and costs the next instance a fault for each page.
struct ResidentBytes {
    memory: usize,
    table: usize,
}

/// With `PAGEMAP_SCAN` (Linux 6.7), only pages that were written count, including those in swap. A call in Python writes
/// about 1 MiB. A larger limit would be slower: once a page is resident, it is overwritten after every call.
const RESIDENT_WITH_SCAN: ResidentBytes = ResidentBytes { memory: 2 << 20, table: 256 << 10 };
/// Without the scan, the first bytes are overwritten whether they were written or not. The built-in plugins fit into these.
const RESIDENT_WITHOUT_SCAN: ResidentBytes = ResidentBytes { memory: 128 << 10, table: 16 << 10 };

/// Host functions parse JSON of bounded depth and match patterns on the same stack.
const HOST_STACK_BYTES: usize = 1536 * 1024;

/// Fuel per millisecond under Winch. No guest has been seen to use more; an endless loop uses half.
const INSTRUCTIONS_PER_MS: u64 = 4_000_000;
/// How many times more stack Winch's code needs.
const WINCH_STACK_FACTOR: usize = 4;

/// An engine for these limits.
pub(crate) fn start(limits: &Limits, cache: &FunctionCache) -> wasmtime::Result<Engine> {
    let mut config = config(limits);
    match limits.hurries {
        true => use_winch(&mut config, limits),
        false => {
            config.enable_incremental_compilation(cache.store())?;
        }
    }
    Engine::new(&config)
}

fn config(limits: &Limits) -> Config {
    let mut config = Config::new();
    config
        .strategy(Strategy::Cranelift)
        .cranelift_opt_level(OptLevel::Speed)
        // Epoch interruption stops an endless loop, and is cheaper than fuel.
        .epoch_interruption(true)
        // The interface is synchronous. Support for concurrent guests doubles the cost of a
        // call that is otherwise one microsecond.
        .concurrency_support(false)
        // The same request must give the same key on every CPU.
        .cranelift_nan_canonicalization(true)
        .relaxed_simd_deterministic(true)
        // For guests with garbage collection or exceptions. The heap grows through the limiter of
        // the memories, and a guest cannot observe a collection. This collector also frees cycles.
        .collector(Collector::Copying)
        // Only debuggers and source locations need these. Traps and function names work without
        // them, and large components load faster.
        .native_unwind_info(false)
        .generate_address_map(false)
        // The initial image of a memory is mapped, not copied.
        .memory_init_cow(true)
        .max_wasm_stack(limits.stack_bytes)
        // The rest is for host functions.
        .async_stack_size(limits.stack_bytes + HOST_STACK_BYTES)
        .allocation_strategy(InstanceAllocationStrategy::Pooling(pool(limits)));
    config
}

/// Selects Winch, a single-pass compiler that does not optimise. Its guests are stopped by fuel,
/// not by epochs. It refuses garbage collection and exceptions.
fn use_winch(config: &mut Config, limits: &Limits) {
    let stack = limits.stack_bytes * WINCH_STACK_FACTOR;
    config
        .strategy(Strategy::Winch)
        .cranelift_opt_level(OptLevel::None)
        .epoch_interruption(false)
        .consume_fuel(true)
        .max_wasm_stack(stack)
        .async_stack_size(stack + HOST_STACK_BYTES);
}

/// Gives a guest the time limit of one call.
pub(crate) fn reset_time_limit<T: 'static>(store: &mut Store<T>, limits: &Limits) {
    store.set_epoch_deadline(1);
    if limits.hurries {
        let milliseconds = u64::try_from(limits.wall_time.as_millis()).unwrap_or(u64::MAX);
        let fuel = store.set_fuel(milliseconds.saturating_mul(INSTRUCTIONS_PER_MS));
        debug_assert!(fuel.is_ok(), "this engine counts instructions");
    }
}

/// The pooling allocator reserves everything for instances once: address space, not memory.
fn pool(limits: &Limits) -> PoolingAllocationConfig {
    let instances = limits.concurrent_instances.max(1);
    let (scan, resident) = match PoolingAllocationConfig::is_pagemap_scan_available() {
        true => (Enabled::Yes, RESIDENT_WITH_SCAN),
        false => (Enabled::No, RESIDENT_WITHOUT_SCAN),
    };
    let mut pool = PoolingAllocationConfig::new();
    pool.total_component_instances(instances)
        .total_core_instances(instances.saturating_mul(CORE_INSTANCES_PER_COMPONENT))
        // A garbage-collected heap takes one of these memory slots. It gets no extra slot: such guests have only one
        // other memory, and a fourth slot for each instance would exceed the address space of some machines.
        .total_memories(instances.saturating_mul(MEMORIES_PER_COMPONENT))
        .total_tables(instances.saturating_mul(TABLES_PER_COMPONENT))
        .total_stacks(instances)
        .total_gc_heaps(instances)
        .max_memories_per_component(MEMORIES_PER_COMPONENT)
        .max_tables_per_component(TABLES_PER_COMPONENT)
        // A linked module has the memories and tables of all its libraries (`static_link`).
        .max_memories_per_module(MEMORIES_PER_COMPONENT)
        .max_tables_per_module(TABLES_PER_COMPONENT)
        .max_memory_size(limits.memory_bytes)
        .table_elements(limits.table_elements)
        .linear_memory_keep_resident(resident.memory)
        .table_keep_resident(resident.table)
        .pagemap_scan(scan);
    // Memory protection keys stay off, by leaving out wasmtime's feature for them.
    pool
}
