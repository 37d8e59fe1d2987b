//! Measures how costs scale with size.
//!
//! Each row measures one cost at a usual size and at ten times that size, in one run. Only the ratio
//! counts: a cost may grow linearly with the work, and must stay constant if the work does.

pub mod bodies;
mod operations;
mod policies;
mod requests;
mod stores;

use std::path::Path;
use std::pin::Pin;
use std::process::Command;

use oncegate_test_support::gateway::binary;

use self::operations::{Task, cost};

/// How a cost may change at ten times the size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum May {
    /// It may grow linearly.
    Grow,
    /// It must stay constant, because a limit bounds it or the work is the same.
    Stay,
}

impl May {
    /// The highest allowed ratio, with a margin of 50 % for noise.
    pub fn ratio_max(self) -> f64 {
        match self {
            Self::Grow => 15.0,
            Self::Stay => 3.0,
        }
    }
}

type Measuring = Pin<Box<dyn Future<Output = f64>>>;

/// One cost.
pub struct Scenario {
    /// Its name on the command line.
    pub id: &'static str,
    /// What is measured, and which size grows.
    pub what: &'static str,
    /// The usual size.
    pub usual: usize,
    /// How the cost may scale.
    pub may: May,
    /// The cost at a size.
    pub measure: fn(usize) -> Measuring,
}

/// Every cost.
pub const ROWS: &[Scenario] = &[
    Scenario {
        id: "E90",
        what: "Redis commands of a look for unknown ends, by keys",
        usual: 2_000,
        may: May::Grow,
        measure: |keys| Box::pin(stores::commands_of_a_listing(keys)),
    },
    Scenario {
        id: "E91",
        what: "processor time of a JSON body, by its length",
        usual: 100_000,
        may: May::Grow,
        measure: |bytes| Box::pin(requests::comparing(bytes)),
    },
    Scenario {
        id: "E92",
        what: "processor time of a reload, by guarded routes",
        usual: 400,
        may: May::Grow,
        measure: |routes| Box::pin(mean(policies::reload, routes)),
    },
    Scenario {
        id: "E93",
        what: "memory of replays that nobody reads, by clients",
        usual: 4,
        may: May::Stay,
        measure: |clients| Box::pin(requests::unread_replays(clients)),
    },
    Scenario {
        id: "E94",
        what: "processor time of a start, by configurations of one component",
        usual: 5,
        may: May::Stay,
        measure: |plugins| Box::pin(policies::start(plugins)),
    },
    Scenario {
        id: "E95",
        what: "processor time of a refusal, by mistakes in the policy",
        usual: 1_000,
        may: May::Grow,
        measure: |mistakes| Box::pin(mean(policies::refusal, mistakes)),
    },
    Scenario {
        id: "E96",
        what: "bytes of /metrics, by routes in use",
        usual: 20,
        may: May::Grow,
        measure: |routes| Box::pin(requests::metrics(routes)),
    },
    Scenario {
        id: "E97",
        what: "memory of /ledger, by hours",
        usual: 24,
        may: May::Stay,
        measure: |hours| Box::pin(stores::memory_of_the_ledger(hours)),
    },
    Scenario {
        id: "E98",
        what: "processor time of a component that takes too long to compile, by its functions",
        usual: 4,
        may: May::Stay,
        measure: |functions| Box::pin(policies::heavy_refusal(functions)),
    },
    Scenario {
        id: "E99",
        what: "peak memory of large answers that end together, by operations",
        usual: 50,
        may: May::Stay,
        measure: |operations| Box::pin(oncegate_test_support::large::large_responses(operations)),
    },
    Scenario {
        id: "E100",
        what: "processor time of the totals of unknown outcomes, by records",
        usual: 100_000,
        may: May::Stay,
        measure: |records| Box::pin(async move { cost(Task::Totals, records).await.seconds }),
    },
    Scenario {
        id: "E101",
        what: "processor time of an ordered list of unknown outcomes, by records",
        usual: 100_000,
        may: May::Stay,
        measure: |records| Box::pin(async move { cost(Task::List, records).await.seconds }),
    },
    Scenario {
        id: "E102",
        what: "processor time of reconciling, by records",
        usual: 100_000,
        may: May::Grow,
        measure: |records| Box::pin(async move { cost(Task::Reconcile, records).await.seconds }),
    },
    Scenario {
        id: "E103",
        what: "megabytes for reconciling, by records",
        usual: 100_000,
        may: May::Grow,
        measure: |records| Box::pin(async move { cost(Task::Reconcile, records).await.megabytes }),
    },
    Scenario {
        id: "E104",
        what: "processor time of erasing a caller, by records",
        usual: 100_000,
        may: May::Grow,
        measure: |records| Box::pin(async move { cost(Task::Erase, records).await.seconds }),
    },
    Scenario {
        id: "E105",
        what: "megabytes for erasing a caller, by records",
        usual: 100_000,
        may: May::Stay,
        measure: |records| Box::pin(async move { cost(Task::Erase, records).await.megabytes }),
    },
    Scenario {
        id: "E106",
        what: "processor time of copying a store, by records",
        usual: 100_000,
        may: May::Grow,
        measure: |records| Box::pin(async move { cost(Task::Copy, records).await.seconds }),
    },
    Scenario {
        id: "E107",
        what: "megabytes for copying a store, by records",
        usual: 100_000,
        may: May::Stay,
        measure: |records| Box::pin(async move { cost(Task::Copy, records).await.megabytes }),
    },
];

/// The result of one row.
#[derive(Clone, Copy, Debug)]
pub struct Comparison {
    /// The cost at the usual size.
    pub usual: f64,
    /// And at ten times that.
    pub tenfold: f64,
}

impl Comparison {
    /// The cost at ten times the size, divided by the usual cost.
    pub fn ratio(&self) -> f64 {
        self.tenfold / self.usual
    }
}

impl Scenario {
    /// Measures both sizes.
    pub async fn run(&self) -> Comparison {
        let usual = (self.measure)(self.usual).await;
        let tenfold = (self.measure)(10 * self.usual).await;
        Comparison { usual, tenfold }
    }
}

/// The mean of some runs, for a short processor time: the kernel reports it in steps of 10 ms.
async fn mean<F: Future<Output = f64>>(measure: fn(usize) -> F, size: usize) -> f64 {
    const RUNS: u32 = 5;
    let mut sum = 0.0;
    for _ in 0..RUNS {
        sum += measure(size).await;
    }
    sum / f64::from(RUNS)
}

/// The CPU seconds of `oncegate check` on a policy. The shell's accounting of its children includes
/// a compilation that keeps running.
fn check_seconds(policy: &Path) -> f64 {
    const SCRIPT: &str = "\"$0\" check --config \"$1\" >/dev/null 2>&1; times";
    // Bash reports milliseconds. Dash rounds down to steps of 10 ms, which halves the time of a short run.
    let mut shell = Command::new("bash");
    // Another locale may print a decimal comma.
    shell.env("LC_ALL", "C");
    // With the user's cache, a second run would not compile.
    let cache = tempfile::tempdir().expect("a directory");
    shell.env("XDG_CACHE_HOME", cache.path());
    let said = shell.args(["-c", SCRIPT]).arg(binary()).arg(policy).output();
    let said = String::from_utf8(said.expect("a shell").stdout).expect("text");
    // Of the shell itself, then of its children, each as `0m1.234s 0m0.056s`.
    let children = said.lines().nth(1).unwrap_or_default().split_whitespace();
    let seconds = children.filter_map(|span| {
        let (minutes, seconds) = span.trim_end_matches('s').split_once('m')?;
        Some(minutes.parse::<f64>().ok()? * 60.0 + seconds.parse::<f64>().ok()?)
    });
    seconds.sum()
}
