//! Warns about two mistakes with *variants* of a path, which differ only in letter case or in a trailing slash:
//!
//! - A variant of a guarded path matches an unguarded route.
//! - A route with `match.variants`, which accepts all variants of its path, takes the requests of another host.
//!
//! Routes compare paths byte for byte, but Express, ASP.NET and others ignore case and a trailing
//! slash. Such an upstream treats `/V1/Payments/` as `/v1/payments`, and a catch-all route would
//! forward it without a key.

use std::collections::{BTreeMap, BTreeSet};

use oncegate_config::reader::Report;

use super::cross_route::{CheckedRoute, share_endpoint};
use crate::matching::matcher::Matcher;
use crate::matching::pattern::PathPattern;
use crate::matching::variants::Variants;
use crate::routes::policy_set::Route;

/// The methods that are tried for a route that lists none.
const WRITES: &[&str] = &["POST", "PUT", "PATCH", "DELETE"];

/// The variants of a guarded route's path that an unguarded route matches.
struct Gap<'a> {
    guarded: &'a CheckedRoute,
    method: &'a str,
    paths: Vec<String>,
}

/// Reports one warning for each unguarded route, because the fix belongs there.
pub(super) fn warn(routes: &[CheckedRoute], report: &Report) {
    let known: Vec<(&CheckedRoute, &Route)> =
        routes.iter().filter_map(|checked| Some((checked, checked.route.as_ref()?))).collect();
    let matcher = Matcher::new(known.iter().map(|(_, route)| &route.matcher));
    let variant_routes = Variants::new(known.iter().map(|(_, route)| route.matcher_and_variants()));
    let mut gaps: BTreeMap<usize, Vec<Gap<'_>>> = BTreeMap::new();
    for (checked, guarded) in known.iter().filter(|(_, route)| route.guard.is_some()) {
        let host = guarded.matcher.host.as_deref().unwrap_or("");
        let method = guarded.matcher.methods.first().map_or("POST", String::as_str);
        for path in variants(&guarded.matcher.path) {
            let Some(matched) = matcher.find(host, method, &path) else { continue };
            let unguarded = known[matched].1;
            if unguarded.guard.is_some()
                || variant_routes.find(host, method, &path, Some(&unguarded.matcher)).is_some()
                || !share_endpoint(&unguarded.upstream, &guarded.upstream)
            {
                continue;
            }
            let gaps = gaps.entry(matched).or_default();
            match gaps.last_mut().filter(|gap| std::ptr::eq(gap.guarded, *checked)) {
                Some(gap) => gap.paths.push(path),
                None => gaps.push(Gap { guarded: checked, method, paths: vec![path] }),
            }
        }
    }
    for (matched, gaps) in &gaps {
        let Some(at) = &known[*matched].0.matcher else { continue };
        report.warn(&at.place, text(known[*matched].0, gaps));
    }
    warn_of_other_upstreams(&known, &matcher, &variant_routes, report);
}

/// Warns if a route with `variants` and no host takes requests from the catch-all route of a host, and so sends
/// them to the wrong upstream. The precedence itself cannot be changed: if hosts were compared first, such
/// requests would move to another route, and no longer find their records.
fn warn_of_other_upstreams(
    known: &[(&CheckedRoute, &Route)],
    matcher: &Matcher,
    variant_routes: &Variants,
    report: &Report,
) {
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
                let is_taken = variant_routes.find(host, method, &path, Some(&other.matcher))
                    == Some(position);
                let has_own_upstream = !share_endpoint(&other.upstream, &route.upstream);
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

/// The warning for one unguarded route. It names the first gap, and counts the others.
fn text(unguarded: &CheckedRoute, gaps: &[Gap<'_>]) -> String {
    let [Gap { guarded, method, paths }, others @ ..] = gaps else { return String::new() };
    let others = match others.len() {
        0 => String::new(),
        n => format!(" (the same holds for {n} more protected routes)"),
    };
    format!(
        "{} takes {method} {}, which {} does not protect{others}. If the upstream ignores letter case or a final slash, it runs them without protection: write `methods = [\"GET\"]` here, or protect these paths too",
        unguarded.describe(),
        paths.join(" and "),
        guarded.describe(),
    )
}

/// Returns the path with its trailing slash added or removed, and the path in upper case.
fn variants(pattern: &PathPattern) -> Vec<String> {
    // `{}` cannot match a literal segment.
    let path = pattern.filled_in("{}", "");
    let slash = match path.strip_suffix('/') {
        Some(rest) => rest.to_owned(),
        None => format!("{path}/"),
    };
    let capitals = path.to_ascii_uppercase();
    [slash, capitals].into_iter().filter(|other| !other.is_empty() && *other != path).collect()
}
