//! The suites and experiments that have a make target of their own, as subcommands of one program.

mod canary;
mod chain;
mod chaos;
mod drill;
mod edge;
mod growth;
mod languages;
mod misconfigure;
mod postgres_failover;
mod shadow;
mod twins;

use std::process::ExitCode;

use anyhow::Result;
use oncegate_scenarios::drill::upstream;
use oncegate_scenarios::faults;

const USAGE: &str = "usage: harness canary | chain \
                     | chaos [seed=N] [seconds=N] [topology=NAME] [route=NAME] [mistake=NAME] | chaos-mistakes \
                     | drill [small] [mistake] [standalone | cluster | postgres] \
                     | edge | faults [ID… | --table] | growth [ID…] \
                     | languages [LANGUAGE…] | misconfigure [seed=N] [recipe=NAME] [case=NAME] [by=WAY] \
                     | postgres-failover [COUNT] [asynchronous] | shadow [FILE] | twins [RECIPE…]";

#[tokio::main]
async fn main() -> Result<ExitCode> {
    let mut arguments = std::env::args().skip(1);
    let command = arguments.next().unwrap_or_default();
    let arguments: Vec<String> = arguments.collect();
    match command.as_str() {
        "canary" => Ok(canary::run().await),
        "chain" => chain::run().await,
        "chaos" => chaos::run(&arguments).await,
        "chaos-mistakes" => chaos::run_mistakes().await,
        "drill" => drill::run(&arguments).await,
        upstream::SUBCOMMAND => upstream::serve(&arguments).await.map(|()| ExitCode::SUCCESS),
        "edge" => edge::run().await,
        "faults" => faults::run::run(&arguments),
        "growth" => Ok(growth::run(&arguments).await),
        "languages" => languages::run(&arguments).await,
        "misconfigure" => misconfigure::run(&arguments).await,
        "postgres-failover" => postgres_failover::run(&arguments).await,
        "shadow" => shadow::run(arguments.first()).await,
        "twins" => twins::run(&arguments).await,
        _ => {
            eprintln!("{USAGE}");
            Ok(ExitCode::from(2))
        }
    }
}
