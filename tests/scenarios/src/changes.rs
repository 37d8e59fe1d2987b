//! Sequences of ordinary policy changes on two gateways, with retries of all earlier requests after each step.
//!
//! The operator edits the policy and applies it. After a refusal they follow the printed advice, and do nothing else.

mod change;
mod clients;
mod member;

use std::fmt;
use std::num::NonZero;
use std::panic::AssertUnwindSafe;
use std::thread::available_parallelism;

use anyhow::{Context as _, Result, anyhow, ensure};
use futures::{FutureExt as _, StreamExt as _, stream};
use oncegate_test_support::{Request, Store};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use self::change::{CHANGES, Change};
use self::clients::Clients;
use self::member::{Apply, Member};
use crate::misconfigure::api::{Api, WRITE};
use crate::misconfigure::recipes::{RECIPES, Recipe};
use crate::misconfigure::site::succeeds;

const SEQUENCES_PER_RECIPE: usize = 16;
const CHANGES_PER_SEQUENCE: usize = 3;
/// A sequence also waits for processes to start.
const SEQUENCES_PER_CORE: usize = 2;

/// What to try.
#[derive(Debug, Default)]
pub struct Changes {
    /// Decides the changes and how they are applied.
    pub seed: u64,
    /// Only one sequence for each kind of change.
    pub is_quick: bool,
    /// Only this recipe.
    pub recipe: Option<String>,
    /// Only the sequence with this number.
    pub number: Option<usize>,
}

/// The result of a run.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ChangeTally {
    sequences: usize,
    /// Requests after which their write had run more than once.
    twice: usize,
    /// Requests that got a success, although their write never ran.
    swallowed: usize,
    /// Sequences in which a change could not be applied, or a request got an error.
    dead_ends: usize,
    /// Refusals whose advice was followed.
    advised: usize,
}

impl Changes {
    /// Prints each sequence that fails, with the command that repeats it.
    pub async fn run(&self) -> Result<ChangeTally> {
        let store = Store::redis();
        let all = RECIPES.iter().enumerate().flat_map(|(position, recipe)| {
            (0..SEQUENCES_PER_RECIPE).map(move |number| (position, recipe, number))
        });
        let chosen = all.filter(|&(position, recipe, number)| {
            self.recipe.as_ref().is_none_or(|name| name == recipe.name)
                && self.number.is_none_or(|wanted| wanted == number)
                && (!self.is_quick
                    || self.recipe.is_some() && number == 0
                    || position == 3 * number)
        });
        let at_once = SEQUENCES_PER_CORE * available_parallelism().map_or(1, NonZero::get);
        let url = store.url();
        let mut results = stream::iter(chosen)
            .map(|(position, recipe, number)| self.run_one(&url, position, recipe, number))
            .buffer_unordered(at_once);
        let mut total = ChangeTally::default();
        while let Some(one) = results.next().await.transpose()? {
            total.sequences += 1;
            total.twice += one.twice;
            total.swallowed += one.swallowed;
            total.dead_ends += one.dead_ends;
            total.advised += one.advised;
        }
        Ok(total)
    }

    async fn run_one(
        &self,
        store: &str,
        position: usize,
        recipe: &'static Recipe,
        number: usize,
    ) -> Result<ChangeTally> {
        let (seed, name) = (self.seed, recipe.name);
        let command = format!("make misconfigure SEED={seed} RECIPE={name} CASE=changes-{number}");
        let own_seed = u64::try_from(position * SEQUENCES_PER_RECIPE + number)?;
        let random = StdRng::seed_from_u64(seed.wrapping_mul(1000).wrapping_add(own_seed));
        let namespace = format!("{name}-{number}");
        let mut sequence =
            Sequence::start(recipe, store, &namespace, random).await.context(command.clone())?;
        // Every recipe meets every kind of change.
        let running =
            AssertUnwindSafe(sequence.run(CHANGES[number % CHANGES.len()])).catch_unwind();
        let result = running.await.unwrap_or_else(|_| Err(anyhow!("the sequence panicked")));
        let Sequence { mut tally, steps, members, .. } = sequence;
        tally.dead_ends += usize::from(result.is_err());
        if !tally.is_good() || self.number.is_some() {
            let error = result.err().map(|error| format!("\n    {error:#}")).unwrap_or_default();
            println!("{command}\n    {}{error}", steps.join("; "));
        }
        if self.number.is_some() {
            println!("{}", members[0].policy()?);
        }
        Ok(tally)
    }
}

struct Sequence {
    api: Api,
    members: [Member; 2],
    clients: Clients,
    random: StdRng,
    writes: Vec<Request>,
    /// What was done, for the report.
    steps: Vec<String>,
    tally: ChangeTally,
}

impl Sequence {
    async fn start(
        recipe: &'static Recipe,
        store: &str,
        namespace: &str,
        random: StdRng,
    ) -> Result<Self> {
        let api = Api::start().await?;
        let [mut first, mut second] =
            [Member::new(store, namespace)?, Member::new(store, namespace)?];
        change::init(&first, &api, recipe, &[]).await?;
        second.put(&first.files()?)?;
        ensure!(first.apply(Apply::Restart).await? + second.apply(Apply::Restart).await? == 0);
        let (clients, tally) = (Clients::of(recipe), ChangeTally::default());
        let members = [first, second];
        Ok(Self { api, members, clients, random, writes: Vec::new(), steps: Vec::new(), tally })
    }

    async fn run(&mut self, first: Change) -> Result<()> {
        self.write_and_retry().await?;
        for step in 0..CHANGES_PER_SEQUENCE {
            let drawn = CHANGES[self.random.random_range(..CHANGES.len())];
            let change = if step == 0 { first } else { drawn };
            if change == Change::TypingError {
                self.roll_out(change, step).await?;
                self.roll_out(Change::Correction, step).await?;
            } else {
                self.roll_out(change, step).await?;
            }
        }
        Ok(())
    }

    /// Applies a change to one gateway, perhaps goes back and forth there, and then applies it to the other.
    async fn roll_out(&mut self, change: Change, step: usize) -> Result<()> {
        let by = if self.random.random() { Apply::Reload } else { Apply::Restart };
        self.steps.push(format!("{change:?} by {by:?}"));
        let before = self.members[0].files()?;
        self.members[0].prepare(by).await;
        let next_clients =
            change.make(&self.members[0], &self.api, &self.clients, step, &mut self.random).await?;
        let advised = self.members[0].apply(by).await?;
        ensure!(advised == 0 || change != Change::Retention, "a change of retention was refused");
        self.tally.advised += advised;
        self.write_and_retry().await?;

        let after = self.members[0].files()?;
        if self.random.random_ratio(1, 4) {
            self.steps.push("back, and forth again".to_owned());
            self.give(0, &before, by).await?;
            self.give(0, &after, by).await?;
        }
        self.give(1, &after, by).await?;
        // Clients change only when all gateways have.
        self.clients = next_clients;
        self.write_and_retry().await
    }

    /// Applies files that another gateway has accepted. They must need no advice.
    async fn give(&mut self, member: usize, files: &member::Files, by: Apply) -> Result<()> {
        let member = &mut self.members[member];
        member.prepare(by).await;
        member.put(files)?;
        member.apply_without_advice(by).await.context("a policy that has served was refused")?;
        self.write_and_retry().await
    }

    /// Sends new writes to each gateway, and then all writes so far to both.
    async fn write_and_retry(&mut self) -> Result<()> {
        for member in 0..self.members.len() {
            for write in self.clients.new_writes(self.writes.len()) {
                self.send(member, &write).await?;
                self.writes.push(write);
            }
        }
        for write in self.writes.clone() {
            self.send(0, &write).await?;
            self.send(1, &write).await?;
        }
        Ok(())
    }

    async fn send(&mut self, member: usize, write: &Request) -> Result<()> {
        let gateway = self.members[member].gateway()?;
        let is_success = succeeds(gateway, write).await;
        let runs = self.api.runs(write.headers().one(WRITE).context("a write has no id")?);
        self.tally.twice += usize::from(runs > 1);
        self.tally.swallowed += usize::from(is_success && runs == 0);
        if !is_success {
            let response = gateway.send(write.clone()).await;
            return Err(anyhow!("{} got {} {}", write.target(), response.status, response.text()));
        }
        Ok(())
    }
}

impl ChangeTally {
    /// Whether every change was applied, and every write ran once.
    pub fn is_good(&self) -> bool {
        self.twice + self.swallowed + self.dead_ends == 0
    }
}

impl fmt::Display for ChangeTally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { sequences, twice, swallowed, dead_ends, advised } = self;
        writeln!(f, "refusals whose advice was followed: {advised}")?;
        write!(
            f,
            "changes: {sequences} sequences, {twice} twice, {swallowed} swallowed, {dead_ends} dead ends"
        )
    }
}
