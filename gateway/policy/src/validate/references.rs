//! Resolves the names of upstreams, authenticators, plugins and secrets, and relative paths.

use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use oncegate_config::error::Place;
use oncegate_config::reader::{At, Field, Report};

use crate::definitions::authenticator::Authenticator;
use crate::definitions::plugin::PluginSpec;
use crate::definitions::upstream::Upstream;
use crate::document::route::ScopeField;
use crate::process::sections::Secrets;
use crate::routes::key_rule::ScopeSource;

/// Definitions by name. An invalid one is `None`, and its name still counts as defined.
pub(super) type Defined<T> = BTreeMap<String, (Place, Option<T>)>;

/// Everything that can be referred to by name.
pub(super) struct References {
    pub(super) upstreams: Defined<Arc<Upstream>>,
    pub(super) auths: Defined<Authenticator>,
    pub(super) plugins: Defined<PluginSpec>,
    /// `None` if `[secrets]` is invalid or was not loaded.
    pub(super) secrets: Option<Secrets>,
    /// Whether the settings were loaded, and records are stored without encryption.
    pub(super) is_unsealed: bool,
    /// Whether every file could be read. If not, undefined names are not reported, because the
    /// unreadable file may define them.
    pub(super) complete: bool,
}

impl References {
    pub(super) fn upstream(&self, name: &At<String>, report: &Report) -> Option<Arc<Upstream>> {
        self.find("upstream", name, &self.upstreams, report).cloned()
    }

    /// Returns the definition if it is valid, and reports a name that has none.
    fn find<'a, T>(
        &self,
        kind: &str,
        name: &At<String>,
        defined: &'a Defined<T>,
        report: &Report,
    ) -> Option<&'a T> {
        let found = defined.get(&name.value);
        if found.is_none() && self.complete {
            let what = format!("names an undefined {kind} {:?}", name.value);
            let known = defined.keys().map(String::as_str);
            report.problem(&name.place, report.unknown(&what, &name.value, known));
        }
        found?.1.as_ref()
    }

    /// Resolves the authenticator of a scope.
    pub(super) fn scope(&self, field: At<ScopeField>, report: &Report) -> Option<At<ScopeSource>> {
        let At { value: field, place } = field;
        let value = match field {
            ScopeField::Shared => ScopeSource::Shared,
            ScopeField::Header(name) => ScopeSource::Header(name),
            ScopeField::Cookie { header, cookie } => ScopeSource::Cookie { header, cookie },
            ScopeField::Auth(name) => {
                let name = At { value: name, place: place.clone() };
                let found = self.find("authenticator", &name, &self.auths, report)?;
                ScopeSource::Principal { auth: name.value, of: found.proof.principal() }
            }
        };
        Some(At { value, place })
    }

    /// Checks that a secret exists and is valid in a header. The error never quotes its value.
    pub(super) fn secret(&self, name: &str, place: &Place, report: &Report) {
        let Some(secrets) = self.secrets.as_ref().filter(|_| self.complete) else { return };
        let Some(secret) = secrets.named.get(name) else {
            let known = secrets.named.keys().map(String::as_str);
            let what = format!("names an undefined secret {name:?}");
            return report.problem(place, report.unknown(&what, name, known));
        };
        if !secret.expose().bytes().all(|byte| (0x20..=0x7e).contains(&byte)) {
            report
                .problem(place, format!("names the secret {name:?}, which is not printable ASCII"));
        }
    }

    pub(super) fn plugin(&self, name: At<String>, report: &Report) -> String {
        self.find("plugin", &name, &self.plugins, report);
        name.value
    }

    /// Checks that each plugin exists and is listed only once.
    pub(super) fn plugins(&self, names: Vec<At<String>>, report: &Report) -> Vec<String> {
        let mut plugins = Vec::new();
        let mut listed = HashSet::new();
        for name in names {
            if !listed.insert(name.value.clone()) {
                report.problem(&name.place, format!("lists {:?} twice", name.value));
            }
            plugins.push(self.plugin(name, report));
        }
        plugins
    }
}

/// Resolves a path relative to the file that contains it, so that a policy directory can be moved.
pub(crate) fn resolve_path(place: &Place, path: &Path) -> PathBuf {
    match place.file().as_deref().and_then(Path::parent) {
        Some(directory) => directory.join(path),
        None => path.to_path_buf(),
    }
}

/// The resolved path in a field, if the field is present and valid.
pub(super) fn path_in(field: Field<String>) -> Option<PathBuf> {
    field.given().map(|at| resolve_path(&at.place, at.value.as_ref()))
}

/// The resolved path in a field such as `token_file`. `direct` is the place of the field that holds the secret
/// itself, such as `token`, if that is set. Setting both is an error.
pub(super) fn secret_file(
    file: Field<String>,
    direct: Option<&Place>,
    report: &Report,
) -> Option<PathBuf> {
    let file = file.given()?;
    if let Some(direct) = direct {
        report.problem(&file.place, format!("must not be set together with {direct}"));
    }
    Some(resolve_path(&file.place, file.value.as_ref()))
}
