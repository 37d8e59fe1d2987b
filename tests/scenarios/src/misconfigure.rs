//! Damages what `oncegate init` writes, as people do, and looks for protection that is lost in silence.
//!
//! Each trial has its own folder, store and gateway. So no warning is left from an earlier trial, and each
//! can be repeated alone.

mod alerts;
pub(crate) mod api;
mod damage;
pub(crate) mod recipes;
pub(crate) mod site;
mod sound_day;
mod traffic;
mod trial;
mod warnings;

use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZero;
use std::panic::AssertUnwindSafe;
use std::thread::available_parallelism;

use anyhow::{Context as _, Result, anyhow, ensure};
use futures::{FutureExt as _, StreamExt as _, stream};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;

use self::damage::Case;
pub use self::damage::Way;
use self::recipes::{RECIPES, Recipe};
use self::trial::Verdict;

/// A whole run with fewer set-ups no longer recognises the lines of the policies.
const SET_UPS_MIN: usize = 500;
/// A trial also waits, for the disk and for the watcher.
const TRIALS_PER_PROCESSOR: usize = 2;
/// The quick form tries so many set-ups of each recipe.
const QUICK_SET_UPS: usize = 2;
/// It also tries each typing mistake and folder with this recipe, which has all kinds of them.
const QUICK_RECIPE: &str = "openai";

/// What to try.
#[derive(Debug, Default)]
pub struct Misconfigure {
    /// Decides the typing mistakes, the ways, and the choice of the quick form.
    pub seed: u64,
    /// Only some set-ups of each recipe.
    pub is_quick: bool,
    /// Only this recipe.
    pub recipe: Option<String>,
    /// Only this case, such as `cut-12`, or this kind, such as `cut`.
    pub case: Option<String>,
    /// Only this way, for each case that allows it.
    pub way: Option<Way>,
}

/// The result of a run. A set-up counts once, in however many ways it was tried.
#[derive(Debug, Default)]
pub struct Tally {
    tried: usize,
    silent: usize,
    trials: BTreeMap<&'static str, usize>,
    sound_days: usize,
    false_warnings: usize,
}

impl Misconfigure {
    /// Prints a line for each recipe, and each silent trial with the command that repeats it.
    pub async fn run(&self) -> Result<Tally> {
        recipes::check_complete()?;
        let at_once = TRIALS_PER_PROCESSOR * available_parallelism().map_or(1, NonZero::get);
        let mut tally = Tally::default();
        for (recipe, number) in RECIPES.iter().zip(0..) {
            let name = recipe.name;
            if self.recipe.as_ref().is_some_and(|wanted| wanted != name) {
                continue;
            }
            let policy = trial::sound_policy(recipe).await.context(name)?;
            let cases = self.choose(recipe, &policy, self.seed.wrapping_add(number));
            let mut results = stream::iter(&cases)
                .map(|case| self.run_case(recipe, case))
                .buffer_unordered(at_once);
            let mut silent = 0;
            while let Some(verdicts) = results.next().await.transpose()? {
                silent += usize::from(verdicts.iter().any(Verdict::is_silent));
                for verdict in verdicts {
                    *tally.trials.entry(verdict.name()).or_default() += 1;
                }
            }
            let of_traffic = self.damage_traffic(recipe, at_once).await?;
            silent += of_traffic.iter().filter(|verdict| verdict.is_silent()).count();
            for verdict in &of_traffic {
                *tally.trials.entry(verdict.name()).or_default() += 1;
            }
            let tried = cases.len() + of_traffic.len();
            if tried > 0 {
                println!("{name}: {tried} tried, {silent} silent");
            }
            if let Some(warnings) = self.sound_day(recipe, number).await? {
                tally.sound_days += 1;
                tally.false_warnings += warnings;
            }
            tally.tried += tried;
            tally.silent += silent;
        }
        ensure!(
            tally.tried + tally.sound_days > 0,
            "no set-up has this recipe, case and way: see tests/scenarios/README.md"
        );
        let is_part =
            self.is_quick || self.recipe.is_some() || self.case.is_some() || self.way.is_some();
        ensure!(is_part || tally.tried >= SET_UPS_MIN, "only {} set-ups were made", tally.tried);
        Ok(tally)
    }

    fn choose(&self, recipe: &Recipe, policy: &str, seed: u64) -> Vec<Case> {
        let mut random = StdRng::seed_from_u64(seed);
        let mut cases = damage::cases(recipe, policy, seed);
        for case in &mut cases {
            match self.way {
                Some(wanted) => case.ways.retain(|way| *way == wanted),
                // These are too many to try each in every way.
                None if case.damage.removes_lines() => case.ways = vec![Way::any(&mut random)],
                None => {}
            }
        }
        if let Some(wanted) = &self.case {
            cases.retain(|case| format!("{}-", case.name).starts_with(&format!("{wanted}-")));
        }
        cases.retain(|case| !case.ways.is_empty());
        if self.is_quick {
            cases.shuffle(&mut random);
            let rest = cases.split_off(QUICK_SET_UPS.min(cases.len()));
            if recipe.name == QUICK_RECIPE {
                cases.extend(rest.into_iter().filter(|case| !case.damage.removes_lines()));
            }
        }
        cases
    }

    async fn run_case(&self, recipe: &'static Recipe, case: &Case) -> Result<Vec<Verdict>> {
        let mut verdicts = Vec::new();
        for &way in &case.ways {
            let command = format!(
                "make misconfigure SEED={} RECIPE={} CASE={} BY={way}",
                self.seed, recipe.name, case.name
            );
            let trial = AssertUnwindSafe(trial::run(recipe, &case.damage, way)).catch_unwind();
            let verdict = trial.await.unwrap_or_else(|_| Err(anyhow!("the trial panicked")));
            let verdict = verdict.with_context(|| command.clone())?;
            if verdict.is_silent() || self.case.is_some() {
                println!("{command}\n    {}\n    {verdict}", case.description);
            }
            verdicts.push(verdict);
        }
        Ok(verdicts)
    }
}

impl Tally {
    /// Whether no set-up was silent, and sound traffic has raised no warning.
    pub fn is_good(&self) -> bool {
        self.silent == 0 && self.false_warnings == 0
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let trials: Vec<String> =
            self.trials.iter().map(|(name, count)| format!("{count} {name}")).collect();
        writeln!(f, "trials: {}", trials.join(", "))?;
        writeln!(f, "sound days: {}, {} warnings", self.sound_days, self.false_warnings)?;
        write!(f, "misconfigurations: {} tried, {} silent", self.tried, self.silent)
    }
}
