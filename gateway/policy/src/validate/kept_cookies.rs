//! Warns where `replay_keep = ["Set-Cookie"]` can give a session to somebody else.

use oncegate_config::error::Place;
use oncegate_config::reader::Report;
use serde_json::Value;

use super::references::References;
use crate::guard::Guard;
use crate::key_rule::ScopeSource;
use crate::plugin::{Component, PluginSpec};

pub(super) fn warn(guard: &Guard, route: &Place, references: &References, report: &Report) {
    if guard.replay_drop.drops("set-cookie") || !guard.settle.keep {
        return;
    }
    let place = route.member("replay_keep", route.origin.clone());
    if guard.scope == ScopeSource::Shared {
        report.warn(
            &place,
            "replays `Set-Cookie` in a shared scope: anybody who sends the same request gets the first caller's session. Write scope = { cookie = \"NAME\" }",
        );
    }
    if references.is_unsealed {
        report.warn(
            &place,
            "stores `Set-Cookie` without encryption: anybody who can read the store or a backup gets the session. Set `sealing.current`",
        );
    }
    let mut plugins =
        guard.plugins.iter().filter_map(|name| references.plugins.get(name)?.1.as_ref());
    let ignores_fields = !guard.fingerprint.body.ignored().is_empty();
    if ignores_fields || plugins.any(compares_only_a_part) {
        report.warn(
            &place,
            "replays `Set-Cookie`, but `ignore` or the plugin's `fingerprint` leaves a part of the request uncompared. If that part has the password, a request with a wrong one gets the session",
        );
    }
}

/// Whether a built-in plugin is configured to leave a part of the request out of the fingerprint.
fn compares_only_a_part(plugin: &PluginSpec) -> bool {
    let config: Value = serde_json::from_str(&plugin.config_json).unwrap_or_default();
    let has_list = |name: &str| config[name].as_array().is_some_and(|list| !list.is_empty());
    let compared = config["fingerprint"].as_array();
    let compares = |part: &str| compared.is_some_and(|list| list.iter().any(|one| one == part));
    let compares_all =
        compares("path") && compares("query") && (compares("body") || compares("body-multipart"));
    matches!(plugin.component, Component::Builtin(_))
        && (has_list("ignore") || (has_list("fingerprint") && !compares_all))
}
