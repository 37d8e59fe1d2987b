//! `make clients`: real client libraries with their default settings against the gateway. The service
//! behind it counts what it executes. The last line is machine-readable:
//! `clients: N passed of N, executions too many: N`.

mod case;
mod client;
mod launch;
mod program;
mod protocols;
mod proxy;
mod response;
mod service;
mod setup;
mod signed_in;
mod trial;

use std::process::ExitCode;
use std::sync::Arc;

use oncegate_test_support::run;
use oncegate_test_support::score::Score;
use oncegate_test_support::suite::{Runner, Suite};

use crate::case::Case;
use crate::client::{CLIENTS, Client};
use crate::launch::not_started;
use crate::program::Program;
use crate::protocols::LIBRARIES;
use crate::setup::Setup;
use crate::trial::Trial;

#[tokio::main]
async fn main() -> ExitCode {
    let names = CLIENTS.map(|client| client.name).into_iter();
    let names = names.chain(LIBRARIES.iter().map(|library| library.name)).chain([signed_in::NAME]);
    Suite { name: "clients", choices: names.collect(), lost: None }.main(run_all).await
}

async fn run_all(runner: &Runner) {
    let clients = CLIENTS.iter().filter(|client| runner.selects(&[client.name], client.is_quick));
    let libraries =
        LIBRARIES.iter().filter(|library| runner.selects(&[library.name], library.is_quick));
    // The HTTP clients wait most of the time, so both parts run side by side.
    tokio::join!(run_http(clients.collect(), runner), protocols::run(libraries.collect(), runner),);
    if runner.selects(&[signed_in::NAME], false) {
        signed_in::run(runner).await;
    }
}

async fn run_http(clients: Vec<&Client>, runner: &Runner) {
    if clients.is_empty() {
        return;
    }
    let setup = Setup::start().await;
    for client in clients {
        run_client(client, &setup, runner).await;
    }
}

/// Runs every case that this client supports.
async fn run_client(client: &Client, setup: &Setup, runner: &Runner) {
    let program = match Program::start(client.command, &setup.trusted()).await {
        Ok(program) => Arc::new(program),
        Err(error) => return runner.add(client.name, "start", &Score::failed(not_started(&error))),
    };
    let trial = Trial::open(setup, client, Arc::clone(&program)).await;
    for case in Case::ALL.into_iter().filter(|case| client.can(*case)) {
        runner.add(client.name, case.name(), &run::to_its_end(trial.run(case)).await);
    }
    runner.print(client.name, &program.name);
    drop(trial);
    if let Some(program) = Arc::into_inner(program) {
        program.end().await;
    }
}
