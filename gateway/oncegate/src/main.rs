//! `oncegate`: an idempotency gateway for the API edge.

mod cli;
mod panics;

use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use mimalloc::MiMalloc;

/// The static build would otherwise use musl's allocator, which has one lock for all threads.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// For how long the process keeps memory that it has freed.
const FREED_MEMORY_KEPT_FOR: Duration = Duration::from_secs(1);

fn main() -> ExitCode {
    let arguments = cli::Arguments::parse();
    if let Err(error) = cli::start_log(&arguments) {
        eprintln!("oncegate: the log cannot start: {error}");
        return ExitCode::FAILURE;
    }
    panics::install_hook();
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("oncegate: the runtime cannot start: {error}");
            return ExitCode::FAILURE;
        }
    };
    let code = runtime.block_on(async {
        tokio::select! {
            code = cli::run(arguments) => code,
            never = return_freed_memory() => never,
        }
    });
    // Do not wait for blocking tasks, such as a compilation that timed out or a comparison of
    // policies. Nothing needs their results.
    runtime.shutdown_background();
    code
}

/// By itself, mimalloc keeps freed memory for four seconds, and then until the process frees more. So a gateway that
/// is idle after a peak would keep all of it. This runs on the main thread, which serves no request.
async fn return_freed_memory() -> ! {
    loop {
        tokio::time::sleep(FREED_MEMORY_KEPT_FOR).await;
        mimalloc::collect(true);
    }
}
