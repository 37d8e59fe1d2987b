//! `make recipes`: each recipe, as `oncegate init` writes it, between its real client and an upstream whose
//! executions are counted. The last line is machine-readable:
//! `recipes: N passed of N, executions too many: N, swallowed: N`.

mod case;
mod client;
mod journal;
mod scenario;
mod stage;

use std::cell::OnceCell;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use oncegate_test_support::run;
use oncegate_test_support::score::Score;
use oncegate_test_support::suite::{Runner, Suite};
use oncegate_test_support::wait::within;

use crate::case::Case;
use crate::scenario::Scenario;
use crate::stage::Stage;

/// The timeout of one scenario.
const SCENARIO_TIMEOUT: Duration = Duration::from_secs(180);

#[tokio::main]
async fn main() -> ExitCode {
    let cases = match case::all() {
        Ok(cases) => cases,
        Err(error) => {
            eprintln!("{error}");
            return ExitCode::from(2);
        }
    };
    let names = cases.iter().flat_map(|(name, case)| [name.as_str(), case.recipe.as_str()]);
    let suite = Suite { name: "recipes", choices: names.collect(), lost: Some("swallowed") };
    let selected = async |runner: &Runner| {
        for (name, case) in &cases {
            if runner.selects(&[name.as_str(), case.recipe.as_str()], case.quick) {
                let score = run_case(name, case).await;
                runner.add(
                    name,
                    &format!("with policy and logs in target/recipes/runs/{name}"),
                    &score,
                );
            }
        }
    };
    suite.main(selected).await
}

/// Runs every scenario of a case, and prints a line for each.
async fn run_case(name: &str, case: &Case) -> Score {
    let stage = OnceCell::new();
    let started = run::to_its_end(async {
        match Stage::start(name, case).await {
            Ok(started) => drop(stage.set(started)),
            Err(error) => return Score::failed(error),
        }
        Score::default()
    })
    .await;
    let Some(stage) = stage.get() else { return started };
    let mut total = Score::default();
    for scenario in Scenario::all(case) {
        let label = format!("{name:<24} {:<28}", scenario.name());
        if let Some(reason) = case.without.get(scenario.name()) {
            println!("{label} left out: {reason}");
            continue;
        }
        let began = Instant::now();
        let score = run::to_its_end(within(SCENARIO_TIMEOUT, "its end", scenario.run(stage))).await;
        match score.passed() {
            true => println!("{label} ok, {:.1} s", began.elapsed().as_secs_f32()),
            false => println!("{label} FAILED: {}", score.wrong.join("; ")),
        }
        total.too_many += score.too_many;
        total.lost += score.lost;
        total = total.sees(score.passed(), scenario.name());
    }
    total
}
