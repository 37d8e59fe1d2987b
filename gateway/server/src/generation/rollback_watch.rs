//! Decides whether to roll a hot reload back. A plugin can pass all checks at load time and still fail on real
//! requests. So new plugins are watched for a while, and the previous *generation* (set of policies and
//! plugins) is kept.
//!
//! One client must not be able to undo a deployment with odd requests. So a failed request is tried on the
//! previous generation, and counts only if it succeeds there. Two clients must be affected, told apart by
//! address and scope. One is enough only if the new plugin has answered nobody, and the route had no other
//! client before.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use http::uri::Authority;
use oncegate_plugin_host::{Decision, FailedCall, Health, Request};
use oncegate_policy::routes::{Guard, MatchedRoute, ScopeSource};
use tokio::time::Instant;

use super::Generation;

/// How long a new generation is watched at least.
const WATCH_FOR: Duration = Duration::from_secs(60);
const FAILURES_MIN: u64 = 10;
/// At least one call in this many must fail.
const ONE_IN: u64 = 5;

pub(crate) struct RollbackWatch {
    /// The generation to roll back to.
    pub(crate) good: Arc<Generation>,
    watched: Arc<Generation>,
    until: Instant,
    /// The number of failures at the last check.
    failures_checked: u64,
    /// A plugin that fails one client, and has answered nobody yet.
    suspect: Option<String>,
}

impl RollbackWatch {
    /// Starts to watch the generation that replaces `before`. If `before` was still being watched, the
    /// rollback target stays the one before it.
    pub(crate) fn begin(
        running: Option<Self>,
        before: Arc<Generation>,
        watched: Arc<Generation>,
    ) -> Self {
        let good = running.map_or(before, |rollback_watch| Arc::clone(&rollback_watch.good));
        watch(&watched, true);
        Self {
            good,
            watched,
            until: Instant::now() + WATCH_FOR,
            failures_checked: 0,
            suspect: None,
        }
    }

    /// With a suspect plugin, the watch lasts until that plugin has answered a client.
    pub(crate) fn is_over(&self) -> bool {
        let is_open = |name: &String| {
            self.watched.plugin(name).is_some_and(|plugin| plugin.health().clients == 0)
        };
        Instant::now() >= self.until && !self.suspect.as_ref().is_some_and(is_open)
    }

    /// The reason for a rollback, if one is needed.
    pub(crate) async fn verdict(&mut self) -> Option<String> {
        let plugins = self.watched.plugins();
        let failures = plugins.values().map(|plugin| plugin.health().failures).sum();
        if std::mem::replace(&mut self.failures_checked, failures) == failures {
            return None;
        }
        for (name, plugin) in plugins {
            let health = plugin.health();
            if !is_suspicious(health) {
                continue;
            }
            let affected = self.affected(plugin.failed_calls()).await;
            let Health { calls, failures, .. } = health;
            match assess(health, &affected) {
                Assessment::Healthy => {}
                Assessment::Suspect => {
                    if self.suspect.as_deref() != Some(name) {
                        tracing::warn!(
                            plugin = name,
                            calls,
                            failures,
                            "new plugin fails on requests of one client; policies are kept"
                        );
                    }
                    self.suspect = Some(name.to_owned());
                }
                Assessment::Broken => {
                    return Some(format!(
                        "plugin `{name}` failed in {failures} of {calls} calls, also on requests \
                         that generation {} serves",
                        self.good.number
                    ));
                }
            }
        }
        None
    }

    async fn affected(&self, failed: Vec<FailedCall>) -> AffectedClients {
        let mut affected = AffectedClients::default();
        for failed in failed {
            let Some(clients_before) = would_serve(&self.good, &failed).await else { continue };
            let request = &failed.request;
            affected.addresses.insert(request.client());
            affected.clients_before = affected.clients_before.max(clients_before);
            let new_guard =
                find(&self.watched, request).and_then(|found| found.route.guard.as_ref());
            affected.scopes.insert(scope(new_guard, request));
        }
        affected
    }
}

impl Drop for RollbackWatch {
    fn drop(&mut self) {
        watch(&self.watched, false);
    }
}

/// Makes the generation's plugins start or stop keeping their failed calls.
fn watch(generation: &Generation, watched: bool) {
    for plugin in generation.plugins().values() {
        plugin.keep_failed_calls(watched);
    }
}

/// Clients whose requests fail in a new plugin, but are served by the previous policies.
#[derive(Debug, Default)]
struct AffectedClients {
    addresses: BTreeSet<Option<IpAddr>>,
    /// `None` for a route without a scope.
    scopes: BTreeSet<Option<Vec<Vec<u8>>>>,
    /// How many clients their routes had before.
    clients_before: u32,
}

impl AffectedClients {
    /// Estimates the number of clients. One client may have many addresses or invent many scopes, but hardly both.
    fn clients(&self) -> usize {
        match self.scopes.contains(&None) {
            true => self.addresses.len(),
            false => self.addresses.len().min(self.scopes.len()),
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Assessment {
    Healthy,
    /// The cause may be the one client or the plugin.
    Suspect,
    Broken,
}

fn is_suspicious(health: Health) -> bool {
    health.failures >= FAILURES_MIN && health.failures.saturating_mul(ONE_IN) >= health.calls
}

fn assess(health: Health, affected: &AffectedClients) -> Assessment {
    match affected.clients() {
        0 => Assessment::Healthy,
        1 if health.clients == 0 && affected.clients_before == 1 => Assessment::Broken,
        1 => Assessment::Suspect,
        _ => Assessment::Broken,
    }
}

fn find<'a>(generation: &'a Generation, request: &Request) -> Option<MatchedRoute<'a>> {
    let authority = request.authority.parse::<Authority>();
    let host = authority.as_ref().map_or("", Authority::host);
    generation.policy.route(host, &request.method, &request.path)
}

fn scope(guard: Option<&Guard>, request: &Request) -> Option<Vec<Vec<u8>>> {
    match &guard?.scope {
        ScopeSource::Principal { .. } => {
            request.principal.iter().map(|name| Some(name.clone().into_bytes())).collect()
        }
        scope @ (ScopeSource::Header(_) | ScopeSource::Cookie { .. }) => {
            let headers = &request.headers;
            let lines = scope.header().into_iter().flat_map(|name| headers.get_all(name));
            let cookies = scope
                .cookie()
                .into_iter()
                .flat_map(|name| crate::base::cookies::values(headers, name));
            Some(lines.map(|line| line.as_bytes()).chain(cookies).map(<[u8]>::to_vec).collect())
        }
        ScopeSource::Shared => None,
    }
}

/// Tries a failed request on `generation`. If it succeeds, returns its route's number of clients.
async fn would_serve(generation: &Generation, failed: &FailedCall) -> Option<u32> {
    let FailedCall { request, response } = failed;
    let MatchedRoute { route, params } = find(generation, request)?;
    // An unguarded route counts no clients, so assume many.
    let Some(guard) = route.guard_for(&request.method) else { return Some(u32::MAX) };
    let plugins = || guard.plugins.iter().filter_map(|name| generation.plugin(name));
    let clients = plugins().map(|plugin| plugin.health().clients).max().unwrap_or_default();
    if let Some(plugin) = plugins().find(|plugin| plugin.protocol_exports().any())
        && !plugin.handles(failed).await
    {
        return None;
    }
    if let Some(response) = response {
        let plugin = guard.settle.plugin.as_ref().and_then(|name| generation.plugin(name));
        // Without a plugin the status decides.
        let Some(plugin) = plugin else { return Some(clients) };
        return plugin.try_settle(request, response).await.is_ok().then_some(clients);
    }
    let request = request.with_route(route.operation.as_str());
    let request = Arc::new(Request { path_params: params, ..request });
    for plugin in plugins() {
        match plugin.decide(&request).await {
            Ok(Decision::Pass) => {}
            Ok(Decision::Track(_) | Decision::Bypass(_)) => return Some(clients),
            Ok(Decision::Reject(_)) | Err(_) => return None,
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_failures_are_not_suspicious() {
        let check = |failures, calls, expected: bool| {
            let health = Health { calls, failures, clients: 0 };
            assert_eq!(is_suspicious(health), expected, "{health:?}");
        };
        check(10, 10, true);
        check(10, 50, true);
        check(9, 9, false);
        check(10, 51, false);
        check(0, 0, false);
    }

    #[test]
    fn one_client_does_not_undo_a_deployment_unless_it_is_the_only_one() {
        use Assessment::{Broken, Healthy, Suspect};
        const ONE: &str = "192.0.2.1";
        const TWO: &str = "192.0.2.2";
        let check = |addresses: &[&str], scopes: &[&str], before, now, expected: Assessment| {
            let affected = AffectedClients {
                addresses: addresses.iter().map(|address| address.parse().ok()).collect(),
                scopes: match scopes.is_empty() {
                    true => addresses.iter().map(|_| None).collect(),
                    false => {
                        scopes.iter().map(|scope| Some(vec![scope.as_bytes().to_vec()])).collect()
                    }
                },
                clients_before: before,
            };
            let health = Health { calls: 20, failures: 20, clients: now };
            assert_eq!(assess(health, &affected), expected, "{affected:?} {now}");
        };
        check(&[], &[], 5, 0, Healthy);
        check(&[ONE, TWO], &["x", "y"], 5, 5, Broken);
        check(&[ONE, TWO], &[], 5, 5, Broken);
        // One customer with two machines, and one machine that invents customers.
        check(&[ONE, TWO], &["x"], 5, 0, Suspect);
        check(&[ONE], &["x", "y"], 5, 0, Suspect);
        // The only client, and no call succeeds.
        check(&[ONE], &["x"], 1, 0, Broken);
        check(&[ONE], &[], 1, 0, Broken);
        check(&[ONE], &["x"], 1, 1, Suspect);
        // It is not known whether there are others.
        check(&[ONE], &["x"], 0, 0, Suspect);
        check(&[ONE], &["x"], u32::MAX, 0, Suspect);
    }
}
