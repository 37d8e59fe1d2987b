//! `make neighbours`: the gateway between real proxies, servers, clients and stores. The service
//! at the end counts what it executes. The last line is machine-readable:
//! `neighbours: N passed of N, executions too many: N, lost: N`. If this machine cannot run some rows,
//! they do not count as passed, and the line ends with `, skipped: N`.

use std::process::ExitCode;

use oncegate_neighbours::row::{Case, Row};
use oncegate_neighbours::rows;
use oncegate_test_support::score::Score;
use oncegate_test_support::suite::{Runner, Suite};

#[tokio::main]
async fn main() -> ExitCode {
    let rows = rows::all();
    let choices = rows.iter().map(|row| row.id).collect();
    let suite = Suite { name: "neighbours", choices, lost: Some("lost") };
    let cases = async |runner: &Runner| {
        for row in &rows {
            for case in row.cases.iter().filter(|case| runner.selects(&[row.id], case.quick)) {
                run(row, case, runner).await;
            }
        }
    };
    suite.main(cases).await
}

async fn run(row: &Row, case: &Case, runner: &Runner) {
    let (versions, score) = match case.versions() {
        Ok(versions) => (versions, case.run().await),
        Err(error) => (error, Score::failed("tests/setup.sh neighbours installs it")),
    };
    if score.passed() {
        println!("{} {versions}: passed, executions: {}", row.id, score.executed);
    }
    runner.add(row.id, &format!("{versions} ({})", row.situation), &score);
}
