//! The execution counts and failures of a case.

use std::fmt::Display;

/// The findings of one case.
#[derive(Clone, Debug, Default)]
pub struct Score {
    /// Executions at the service.
    pub executed: usize,
    /// Executions of an operation that had run already.
    pub too_many: usize,
    /// Operations that should have run and did not.
    pub lost: usize,
    /// What else was not as it should be.
    pub wrong: Vec<String>,
    /// Why it was not run, if this machine cannot run it.
    pub skipped: Option<String>,
}

impl Score {
    /// The score of an operation that must run exactly `right` times.
    pub fn of(operation: &str, right: usize, counted: usize) -> Self {
        Self::default().and(operation, right, counted)
    }

    /// One more operation.
    pub fn and(mut self, operation: &str, right: usize, counted: usize) -> Self {
        self.executed += counted;
        self.too_many += counted.saturating_sub(right);
        self.lost += right.saturating_sub(counted);
        if counted != right {
            self.note(format!("{operation} ran {counted} times, not {right}"));
        }
        self
    }

    /// Records `seen` as a failure unless `holds` is true.
    pub fn sees(mut self, holds: bool, seen: impl Display) -> Self {
        if !holds {
            self.note(seen.to_string());
        }
        self
    }

    /// Records a failure, without duplicates.
    fn note(&mut self, finding: String) {
        if !self.wrong.contains(&finding) {
            self.wrong.push(finding);
        }
    }

    /// A case that could not be run to its end.
    pub fn failed(why: impl Display) -> Self {
        Self::default().sees(false, why)
    }

    /// A case that this machine cannot run. It has not passed.
    pub fn skipped(why: impl Display) -> Self {
        Self { skipped: Some(why.to_string()), ..Self::default() }
    }

    /// Whether it was run, and everything was right.
    pub fn passed(&self) -> bool {
        self.wrong.is_empty() && self.skipped.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn executions_too_many_and_lost_ones_do_not_make_up_for_each_other() {
        let score = Score::of("a", 1, 3).and("b", 1, 0).and("c", 2, 2);
        assert_eq!((score.executed, score.too_many, score.lost), (5, 2, 1));
        assert_eq!(score.wrong, ["a ran 3 times, not 1", "b ran 0 times, not 1"]);
        assert!(Score::of("a", 1, 1).sees(true, "").passed());
        assert!(!Score::of("a", 1, 1).sees(false, "a 500").passed());
    }

    #[test]
    fn a_skipped_case_has_not_passed() {
        assert!(!Score::skipped("no sandbox").passed());
    }
}
