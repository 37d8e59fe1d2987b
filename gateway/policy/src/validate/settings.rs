//! Validates the settings sections, after files and environment have been merged.

use figment::Figment;
use oncegate_config::error::Place;
use oncegate_config::layers::Layers;
use oncegate_config::reader::Report;

use super::references::{path_in, resolve_path, secret_file};
use super::{listener, memory, store};
use crate::document::settings::{
    AdminDocument, DrainDocument, ListenerDocument, PluginCacheDocument, PluginDownloadsDocument,
    PluginLimitsDocument, ProblemsDocument, RecordingDocument,
};
use crate::process::control_group::ControlGroup;
use crate::process::recording::Recording;
use crate::process::sections::{
    Admin, Drain, PluginCache, PluginDownloads, PluginLimits, ProblemSettings, Secrets,
};
use crate::process::settings::Settings;

/// Reads every section. The second result is `None` if `[secrets]` is invalid, so that references
/// to secrets are not reported as undefined.
pub(crate) fn check(figment: &Figment, report: &Report) -> (Settings, Option<Secrets>) {
    let layers = Layers { figment, report };
    let mut listener: ListenerDocument = layers.section("listener");
    let tls = listener::tls(layers.section("tls"), report);
    let mut overload = layers.section("overload");
    let admin: AdminDocument = layers.section("admin");
    check_addresses(&listener, &admin, report);
    let store = store::store(layers.section("store"), report);
    let drain = drain(&layers.section("drain"));
    let secrets: Option<Secrets> = layers.read("secrets");
    let sealing = store::sealing(layers.section("sealing"), layers.section("sealing_keys"), report);
    let admin = self::admin(admin, report);
    let mut plugin_limits = layers.section("plugin_limits");
    let fitted =
        memory::fit(ControlGroup::of_process(), &mut listener, &mut overload, &mut plugin_limits);
    let settings = Settings {
        listener: listener::listener(listener),
        tls,
        overload: listener::overload(overload, fitted),
        admin,
        store,
        drain,
        secrets: secrets.clone().unwrap_or_default(),
        sealing,
        plugin_limits: limits(&plugin_limits),
        plugin_cache: plugin_cache(layers.section("plugin_cache"), secrets.as_ref(), report),
        plugin_downloads: plugin_downloads(layers.section("plugin_downloads")),
        problems: problems(layers.section("problems")),
        recording: recording(layers.section("recording")),
    };
    (settings, secrets)
}

fn admin(document: AdminDocument, report: &Report) -> Admin {
    let address = document.address.value;
    if let Some(place) = document.address.place()
        && document.token.is_absent()
        && document.token_file.is_absent()
        && !address.ip().is_loopback()
    {
        report.problem(
            place,
            "must be a loopback address unless a token is set (`token`, or ONCEGATE_ADMIN__TOKEN)",
        );
    }
    Admin {
        address,
        token_file: secret_file(document.token_file, document.token.place(), report),
        name: document.name.value().map(|name| name.0),
        token: document.token.value().map(|token| token.0),
        audit_log: document.audit_log.value().map(Into::into),
        steps_by_operation: document.steps_by_operation.value,
    }
}

/// The two listeners must not share an address. Port 0 selects a free port, so it never collides.
fn check_addresses(listener: &ListenerDocument, admin: &AdminDocument, report: &Report) {
    let client_address = listener.address.value;
    let admin_address = admin.address.value;
    let has_wildcard = client_address.ip().is_unspecified() || admin_address.ip().is_unspecified();
    let collides = client_address.port() == admin_address.port()
        && client_address.port() != 0
        && (has_wildcard || client_address.ip() == admin_address.ip());
    if collides && listener.address.is_valid() && admin.address.is_valid() {
        let place = admin.address.place().cloned();
        report.problem(
            &place.unwrap_or_else(|| Place::program("admin.address")),
            format!(
                "must not be the address of the listener ({client_address}): clients would reach the admin API"
            ),
        );
    }
}

fn drain(document: &DrainDocument) -> Drain {
    Drain { delay: document.delay.value, deadline: document.deadline.value }
}

fn limits(document: &PluginLimitsDocument) -> PluginLimits {
    PluginLimits {
        memory: document.memory.value.0,
        wall_time: document.wall_time.value,
        compile_time: document.compile_time.value,
        component_size: document.component_size.value.0,
        stack: document.stack.value.0,
        table_elements: document.table_elements.value,
        instances: u32::try_from(document.instances.value).unwrap_or(u32::MAX),
        recheck_one_in: document.recheck_one_in.value as u64,
    }
}

/// The cache needs a secret that authenticates its files. If `[secrets]` is invalid, that error has
/// been reported already.
fn plugin_cache(
    document: PluginCacheDocument,
    secrets: Option<&Secrets>,
    report: &Report,
) -> Option<PluginCache> {
    let directory = document.directory.given()?;
    let own_secret = document.secret.value().map(|secret| secret.0);
    let Some(secret) = own_secret.or_else(|| secrets?.fingerprint.clone()) else {
        if secrets.is_some() {
            report.problem(
                &directory.place,
                "needs `plugin_cache.secret` or `secrets.fingerprint`, which authenticates the files",
            );
        }
        return None;
    };
    Some(PluginCache {
        directory: resolve_path(&directory.place, directory.value.as_ref()),
        secret,
    })
}

fn plugin_downloads(document: PluginDownloadsDocument) -> PluginDownloads {
    PluginDownloads {
        timeout: document.timeout.value,
        ca_file: path_in(document.ca_file),
        plain_http: document.plain_http.value.items.into_iter().map(|server| server.0).collect(),
        directory: path_in(document.directory),
        cache_size: document.cache_size.value.0,
    }
}

fn problems(document: ProblemsDocument) -> ProblemSettings {
    let base_url = document.base_url.value().map(|url| url.0);
    ProblemSettings { base_url, form: document.form.value }
}

fn recording(document: RecordingDocument) -> Recording {
    let RecordingDocument { allow, confidential } = document;
    Recording { allow: allow.value, confidential: confidential.value.items }
}
