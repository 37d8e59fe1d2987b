//! Warns where `replay_keep = ["Set-Cookie"]` can give a session to somebody else.

use oncegate_config::error::Place;
use oncegate_config::reader::Report;

use super::references::References;
use crate::definitions::plugin_properties::PluginProperties;
use crate::routes::guard::Guard;
use crate::routes::key_rule::ScopeSource;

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
    if ignores_fields || plugins.any(|plugin| PluginProperties::of(plugin).compares_only_a_part) {
        report.warn(
            &place,
            "replays `Set-Cookie`, but `ignore` or the plugin's `fingerprint` leaves a part of the request uncompared. If that part has the password, a request with a wrong one gets the session",
        );
    }
}
