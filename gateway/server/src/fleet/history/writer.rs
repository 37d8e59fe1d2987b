//! Reads and writes the policy history and its rule sets.
//!
//! A *rule set* is the key settings of all routes of a policy, stored as one metadata value. The *policy
//! history* is another value, which lists the rule sets that gateways have used, and when.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use oncegate_rules::policy::SecretMarks;
use oncegate_rules::stored::policy_history::{PolicyHistory, Usage, WRITTEN_EVERY};
use oncegate_rules::stored::{KnownRoutes, RuleSet, ScopeUse};
use oncegate_store::Error;
use oncegate_store::metadata_names::{POLICY_HISTORY, RULES_PREFIX};

use super::records_made;
use super::tenants::TenantHistory;
use crate::base::clock;
use crate::fleet::handle::Handle;
use crate::generation::Generation;
use crate::generation::record_watch::RecordWatch;
use crate::records::metered::MeteredStore;

pub(crate) const HISTORY_KEPT: Duration = Duration::from_secs(400 * DAY);
/// Rule sets are kept this much longer than their records, to allow a return to them.
pub(crate) const RULES_LONGER: Duration = Duration::from_secs(30 * DAY);
/// How often a rule set is rewritten, to extend its lifetime.
const RULES_EVERY: Duration = Duration::from_secs(DAY / 2);
/// Larger rule sets are not stored. This is about 5,000 guarded routes.
const RULES_BYTES_MAX: usize = 4 << 20;
const DAY: u64 = 24 * 60 * 60;
/// The limit of attempts to write the policy history while other gateways write it too.
const MERGES_MAX: usize = 8;

/// The name of the metadata value that has the rule set `set`.
pub(crate) fn rules_of(set: &str) -> String {
    format!("{RULES_PREFIX}{set}")
}

/// The policy history, and the rule sets that it names.
pub(crate) struct StoredHistory {
    pub(super) history: PolicyHistory,
    pub(crate) rules: Vec<(Usage, RuleSet)>,
}

/// `None` if the store has no readable policy history.
pub(crate) async fn load(store: &MeteredStore) -> Result<Option<StoredHistory>, Error> {
    let Some(history) = read(store).await? else { return Ok(None) };
    let mut rules = Vec::new();
    let mut known_routes = KnownRoutes::default();
    for (set, used) in &history.sets {
        let text = store.metadata(&rules_of(set)).await?;
        match text.map(|text| serde_json::from_slice::<RuleSet>(&text)) {
            Some(Ok(mut written)) => {
                written.share_routes(&mut known_routes);
                let made = records_made::load(store, set).await?;
                rules.push((used.clone(), written.with_records(made)));
            }
            Some(Err(error)) => {
                tracing::warn!(set, %error, "rules of earlier policies cannot be read, and are not compared");
            }
            None => {}
        }
    }
    Ok(Some(StoredHistory { history, rules }))
}

pub(super) async fn read(store: &MeteredStore) -> Result<Option<PolicyHistory>, Error> {
    let text = store.metadata(POLICY_HISTORY).await?;
    Ok(text.and_then(|text| parse(&text)))
}

fn parse(text: &[u8]) -> Option<PolicyHistory> {
    let history = serde_json::from_slice(text);
    history
        .inspect_err(|error| tracing::warn!(%error, "the store's policy history cannot be read"))
        .ok()
}

#[derive(Default)]
pub(super) struct HistoryWriter {
    rules: Option<OwnRuleSet>,
    /// The time and the generation of the latest attempt.
    attempted: Option<(Instant, u64)>,
    /// When a gateway first used the store.
    pub(super) made: u64,
    /// When a gateway last wrote to the policy history.
    pub(super) latest: u64,
    /// Short digests of the incompatible secrets of other gateways that were already reported.
    reported_secrets: HashSet<String>,
    /// The scopes of each rule set in the policy history, so that each is read only once.
    scopes: HashMap<String, Vec<ScopeUse>>,
}

/// What a write has found in the policy history.
pub(super) struct Written {
    pub(super) former_secret_serves: bool,
    /// How many secrets of running gateways were found to be incompatible for the first time.
    pub(super) other_secrets: usize,
}

impl HistoryWriter {
    pub(super) fn is_due(&self, serving: u64) -> bool {
        self.attempted.is_none_or(|(at, number)| at.elapsed() >= WRITTEN_EVERY || number != serving)
    }

    /// Records that the current policies are in use.
    pub(super) async fn write(
        &mut self,
        handle: &Handle,
        tenants: &TenantHistory,
    ) -> Result<Written, Error> {
        let store = &handle.store;
        let generation = handle.generation.load_full();
        let has_authenticators = !generation.policy.auths.is_empty();
        self.attempted = Some((Instant::now(), generation.number));
        if let Some(earlier) = &self.rules {
            records_made::save_news(store, &earlier.record_watch).await;
        }
        let known = self.rules.take().filter(|rules| rules.generation == generation.number);
        let rules = match known {
            Some(rules) => rules,
            None => handle.blocking_pool.run(async move { OwnRuleSet::of(&generation) }).await,
        };
        let rules = self.rules.insert(rules);
        let history = read(store).await?.unwrap_or_default();
        rules.write(store, &history).await?;
        let history = rules.enter(store, history).await?;
        let began = history.sets.get(&rules.set).map_or(u64::MAX, |own| own.since);
        let other_secrets = history
            .in_use(clock::seconds())
            .filter(|other| other.used > began && !rules.secrets.is_compatible_with(&other.secrets))
            .filter(|other| self.reported_secrets.insert(other.secrets.current.clone()))
            .count();
        (self.made, self.latest) = (history.made, history.latest());
        handle.metrics.store_heartbeats.set(history.heartbeats);
        let former_secret_serves = former_secret_serves(&history, &rules.secrets);
        if has_authenticators {
            self.scopes.entry(rules.set.clone()).or_insert_with(|| rules.scopes.clone());
            self.note_scopes(store, &history, tenants).await?;
        }
        Ok(Written { former_secret_serves, other_secrets })
    }

    /// Tells `tenants` when the scopes of all rule sets were last used.
    async fn note_scopes(
        &mut self,
        store: &MeteredStore,
        history: &PolicyHistory,
        tenants: &TenantHistory,
    ) -> Result<(), Error> {
        self.scopes.retain(|set, _| history.sets.contains_key(set));
        for set in history.sets.keys() {
            if !self.scopes.contains_key(set) {
                let text = store.metadata(&rules_of(set)).await?.unwrap_or_default();
                let rules = serde_json::from_slice::<RuleSet>(&text);
                self.scopes
                    .insert(set.clone(), rules.map(|rules| rules.scopes()).unwrap_or_default());
            }
        }
        let used = history.sets.iter().flat_map(|(set, usage)| {
            let scopes = self.scopes.get(set).into_iter().flatten();
            scopes.map(|scope| (scope, usage.used))
        });
        tenants.add_all(&used.collect::<Vec<_>>(), clock::seconds());
        Ok(())
    }
}

/// The rule set of this gateway's current policies. `set` is its id, and `kept` is its lifetime in the store.
struct OwnRuleSet {
    generation: u64,
    set: String,
    text: Vec<u8>,
    kept: Duration,
    secrets: SecretMarks,
    scopes: Vec<ScopeUse>,
    record_watch: Arc<RecordWatch>,
    written: Option<Instant>,
    /// Whether this gateway has marked it as used.
    is_entered: bool,
}

impl OwnRuleSet {
    fn of(generation: &Generation) -> Self {
        let written = RuleSet::of(generation.rules());
        let (set, text) = written.text();
        let kept = written.known_for().saturating_add(RULES_LONGER);
        let secrets = generation.key_settings.secrets.clone();
        let scopes = written.scopes();
        Self {
            generation: generation.number,
            set,
            text,
            kept,
            secrets,
            scopes,
            record_watch: Arc::clone(&generation.record_watch),
            written: None,
            is_entered: false,
        }
    }

    /// Stores the rule set and its kinds of record, unless they were stored recently.
    async fn write(&mut self, store: &MeteredStore, history: &PolicyHistory) -> Result<(), Error> {
        let is_fresh = self.written.is_some_and(|at| at.elapsed() <= RULES_EVERY);
        if is_fresh && history.sets.contains_key(&self.set) {
            return Ok(());
        }
        if self.text.len() <= RULES_BYTES_MAX {
            store.put_metadata(&rules_of(&self.set), self.text.clone(), self.kept).await?;
        } else if self.written.is_none() {
            tracing::warn!(
                bytes = self.text.len(),
                limit = RULES_BYTES_MAX,
                "too many routes for the store to remember their rules: policies are not compared \
                 with them at startup"
            );
        }

        let is_new_set = !history.sets.contains_key(&self.set);
        records_made::save(store, &self.record_watch, (&self.set, self.kept), is_new_set).await?;
        self.record_watch.rule_set.get_or_init(|| (self.set.clone(), self.kept));
        self.written = Some(Instant::now());
        Ok(())
    }

    /// Marks the rule set as used in the policy history.
    async fn enter(
        &mut self,
        store: &MeteredStore,
        mut history: PolicyHistory,
    ) -> Result<PolicyHistory, Error> {
        if !self.is_entered {
            history.begin(&self.set);
        }
        history.mark_used(&self.set, &self.secrets, clock::seconds());
        // `put_metadata` returns the value that it has replaced. If another gateway has added something to that
        // value meanwhile, merge it in and write again.
        for _ in 0..MERGES_MAX {
            let text = serde_json::to_vec(&history).unwrap_or_default();
            let replaced = store.put_metadata(POLICY_HISTORY, text, HISTORY_KEPT).await?;
            let theirs = replaced.and_then(|text| parse(&text));
            if !theirs.is_some_and(|theirs| history.merge(theirs)) {
                break;
            }
        }
        self.is_entered = true;
        Ok(history)
    }
}

/// Whether gateways that know only the former secret may still be serving.
pub(super) fn former_secret_serves(history: &PolicyHistory, own: &SecretMarks) -> bool {
    history.in_use(clock::seconds()).any(|Usage { secrets: other, .. }| {
        own.former.as_ref() == Some(&other.current) && other.former.as_ref() != Some(&own.current)
    })
}
