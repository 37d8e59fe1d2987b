//! What a job knows about its routes: whether the gateway guards them, and for how long it remembers
//! their keys. That comes from the gateway's policy if the settings name it, and from its responses.

use std::collections::HashMap;
use std::time::Duration;

use http::HeaderMap;
use oncegate_policy::loading::load_policy_set;
use oncegate_policy::matching::canonical;
use oncegate_policy::routes::{Guard, Mode, PolicySet};
use parking_lot::Mutex;

use crate::settings::{Gateway, Paths, Route};
use crate::verdict::{gateway_retention, outcome};

/// The guarded routes by their configured paths, each with the shortest retention that is known.
pub(super) struct KnownRoutes(Mutex<HashMap<String, Option<Duration>>>);

impl KnownRoutes {
    pub(super) fn new(gateway: &Gateway, paths: &Paths) -> Self {
        let known = Self(Mutex::default());
        match gateway.policy.as_deref().map(load_policy_set) {
            Some(Ok(policy)) => {
                for route in paths.all() {
                    if let Ok((_, guard)) = guard(gateway, route, &policy) {
                        known.note(route, Some(remembers_for(guard)));
                    }
                }
            }
            Some(Err(_)) => tracing::warn!("`gateway.policy` cannot be used; `check` says why"),
            None => {}
        }
        known
    }

    pub(super) fn learn(&self, route: &Route, response: &HeaderMap) {
        match outcome(response) {
            // Other responses do not show when the retention began.
            Some("fresh" | "replayed") => self.note(route, gateway_retention(response)),
            Some(_) => self.note(route, None),
            None => {}
        }
    }

    fn note(&self, route: &Route, retention: Option<Duration>) {
        let mut known = self.0.lock();
        match known.get_mut(route.path.as_str()) {
            Some(shortest) => *shortest = shortest.iter().copied().chain(retention).min(),
            None => drop(known.insert(route.path.as_str().to_owned(), retention)),
        }
    }

    pub(super) fn is_guarded(&self, route: &Route) -> bool {
        self.0.lock().contains_key(route.path.as_str())
    }

    pub(super) fn retention(&self, route: &Route) -> Option<Duration> {
        *self.0.lock().get(route.path.as_str())?
    }

    pub(super) fn shortest_retention(&self) -> Option<Duration> {
        self.0.lock().values().flatten().copied().min()
    }
}

/// How long a key does not run again. An expired key is refused for `refuse_for`.
pub(crate) fn remembers_for(guard: &Guard) -> Duration {
    guard.retention + guard.refuse_for
}

/// The name and the guard of the gateway's route for such requests.
pub(crate) fn guard<'a>(
    gateway: &Gateway,
    own: &Route,
    policy: &'a PolicySet,
) -> Result<(String, &'a Guard), String> {
    let host = gateway.url.0.host().unwrap_or_default().to_ascii_lowercase();
    let (method, target) = (own.method.sample("POST").to_ascii_uppercase(), own.path.sample("1"));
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
