//! `harness twins [RECIPE…]`: near twins through every recipe. The last line is machine-readable:
//! `near twins: N sent, 0 swallowed`.

use std::process::ExitCode;

use anyhow::Result;
use oncegate_scenarios::twins::recipes;

pub(crate) async fn run(names: &[String]) -> Result<ExitCode> {
    let tally = recipes::run(names).await?;
    println!("{tally}");
    Ok(if tally.swallowed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
