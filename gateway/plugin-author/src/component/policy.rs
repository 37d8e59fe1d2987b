//! Finds and reads the policy with which the `oncegate plugin` commands run a plugin. It supplies the plugin's
//! configuration, and the route of each sample request.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use oncegate_config::layers::Environment;
use oncegate_config::terminal::print_stderr;
use oncegate_policy::definitions::{Component, PluginSpec};
use oncegate_policy::loading::{LoadedConfig, Source, load};

use crate::failure::Failure;
use crate::project::builds::real_path;
use crate::samples::recorded::{RecordedRequest, UNNAMED_ROUTE};

/// The policy of a project that `plugin new` has created.
const PROJECT_FILE: &str = "policy.toml";

pub(crate) struct PluginPolicy {
    pub(crate) path: PathBuf,
    pub(crate) loaded: LoadedConfig,
}

impl PluginPolicy {
    /// Reads a policy. Its plugins are not loaded.
    pub(crate) fn read(path: &Path) -> Result<Self, Failure> {
        let source = Source { path: path.to_owned(), env: Environment::of_process() };
        let loaded = load(&source).map_err(|error| Failure::Invalid(error.to_string()))?;
        Ok(Self { path: source.path, loaded })
    }

    /// The policy in the component's directory, if it uses this component.
    pub(crate) fn beside(component: &str) -> Option<Self> {
        let path = Path::new(component).with_file_name(PROJECT_FILE);
        let is_file_name = !component.starts_with("builtin:") && !component.starts_with("oci://");
        if !is_file_name || !path.is_file() {
            return None;
        }
        // Only warn: the user has not asked for this file, and it may need secrets that only production has.
        let warn = |failure: &Failure| {
            let path = path.display();
            let why = failure.text();
            print_stderr(format_args!("warning: {path} is invalid, so it is not used:\n{why}"));
        };
        let policy = Self::read(&path).inspect_err(warn).ok()?;
        (!policy.sections_of(component).is_empty()).then_some(policy)
    }

    /// The sections `[plugin.NAME]` with this component, in the order of the routes that use them.
    pub(crate) fn sections_of(&self, component: &str) -> Vec<&PluginSpec> {
        let policy = &self.loaded.policy;
        let file = real_path(Path::new(component));
        let is_same = |section: &&PluginSpec| match &section.component {
            Component::Builtin(name) => component.strip_prefix("builtin:") == Some(name),
            Component::File(path) => real_path(path) == file,
            Component::Download(address) => address == component,
        };
        let mut sections: Vec<_> = policy.plugins.values().filter(is_same).collect();
        sections.sort_by_key(|section| {
            let mut guards = policy.routes.iter().filter_map(|route| route.guard.as_ref());
            guards.position(|guard| guard.plugins.contains(&section.name)).unwrap_or(usize::MAX)
        });
        sections
    }

    /// Gives a request its route. An operation or path parameters in its line take precedence.
    pub(crate) fn route(&self, recorded: &mut RecordedRequest) {
        let given = &recorded.request;
        let resolved = self.loaded.policy.resolve(&given.authority, &given.method, &given.path);
        let Some(matched) = resolved.ok().and_then(|resolved| resolved.matched) else { return };
        let mut request = given.with_route(match given.route.as_str() {
            UNNAMED_ROUTE => matched.route.operation.as_str(),
            named => named,
        });
        if request.path_params.is_empty() {
            request.path_params = matched.params;
        }
        recorded.request = Arc::new(request);
        recorded.route = Some(Arc::clone(matched.route));
    }
}
