//! A row: one situation, and the combinations of programs with which it is run.

use futures::future::LocalBoxFuture;
use oncegate_test_support::program::Program;
use oncegate_test_support::run;
use oncegate_test_support::score::Score;

/// One situation.
pub struct Row {
    /// Its id on the command line, such as `E01`.
    pub id: &'static str,
    /// What happens, in a sentence.
    pub situation: &'static str,
    /// Each counts as one test.
    pub cases: &'static [Case],
}

/// The situation with certain programs.
pub struct Case {
    programs: Programs,
    /// Whether it is part of `make neighbours ROWS=quick`.
    pub quick: bool,
    /// Runs it. A panic counts as a failure.
    run: Run,
}

/// The programs of a case, in the order in which they are named.
pub type Programs = &'static [&'static Program];

type Run = fn(Programs) -> LocalBoxFuture<'static, Score>;

impl Case {
    /// A case of `ROWS=quick`. It needs no extra programs.
    pub const fn quick(programs: Programs, run: Run) -> Self {
        Self { programs, quick: true, run }
    }

    /// A case that only the full suite runs.
    pub const fn full(programs: Programs, run: Run) -> Self {
        Self { programs, quick: false, run }
    }

    /// The programs with their versions, or which one is missing.
    pub fn versions(&self) -> Result<String, String> {
        let introduced = self.programs.iter().map(|program| program.introduction());
        let names: Result<Vec<String>, _> = introduced.collect();
        names.map(|names| names.join(", ")).map_err(|error| error.to_string())
    }

    /// Runs it and returns its score.
    pub async fn run(&self) -> Score {
        run::to_its_end((self.run)(self.programs)).await
    }
}
