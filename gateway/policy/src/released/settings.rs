//! The type `Settings` as earlier releases of this crate exported it, and its conversions to and from the
//! current type.
//!
//! An exported struct cannot gain a field, nor an enum a variant, without breaking its users. So these
//! *released* types stay as they are, and cannot express newer settings, such as a PostgreSQL store. The
//! gateway itself uses `process::settings::Settings`, which is imported here as `own::Settings`.

use std::path::PathBuf;
use std::time::Duration;

use oncegate_config::error::Problems;
use oncegate_config::secret::Secret;

pub use super::deprecated::{Former, ProblemPages, listener::Tls};
use super::routes::not_expressible;
use crate::process::recording::Recording;
pub use crate::process::sections::{
    AccessLogFormat, Admin, ClientCertificate, Drain, FormerFingerprintSecret, Listener,
    ListenerTls, Overload, PluginCache, PluginDownloads, PluginLimits, ProblemSettings, Sealing,
    Secrets,
};
use crate::process::settings as own;
use crate::process::store::StoreSettings;
use crate::process::store_url::StoreAddress;
use crate::process::tls::{CertificateFiles, TlsSettings};

/// Everything except upstreams, authenticators, plugins and routes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// `[listener]`
    pub listener: Listener,
    /// `[tls]`. `None` if clients connect without TLS.
    pub tls: Option<ListenerTls>,
    /// `[overload]`
    pub overload: Overload,
    /// `[admin]`
    pub admin: Admin,
    /// `[store]`
    pub store: Store,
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

/// The record store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Store {
    /// The kind and address of the store.
    pub url: StoreUrl,
    /// Separates gateways that share a store. It is part of every identity.
    pub namespace: String,
    /// The timeout of one command.
    pub timeout: Duration,
    /// Whether large answers are stored compressed.
    pub compress: bool,
    /// The Redis user.
    pub username: Option<String>,
    /// The Redis password.
    pub password: Option<Secret<String>>,
    /// The file with the Redis password, instead of `password`.
    pub password_file: Option<PathBuf>,
    /// The user for the sentinels of `redis+sentinel://`.
    pub sentinel_username: Option<String>,
    /// The password for the sentinels.
    pub sentinel_password: Option<Secret<String>>,
    /// The file with that password, instead of `sentinel_password`.
    pub sentinel_password_file: Option<PathBuf>,
    /// The CA certificates for `rediss://`.
    pub ca_file: Option<PathBuf>,
    /// Whether to start although the Redis may evict records that are still needed.
    pub allow_eviction: bool,
    /// Whether to start although the Redis has no persistence.
    pub allow_volatile: bool,
    /// Whether the Redis is declared to keep every acknowledged write without an append-only file.
    pub durable: bool,
    /// How many replicas must confirm a write before the gateway calls the upstream or responds.
    pub wait_replicas: usize,
    /// The timeout for that confirmation.
    pub wait_timeout: Duration,
}

/// The kind and address of a store.
#[deprecated(since = "0.4.0", note = "it cannot express a PostgreSQL store")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreUrl {
    /// A directory on this machine, relative to the working directory of the gateway.
    Embedded(PathBuf),
    /// A `redis://`, `redis+sentinel://` or `redis+cluster://` URL, or its `rediss` form. It
    /// contains no credentials, so it may be logged.
    Redis(String),
}

common_fields! {
    settings:
    listener, overload, admin, drain, secrets, sealing, plugin_limits, plugin_cache,
    plugin_downloads, problems, recording
}

common_fields! {
    store:
    namespace, timeout, compress, username, password, password_file, sentinel_username,
    sentinel_password, sentinel_password_file, ca_file, allow_eviction, allow_volatile, durable,
    wait_replicas, wait_timeout
}

impl Settings {
    /// The sections that differ in `loaded` and take effect only after a restart.
    pub fn needs_restart(&self, loaded: &Self) -> Vec<&'static str> {
        own::Settings::from(self).needs_restart(&loaded.into())
    }

    /// Converts the current settings to the released type. Fails if they use a setting that this type lacks.
    pub(super) fn of(settings: &own::Settings) -> Result<Self, Problems> {
        let refusal = |field: &str| {
            let problem = not_expressible(field.to_owned(), "is a newer setting");
            Problems::of(vec![problem]).expect("there is a problem")
        };
        if settings.access_log_request {
            return Err(refusal("listener.access_log_request"));
        }
        let tls = match settings.tls.clone() {
            None => None,
            Some(TlsSettings {
                default: Some(CertificateFiles { certificate, key }),
                directory: None,
                client_ca,
                client_certificate,
            }) => Some(ListenerTls { certificate, key, client_ca, client_certificate }),
            Some(_) => return Err(refusal("tls.directory")),
        };
        Ok(settings!(settings => Self { tls, store: Store::of(&settings.store)? }))
    }
}

impl From<&Settings> for own::Settings {
    fn from(settings: &Settings) -> Self {
        let tls = settings.tls.clone().map(Into::into);
        let store = StoreSettings::from(&settings.store);
        settings!(settings => Self { tls, store, access_log_request: false })
    }
}

impl From<ListenerTls> for TlsSettings {
    fn from(ListenerTls { certificate, key, client_ca, client_certificate }: ListenerTls) -> Self {
        let default = Some(CertificateFiles { certificate, key });
        Self { default, directory: None, client_ca, client_certificate }
    }
}

impl Store {
    pub(super) fn of(store: &StoreSettings) -> Result<Self, Problems> {
        let url = match &store.address {
            StoreAddress::Embedded(directory) => StoreUrl::Embedded(directory.clone()),
            StoreAddress::Redis(url) => StoreUrl::Redis(url.clone()),
            StoreAddress::Postgres(_) => {
                let problem = not_expressible("store.url".to_owned(), "names a PostgreSQL");
                return Err(Problems::of(vec![problem]).expect("there is a problem"));
            }
        };
        Ok(store!(store => Self { url }))
    }
}

impl From<&Store> for StoreSettings {
    fn from(store: &Store) -> Self {
        // The released type does not say whether its URL was set.
        let address = store.url.address();
        let is_default_address = address == StoreAddress::Embedded("./data".into());
        store!(store => Self { address, is_default_address, cert_file: None, key_file: None })
    }
}

impl StoreUrl {
    /// The URL, with the directory of an embedded store made absolute.
    pub fn place(&self) -> String {
        self.address().place()
    }

    fn address(&self) -> StoreAddress {
        match self {
            Self::Embedded(directory) => StoreAddress::Embedded(directory.clone()),
            Self::Redis(url) => StoreAddress::Redis(url.clone()),
        }
    }
}
