//! One policy that has served, as the judge of policy changes sees it: which route got which request, and the
//! *rules* (sets of key settings) by which each route stored its records.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use oncegate_policy::matching::Sample;
use oncegate_policy::routes::{Coverage, Mode};

use crate::policy::SecretMarks;
use crate::route::RouteRules;
use crate::stored::definitions::Definitions;
use crate::stored::policy_history::{Usage, WRITTEN_EVERY};
use crate::stored::records_made::RecordsMade;
use crate::time::from_seconds;

/// One policy of a history.
pub struct ServedPolicy {
    /// When it has served, if it is from the store. `None` for the serving policy, which the change replaces.
    pub(crate) usage: Option<Usage>,
    /// The secrets of its fingerprints and derived keys.
    pub(crate) secrets: SecretMarks,
    /// The kinds of record that its routes have made.
    pub(crate) records: RecordsMade,
    /// Its plugins and authenticators.
    pub definitions: Definitions,
    /// Which route got which request.
    pub coverage: Coverage,
    /// The rules of each route, in the order of `coverage`. `None` for an unguarded route. Stored policies
    /// share the rules of equal routes.
    pub routes: Vec<Option<Arc<RouteRules>>>,
    /// For each operation, the positions of the routes that have a rule with it.
    by_operation: HashMap<String, Vec<usize>>,
}

impl ServedPolicy {
    pub(super) fn new(coverage: Coverage, routes: Vec<Option<Arc<RouteRules>>>) -> Self {
        let mut by_operation = HashMap::<_, Vec<usize>>::new();
        for (position, route) in routes.iter().enumerate() {
            for rule in route.iter().flat_map(|route| route.all()) {
                by_operation.entry(rule.operation.clone()).or_default().push(position);
            }
        }
        Self {
            usage: None,
            secrets: SecretMarks::default(),
            records: RecordsMade::default(),
            definitions: Definitions::default(),
            coverage,
            routes,
            by_operation,
        }
    }

    /// Whether it is from the store's history. Otherwise it is serving, and the change replaces it.
    pub(crate) fn is_stored(&self) -> bool {
        self.usage.is_some()
    }

    /// The route that has guarded this request.
    pub(super) fn route_for(&self, request: &Sample) -> Option<&RouteRules> {
        let position = self.coverage.route_for(&request.host, &request.method, &request.path)?;
        self.routes.get(position)?.as_deref()
    }

    /// The routes that have this operation, as their own or in an overlap.
    pub(crate) fn routes_with(&self, operation: &str) -> impl Iterator<Item = &RouteRules> {
        let positions = self.by_operation.get(operation).into_iter().flatten();
        positions.filter_map(|position| self.routes.get(*position)?.as_deref())
    }

    /// Whether `other` has the same routes, with a guard or shadow mode in the same places.
    pub(crate) fn has_routes_of(&self, other: &Coverage) -> bool {
        self.coverage.routes().len() == other.routes().len()
            && outlines(&self.coverage) == outlines(other)
    }

    /// When the last record of one of its routes expires.
    pub(crate) fn end_of_records(&self, route: &RouteRules, now: SystemTime) -> SystemTime {
        self.last_use(now) + route.record_lifetime.unwrap_or(route.refusal_period)
    }

    /// The latest time at which it may have served. Gateways write the store's history only every `WRITTEN_EVERY`,
    /// so a policy may have served for that long after its last entry. `DELAY` is a margin on top of that.
    pub(crate) fn last_use(&self, now: SystemTime) -> SystemTime {
        const DELAY: Duration = Duration::from_secs(2);
        let by_history = |usage: &Usage| now.min(from_seconds(usage.used) + WRITTEN_EVERY + DELAY);
        self.usage.as_ref().map_or(now, by_history)
    }
}

/// The `match` of each route, and whether the route is in shadow mode if it has a guard.
fn outlines(coverage: &Coverage) -> BTreeSet<(String, Option<bool>)> {
    let routes = coverage.routes().iter();
    routes
        .map(|route| (route.pattern().to_string(), route.mode.map(|mode| mode == Mode::Shadow)))
        .collect()
}
