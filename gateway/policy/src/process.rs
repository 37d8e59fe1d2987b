//! The settings of the process: listeners, store, secrets and limits.

pub(crate) mod control_group;
pub(crate) mod recording;
pub(crate) mod sections;
pub(crate) mod settings;
pub(crate) mod store;
pub(crate) mod store_url;
pub(crate) mod tls;

pub use self::control_group::ControlGroup;
pub use self::recording::{Confidential, Recordable, Recording};
pub use self::sections::{
    AccessLogFormat, Admin, ClientCertificate, Drain, FormerFingerprintSecret, Listener, Overload,
    PluginCache, PluginDownloads, PluginLimits, ProblemSettings, Sealing, Secrets,
};
pub use self::settings::Settings;
pub use self::store::{StoreSettings, postgres_database};
pub use self::store_url::{
    PostgresAddress, StoreAddress, check_store_url, is_embedded_store, is_postgres,
};
pub use self::tls::{CertificateFiles, TlsSettings};
