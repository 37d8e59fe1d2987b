//! What the benchmarks of this repository share: a process's clock, and results beside their targets.
//!
//! `bench` compares the gateway with other programs, and `loadgen` generates the load.

mod clock;
mod findings;

pub use crate::clock::cpu_of;
pub use crate::findings::{Finding, Limit, Spread, verdict};
