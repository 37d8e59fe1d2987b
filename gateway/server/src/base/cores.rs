//! Starts one single-threaded Tokio runtime for each CPU core, to serve the requests of clients.
//!
//! A request stays on the thread of its connection, and so do the connections to Redis and to the upstream that
//! it uses. On a multi-threaded runtime each of them could run on another thread, and waking that thread costs
//! more than the request itself: a first execution took 1.27 times the CPU time
//! (`docs/internals/decisions.md#one-runtime-for-each-core`).
//!
//! Everything else, such as the admin API and reloads, runs on the runtime of `main`.

use std::future::pending;
use std::num::NonZero;
use std::sync::OnceLock;
use std::{io, thread};

use oncegate_config::reader::Measured;
use oncegate_config::size::Size;
use oncegate_policy::process::{ControlGroup, Settings};
use tokio::runtime::{Builder, Handle};

/// The memory that the default limits can need, in bytes. With less, `overload.fit_memory` is needed to bound
/// the responses of running operations.
const DEFAULTS_NEED: u64 = 8 << 30;

static COUNT: OnceLock<usize> = OnceLock::new();

/// Starts the runtimes, and logs which resources the gateway uses. The runtimes end with the
/// process; the drain waits for their tasks.
pub(crate) fn start(settings: &Settings) -> io::Result<Vec<Handle>> {
    let Settings { listener, overload, plugin_limits, .. } = settings;
    let threads = count_for(settings);
    let size = |bytes| tracing::field::display(Size(bytes).spelled());
    tracing::info!(
        cpu_limit = ControlGroup::of_process().millicores.map(|limit| limit as f64 / 1000.0),
        threads,
        memory_limit = overload.memory_limit.map(size),
        memory = overload.memory.map(size),
        max_running = overload.max_running,
        body_memory = size(overload.body_memory),
        answer_memory = size(overload.answer_memory),
        max_connections = listener.max_connections,
        plugin_instances = plugin_limits.instances,
        "resources"
    );
    if let (Some(limit), None) = (ControlGroup::of_process().memory_bytes, overload.memory_limit)
        && limit < DEFAULTS_NEED
    {
        tracing::warn!(
            limit,
            "the default limits can need more memory than the control group allows; set `overload.fit_memory = true`"
        );
    }
    (0..threads).map(spawn_runtime).collect()
}

/// The number of runtimes that [`start`] starts.
pub(crate) fn count_for(settings: &Settings) -> usize {
    *COUNT.get_or_init(|| settings.listener.threads.unwrap_or_else(available))
}

/// The number of runtimes.
pub(crate) fn count() -> usize {
    *COUNT.get_or_init(available)
}

/// The processors that this process may use. A fractional limit is rounded down: the kernel pauses
/// all threads of a group that has used up its quota, and with them their requests.
fn available() -> usize {
    let processors = thread::available_parallelism().map_or(1, NonZero::get);
    let limit = ControlGroup::of_process()
        .millicores
        .and_then(|millicores| usize::try_from(millicores / 1000).ok());
    limit.unwrap_or(processors).clamp(1, processors)
}

fn spawn_runtime(number: usize) -> io::Result<Handle> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    let run = move || runtime.block_on(pending::<()>());
    thread::Builder::new().name(format!("oncegate-core-{number}")).spawn(run)?;
    Ok(handle)
}
