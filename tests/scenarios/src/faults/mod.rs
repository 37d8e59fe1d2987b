//! The fault matrix: every fault that is tried, what must be true afterwards, and the test that tries it.
//!
//! The rows are in `matrix.txt`. `make faults` runs their tests and writes `tests/scenarios/faults.md`.
//! A test may print what it observed, and these duplicates and stuck keys are summed:
//!
//! ```text
//! observed C3.finish: executions=1 duplicates=0 stuck=0; every byte of the response cut
//! ```

pub mod observed;
pub mod run;
pub mod table;

use std::fmt;
use std::sync::LazyLock;

/// One fault and the test that tries it.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// The heading of its section, which begins with the section's letter.
    pub section: &'static str,
    /// Section letter and number, and a suffix if one fault is tried in several ways: `C3.finish`.
    pub id: &'static str,
    /// What is done.
    pub fault: &'static str,
    /// What must be true afterwards.
    pub expected: &'static str,
    /// The test.
    pub test: Test,
    /// Whether it shows what an unsafe setup loses. Such rows are counted apart.
    pub shows_loss: bool,
}

/// A test function, in whichever program or module of its crate. A macro may repeat it for each store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Test {
    /// The crate's name without `oncegate-`, such as `store`. `tests/gateway` is `tests`.
    pub package: &'static str,
    /// The name of the function.
    pub name: &'static str,
}

impl Test {
    /// The name of its crate in Cargo.
    pub fn cargo_package(&self) -> String {
        match self.package {
            "oncegate" => self.package.to_owned(),
            package => format!("oncegate-{package}"),
        }
    }

    /// Whether it is the test with this package and module path.
    pub fn covers(&self, package: &str, path: &str) -> bool {
        package == self.cargo_package() && path.split("::").any(|part| part == self.name)
    }
}

impl fmt::Display for Test {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} {}", self.package, self.name)
    }
}

static ROWS: LazyLock<Vec<Row>> = LazyLock::new(|| {
    let (mut rows, mut section) = (Vec::new(), "");
    for line in include_str!("matrix.txt").lines() {
        if line.starts_with('[') {
            section = line.trim_matches(['[', ']']);
        } else if !line.is_empty() && !line.starts_with('#') {
            let cells: Vec<&str> = line.split(" | ").collect();
            let [id, fault, expected, test] = cells[..] else { panic!("not four cells: {line}") };
            let (package, name) = test.split_once(' ').expect("a crate and a function");
            let (test, shows_loss) = (Test { package, name }, expected.starts_with("loses: "));
            rows.push(Row { section, id, fault, expected, test, shows_loss });
        }
    }
    rows
});

/// Every row.
pub fn rows() -> impl Iterator<Item = &'static Row> {
    ROWS.iter()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn ids_are_unique_and_in_their_section() {
        let mut seen = BTreeSet::new();
        for row in rows() {
            let number = row.id.strip_prefix(&row.section[..1]).unwrap_or_default();
            assert!(number.starts_with(|first: char| first.is_ascii_digit()), "{}", row.id);
            assert!(seen.insert(row.id), "{} is there twice", row.id);
        }
    }

    #[test]
    fn a_family_is_covered_and_a_longer_name_is_not() {
        let test = Test { package: "tests", name: "reset" };
        assert!(test.covers("oncegate-tests", "completion::reset"));
        assert!(test.covers("oncegate-tests", "completion::reset::redis"));
        assert!(!test.covers("oncegate-tests", "completion::reset_twice"));
        assert!(!test.covers("oncegate-store", "completion::reset"));
    }
}
