//! `harness misconfigure`: damaged set-ups of every recipe. The last line is machine-readable:
//! `misconfigurations: N tried, 0 silent`.

use std::process::ExitCode;

use anyhow::{Context as _, Result, bail};
use oncegate_scenarios::changes::Changes;
use oncegate_scenarios::misconfigure::{Misconfigure, Way};

use crate::chaos::one_of;

/// An argument without a value, as `make` passes it, keeps its default.
pub(crate) async fn run(arguments: &[String]) -> Result<ExitCode> {
    let mut run = Misconfigure { seed: u64::from(rand::random::<u32>()), ..Default::default() };
    for argument in arguments {
        match argument.split_once('=') {
            Some(("seed" | "recipe" | "case" | "by", "")) => {}
            Some(("seed", value)) => {
                run.seed =
                    value.parse().with_context(|| format!("`{argument}` needs a whole number"))?;
            }
            Some(("recipe", value)) => run.recipe = Some(value.to_owned()),
            Some(("case", "quick")) => run.is_quick = true,
            Some(("case", value)) => run.case = Some(value.to_owned()),
            Some(("by", value)) => run.way = Some(one_of(&Way::ALL, value)?),
            _ => bail!("`{argument}` is none of: seed=N, recipe=NAME, case=NAME, by=WAY"),
        }
    }
    println!("== SEED={}", run.seed);
    if let Some(changes) = changes_of(&run)? {
        let tally = changes.run().await?;
        println!("{tally}");
        if !tally.is_good() {
            return Ok(ExitCode::FAILURE);
        }
        if run.case.is_some() {
            return Ok(ExitCode::SUCCESS);
        }
    }
    let tally = run.run().await?;
    println!("{tally}");
    Ok(if tally.is_good() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// The sequences of changes that belong to this run. The case `changes` selects all, and `changes-N` one.
fn changes_of(run: &Misconfigure) -> Result<Option<Changes>> {
    let number = match run.case.as_deref().map(|case| case.strip_prefix("changes")) {
        None if run.way.is_none() => None,
        None | Some(None) => return Ok(None),
        Some(Some("")) => None,
        Some(Some(number)) => {
            Some(number.trim_start_matches('-').parse().context("`changes-N` needs a number")?)
        }
    };
    Ok(Some(Changes { seed: run.seed, is_quick: run.is_quick, recipe: run.recipe.clone(), number }))
}
