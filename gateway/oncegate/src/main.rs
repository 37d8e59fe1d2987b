//! `oncegate`: an idempotency gateway for the API edge.

mod cli;
mod panics;

use std::process::ExitCode;

use clap::Parser;
use oncegate_allocator::Allocator;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

fn main() -> ExitCode {
    let arguments = cli::Arguments::parse();
    cli::start_log(&arguments);
    panics::leave_out_the_compiler();
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("oncegate: the runtime cannot start: {error}");
            return ExitCode::FAILURE;
        }
    };
    let code = runtime.block_on(cli::run(arguments));
    // What still computes, a compiler past its time or a comparison of policies, does so for nobody.
    runtime.shutdown_background();
    code
}
