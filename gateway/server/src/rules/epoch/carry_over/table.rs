//! Writes one table of `overlap`: the settings in which an earlier rule differs from the route's present one.

use std::path::Path;
use std::time::{Duration, SystemTime};

use oncegate_config::files::parse;
use oncegate_config::time::format_duration;
use oncegate_policy::definitions::KeyKind;
use oncegate_policy::loading::DraftRoute;
use oncegate_policy::matching::PathPattern;
use oncegate_policy::routes::{Guard, Route, record_lifetime};
use serde_json::{Value, json};

use super::earlier::{NAME_THE_FILE, NeededRule};
use super::redefine::Redefinitions;
use crate::rules::epoch::{Epoch, FALLBACK, ONLY_FORMS, format_time};

/// A guarded route of the new policy.
pub(super) struct NewRoute<'a> {
    pub(super) route: &'a Route,
    pub(super) guard: &'a Guard,
    pub(super) epoch: &'a Epoch,
    pub(super) written: &'a DraftRoute,
}

/// The table, and the end of its overlap.
pub(super) fn write(
    new: &NewRoute<'_>,
    rule: &NeededRule<'_>,
    redefinitions: &mut Redefinitions<'_>,
    now: SystemTime,
) -> Result<(Value, SystemTime), String> {
    let unknown = || format!("the settings of its current overlap are not stored. {NAME_THE_FILE}");
    let (words, file) = (rule.words.ok_or_else(unknown)?, &new.written.file);
    let differs = |part: &str| new.epoch.parts_beside_tenant(rule.epoch).any(|name| name == part);
    let mut table = json!({});
    if differs("operation") {
        table["operation"] = rule.epoch.describe("operation").into();
    }
    let mut plugins = new.guard.plugins.clone();
    if differs("key") {
        let old = rule.epoch.plugins().into_iter();
        let names = old.map(|plugin| redefinitions.plugin(plugin, rule.definitions, file));
        plugins = names.collect::<Result<_, _>>()?;
        table["key"] = json!(plugins);
    }
    if differs("scope") {
        table["scope"] = value_of(&words.scope).ok_or_else(unknown)?;
        if let Some(Value::String(auth)) = table["scope"].get_mut("auth") {
            *auth = redefinitions.auth(auth, rule.epoch, rule.definitions, file)?;
        }
    }
    if let Some(was) = rule.epoch.0.get(FALLBACK).filter(|_| differs(FALLBACK) || differs("scope"))
    {
        table[FALLBACK] = json!(was.says.split(", ").collect::<Vec<_>>());
    }
    if differs("fingerprint") {
        table["fingerprint"] = value_of(&words.fingerprint).ok_or_else(unknown)?;
    }

    // These settings matter only for some plugins. Without them, releases up to 0.5.0 can read the table.
    let properties: Vec<_> = plugins.iter().map(|name| redefinitions.properties(name)).collect();
    let only_forms = words.only_forms.or(rule.epoch.describe(ONLY_FORMS).parse().ok());
    if only_forms.is_some_and(|was| was != new.guard.only_forms)
        && properties.iter().any(|plugin| !plugin.reads_headers_alone)
    {
        table["only_forms"] = json!(only_forms);
    }
    // Otherwise a retry by the old plugins would count as a deliberate repeat, and run again.
    if new.guard.only_consecutive
        && words.only_consecutive != Some(true)
        && differs("key")
        && properties.iter().any(|plugin| plugin.may_derive)
    {
        table["only_consecutive"] = false.into();
    }
    let path = words.path.as_ref().and_then(|path| PathPattern::parse(path).ok());
    if path.is_some_and(|was| was.param_names() != new.route.matcher.path.param_names())
        && properties.iter().any(|plugin| plugin.may_read_path_parameters)
    {
        table["path"] = json!(words.path);
    }
    let retention = words.retention.map(Duration::from_millis);
    if let Some(was) = retention.filter(|was| *was != new.guard.retention)
        && differs("key")
        && properties.iter().any(|plugin| plugin.derived_keys == KeyKind::Content)
    {
        table["retention"] = format_duration(was).into();
    }

    // So a second run changes nothing.
    let is_enough = |until: &SystemTime| now < *until && rule.until_min <= *until;
    let ends = new.written.overlaps.iter().filter_map(|written| {
        table["until"] = written["until"].clone();
        end_of(written).filter(|_| *written == table)
    });
    let until = ends.filter(is_enough).max().unwrap_or(rule.until);
    table["until"] = format_time(until).into();
    Ok((table, until))
}

/// For a route of which no earlier policy is known. A table with a fingerprint can be in use after its end.
pub(super) fn without_ended(tables: &[Value], guard: &Guard, now: SystemTime) -> Vec<Value> {
    let has_ended = |table: &Value| {
        let after_end = table.get("fingerprint").map(|_| record_lifetime(guard));
        end_of(table).is_some_and(|end| end + after_end.unwrap_or_default() <= now)
    };
    tables.iter().filter(|table| !has_ended(table)).cloned().collect()
}

fn end_of(table: &Value) -> Option<SystemTime> {
    humantime::parse_rfc3339(table.get("until")?.as_str()?).ok()
}

/// Parses a value in TOML.
fn value_of(text: &str) -> Option<Value> {
    let fields = parse(Path::new("value.toml"), &format!("value = {text}")).ok()?;
    serde_json::to_value(fields.get("value")?).ok()
}
