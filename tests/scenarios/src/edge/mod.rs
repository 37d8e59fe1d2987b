//! Tests of the listener with hostile input from unauthenticated clients.
//!
//! Each module runs one group of cases against the real binary. `make edge` runs them all
//! (`src/bin/harness/edge.rs`); the tests run the quick ones.

pub mod corpus;
pub mod h2;
pub mod memory;
pub mod nginx;
pub mod origin;
pub mod raw;
pub mod servers;
pub mod slow;

/// The result of one case that is not from the HTTP/1.1 table.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// What was done.
    pub name: String,
    /// Whether it ended as it should.
    pub passed: bool,
    /// How it ended.
    pub told: String,
}

fn verdict(name: &str, passed: bool, told: String) -> Outcome {
    Outcome { name: name.to_owned(), passed, told }
}

/// Fails with every case that did not pass.
#[track_caller]
pub fn all_pass(outcomes: &[Outcome]) {
    let failed: Vec<&Outcome> = outcomes.iter().filter(|outcome| !outcome.passed).collect();
    assert!(!outcomes.is_empty() && failed.is_empty(), "{failed:#?}");
}
