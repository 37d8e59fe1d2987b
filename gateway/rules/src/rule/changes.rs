//! Describes for the operator how two *rules* (sets of key settings) differ, such as "key changed from a to b". The
//! phrases use the names of the policy's settings, and not the digests by which rules are compared.

use super::{Component, Fingerprint, Part, Plugin, Rule};

impl Rule {
    /// One phrase for each part that has changed since `earlier`.
    pub fn changes(&self, earlier: &Self) -> Vec<String> {
        // Path parameters count only if a plugin can read them. So a change of plugins can make them differ
        // although the path is the same, and they are then not mentioned.
        let has_other_plugins = self.has_changed(earlier, Part::Key);
        let is_of_interest = |part: &Part| !has_other_plugins || *part != Part::PathParameters;
        let parts = self.changed_parts(earlier).filter(is_of_interest);
        parts.map(|part| self.change(earlier, part)).collect()
    }

    fn change(&self, earlier: &Self, part: Part) -> String {
        let [old, new] = match part {
            Part::Key => return of_plugins(&earlier.key.plugins, &self.key.plugins),
            Part::Secrets => {
                return "`secrets.fingerprint` or a secret of a plugin changed".to_owned();
            }
            Part::Fingerprint => of_fingerprints(&earlier.fingerprint, &self.fingerprint),
            Part::Namespace
            | Part::Operation
            | Part::OnlyForms
            | Part::PathParameters
            | Part::Scope
            | Part::Fallback => [earlier, self].map(|rule| rule.text_of(part).unwrap_or_default()),
        };
        let [old, new] = [&old, &new].map(|text| if text.is_empty() { "none" } else { text });
        format!("{} changed from {old} to {new}", part.name())
    }
}

/// The texts for the earlier and the new fingerprint. They name the version of the format only if nothing else
/// differs.
fn of_fingerprints(earlier: &Fingerprint, now: &Fingerprint) -> [String; 2] {
    [earlier, now].map(|fingerprint| match fingerprint.version {
        Some(version) if earlier.comparison == now.comparison => {
            format!("{}, v{version}", fingerprint.comparison)
        }
        Some(_) | None => fingerprint.comparison.clone(),
    })
}

/// Describes a change of `key`: the two lists of names, or if those are equal, what has changed about each plugin.
fn of_plugins(earlier: &[Plugin], now: &[Plugin]) -> String {
    let [old, new] = [earlier, now].map(|plugins| {
        plugins.iter().map(|plugin| plugin.name.as_str()).collect::<Vec<_>>().join(", ")
    });
    if old != new {
        return format!("key changed from {old} to {new}");
    }
    let changed = earlier.iter().zip(now).filter(|(old, new)| old != new).map(|(old, new)| {
        let field = if old.component == new.component { "config" } else { "component" };
        // The digits help to find the old build: `oncegate plugin build` puts them in the names of the builds that
        // it keeps.
        let builds = match (&old.component, &new.component) {
            (Component::File(old_digits), Component::File(new_digits))
                if old_digits != new_digits =>
            {
                format!(" from {old_digits} to {new_digits}")
            }
            (Component::File(_) | Component::Builtin(_), _) => String::new(),
        };
        format!("the `{field}` of plugin `{}` changed{builds}", new.name)
    });
    changed.collect::<Vec<_>>().join("; ")
}
