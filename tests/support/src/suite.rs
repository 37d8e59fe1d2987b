//! The runner of `make clients`, `make recipes` and `make neighbours`: their arguments, totals, last line and exit
//! code, and the environment of their programs.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::process::{Command, ExitCode};

use crate::run::until_ended;
use crate::score::Score;

/// The argument that selects the quick cases.
const QUICK: &str = "quick";

/// The programs that several suites use.
const COMMON: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../interop/common");
const PYTHON: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/interop/bin/python");

/// A program must reach only this machine.
const PROXIES: [&str; 6] =
    ["http_proxy", "https_proxy", "all_proxy", "HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY"];

/// What tells one suite from another.
pub struct Suite<'a> {
    /// The first word of its last line.
    pub name: &'a str,
    /// The arguments that select cases.
    pub choices: BTreeSet<&'a str>,
    /// What its last line calls the operations that should have run and did not, if it shows them.
    pub lost: Option<&'a str>,
}

/// One run of a suite: the selected cases, and their scores so far.
#[derive(Default)]
pub struct Runner {
    arguments: Vec<String>,
    /// Each with the name of its group.
    scores: RefCell<Vec<(String, Score)>>,
}

impl Suite<'_> {
    /// Checks the command line, runs `cases`, and prints the last line.
    pub async fn main(&self, cases: impl AsyncFnOnce(&Runner)) -> ExitCode {
        let runner = Runner { arguments: std::env::args().skip(1).collect(), ..Runner::default() };
        let is_unknown = |word: &&String| *word != QUICK && !self.choices.contains(word.as_str());
        if let Some(unknown) = runner.arguments.iter().find(is_unknown) {
            let choices = Vec::from_iter(self.choices.iter().copied()).join(" ");
            eprintln!("{}: there is no {unknown}; there are {QUICK} and {choices}", self.name);
            return ExitCode::from(2);
        }
        until_ended(async {
            cases(&runner).await;
            println!("{}", self.last_line(&runner));
            if runner.sum(|score| score.wrong.len()) == 0 {
                ExitCode::SUCCESS
            } else {
                ExitCode::FAILURE
            }
        })
        .await
    }

    fn last_line(&self, runner: &Runner) -> String {
        let mut parts = vec![
            format!("{}: {}", self.name, runner.passed(None)),
            format!("executions too many: {}", runner.sum(|score| score.too_many)),
        ];
        parts.extend(self.lost.map(|word| format!("{word}: {}", runner.sum(|score| score.lost))));
        let skipped = runner.sum(|score| usize::from(score.skipped.is_some()));
        parts.extend((skipped > 0).then(|| format!("skipped: {skipped}")));
        parts.join(", ")
    }
}

impl Runner {
    /// Whether the command line selects a case with these names.
    pub fn selects(&self, names: &[&str], is_quick: bool) -> bool {
        self.arguments.is_empty()
            || self.arguments.iter().any(|word| names.contains(&word.as_str()))
            || (is_quick && self.is_quick())
    }

    /// Whether the command line has `quick`.
    pub fn is_quick(&self) -> bool {
        self.arguments.iter().any(|word| word == QUICK)
    }

    /// Counts one case of a group, such as a client or a row. Prints it unless it has passed.
    pub fn add(&self, group: &str, case: &str, score: &Score) {
        if let Some(why) = &score.skipped {
            println!("{group}, {case}: SKIPPED: {}", why.trim());
        } else if !score.passed() {
            println!("{group}, {case}: FAILED: {}", score.wrong.join("; "));
        }
        self.scores.borrow_mut().push((group.to_owned(), score.clone()));
    }

    /// Prints the line of one group.
    pub fn print(&self, group: &str, versions: &str) {
        println!("{group}: {} ({versions})", self.passed(Some(group)));
    }

    fn passed(&self, group: Option<&str>) -> String {
        let scores = self.scores.borrow();
        let all = scores.iter().filter(|(name, _)| group.is_none_or(|group| group == name));
        let passed = all.clone().filter(|(_, score)| score.passed()).count();
        format!("{passed} passed of {}", all.count())
    }

    fn sum(&self, of: fn(&Score) -> usize) -> usize {
        self.scores.borrow().iter().map(|(_, score)| of(score)).sum()
    }
}

/// The command of a client or a server. `{common}` is `tests/interop/common`, and `{python}` has the libraries
/// that are listed there.
pub fn command(words: impl Iterator<Item = String>) -> Command {
    let mut words = words.map(|word| word.replace("{common}", COMMON).replace("{python}", PYTHON));
    let mut command = Command::new(words.next().unwrap_or_default());
    command.args(words).env("PYTHONPATH", COMMON);
    for proxy in PROXIES {
        command.env_remove(proxy);
    }
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_line_counts_a_skipped_case_as_not_passed() {
        let suite = Suite { name: "shop", choices: BTreeSet::new(), lost: Some("lost") };
        let runner = Runner::default();
        for executions in [0, 1, 3] {
            runner.add("curl", "pays", &Score::of("the payment", 1, executions));
        }
        assert_eq!(
            suite.last_line(&runner),
            "shop: 1 passed of 3, executions too many: 2, lost: 1"
        );
        runner.add("gVisor", "pays", &Score::skipped("no sandbox"));
        assert_eq!(
            Suite { lost: None, ..suite }.last_line(&runner),
            "shop: 1 passed of 4, executions too many: 2, skipped: 1"
        );
    }
}
