//! `harness edge`: sends malformed and excessive traffic to the listener. The last line is
//! machine-readable: `raw cases: N passed of N, disagreements: 0, h2 cases: N passed of N,
//! amplification: X`.

use std::process::ExitCode;

use anyhow::{Context, Result};
use oncegate_scenarios::edge::corpus::{self, Case};
use oncegate_scenarios::edge::origin::{Origin, Strict};
use oncegate_scenarios::edge::raw::{self, TableResult};
use oncegate_scenarios::edge::servers::Server;
use oncegate_scenarios::edge::{Outcome, h2, memory, nginx, slow};
use oncegate_test_support::{StoreKind, World};

/// The most memory that one client may occupy, as a multiple of the configured limit.
const AMPLIFICATION_MAX: f64 = 10.0;

pub(crate) async fn run() -> Result<ExitCode> {
    let cases = corpus::cases();
    let mut strict = Origin::Strict(Strict::start().await.context("no port is free")?);
    let raw = raw::run(&cases, &mut strict).await;
    report(&raw);
    let beside_nginx = nginx::compare(&cases).await.context("nginx cannot be compared")?;
    beside_nginx.findings.iter().for_each(|finding| println!("{finding}"));
    println!("Requests that only nginx forwards, as the manual says: {}", beside_nginx.explained);
    let disagreements = differential(&cases).await? + beside_nginx.findings.len();

    let slow = slow::Slow::start().await.cases().await;
    let slow_passed = table("Slow clients: which limit let them go, and after how long", &slow);
    let world = World::payments(StoreKind::Redis).await;
    let mut frames = h2::cases(&world).await;
    frames.extend(h2::flooded(&world).await);
    let frames_passed = table("HTTP/2 frames", &frames);
    let amplification = memory::amplification().await;
    println!(
        "\nraw cases: {} passed of {}, disagreements: {disagreements}, h2 cases: {frames_passed} passed of {}, amplification: {amplification:.1}",
        raw.passed,
        raw.tried,
        frames.len()
    );
    let good = raw.passed == raw.tried
        && disagreements == 0
        && slow_passed == slow.len()
        && frames_passed == frames.len()
        && amplification < AMPLIFICATION_MAX;
    Ok(if good { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Runs the cases with real servers as origins. Counts how often a server saw other requests than
/// expected, or the next client got a wrong response.
async fn differential(cases: &[Case]) -> Result<usize> {
    let mut disagreements = 0;
    for server in Server::start_all().await? {
        let tally = raw::run(cases, &mut Origin::Server(server)).await;
        report(&tally);
        disagreements += tally.findings.len();
    }
    Ok(disagreements)
}

fn report(tally: &TableResult) {
    for finding in &tally.findings {
        println!("{finding}");
    }
}

fn table(title: &str, outcomes: &[Outcome]) -> usize {
    println!("\n{title}");
    for Outcome { name, passed, told } in outcomes {
        println!("  {} {name:<40} {told}", if *passed { "ok    " } else { "FAILED" });
    }
    outcomes.iter().filter(|outcome| outcome.passed).count()
}
