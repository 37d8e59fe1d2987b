//! `harness postgres-failover`. The last line is machine-readable:
//! `failovers: 20, operations: N, 0 twice, 0 lost`.

use std::process::ExitCode;

use anyhow::{Context as _, Result};
use oncegate_rig::store::Setup;
use oncegate_scenarios::postgres_failover;

pub(crate) async fn run(arguments: &[String]) -> Result<ExitCode> {
    let (mut failovers, mut setup) = (20, Setup::Lossless);
    for argument in arguments {
        match argument.as_str() {
            "asynchronous" => setup = Setup::Asynchronous,
            count => {
                let wrong = || format!("`{count}` is neither a number nor `asynchronous`");
                failovers = count.parse().with_context(wrong)?;
            }
        }
    }
    let verdict = postgres_failover::run(failovers, setup).await?;
    println!("{}", verdict.last_line);
    Ok(if verdict.is_good { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
