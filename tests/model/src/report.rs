//! Runs all searches and reports their results.

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use parking_lot::Mutex;

use crate::action::{ActionDisplay, name_of};
use crate::model::Model;
use crate::mutants::MUTANTS;
use crate::search::{Counterexample, SearchResult, search};
use crate::setup::SETUPS;
use crate::small::SmallReport;
use crate::world::{RecordState, World};
use crate::{overlaps, probes, receipts};

/// What all searches found, in the order of [`SETUPS`] and [`MUTANTS`].
#[derive(Debug)]
pub struct Report {
    /// One for each configuration.
    pub setups: Vec<SearchResult>,
    /// One for each mutant.
    pub mutants: Vec<SearchResult>,
    small: [SmallReport; 3],
}

/// Searches all configurations and all mutants, on all processors.
pub fn run() -> Report {
    let sound = SETUPS.iter().map(|setup| Model { setup: *setup, mutant: None });
    let wrong =
        MUTANTS.iter().map(|(mutant, _, setup)| Model { setup: *setup, mutant: Some(*mutant) });
    let mut setups = search_all(&sound.chain(wrong).collect::<Vec<_>>());
    let mutants = setups.split_off(SETUPS.len());
    let small = [
        SmallReport::run::<probes::World>(),
        SmallReport::run::<receipts::World>(),
        SmallReport::run::<overlaps::World>(),
    ];
    Report { setups, mutants, small }
}

fn search_all(models: &[Model]) -> Vec<SearchResult> {
    let next = AtomicUsize::new(0);
    let found = Mutex::new(Vec::new());
    let workers = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| {
        for _ in 0..workers {
            scope.spawn(|| {
                loop {
                    let n = next.fetch_add(1, Ordering::Relaxed);
                    let Some(model) = models.get(n) else { return };
                    let one = search(model);
                    found.lock().push((n, one));
                }
            });
        }
    });
    let mut found = found.into_inner();
    found.sort_by_key(|(n, _)| *n);
    found.into_iter().map(|(_, one)| one).collect()
}

impl Report {
    /// States of all configurations, without those of mutants.
    pub fn states(&self) -> usize {
        self.setups.iter().map(|found| found.states).sum::<usize>()
            + self.small.iter().map(SmallReport::states).sum::<usize>()
    }

    /// Configurations with a violated invariant.
    pub fn violations(&self) -> usize {
        self.setups.iter().filter(|found| found.counterexample.is_some()).count()
            + self.small.iter().map(SmallReport::violations).sum::<usize>()
    }

    /// Mutants that violated an invariant.
    pub fn killed(&self) -> usize {
        self.mutants.iter().filter(|found| found.counterexample.is_some()).count()
            + self.small.iter().map(SmallReport::killed).sum::<usize>()
    }

    fn mutant_count(&self) -> usize {
        self.mutants.len() + self.small.iter().map(SmallReport::mutant_count).sum::<usize>()
    }

    /// Whether no configuration and every mutant violated an invariant.
    pub fn holds(&self) -> bool {
        self.violations() == 0 && self.killed() == self.mutant_count()
    }

    /// The counterexample of every mutant, step by step.
    pub fn traces(&self) -> impl Iterator<Item = String> {
        let traces = self.mutants.iter().zip(MUTANTS).map(|(found, (_, name, setup))| match &found
            .counterexample
        {
            Some(counterexample) => format!("{name} ({}):\n{counterexample}", setup.name),
            None => format!("{name} ({}): no promise breaks\n", setup.name),
        });
        traces.chain(self.small.iter().flat_map(SmallReport::traces))
    }
}

impl fmt::Display for Report {
    /// The last line is machine-readable.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (found, setup) in self.setups.iter().zip(SETUPS) {
            writeln!(f, "{:<42}{:>9} states", setup.name, found.states)?;
            if let Some(counterexample) = &found.counterexample {
                write!(f, "{counterexample}")?;
            }
        }
        for (found, (_, name, _)) in self.mutants.iter().zip(MUTANTS) {
            match &found.counterexample {
                Some(Counterexample { steps, broken, .. }) => {
                    writeln!(f, "killed in {:>2} steps: {name}: {broken}", steps.len())?;
                }
                None => writeln!(f, "NOT KILLED: {name}: {} states", found.states)?,
            }
        }
        self.small.iter().try_for_each(|report| write!(f, "{report}"))?;
        write!(
            f,
            "states: {}, violations: {}, mutants killed: {} of {}",
            self.states(),
            self.violations(),
            self.killed(),
            self.mutant_count()
        )
    }
}

impl fmt::Display for Counterexample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (n, (action, after)) in self.steps.iter().enumerate() {
            let before = n.checked_sub(1).and_then(|n| self.steps[n].1).unwrap_or(self.start);
            writeln!(f, "{:>4}. {}", n + 1, ActionDisplay(*action, &before))?;
            if let Some(after) = after
                && after.record != before.record
            {
                writeln!(f, "      record: {}", in_words(after))?;
            }
        }
        if self.steps.last().is_none_or(|(_, after)| after.is_some()) {
            writeln!(f, "      Whoever is at work is killed, leases end, and a newcomer asks.")?;
        }
        writeln!(f, "   => {}", self.broken)
    }
}

fn in_words(world: &World) -> String {
    let Some(record) = world.record else { return "none".to_owned() };
    let owner = name_of(record.owner);
    let lease = |left: u8| if left > 0 { "lease running" } else { "lease over" };
    match record.state {
        RecordState::Claimed(left) => format!("claimed by {owner}, {}", lease(left)),
        RecordState::Dispatched(left) => format!("dispatched by {owner}, {}", lease(left)),
        RecordState::Completed(by) => {
            format!("completed, {owner}'s, with the answer of {}'s execution", name_of(by))
        }
        RecordState::Tombstone => format!("tombstone, {owner}'s"),
        RecordState::Unknown { by_lease: true } => format!("unknown, {owner}'s, by its lease"),
        RecordState::Unknown { by_lease: false } => format!("unknown, {owner}'s, by its own word"),
    }
}
