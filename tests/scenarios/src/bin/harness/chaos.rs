//! `harness chaos`: the random run, on each kind of store or on the one that is named. The last line of each
//! is machine-readable: `chaos: N operations, N faults, 0 twice, 0 lost`.
//!
//! `harness chaos-mistakes` makes one run with each deliberate mistake: `mistakes caught: 4 of 4`.

use std::fmt::Display;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use oncegate_rig::store::Topology;
use oncegate_scenarios::chaos::{Chaos, Mistake, Operation};

const DURATION: Duration = Duration::from_secs(60);

/// An argument without a value, as `make` passes it, keeps its default.
pub(crate) async fn run(arguments: &[String]) -> Result<ExitCode> {
    let (mut seed, mut duration) = (u64::from(rand::random::<u32>()), DURATION);
    let (mut topologies, mut route, mut mistake) = (Topology::ALL.to_vec(), None, None);
    for argument in arguments {
        let no_number = || format!("`{argument}` needs a whole number");
        match argument.split_once('=') {
            Some(("seed" | "seconds" | "topology" | "route" | "mistake", "")) => {}
            Some(("seed", value)) => seed = value.parse().with_context(no_number)?,
            Some(("seconds", value)) => {
                duration = Duration::from_secs(value.parse().with_context(no_number)?);
            }
            Some(("topology", value)) => topologies = vec![one_of(&Topology::ALL, value)?],
            Some(("route", value)) => route = Some(one_of(&Operation::ALL, value)?),
            Some(("mistake", value)) => mistake = Some(one_of(&Mistake::ALL, value)?),
            _ => bail!(
                "`{argument}` is none of: seed=N, seconds=N, topology=NAME, route=NAME, mistake=NAME"
            ),
        }
    }
    for topology in topologies {
        if !run_one(Chaos { seed, duration, topology, route, mistake }).await? {
            return Ok(ExitCode::FAILURE);
        }
    }
    Ok(ExitCode::SUCCESS)
}

pub(crate) async fn run_mistakes() -> Result<ExitCode> {
    let mut caught = 0;
    for mistake in Mistake::ALL {
        let topology =
            if mistake == Mistake::NoWait { Topology::Sentinel } else { Topology::Standalone };
        let chaos =
            Chaos { seed: 1, duration: DURATION, topology, route: None, mistake: Some(mistake) };
        caught += usize::from(!run_one(chaos).await?);
    }
    println!("mistakes caught: {caught} of {}", Mistake::ALL.len());
    Ok(if caught == Mistake::ALL.len() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Prints the command that repeats the run, and its verdict. Returns whether that is good.
async fn run_one(chaos: Chaos) -> Result<bool> {
    let Chaos { seed, duration, topology, route, mistake } = chaos;
    let mistake = mistake.map(|mistake| format!(" MISTAKE={mistake}")).unwrap_or_default();
    let route = route.map(|route| format!(" ROUTE={route}")).unwrap_or_default();
    let seconds = duration.as_secs();
    println!("== make chaos SEED={seed} SECONDS={seconds} TOPOLOGY={topology}{route}{mistake}");
    let verdict = chaos.run().await?;
    println!("{}", verdict.last_line);
    Ok(verdict.is_good)
}

pub(crate) fn one_of<T: Copy + Display>(all: &[T], name: &str) -> Result<T> {
    all.iter().copied().find(|one| one.to_string() == name).with_context(|| {
        let names: Vec<String> = all.iter().map(T::to_string).collect();
        format!("`{name}` is none of: {}", names.join(", "))
    })
}
