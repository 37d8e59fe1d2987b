//! All sections of the settings together, and which of them need a restart.

use crate::process::recording::Recording;
use crate::process::sections::{
    Admin, Drain, Listener, Overload, PluginCache, PluginDownloads, PluginLimits, ProblemSettings,
    Sealing, Secrets,
};
use crate::process::store::StoreSettings;
use crate::process::tls::TlsSettings;

/// Everything except upstreams, authenticators, plugins and routes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// `[listener]`
    pub listener: Listener,
    /// `[tls]`. `None` if clients connect without TLS.
    pub tls: Option<TlsSettings>,
    /// `[overload]`
    pub overload: Overload,
    /// `[admin]`
    pub admin: Admin,
    /// `[store]`
    pub store: StoreSettings,
    /// `[drain]`
    pub drain: Drain,
    /// `[secrets]`
    pub secrets: Secrets,
    /// `[sealing]` and `[sealing_keys]`
    pub sealing: Sealing,
    /// `[plugin_limits]`
    pub plugin_limits: PluginLimits,
    /// `[plugin_cache]`
    pub plugin_cache: Option<PluginCache>,
    /// `[plugin_downloads]`. A reload applies it.
    pub plugin_downloads: PluginDownloads,
    /// `[problems]`
    pub problems: ProblemSettings,
    /// `[recording]`. A reload applies it.
    pub recording: Recording,
}

impl Settings {
    /// The sections that differ in `loaded` and take effect only after a restart.
    pub fn needs_restart(&self, loaded: &Self) -> Vec<&'static str> {
        // No `..` here: a new section must not compile until it is listed below or ignored.
        let Self {
            listener,
            tls,
            overload,
            admin,
            store,
            drain,
            secrets,
            sealing,
            plugin_limits,
            plugin_cache,
            plugin_downloads: _,
            problems,
            recording: _,
        } = self;
        let sections = [
            ("listener", *listener == loaded.listener),
            ("tls", *tls == loaded.tls),
            ("overload", *overload == loaded.overload),
            ("admin", *admin == loaded.admin),
            ("store", *store == loaded.store),
            ("drain", *drain == loaded.drain),
            ("secrets", *secrets == loaded.secrets),
            ("sealing", *sealing == loaded.sealing),
            ("plugin_limits", *plugin_limits == loaded.plugin_limits),
            ("plugin_cache", *plugin_cache == loaded.plugin_cache),
            ("problems", *problems == loaded.problems),
        ];
        sections.into_iter().filter(|(_, same)| !same).map(|(name, _)| name).collect()
    }
}
