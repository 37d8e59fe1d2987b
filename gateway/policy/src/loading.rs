//! Reads policies from files or from options, watches the files, and edits them.

pub(crate) mod admin;
pub(crate) mod draft;
pub(crate) mod loader;
pub(crate) mod quick;
pub(crate) mod store_section;
pub(crate) mod watch;

pub use self::admin::{AdminApi, admin_address, admin_api};
pub use self::draft::{Draft, DraftRoute, Edit};
pub use self::loader::{LoadedConfig, Source, load, load_policy_set};
pub use self::quick::{Quick, quick};
pub use self::store_section::store_section;
pub use self::watch::{Debounce, Watcher};
