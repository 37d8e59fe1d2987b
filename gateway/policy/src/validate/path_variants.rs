//! Warns if a route with `match.variants` and no host takes requests from the catch-all route of a host, and so
//! sends them to the wrong upstream.
//!
//! The precedence itself cannot be changed: if hosts were compared first, such requests would move to another route,
//! and no longer find their records.

use std::collections::BTreeSet;

use oncegate_config::reader::Report;

use super::cross_route::CheckedRoute;
use crate::matching::matcher::Matcher;
use crate::matching::variants::Variants;
use crate::routes::route::Route;

/// The methods that are tried for a route that lists none.
const WRITES: &[&str] = &["POST", "PUT", "PATCH", "DELETE"];

pub(super) fn warn(routes: &[CheckedRoute], report: &Report) {
    let known: Vec<(&CheckedRoute, &Route)> =
        routes.iter().filter_map(|checked| Some((checked, checked.route.as_ref()?))).collect();
    let matcher = Matcher::new(known.iter().map(|(_, route)| &route.matcher));
    let variant_routes = Variants::new(known.iter().map(|(_, route)| route.matcher_and_variants()));

    let hosts: BTreeSet<&str> =
        known.iter().filter_map(|(_, route)| route.matcher.host.as_deref()).collect();
    for (position, (checked, route)) in known.iter().enumerate() {
        if route.matcher.host.is_some() || !route.matcher_and_variants().1 {
            continue;
        }
        let path = route.matcher.path.filled_in("{}", "");
        let unlisted = if route.matcher.methods.is_empty() { WRITES } else { &[] };
        for host in &hosts {
            let displaced_route = |method: &str| {
                let (of_host, other) = known[matcher.find(host, method, &path)?];
                let is_taken =
                    variant_routes.find(host, method, &path, Some(&other.matcher), &Some)
                        == Some(position);
                let has_own_upstream = !other.upstream.shares_endpoint(&route.upstream);
                (is_taken && other.matcher.host.is_some() && has_own_upstream).then_some(of_host)
            };
            let mut methods =
                route.matcher.methods.iter().map(String::as_str).chain(unlisted.iter().copied());
            let (Some(of_host), Some(at)) = (methods.find_map(displaced_route), &checked.matcher)
            else {
                continue;
            };
            let path = &route.matcher.path;
            let note = format!(
                "has `variants`, so it also takes the writes to {host}{path} from {}, and sends them to the upstream `{}`. To keep them at that host's upstream, add a route with `host = \"{host}\"`, `path = \"{path}\"` and `variants = true`",
                of_host.describe(),
                route.upstream.name,
            );
            report.warn(&at.place, note);
        }
    }
}
