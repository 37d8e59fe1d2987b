//! Writes an old *rule* (a route's earlier key settings) as the fields of a table in the route's `overlap`, for
//! `oncegate overlap`.
//!
//! A field that the table omits has the route's value. "What an old rule keeps" in `docs/reference/overlaps.md`
//! says which fields are written. The module `table` adds the requests to which the table applies, and its end.

use std::path::Path;
use std::sync::Arc;

use oncegate_config::files::parse;
use oncegate_config::time::format_duration;
use oncegate_policy::routes::{Guard, Retention};
use oncegate_rules::judge::{OldRule, Verdict};
use oncegate_rules::rule::{Callers, Part};
use serde_json::{Value, json};

use super::redefine::{NAME_THE_FILE, Redefinitions};

/// Returns the settings in which the old rule differs from the route, and those that must not follow a later change
/// of the route. Old plugins and authenticators that the new policy lacks are added to `redefinitions`, for the
/// policy file `file`.
pub(super) fn of(
    verdict: &Verdict<'_>,
    old: &OldRule<'_>,
    redefinitions: &mut Redefinitions<'_>,
    file: &Arc<Path>,
) -> Result<Value, String> {
    let unknown = || format!("the settings of its current overlap are not stored. {NAME_THE_FILE}");
    let guard = verdict.guard;
    let own = &verdict.rules.own;
    let rule = &old.rule;
    let toml = rule.toml.as_ref().ok_or_else(unknown)?;
    let definitions = &old.from.policy.definitions;
    let differs = |part: Part| own.differs_in(rule, part);
    let mut table = json!({});
    if differs(Part::Operation) {
        table["operation"] = rule.operation.as_str().into();
    }
    let mut plugins = guard.plugins.clone();
    if differs(Part::Key) {
        let names =
            rule.key.plugins.iter().map(|plugin| redefinitions.plugin(plugin, definitions, file));
        plugins = names.collect::<Result<_, _>>()?;
        table["key"] = json!(plugins);
    }
    if differs(Part::Scope) {
        table["scope"] = value_of(&toml.scope).ok_or_else(unknown)?;
        if let Some(Value::String(auth)) = table["scope"].get_mut("auth") {
            *auth = redefinitions.auth(auth, &rule.scope, definitions, file)?;
        }
    }
    // A rule that may merge requests gets its `scope_fallback` even if that is empty, so that it does not take the
    // route's.
    if rule.fallback.is_some()
        && own.may_be_merged_by(rule)
        && rule.scope.callers != Callers::Shared
    {
        table["scope_fallback"] = json!(rule.fallback());
    }
    if differs(Part::Fingerprint) {
        table["fingerprint"] = value_of(&toml.fingerprint).ok_or_else(unknown)?;
    }

    // The remaining fields are written only if they matter for the old rule's plugins, or for its own records.
    let properties: Vec<_> = plugins.iter().map(|name| redefinitions.properties(name)).collect();
    let has_own_records = own.gives_second_record(rule);
    if rule.only_forms.is_some_and(|old_value| has_own_records || old_value != guard.only_forms)
        && properties.iter().any(|plugin| !plugin.reads_headers_alone)
    {
        table["only_forms"] = json!(rule.only_forms);
    }
    // The old rule must not take `only_consecutive` from the route. A retry with a key from the old plugins would
    // count as a deliberate repeat, and run again.
    if guard.only_consecutive
        && rule.only_consecutive != Some(true)
        && differs(Part::Key)
        && properties.iter().any(|plugin| plugin.may_derive)
    {
        table["only_consecutive"] = false.into();
    }
    if let Some(old_path) =
        rule.requests.path.as_ref().filter(|path| **path != verdict.route.matcher.path)
        && properties.iter().any(|plugin| plugin.may_read_path_parameters)
    {
        table["path"] = old_path.as_str().into();
    }
    if let Some(old_times) = rule.retention.filter(|_| has_own_records) {
        let may_request = properties.iter().any(|plugin| plugin.may_request_retention);
        set_times(&mut table, old_times, guard, own.keeps_short_retention_of(rule), may_request);
    }
    Ok(table)
}

/// Writes each duration of the old rule that is longer than the route's. With `keeps_shorter`, it also writes the
/// shorter ones. `may_request` says whether the rule's plugins may request a retention, without which
/// `retention_max` is left out.
fn set_times(
    table: &mut Value,
    old: Retention,
    route: &Guard,
    keeps_shorter: bool,
    may_request: bool,
) {
    let is_written = |time, inherited| time > inherited || (keeps_shorter && time < inherited);
    let times = [
        // With `keeps_shorter`, even an equal retention is written, because the route's may be raised later.
        ("retention", old.usual, keeps_shorter || is_written(old.usual, route.retention)),
        (
            "retention_max",
            old.max,
            may_request && is_written(old.max, route.retention_max.max(old.usual)),
        ),
        ("refuse_for", old.refuse_for, is_written(old.refuse_for, route.refuse_for)),
    ];
    for (field, time, _) in times.into_iter().filter(|(.., is_written)| *is_written) {
        table[field] = format_duration(time).into();
    }
}

/// Parses a value in TOML.
fn value_of(text: &str) -> Option<Value> {
    let fields = parse(Path::new("value.toml"), &format!("value = {text}")).ok()?;
    serde_json::to_value(fields.get("value")?).ok()
}
