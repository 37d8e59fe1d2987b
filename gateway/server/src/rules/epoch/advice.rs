//! Suggests the `overlap` for a change that would lose keys.

use std::time::SystemTime;

use oncegate_policy::routes::Guard;

use super::previous::PreviousRoute;
use super::versions::versions;
use super::{Epoch, ONLY_FORMS, SECRETS, format_time};
use crate::rules::generation::Generation;

/// The suggested policy text, for retries up to `until`.
pub(super) fn advice(
    former: &PreviousRoute,
    after: &Generation,
    (guard, epoch): (&Guard, &Epoch),
    until: SystemTime,
) -> String {
    let words = &former.words;
    let mut table = vec![format!("until = \"{}\"", format_time(until))];
    let changes: Vec<&str> = epoch.differing_parts(&former.epoch).collect();
    let changed = |name: &str| changes.contains(&name);
    if changed("operation") {
        table.push(format!("operation = \"{}\"", former.operation));
    }
    if changed("namespace") {
        return format!(
            "Set `store.namespace` to {:?} again, or overlap = \"none\" to forget those keys",
            former.epoch.describe("namespace")
        );
    }
    // An overlap runs the old plugins with today's `only_forms`, so it cannot cover this change.
    let only_forms = former.epoch.0.get(ONLY_FORMS).map(|part| &part.says);
    if let Some(was) = only_forms.filter(|was| **was != guard.only_forms.to_string()) {
        return format!(
            "Keep only_forms = {was} for now. First move the plugins that read a client's key to the front of `key`, with an overlap, and change `only_forms` when that has ended. Or set overlap = \"none\" to forget those keys"
        );
    }
    let mut hint = String::new();
    if changed("key") {
        let (plugins, defined) = former_plugins(former, after);
        table.push(format!("key = {plugins:?}"));
        hint = defined;
    }
    if changed("scope") {
        table.push(format!("scope = {}", words.scope));
        if former.other_auth {
            hint = " (with the authenticator as it was, under a name of its own)".to_owned();
        }
    }
    if changed("fingerprint") {
        table.push(format!("fingerprint = {}", words.fingerprint));
    }
    let secret = if changed(SECRETS) {
        "Give the secret of before as `secrets.fingerprint_former`, or \"none\" there if there was none. "
    } else {
        ""
    };
    if !secret.is_empty() && table.len() == 1 {
        return format!("{secret}Or set overlap = \"none\" to forget those keys");
    }
    format!(
        "{secret}Say what it said before and until when such retries may come: overlap = {{ {} }}{hint}; or overlap = \"none\" to forget those keys",
        table.join(", ")
    )
}

/// Names for the previous plugins that do not clash with current ones, and a hint which of them must be
/// defined again.
fn former_plugins(former: &PreviousRoute, after: &Generation) -> (Vec<String>, String) {
    let was = format!(", {}, ", former.epoch.describe("key"));
    let known = &after.policy.plugins;
    let mut defined = Vec::new();
    let mut name = |name: &String| {
        let now = versions(after, std::slice::from_ref(name));
        if now.iter().any(|plugin| was.contains(&format!(", {}, ", plugin.describe()))) {
            return name.clone();
        }
        let mut free = name.clone();
        while known.contains_key(&free) {
            free.push_str("-before");
        }
        defined.push(format!("[plugin.{free}]"));
        free
    };
    let plugins = former.words.plugins.iter().map(&mut name).collect();
    let hint = match defined.is_empty() {
        true => String::new(),
        false => format!(
            " with {}, which has the component and `config` of before; or, if both versions make the \
             same keys, the `same_keys_as` that `oncegate plugin compare` prints",
            defined.join(" and ")
        ),
    };
    (plugins, hint)
}
