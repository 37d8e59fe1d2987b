//! The libraries for streams, gRPC, MCP and SOAP. Each calls every server of its protocol, through two
//! gateways on Redis and through one on the embedded store.
//!
//! A library or a server is one process for the whole run. Each server has gateways of its own, and their
//! cases run one after the other, so that a gateway's counters show when a retry has arrived.

mod balancer;
mod cases;
mod deployment;
mod kill;
mod library;
mod server;
mod table;
mod trial;

use std::panic::AssertUnwindSafe;
use std::time::Instant;

use futures::future::join_all;
use futures::{FutureExt, StreamExt, stream};
use oncegate_test_support::StoreKind;
use oncegate_test_support::run::to_its_end;
use oncegate_test_support::score::Score;
use oncegate_test_support::suite::Runner;
use oncegate_test_support::wait::PATIENCE;

use self::deployment::Deployment;
use self::library::Caller;
use self::server::Service;
pub(crate) use self::table::LIBRARIES;
use self::table::{Case, Library, SERVERS, Server};
use self::trial::Trial;
use crate::launch::not_started;

/// How many servers are tried at a time. Most of a run waits for leases and the pauses of libraries.
const SERVERS_AT_A_TIME: usize = 4;

/// After this many cases that timed out, the others on the same gateways count as failed.
const TIMEOUTS_MAX: usize = 2;

/// A quick run leaves out the servers that are slow to install.
pub(crate) async fn run(libraries: Vec<&'static Library>, runner: &Runner) {
    let mut callers = Vec::new();
    for library in libraries {
        match Caller::start(library).await {
            Ok(caller) => callers.push(caller),
            Err(error) => runner.add(library.name, "start", &Score::failed(not_started(&error))),
        }
    }
    stream::iter(SERVERS.iter().filter(|server| server.is_quick || !runner.is_quick()))
        .for_each_concurrent(SERVERS_AT_A_TIME, |server| run_server(server, &callers, runner))
        .await;
    for caller in &callers {
        runner.print(caller.library.name, &caller.version);
    }
}

async fn run_server(server: &'static Server, callers: &[Caller], runner: &Runner) {
    let speaks = |caller: &&Caller| caller.library.protocol.name == server.protocol.name;
    let callers: Vec<&Caller> = callers.iter().filter(speaks).collect();
    if callers.is_empty() {
        return;
    }
    let service = match Service::start(server).await {
        Ok(service) => service,
        Err(error) => return runner.add(server.name, "start", &Score::failed(not_started(&error))),
    };
    let on_store = async |store| {
        let cases = AssertUnwindSafe(run_store(&service, store, &callers, runner)).catch_unwind();
        // Cases report their own panics. What is left is a gateway that does not start or reload.
        if let Err(panic) = cases.await {
            let why = panic.downcast_ref::<String>().map_or("a panic", String::as_str);
            runner.add(server.name, &format!("gateways on {store:?}"), &Score::failed(why));
        }
    };
    tokio::join!(on_store(StoreKind::Redis), on_store(StoreKind::Embedded));
}

async fn run_store(service: &Service, store: StoreKind, callers: &[&Caller], runner: &Runner) {
    let deployment = Deployment::start(service, store).await;
    let trials = Trial::all(service, &deployment, callers);
    let of = |cases: fn(Case) -> bool| trials.iter().filter(move |trial| cases(trial.case));
    let mut timeouts = 0;
    let mut in_turn = async |cases| {
        for trial in of(cases) {
            let began = Instant::now();
            let score = match timeouts < TIMEOUTS_MAX {
                true => to_its_end(trial.run()).await,
                false => Score::failed("not run after the timeouts above"),
            };
            timeouts += usize::from(began.elapsed() >= PATIENCE);
            trial.report(&score, runner);
        }
    };
    in_turn(|case| !matches!(case, Case::ClientStream | Case::InProgress | Case::Killed)).await;
    // These need no counter, and a refusal takes two seconds.
    join_all(of(|case| case == Case::ClientStream).map(async |trial| {
        trial.report(&to_its_end(trial.run()).await, runner);
    }))
    .await;
    deployment.set(r#"in_flight = "conflict""#).await;
    in_turn(|case| case == Case::InProgress).await;
    kill::run(&deployment, of(|case| case == Case::Killed).collect(), runner).await;
}
