//! Reads and writes the register and the rule sets that it names.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use oncegate_store::Error;
use oncegate_store::internal::metadata_names::{POLICY_HISTORY, RULES_PREFIX};

use crate::base::clock;
use crate::fleet::handle::Handle;
use crate::fleet::membership::Membership;
use crate::records::metered::MeteredStore;
use crate::rules::epoch::register::{Register, SecretMarks, Usage};
use crate::rules::epoch::stored::{StoredRules, secrets_of};
use crate::rules::generation::Generation;

const REGISTER_EVERY: Duration = Duration::from_secs(10);
pub(crate) const REGISTER_KEPT: Duration = Duration::from_secs(400 * DAY);
/// Rule sets are kept this much longer than their records, to allow a return to them.
pub(crate) const RULES_LONGER: Duration = Duration::from_secs(30 * DAY);
/// How often a rule set is rewritten, to extend its lifetime.
const RULES_EVERY: Duration = Duration::from_secs(DAY / 2);
/// Larger rule sets are not stored. This is about 5,000 guarded routes.
const RULES_BYTES_MAX: usize = 4 << 20;
const DAY: u64 = 24 * 60 * 60;
/// The limit of attempts to write the register while other gateways write it too.
const MERGES_MAX: usize = 8;

pub(crate) fn rules_of(set: &str) -> String {
    format!("{RULES_PREFIX}{set}")
}

/// The register, and the rule sets that it names.
pub(crate) struct StoredHistory {
    pub(super) register: Register,
    pub(crate) rules: Vec<(Usage, StoredRules)>,
}

/// `None` if the store has no readable register.
pub(crate) async fn load(store: &MeteredStore) -> Result<Option<StoredHistory>, Error> {
    let Some(register) = read(store).await? else { return Ok(None) };
    let mut rules = Vec::new();
    for (set, used) in &register.sets {
        let text = store.memo(&rules_of(set)).await?;
        match text.map(|text| serde_json::from_slice::<StoredRules>(&text)) {
            Some(Ok(written)) => rules.push((used.clone(), written)),
            Some(Err(error)) => {
                tracing::warn!(set, %error, "rules of earlier policies cannot be read, and are not compared");
            }
            None => {}
        }
    }
    Ok(Some(StoredHistory { register, rules }))
}

pub(super) async fn read(store: &MeteredStore) -> Result<Option<Register>, Error> {
    let text = store.memo(POLICY_HISTORY).await?;
    Ok(text.and_then(|text| parse(&text)))
}

fn parse(text: &[u8]) -> Option<Register> {
    let register = serde_json::from_slice(text);
    register.inspect_err(|error| tracing::warn!(%error, "the store's register cannot be read")).ok()
}

#[derive(Default)]
pub(super) struct RegisterWriter {
    rules: Option<RuleSet>,
    /// The time and the generation of the latest attempt.
    attempted: Option<(Instant, u64)>,
    /// When a gateway first used the store.
    pub(super) made: u64,
    /// When a gateway last wrote to the register.
    pub(super) latest: u64,
    /// Marks of other gateways' secrets that were already reported.
    reported_secrets: HashSet<String>,
}

/// What a write has found in the register.
pub(super) struct Written {
    pub(super) former_secret_serves: bool,
    /// How many secrets of running gateways were found to be incompatible for the first time.
    pub(super) other_secrets: usize,
}

impl RegisterWriter {
    pub(super) fn is_due(&self, serving: u64) -> bool {
        self.attempted
            .is_none_or(|(at, number)| at.elapsed() >= REGISTER_EVERY || number != serving)
    }

    /// Records that the current policies are in use.
    pub(super) async fn write(
        &mut self,
        handle: &Handle,
        membership: &Membership,
    ) -> Result<Written, Error> {
        let (store, generation) = (&handle.store, handle.generation.load_full());
        self.attempted = Some((Instant::now(), generation.number));
        let known = self.rules.take().filter(|rules| rules.generation == generation.number);
        let rules = match known {
            Some(rules) => rules,
            None => handle.blocking_pool.run(async move { RuleSet::of(&generation) }).await,
        };
        let rules = self.rules.insert(rules);
        let register = read(store).await?;
        let register = register.inspect(|found| note_writer(membership, found)).unwrap_or_default();
        rules.write(store, &register).await?;
        let register = rules.enter(store, membership, register).await?;
        let began = register.sets.get(&rules.set).map_or(u64::MAX, |own| own.since);
        let other_secrets = register
            .in_use(clock::seconds())
            .filter(|other| other.used > began && !rules.secrets.is_compatible_with(&other.secrets))
            .filter(|other| self.reported_secrets.insert(other.secrets.current.clone()))
            .count();
        (self.made, self.latest) = (register.made, register.latest());
        handle.metrics.store_heartbeats.set(register.heartbeats);
        Ok(Written {
            former_secret_serves: former_secret_serves(&register, &rules.secrets),
            other_secrets,
        })
    }
}

/// The rules of one generation.
struct RuleSet {
    generation: u64,
    set: String,
    text: Vec<u8>,
    kept: Duration,
    secrets: SecretMarks,
    written: Option<Instant>,
}

impl RuleSet {
    fn of(generation: &Generation) -> Self {
        let written = StoredRules::of(generation);
        let (set, text) = written.text();
        let kept = written.known_for().saturating_add(RULES_LONGER);
        let secrets = secrets_of(generation);
        Self { generation: generation.number, set, text, kept, secrets, written: None }
    }

    /// Stores the rule set, unless it was stored recently.
    async fn write(&mut self, store: &MeteredStore, register: &Register) -> Result<(), Error> {
        let is_fresh = self.written.is_some_and(|at| at.elapsed() <= RULES_EVERY);
        if is_fresh && register.sets.contains_key(&self.set) {
            return Ok(());
        }
        if self.text.len() <= RULES_BYTES_MAX {
            store.put_memo(&rules_of(&self.set), self.text.clone(), self.kept).await?;
        } else if self.written.is_none() {
            tracing::warn!(
                bytes = self.text.len(),
                limit = RULES_BYTES_MAX,
                "too many routes for the store to remember their rules: a start is not compared with \
                 them"
            );
        }
        self.written = Some(Instant::now());
        Ok(())
    }

    /// Marks the rule set as used in the register.
    async fn enter(
        &self,
        store: &MeteredStore,
        membership: &Membership,
        mut register: Register,
    ) -> Result<Register, Error> {
        register.mark_used(&self.set, &self.secrets, clock::seconds());
        for _ in 0..MERGES_MAX {
            let text = serde_json::to_vec(&register).unwrap_or_default();
            let replaced = store.put_memo(POLICY_HISTORY, text, REGISTER_KEPT).await?;
            let theirs = replaced.and_then(|text| parse(&text));
            let theirs = theirs.inspect(|theirs| note_writer(membership, theirs));
            if !theirs.is_some_and(|theirs| register.merge(theirs)) {
                break;
            }
        }
        Ok(register)
    }
}

/// Tells the fleet about a register that an earlier release has written.
pub(super) fn note_writer(membership: &Membership, register: &Register) {
    if !register.writer_is_listed {
        membership.note_trace(register.heartbeats);
    }
}

/// Whether gateways that know only the former secret may still be serving.
pub(super) fn former_secret_serves(register: &Register, own: &SecretMarks) -> bool {
    register.in_use(clock::seconds()).any(|Usage { secrets: other, .. }| {
        own.former.as_ref() == Some(&other.current) && other.former.as_ref() != Some(&own.current)
    })
}
