//! The plugins, authenticators and upstreams of a policy exactly as its files define them, without defaults.
//!
//! An *overlap* keeps a route's previous key settings in use after a change. The definitions that those
//! settings refer to are then copied from here into the new policy.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde_json::Value;

/// A top-level table with named definitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Section {
    /// `[plugin.NAME]`.
    Plugin,
    /// `[auth.NAME]`.
    Auth,
    /// `[upstream.NAME]`.
    Upstream,
}

impl Section {
    /// All sections. Each comes before the sections to which its definitions can refer.
    pub const ALL: [Self; 3] = [Self::Plugin, Self::Auth, Self::Upstream];

    /// Its key in a policy file.
    pub fn key(self) -> &'static str {
        match self {
            Self::Plugin => "plugin",
            Self::Auth => "auth",
            Self::Upstream => "upstream",
        }
    }
}

/// One definition.
#[derive(Clone)]
pub struct WrittenTable {
    /// Its fields.
    pub fields: Value,
    /// The file that has it. Paths in `fields` are relative to its directory.
    pub file: PathBuf,
}

/// All definitions. They may hold secrets, so `Debug` shows only their names.
#[derive(Clone, Default)]
pub struct Written(pub(crate) BTreeMap<(Section, String), WrittenTable>);

impl Written {
    /// The definition with this name.
    pub fn get(&self, section: Section, name: &str) -> Option<&WrittenTable> {
        self.0.get(&(section, name.to_owned()))
    }
}

impl std::fmt::Debug for Written {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.0.keys()).finish()
    }
}
