//! Cleans up after `oncegate overlap`. An *overlap* keeps a route's old key settings for a while, and with them the
//! old plugins and authenticators that they name. Once the overlap is gone, this file removes those definitions
//! from the policy, unless something else uses them.

use std::collections::BTreeSet;

use oncegate_policy::loading::{Draft, Edit};
use oncegate_policy::routes::{Guard, PolicySet, Section};
use oncegate_rules::stored::definitions::{key_plugins, upstream_of};
use serde_json::Value;

/// Removes the unused definitions from `draft`. `policy` is the edited draft, parsed. `tables` are the overlaps
/// that the draft had before it was edited.
pub(super) fn remove<'a>(
    draft: &mut Draft,
    policy: &PolicySet,
    tables: impl Iterator<Item = &'a Value>,
) -> Result<(), String> {
    // Begin with all that the earlier overlaps named, and take out what the policy still uses.
    let mut unused = BTreeSet::new();
    for table in tables {
        let plugins = table["key"].as_array().into_iter().flatten().filter_map(Value::as_str);
        unused.extend(plugins.map(|name| (Section::Plugin, name)));
        unused.extend(table["scope"]["auth"].as_str().map(|name| (Section::Auth, name)));
    }
    for guard in policy.routes.iter().filter_map(|route| route.guard.as_ref()) {
        let plugins = plugins_of(guard).map(|name| (Section::Plugin, name));
        for used in plugins.chain(guard.auths().map(|name| (Section::Auth, name))) {
            unused.remove(&used);
        }
    }
    // The upstream of a removed authenticator goes too, unless a route or another authenticator uses it.
    let upstream = |auth: &str| upstream_of(&policy.written.get(Section::Auth, auth)?.fields);
    let (removed, kept): (Vec<&String>, Vec<&String>) =
        policy.auths.keys().partition(|name| unused.contains(&(Section::Auth, name.as_str())));
    let is_used = |name: &str| {
        kept.iter().any(|auth| upstream(auth) == Some(name))
            || policy.routes.iter().any(|route| route.upstream.name == name)
    };
    let upstreams =
        removed.into_iter().filter_map(|auth| upstream(auth)).filter(|name| !is_used(name));
    unused.extend(upstreams.map(|name| (Section::Upstream, name)));
    for (section, name) in unused {
        if let Some(table) = policy.written.get(section, name) {
            draft.edit(&table.file, &[Edit::Remove(section, name.to_owned())])?;
        }
    }
    Ok(())
}

/// Every plugin that a guard uses: for keys, for `settle` and for its probe.
fn plugins_of(guard: &Guard) -> impl Iterator<Item = &str> {
    let by_probe = guard.probe.as_ref().and_then(|probe| probe.asking.plugin());
    key_plugins(guard).map(String::as_str).chain(guard.settle.plugin.as_deref()).chain(by_probe)
}
