//! Writes the `overlap` with which a new policy finds the records of the file that it replaces. A recipe may
//! make keys in another way than its earlier version, and the gateway would then refuse to start.
//!
//! This compares two texts, and needs neither the gateway's secrets nor its store. The review at the start
//! still decides.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, SystemTime};

use oncegate_config::files::parse;
use toml_edit::{Array, DocumentMut, InlineTable, Item, Table, Value};

use super::edit;
use crate::definitions::plugin::{FormerComponent, PluginSpec};
use crate::loading::loader::generated_policy_set;
use crate::routes::guard::{Guard, record_lifetime};
use crate::routes::key_rule::Overlap;
use crate::routes::policy_set::{PolicySet, Route};

/// How long the replaced policy may go on serving.
const ROLLOUT_TIME: Duration = Duration::from_secs(24 * 60 * 60);

/// What becomes of the keys of the replaced file.
#[derive(Default)]
#[non_exhaustive]
pub struct ReplacedKeys {
    /// The operations that got an overlap.
    pub overlaps: Vec<String>,
    /// Why other keys may not be found.
    pub problems: Vec<String>,
}

/// Adds overlaps to `text`, whose routes are `new`, if `is_valid` accepts the result.
pub(super) fn add(
    text: &mut String,
    new: &PolicySet,
    replaced: &str,
    is_valid: impl Fn(&str) -> bool,
) -> ReplacedKeys {
    let mut keys = ReplacedKeys::default();
    let old = parse(Path::new("replaced.toml"), replaced).ok();
    let old = old.and_then(|dict| generated_policy_set(dict).ok());
    let (Some(old), Ok(old_document), Ok(mut document)) = (old, replaced.parse(), text.parse())
    else {
        if replaced.contains("route") {
            keys.problems.push("the replaced file is no valid policy by itself".to_owned());
        }
        return keys;
    };
    let mut change =
        Change { old: &old, old_document: &old_document, new, plugins: BTreeMap::new() };
    for (route, successor) in successors(&old, new) {
        let Some(guard) = &route.guard else { continue };
        let operation = successor.unwrap_or(route).operation.as_str();
        let table = edit::routes_mut(&mut document).find(|table| is_route_of(table, operation));
        match (change.overlap(route, guard, successor), table) {
            (Ok(Some(mut overlap)), Some(table)) => {
                overlap.fmt();
                edit::set_with_comment(table, "overlap", overlap, "finds the records of before");
                keys.overlaps.push(operation.to_owned());
            }
            (Ok(_), _) => {}
            (Err(problem), _) => keys.problems.push(format!("the route `{operation}` {problem}")),
        }
    }
    if keys.overlaps.is_empty() {
        return keys;
    }
    let edited = document.to_string() + &change.plugins.into_values().collect::<String>();
    match is_valid(&edited) {
        true => *text = edited,
        false => keys.problems.extend(
            keys.overlaps.drain(..).map(|operation| format!("the route `{operation}` {BY_HAND}")),
        ),
    }
    keys
}

/// Each old route with the new one of its name. Where `--receipts` divides a route, also with the new routes that
/// take its requests.
fn successors<'a>(old: &'a PolicySet, new: &'a PolicySet) -> Vec<(&'a Route, Option<&'a Route>)> {
    let guarded = |policy: &'a PolicySet| {
        policy.routes.iter().map(|it| &**it).filter(|it| it.guard.is_some())
    };
    let named = |policy: &'a PolicySet, like: &Route| {
        guarded(policy).find(|it| it.operation == like.operation)
    };
    let mut pairs: Vec<_> = guarded(old).map(|route| (route, named(new, route))).collect();
    for route in guarded(new).filter(|route| named(old, route).is_none()) {
        let method = route.matcher.methods.first().map(|method| method.as_str());
        let path = route.matcher.path.filled_in("1", "1");
        let Some(before) =
            old.route("", method.unwrap_or("POST"), &path).and_then(|it| named(old, it.route))
        else {
            continue;
        };
        if before.has_receipts() && before.matcher == route.matcher {
            pairs.retain(|(it, successor)| it.operation != before.operation || successor.is_some());
        } else if !route.has_receipts() || method.is_none() {
            continue;
        }
        pairs.push((before, Some(route)));
    }
    pairs
}

const BY_HAND: &str = "needs an overlap that `init` cannot write";

struct Change<'a> {
    old: &'a PolicySet,
    old_document: &'a DocumentMut,
    new: &'a PolicySet,
    /// The text of each old plugin that an overlap needs, by its new name.
    plugins: BTreeMap<String, String>,
}

impl Change<'_> {
    /// The overlap for the successor of an old route, if it needs one.
    fn overlap(
        &mut self,
        route: &Route,
        was: &Guard,
        successor: Option<&Route>,
    ) -> Result<Option<InlineTable>, &'static str> {
        let (successor, guard) = successor
            .and_then(|new| Some((new, new.guard.as_ref()?)))
            .ok_or("is not in the new file")?;
        // The old scope may be the mistake that is corrected now. An overlap would keep it in force.
        // But a token is never wider than the user whom an authenticator finds in it.
        let is_now_verified = was.scope.header() == Some("authorization")
            && was.scope.cookie().is_none()
            && guard.scope.auth().is_some();
        if was.scope != guard.scope && !is_now_verified {
            return Err("had another caller");
        }
        let tenant = self.new.tenant_fields(&guard.scope);
        if !self.old.tenant_fields(&was.scope).iter().all(|field| tenant.contains(field)) {
            return Err("had further entries in `tenant`: name them with --tenant");
        }
        let is_renamed = route.operation != successor.operation;
        if !is_renamed
            && route.matcher.path.param_names() != successor.matcher.path.param_names()
            && !read_headers_alone(self.old, &was.plugins)
        {
            return Err("had other parameters in its path");
        }
        // A plugin at the end is asked only about requests that had no key before.
        let added = guard.plugins.get(was.plugins.len()..);
        let has_same_key = added.is_some_and(|added| read_headers_alone(self.new, added))
            && (was.plugins.iter().zip(&guard.plugins)).all(|(old, new)| self.is_same(old, new));
        let has_same_fingerprint = was.fingerprint == guard.fingerprint;
        let is_unchanged = has_same_key && has_same_fingerprint && !is_now_verified && !is_renamed;
        let table = edit::routes(self.old_document)
            .find(|table| is_route_of(table, route.operation.as_str()))
            .ok_or(BY_HAND);
        let (now, lifetime) = (SystemTime::now(), record_lifetime(was));
        match &was.overlap {
            // Records that were made during an overlap can have the old fingerprint after its end.
            Overlap::Until(earlier) if is_unchanged && now < earlier.until + lifetime => {
                let mut overlap = table?.get("overlap").and_then(inline).ok_or(BY_HAND)?;
                if overlap.contains_key("key") {
                    overlap.insert("key", self.keep_plugins(&earlier.plugins)?);
                }
                return Ok(Some(overlap));
            }
            Overlap::Until(earlier) if now < earlier.until => {
                return Err("changes again while its overlap runs");
            }
            Overlap::Until(_) | Overlap::Unsaid | Overlap::Forget => {}
        }
        if is_unchanged {
            return Ok(None);
        }
        let until = humantime::format_rfc3339_seconds(now + ROLLOUT_TIME + lifetime);
        let mut overlap = InlineTable::from_iter([("until", until.to_string())]);
        if is_now_verified {
            overlap.insert("scope", table?.get("scope").and_then(inline).ok_or(BY_HAND)?.into());
        }
        if is_renamed {
            overlap.insert("operation", route.operation.as_str().into());
        }
        if !has_same_fingerprint {
            let default = || InlineTable::from_iter([("mode", "raw")]);
            let fingerprint = table?.get("fingerprint").and_then(inline).unwrap_or_else(default);
            overlap.insert("fingerprint", fingerprint.into());
        }
        if !has_same_key {
            overlap.insert("key", self.keep_plugins(&was.plugins)?);
        }
        Ok(Some(overlap))
    }

    fn is_same(&self, old: &str, new: &str) -> bool {
        let are_same = |(old, new): (&PluginSpec, &PluginSpec)| {
            let is_declared = new.same_keys_as.as_ref().is_some_and(|former| {
                matches!(former.component, FormerComponent::Builtin(_))
                    && former.config_json.as_ref() == Some(&old.config_json)
            });
            let is_extended = (self.new.properties_of(&new.name).optional_scope.as_ref())
                .is_some_and(|scope| scope.earlier_configs.contains(&old.config_json));
            old.component == new.component
                && (old.config_json == new.config_json || is_declared || is_extended)
        };
        self.old.plugins.get(old).zip(self.new.plugins.get(new)).is_some_and(are_same)
    }

    /// Defines old plugins in the new policy, and returns their names there.
    fn keep_plugins(&mut self, names: &[String]) -> Result<Value, &'static str> {
        let mut kept = Array::new();
        for name in names {
            let mut free = name.clone();
            while self.new.plugins.contains_key(&free)
                || (free != *name && self.old.plugins.contains_key(&free))
            {
                free.push_str("-before");
            }
            let plugin = self.old_document.get("plugin").and_then(|all| inline(all.get(name)?));
            let mut plugins = Table::new();
            plugins.set_implicit(true);
            plugins.insert(&free, plugin.ok_or(BY_HAND)?.into_table().into());
            let text = edit::text_of("plugin", plugins.into());
            kept.push(&free);
            self.plugins.insert(free, format!("\n# Only for `overlap`.\n{}", text.trim_start()));
        }
        Ok(kept.into())
    }
}

/// Whether each of these plugins takes a key from a header, and reads no parameter of the path.
fn read_headers_alone(policy: &PolicySet, names: &[String]) -> bool {
    names.iter().all(|name| policy.properties_of(name).reads_headers_alone)
}

fn is_route_of(route: &Table, operation: &str) -> bool {
    edit::is_guarded(route) && route.get("operation").and_then(Item::as_str) == Some(operation)
}

/// A table in any of TOML's notations, on one line and without comments.
fn inline(item: &Item) -> Option<InlineTable> {
    let field = |(name, item): (&str, &Item)| {
        let value = inline(item).map(Value::from).or_else(|| item.clone().into_value().ok())?;
        Some((name.to_owned(), value))
    };
    let mut table: InlineTable = item.as_table_like()?.iter().filter_map(field).collect();
    table.fmt();
    Some(table)
}
