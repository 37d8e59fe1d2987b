//! Creates the host that runs WebAssembly plugins, with the limits and the compile cache from the settings.

use oncegate_plugin_host::{CompileCache, Host, Limits, LoadError};
use oncegate_policy::process::{PluginCache, Settings};

/// One host for the whole process: compiled plugins are shared by every generation.
/// `elsewhere` gives the compile cache if the settings name none.
pub fn host_or_cache(
    settings: &Settings,
    elsewhere: impl FnOnce() -> Option<CompileCache>,
) -> Result<Host, LoadError> {
    Host::with_cache(limits(settings), cache(settings).or_else(elsewhere))
}

/// The limits of `[plugin_limits]`.
pub fn limits(settings: &Settings) -> Limits {
    let configured = &settings.plugin_limits;
    Limits {
        memory_bytes: configured.memory,
        wall_time: configured.wall_time,
        compile_time: configured.compile_time,
        component_bytes: configured.component_size,
        stack_bytes: configured.stack,
        table_elements: configured.table_elements,
        concurrent_instances: configured.instances,
        recheck_one_in: configured.recheck_one_in,
        ..Limits::default()
    }
}

fn cache(settings: &Settings) -> Option<CompileCache> {
    let PluginCache { directory, secret } = settings.plugin_cache.clone()?;
    Some(CompileCache { directory, secret: secret.expose().as_bytes().to_vec() })
}
