//! Builds the tables of a route's `overlap`, for `oncegate overlap`.
//!
//! Each table keeps an old *rule* (earlier key settings) in use, so that retries still find their records. It has
//! the settings of the rule, says which of the route's requests the rule had, and has an end (`until`). The judge's
//! `Verdict` lists the old rules that the route needs.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::SystemTime;

use oncegate_policy::loading::DraftRoute;
use oncegate_policy::matching::{RequestFilter, RequestPattern};
use oncegate_policy::routes::{Guard, OVERLAPS_MAX, PolicySet, record_lifetime};
use oncegate_rules::history::History;
use oncegate_rules::judge::{Ends, NeededUntil, OldRule, Verdict};
use serde_json::{Value, json};

use super::redefine::Redefinitions;
use super::{settings, spellings};
use crate::base::clock::format_time;

/// One table of `overlap`, while it is being built.
#[derive(Clone)]
pub(super) struct OverlapTable<'a> {
    /// The fields to write into the policy.
    pub(super) fields: Value,
    /// The old rules that have these settings. Never empty.
    old_rules: Vec<&'a OldRule<'a>>,
    pub(super) ends: Ends,
    needed_until: NeededUntil,
    /// The requests to which it must apply, as positions in the verdict's `samples`.
    requests: BTreeSet<usize>,
}

impl OverlapTable<'_> {
    /// The first of its old rules.
    pub(super) fn old(&self) -> &OldRule<'_> {
        self.old_rules[0]
    }

    /// Describes its requests by `path`, `match` and `except`. Usually one filter is enough. Each filter needs its
    /// own table in the file.
    fn filters(&self, verdict: &Verdict<'_>) -> Vec<RequestFilter> {
        let path = self.old().rule.requests.path.as_ref();
        let needs_path = self.fields.get("path").is_some();
        let foreign = spellings::of_other_routes(verdict, &self.old_rules);
        let mut filters = verdict.samples.describe(&self.requests, &foreign, path, needs_path);
        // A rule with records of its own always gets a `match`. Otherwise it would also make records for the
        // requests that the route gets in a later change.
        let has_own_records = verdict.rules.own.gives_second_record(&self.old().rule);
        for filter in filters.iter_mut().filter(|filter| filter.matching.is_none()) {
            // If no other spelling of the path counts, put the path into `match`. The field `path` then stays
            // only if plugins need it for their parameters.
            let old_path =
                filter.path.as_ref().filter(|_| spellings::is_exact(verdict, &self.old_rules));
            let mut matching = verdict.pattern();
            match old_path.and_then(|old| matching.matcher.path.intersection(old)) {
                Some(path) => {
                    matching.matcher.path = path;
                    filter.path.take_if(|_| !needs_path);
                }
                None if has_own_records => {}
                None => continue,
            }
            filter.matching = Some(matching);
        }
        filters
    }
}

/// The tables that the route needs, the oldest first. `written` is the route as the file has it now. Fails if they
/// are more than a route can have.
pub(super) fn all<'a>(
    verdict: &'a Verdict<'a>,
    written: &DraftRoute,
    redefinitions: &mut Redefinitions<'_>,
    now: SystemTime,
) -> Result<Vec<OverlapTable<'a>>, String> {
    let mut rules = Vec::new();
    for old in &verdict.old_rules {
        let table = OverlapTable {
            fields: settings::of(verdict, old, redefinitions, &written.file)?,
            old_rules: vec![old],
            ends: verdict.ends_of(old, now),
            needed_until: verdict.needed_until(old),
            requests: old.requests.clone(),
        };
        join(&mut rules, table);
    }
    let mut tables = Vec::new();
    for rule in &rules {
        for filter in rule.filters(verdict) {
            let mut table = rule.clone();
            set_requests(&mut table.fields, &filter);
            set_end(&mut table, written, now);
            tables.push(table);
        }
        if tables.len() > OVERLAPS_MAX {
            let advice = advice_for_too_many(verdict, redefinitions.policy(), rules);
            return Err(format!("would need more than {OVERLAPS_MAX} overlaps. {advice}"));
        }
    }
    Ok(tables)
}

/// The advice for a route that would need too many overlaps. If waiting helps, it names the time from which the
/// remaining rules fit into one route.
fn advice_for_too_many(
    verdict: &Verdict<'_>,
    policy: &PolicySet,
    mut rules: Vec<OverlapTable<'_>>,
) -> String {
    // Sort the tables by how long they are needed, the longest first. The first one beyond the limit must end
    // before the others fit.
    rules.sort_by_key(|rule| Reverse(rule.needed_until));
    let mut tables =
        rules.iter().flat_map(|rule| vec![rule.needed_until; rule.filters(verdict).len()]);
    if let Some(NeededUntil::Time(time)) = tables.nth(OVERLAPS_MAX) {
        let time = format_time(time);
        return format!(
            "You can go back to any of its earlier settings, or wait until {time}. A new build of a plugin needs no \
             overlap if you vouch that it makes the same keys: see `oncegate plugin compare --vouch`"
        );
    }
    let stays =
        |operation: &&str| policy.routes.iter().any(|route| route.operation.as_str() == *operation);
    if !verdict.predecessors.keys().all(stays) {
        return "Keep some of the routes that it replaces, and remove them when the overlaps for the others have ended".to_owned();
    }
    format!(
        "It takes requests from other routes. If clients have not sent these requests yet, as with a new host, set \
         overlap = \"none\" in this route, and remove that line after the reload. Otherwise, first take the requests of up \
         to {OVERLAPS_MAX} routes, and give the others a narrower route of their own"
    )
}

/// The written tables to keep in a route whose requests no known policy has guarded. A table stays if the history
/// does not know its operation, and so cannot show that it is not needed, unless it has ended. A table with a
/// `fingerprint` stays in use after its end, for as long as a record can live.
pub(super) fn of_unknown_rules(
    written: &DraftRoute,
    guard: &Guard,
    history: &History,
    now: SystemTime,
) -> Vec<Value> {
    let is_kept = |table: &&Value| {
        let operation = table["operation"].as_str().unwrap_or(&written.operation);
        let after_end = table.get("fingerprint").map(|_| record_lifetime(guard));
        !history.has_operation(operation)
            && end_of(table).is_none_or(|end| now < end + after_end.unwrap_or_default())
    };
    written.overlaps.iter().filter(is_kept).cloned().collect()
}

/// Appends `new` to `tables`, or merges it into a table with the same fields. They are not merged if that would
/// change the order in which some request is looked up by its rules.
fn join<'a>(tables: &mut Vec<OverlapTable<'a>>, mut new: OverlapTable<'a>) {
    let equal = tables.iter().enumerate().filter(|(_, table)| table.fields == new.fields);
    let Some((at, equal)) = equal.max_by_key(|(_, table)| new.requests.is_subset(&table.requests))
    else {
        return tables.push(new);
    };
    let has_later_rule =
        |request| tables[at + 1..].iter().any(|later| later.requests.contains(request));
    // The merged table stays in its place if no later table has a request that it gains. Or it moves to the end, if
    // no later table has a request that it had before.
    let position = if !new.requests.difference(&equal.requests).any(has_later_rule) {
        at
    } else if !equal.requests.iter().any(has_later_rule) {
        tables.len() - 1
    } else {
        return tables.push(new);
    };
    let mut table = tables.remove(at);
    table.requests.append(&mut new.requests);
    table.old_rules.append(&mut new.old_rules);
    table.ends.earliest = table.ends.earliest.max(new.ends.earliest);
    table.ends.usual = table.ends.usual.max(new.ends.usual);
    table.needed_until = table.needed_until.max(new.needed_until);
    tables.insert(position, table);
}

/// Writes `filter` as the fields `path`, `match` and `except`.
fn set_requests(table: &mut Value, filter: &RequestFilter) {
    let fields_of = |RequestPattern { matcher, has_variants }: &RequestPattern| {
        let fields = [
            ("path", Some(json!(matcher.path.as_str()))),
            ("methods", (!matcher.methods.is_empty()).then(|| json!(matcher.methods))),
            ("host", matcher.host.as_ref().map(|host| json!(host))),
            ("variants", has_variants.then_some(json!(true))),
        ];
        fields.into_iter().filter_map(|(name, value)| Some((name, value?))).collect::<Value>()
    };
    if let Some(path) = &filter.path {
        table["path"] = path.as_str().into();
    }
    if let Some(matching) = &filter.matching {
        table["match"] = fields_of(matching);
    }
    if !filter.except.is_empty() {
        let mut except: Vec<&RequestPattern> = filter.except.iter().collect();
        except.sort_by_cached_key(ToString::to_string);
        table["except"] = except.into_iter().map(fields_of).collect();
    }
}

/// Writes `until`. If the file has an equal table whose end is late enough, that end stays. So a second run of the
/// command changes nothing.
fn set_end(table: &mut OverlapTable<'_>, written: &DraftRoute, now: SystemTime) {
    let ends = written.overlaps.iter().filter_map(|written| {
        // Copy the written end first, so that the comparison ignores it.
        table.fields["until"] = written["until"].clone();
        end_of(written).filter(|_| *written == table.fields)
    });
    let enough = ends.filter(|until| now < *until && table.ends.earliest <= *until);
    table.ends.usual = enough.max().unwrap_or(table.ends.usual);
    table.fields["until"] = format_time(table.ends.usual).into();
}

fn end_of(table: &Value) -> Option<SystemTime> {
    humantime::parse_rfc3339(table.get("until")?.as_str()?).ok()
}
