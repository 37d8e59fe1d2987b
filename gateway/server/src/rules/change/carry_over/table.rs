//! Writes the tables of a route's `overlap`. Each has the settings in which an old rule differs from the route, and says
//! which of the route's requests the rule had.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use oncegate_config::files::parse;
use oncegate_config::time::format_duration;
use oncegate_policy::loading::DraftRoute;
use oncegate_policy::matching::{RequestFilter, RequestPattern};
use oncegate_policy::routes::{Guard, OVERLAPS_MAX, ScopeSource, record_lifetime};
use serde_json::{Value, json};

use super::foreign;
use super::redefine::{NAME_THE_FILE, Redefinitions};
use crate::rules::change::excess::{has_own_records, may_merge};
use crate::rules::change::judge::{Need, NeedEnd, RouteVerdict};
use crate::rules::change::past::Past;
use crate::rules::epoch::{FALLBACK, ONLY_FORMS, format_time};

/// The fields that 0.6.0 does not know.
const NEW_FIELDS: [&str; 4] = ["match", "except", "retention_max", "refuse_for"];

#[derive(Clone)]
pub(super) struct OverlapTable<'a> {
    pub(super) fields: Value,
    /// The first of the needs that it meets.
    pub(super) need: &'a Need<'a>,
    all_needs: Vec<&'a Need<'a>>,
    pub(super) until: SystemTime,
    /// The earliest end that is enough.
    until_min: SystemTime,
    need_end: NeedEnd,
    requests: BTreeSet<usize>,
}

impl OverlapTable<'_> {
    pub(super) fn new_fields(&self) -> Vec<&'static str> {
        NEW_FIELDS.into_iter().filter(|name| self.fields.get(name).is_some()).collect()
    }

    /// Each of these needs its own table in the file.
    fn filters(&self, verdict: &RouteVerdict<'_>) -> Vec<RequestFilter> {
        let (path, needs_path) = (&self.need.rule.requests.path, self.fields.get("path").is_some());
        let foreign = foreign::patterns(verdict, &self.all_needs);
        verdict.samples.describe(&self.requests, &foreign, path.as_ref(), needs_path)
    }
}

/// The tables that the route needs, the oldest first.
pub(super) fn all<'a>(
    verdict: &'a RouteVerdict<'a>,
    written: &DraftRoute,
    redefinitions: &mut Redefinitions<'_>,
    now: SystemTime,
) -> Result<Vec<OverlapTable<'a>>, String> {
    let mut rules = Vec::new();
    for need in &verdict.needs {
        let fields = settings(verdict, need, redefinitions, &written.file)?;
        let (until_min, until) = verdict.ends_of(need, now);
        let (need_end, requests) = (verdict.end_if_postponed(need), need.requests.clone());
        let all_needs = vec![need];
        let table = OverlapTable { fields, need, all_needs, until, until_min, need_end, requests };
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
            let advice = advice_for_too_many(verdict, rules);
            return Err(format!("would need more than {OVERLAPS_MAX} overlaps. {advice}"));
        }
    }
    Ok(tables)
}

/// Names the time from which the remaining rules fit into one route, if waiting helps at all.
fn advice_for_too_many(verdict: &RouteVerdict<'_>, mut rules: Vec<OverlapTable<'_>>) -> String {
    rules.sort_by_key(|rule| Reverse(rule.need_end));
    let mut tables = rules.iter().flat_map(|rule| vec![rule.need_end; rule.filters(verdict).len()]);
    match tables.nth(OVERLAPS_MAX) {
        Some(NeedEnd::At(time)) => format!(
            "You can go back to any of its earlier settings, or wait until {}",
            format_time(time)
        ),
        _ => "Keep some of the routes that it replaces, and remove them when the overlaps for the others have ended".to_owned(),
    }
}

/// For a route whose requests no known policy has guarded: those of its tables about which the history says nothing,
/// unless they have ended. A table with a fingerprint can be in use after its end.
pub(super) fn of_unknown_rules(
    written: &DraftRoute,
    guard: &Guard,
    past: &Past,
    now: SystemTime,
) -> Vec<Value> {
    let is_kept = |table: &&Value| {
        let operation = table["operation"].as_str().unwrap_or(&written.operation);
        let after_end = table.get("fingerprint").map(|_| record_lifetime(guard));
        past.policies.iter().all(|policy| policy.routes_with(operation).next().is_none())
            && end_of(table).is_none_or(|end| now < end + after_end.unwrap_or_default())
    };
    written.overlaps.iter().filter(is_kept).cloned().collect()
}

/// Adds `new` to an equal table, unless that would change the order of the rules for some request.
fn join<'a>(tables: &mut Vec<OverlapTable<'a>>, mut new: OverlapTable<'a>) {
    let equal = (0..tables.len()).filter(|at| tables[*at].fields == new.fields);
    let Some(at) = equal.max_by_key(|at| new.requests.is_subset(&tables[*at].requests)) else {
        return tables.push(new);
    };
    let has_later_rule = |request| tables[at + 1..].iter().any(|it| it.requests.contains(request));
    let position = if !new.requests.difference(&tables[at].requests).any(has_later_rule) {
        at
    } else if !tables[at].requests.iter().any(has_later_rule) {
        tables.len() - 1
    } else {
        return tables.push(new);
    };
    let mut table = tables.remove(at);
    table.requests.append(&mut new.requests);
    table.all_needs.append(&mut new.all_needs);
    (table.until, table.until_min) =
        (table.until.max(new.until), table.until_min.max(new.until_min));
    table.need_end = table.need_end.max(new.need_end);
    tables.insert(position, table);
}

/// The settings in which the old rule differs from the route. Those without an effect on it are left out, so that
/// earlier releases can read most tables.
fn settings(
    verdict: &RouteVerdict<'_>,
    need: &Need<'_>,
    redefinitions: &mut Redefinitions<'_>,
    file: &Arc<Path>,
) -> Result<Value, String> {
    let unknown = || format!("the settings of its current overlap are not stored. {NAME_THE_FILE}");
    let (guard, own, rule) = (verdict.guard, &verdict.rules.own.epoch, &need.rule);
    let (text, definitions) =
        (rule.text.as_ref().ok_or_else(unknown)?, &need.from.policy.definitions);
    let differs = |part: &str| own.differs_in(&rule.epoch, &[part]);
    let mut table = json!({});
    if differs("operation") {
        table["operation"] = rule.operation().into();
    }
    let mut plugins = guard.plugins.clone();
    if differs("key") {
        let old = rule.epoch.plugins().into_iter();
        let names = old.map(|plugin| redefinitions.plugin(plugin, definitions, file));
        plugins = names.collect::<Result<_, _>>()?;
        table["key"] = json!(plugins);
    }
    let mut inherited = guard.fallback_sources().to_vec();
    if differs("scope") {
        table["scope"] = value_of(&text.scope).ok_or_else(unknown)?;
        if let Some(Value::String(auth)) = table["scope"].get_mut("auth") {
            *auth = redefinitions.auth(auth, &rule.epoch, definitions, file)?;
        }
        let header = table["scope"].get("header").and_then(Value::as_str);
        let header = header.map(|name| ScopeSource::Header(name.to_owned()));
        inherited = header.map(|scope| guard.fallback_inherited_by(&scope)).unwrap_or_default();
    }
    if let Some(was) = rule.epoch.fallback().filter(|_| differs(FALLBACK) || differs("scope")) {
        table[FALLBACK] = json!(was);
    } else if rule.lacks_fallback() && !inherited.is_empty() && may_merge(own, &rule.epoch) {
        table[FALLBACK] = json!([]);
    }
    if differs("fingerprint") {
        table["fingerprint"] = value_of(&text.fingerprint).ok_or_else(unknown)?;
    }

    let properties: Vec<_> = plugins.iter().map(|name| redefinitions.properties(name)).collect();
    let only_forms = text.only_forms.or(rule.epoch.describe(ONLY_FORMS).parse().ok());
    if only_forms.is_some_and(|was| was != guard.only_forms)
        && properties.iter().any(|plugin| !plugin.reads_headers_alone)
    {
        table["only_forms"] = json!(only_forms);
    }
    // Otherwise a retry by the old plugins would count as a deliberate repeat, and run again.
    if guard.only_consecutive
        && text.only_consecutive != Some(true)
        && differs("key")
        && properties.iter().any(|plugin| plugin.may_derive)
    {
        table["only_consecutive"] = false.into();
    }
    if rule.requests.path.as_ref().is_some_and(|was| *was != verdict.route.matcher.path)
        && properties.iter().any(|plugin| plugin.may_read_path_parameters)
    {
        table["path"] = json!(text.path);
    }
    if let Some(was) = rule.retention().filter(|_| has_own_records(own, &rule.epoch)) {
        let may_request = properties.iter().any(|plugin| plugin.may_request_retention);
        let max = if may_request { guard.retention_max.max(was.usual) } else { was.max };
        let times = [
            ("retention", was.usual, guard.retention),
            ("retention_max", was.max, max),
            ("refuse_for", was.refuse_for, guard.refuse_for),
        ];
        for (field, was, _) in times.into_iter().filter(|(_, was, inherited)| was != inherited) {
            table[field] = format_duration(was).into();
        }
    }
    Ok(table)
}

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

/// The end of an equal table in the file stays, if it is late enough. So a second run changes nothing.
fn set_end(table: &mut OverlapTable<'_>, written: &DraftRoute, now: SystemTime) {
    let ends = written.overlaps.iter().filter_map(|written| {
        table.fields["until"] = written["until"].clone();
        end_of(written).filter(|_| *written == table.fields)
    });
    let enough = ends.filter(|until| now < *until && table.until_min <= *until);
    table.until = enough.max().unwrap_or(table.until);
    table.fields["until"] = format_time(table.until).into();
}

fn end_of(table: &Value) -> Option<SystemTime> {
    humantime::parse_rfc3339(table.get("until")?.as_str()?).ok()
}

/// Parses a value in TOML.
fn value_of(text: &str) -> Option<Value> {
    let fields = parse(Path::new("value.toml"), &format!("value = {text}")).ok()?;
    serde_json::to_value(fields.get("value")?).ok()
}
