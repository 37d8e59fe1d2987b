//! One gateway of the simulation. It starts and reloads as a real one does, but has no sockets and no background work.

use std::sync::Arc;

use oncegate_http::upstream::UpstreamClient;
use oncegate_policy::loading::LoadedConfig;
use oncegate_rules::history::KeyHistory;
use oncegate_rules::review::overlap_command;
use oncegate_rules::stored::RuleSet;
use oncegate_store::{MemoryStore, ScanFilter};
use parking_lot::Mutex;

use super::api::{self, Api};
use super::fixture::Fixture;
use crate::app::reload::{Cause, Reloader};
use crate::exchange::gateway::Gateway;
use crate::fleet::history::EarlierKeys;
use crate::fleet::resolution::{Found, Resolver, resolve_many};
use crate::generation::Generation;
use crate::generation::downloads::Downloads;
use crate::telemetry::audit::Author;

pub(super) struct Node {
    pub(super) gateway: Arc<Gateway>,
    /// The name of its rules in the store's history.
    pub(super) rule_set: String,
    reloader: Reloader,
}

impl Node {
    /// The error is what the gateway prints when it refuses to start.
    pub(super) async fn start(
        fixture: &Fixture,
        store: &Arc<MemoryStore>,
        api: &Arc<Mutex<Api>>,
        loaded: LoadedConfig,
    ) -> Result<Self, String> {
        let settings = loaded.settings.clone();
        let generation = Generation::build(1, &fixture.host, loaded)
            .await
            .map_err(|problems| problems.to_string())?;
        let mut gateway = Gateway::new(store.clone(), generation, &settings);
        let api = Arc::clone(api);
        gateway.upstream = Arc::new(UpstreamClient::with_dial(Arc::new(move || {
            let (ours, theirs) = tokio::io::duplex(1 << 12);
            tokio::spawn(api::serve(Arc::clone(&api), theirs));
            Ok(ours)
        })));
        let gateway = Arc::new(gateway);
        let path = fixture.policy_path();
        gateway
            .fleet
            .review(EarlierKeys::Count, Some(&path))
            .await
            .map_err(|problems| problems.to_string())?;
        gateway.fleet.history.write_policies().await;
        gateway.fleet.receipts.policy_changed().await;
        let command = overlap_command(&path, "http://gateway");
        let reloader = Reloader::new(&gateway, fixture.host.clone(), &settings, command);
        Ok(Self { rule_set: rule_set_of(&gateway), gateway, reloader })
    }

    /// `oncegate reload`. The error is the refusal.
    pub(super) async fn reload(&mut self, loaded: LoadedConfig) -> Result<(), String> {
        let report = self.reloader.offer(loaded, Downloads::default(), Cause::Operator).await;
        self.rule_set = rule_set_of(&self.gateway);
        report.error.map_or(Ok(()), Err)
    }

    /// `GET /key-history`, as a command receives it.
    pub(super) async fn key_history(&self) -> KeyHistory {
        let sent = serde_json::to_vec(&self.gateway.key_history().await.shortened()).expect("JSON");
        serde_json::from_slice(&sent).expect("a history")
    }

    /// Resolves all unknown outcomes as completed, as an operator does. Returns how many records that were.
    pub(super) async fn resolve_unknown(&self) -> usize {
        let scan = self.gateway.store.list(None, usize::MAX, ScanFilter::Unknown);
        let unknown = scan.await.expect("a store in memory").records;
        let completed = Found::Completed { status: 201, response: None };
        let records = unknown.into_iter().map(|(id, record)| (id, record, completed.clone()));

        let author = Author { by: "ana".to_owned(), note: None };
        let resolver = Resolver::Operator { author, remote: ([127, 0, 0, 1], 0).into() };
        let results = resolve_many(&self.gateway.fleet.handle, records.collect(), resolver).await;
        results.expect("no audit log").iter().filter(|result| result.is_ok()).count()
    }
}

fn rule_set_of(gateway: &Gateway) -> String {
    RuleSet::of(gateway.generation.load().rules()).text().0
}
