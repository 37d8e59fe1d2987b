//! What a relay or consumer knows about the gateway's routes that it sends to. It learns this from responses, and
//! from the gateway's policy if the settings name that file.
//!
//! - The *retention*: how long the gateway remembers a key. After that, a retry could run twice.
//! - Whether the API responds with HTML *pages*. If it never does, a page with status 200 that the gateway has not
//!   confirmed is from a proxy, such as a maintenance page, and the event can be retried.

use std::collections::HashMap;
use std::time::Duration;

use http::response::Parts;
use oncegate_policy::loading::load_policy_set;
use oncegate_policy::matching::canonical;
use oncegate_policy::routes::{Guard, Mode, PolicySet};
use parking_lot::Mutex;

use crate::settings::{Gateway, Paths, Route};
use crate::verdict::{gateway_retention, is_page, outcome};

/// The guarded routes by their configured paths.
pub(super) struct KnownRoutes(Mutex<HashMap<String, KnownRoute>>);

/// `None` means that nothing has shown it yet.
#[derive(Clone, Copy, Default)]
struct KnownRoute {
    /// The shortest retention that has been seen.
    retention: Option<Duration>,
    /// Whether any success that the gateway has confirmed was a web page.
    has_pages: Option<bool>,
}

impl KnownRoutes {
    pub(super) fn new(gateway: &Gateway, paths: &Paths) -> Self {
        let known = Self(Mutex::default());
        match gateway.policy.as_deref().map(load_policy_set) {
            Some(Ok(policy)) => {
                for route in paths.all() {
                    if let Ok((_, guard)) = guard(gateway, route, &policy) {
                        let retention = Some(remembers_for(guard));
                        known.note(route, KnownRoute { retention, has_pages: None });
                    }
                }
            }
            Some(Err(_)) => tracing::warn!("`gateway.policy` cannot be used; `check` says why"),
            None => {}
        }
        known
    }

    pub(super) fn learn(&self, route: &Route, response: &Parts) {
        let Parts { status, headers, .. } = response;
        let Some(outcome) = outcome(headers) else { return };
        // Other responses do not show when the retention began.
        let shows_retention = matches!(outcome, "fresh" | "replayed");
        let retention = if shows_retention { gateway_retention(headers) } else { None };
        let has_pages = status.is_success().then(|| is_page(*status, headers));
        self.note(route, KnownRoute { retention, has_pages });
    }

    fn note(&self, route: &Route, new: KnownRoute) {
        let mut routes = self.0.lock();
        match routes.get_mut(route.path.as_str()) {
            Some(known) => {
                known.retention = known.retention.into_iter().chain(new.retention).min();
                // `None < Some(false) < Some(true)`, so one page is remembered for good.
                known.has_pages = known.has_pages.max(new.has_pages);
            }
            None => drop(routes.insert(route.path.as_str().to_owned(), new)),
        }
    }

    fn get(&self, route: &Route) -> KnownRoute {
        self.0.lock().get(route.path.as_str()).copied().unwrap_or_default()
    }

    /// Whether an unconfirmed page cannot be from the route's API. Before the first success, that holds
    /// only if the route is still guarded, so the policy is read again.
    pub(super) fn has_no_pages(&self, gateway: &Gateway, route: &Route) -> bool {
        if let Some(has_pages) = self.get(route).has_pages {
            return !has_pages;
        }
        let policy = gateway.policy.as_deref().and_then(|path| load_policy_set(path).ok());
        policy.is_some_and(|policy| guard(gateway, route, &policy).is_ok())
    }

    pub(super) fn retention(&self, route: &Route) -> Option<Duration> {
        self.get(route).retention
    }

    pub(super) fn shortest_retention(&self) -> Option<Duration> {
        self.0.lock().values().filter_map(|known| known.retention).min()
    }
}

/// How long a key does not run again. An expired key is refused for `refuse_for`.
pub(crate) fn remembers_for(guard: &Guard) -> Duration {
    guard.retention + guard.refuse_for
}

/// Finds the route of the gateway's policy that a job's requests would match. Returns its name and its *guard*, the
/// settings for idempotency keys. It is an error if the route does not enforce keys.
pub(crate) fn guard<'a>(
    gateway: &Gateway,
    configured: &Route,
    policy: &'a PolicySet,
) -> Result<(String, &'a Guard), String> {
    let host = gateway.url.0.host().unwrap_or_default().to_ascii_lowercase();
    let method = configured.method.sample("POST").to_ascii_uppercase();
    let target = configured.path.sample("1");
    let path = target.split('?').next().unwrap_or_default();
    let canonical = canonical(path).map_err(|error| format!("{path}: {error}"))?;
    let found = policy.route(&host, &method, &canonical);
    let route = found.ok_or(format!("the gateway has no route for {method} {path}"))?.route;
    let operation = route.operation.to_string();
    match route.guard_for(&method).filter(|guard| guard.mode == Mode::Enforce) {
        None => Err(format!("the route {operation} does not protect {method} {path}")),
        Some(guard) => Ok((operation, guard)),
    }
}
