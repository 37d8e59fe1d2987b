//! Merges the settings from files and from the environment. The environment wins.

use std::collections::BTreeMap;
use std::marker::PhantomData;

use figment::value::{Dict, Map, Value};
use figment::{Figment, Metadata, Profile, Provider};
use serde_json::json;

use crate::error::{Origin, Place};
use crate::form::Form;
use crate::reader::{Node, Read, Report};
use crate::table::constant;
use crate::wording::unknown;

/// Environment variables.
#[derive(Clone, Debug, Default)]
pub struct Environment(pub(crate) BTreeMap<String, String>);

pub(crate) const PREFIX: &str = "ONCEGATE_";

/// Splits a variable's name into section and field: `ONCEGATE_STORE__URL` gives `STORE` and `URL`.
pub(crate) fn setting_of(name: &str) -> Option<(&str, &str)> {
    name.strip_prefix(PREFIX)?.split_once("__")
}

impl Environment {
    /// The environment of this process.
    pub fn of_process() -> Self {
        std::env::vars_os()
            .map(|(name, value)| {
                (name.to_string_lossy().into_owned(), value.to_string_lossy().into_owned())
            })
            .collect()
    }

    /// Converts the variables to settings: `ONCEGATE_STORE__URL` becomes `store.url`.
    ///
    /// - Values stay strings, so that a password of digits is not read as a number.
    /// - An empty value counts as unset, because compose files and shells pass an unset variable as empty.
    /// - Names without `__` are ignored, because Kubernetes sets `ONCEGATE_PORT` for a service.
    pub fn settings(&self, sections: &[&str], report: &Report) -> Dict {
        let mut found = BTreeMap::<String, Dict>::new();
        for (name, value) in &self.0 {
            let Some((section, field)) = setting_of(name).filter(|_| !value.is_empty()) else {
                continue;
            };
            let section = section.to_lowercase();
            let field = field.to_lowercase();
            if sections.contains(&section.as_str()) {
                found.entry(section).or_default().insert(field, Value::from(value.as_str()));
            } else {
                let path = format!("{section}.{field}");
                let place = Place { origin: Origin::Environment, path };
                let what = format!("is not a section of the settings: `{section}`");
                report.problem(&place, unknown(&what, &section, sections));
            }
        }
        found.into_iter().map(|(name, dict)| (name, Value::from(dict))).collect()
    }
}

impl<K: Into<String>, V: Into<String>> FromIterator<(K, V)> for Environment {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(variables: I) -> Self {
        Self(variables.into_iter().map(|(name, value)| (name.into(), value.into())).collect())
    }
}

/// A parsed file, or a document that was built from the command line.
pub struct SourceFile {
    /// Where it came from.
    pub place: Place,
    /// Its content.
    pub dict: Dict,
}

/// Merges the `sections` of all files, and then the environment. A later layer wins.
pub fn layer(sources: &[SourceFile], sections: &[&str], env: Dict) -> Figment {
    let mut layers = Figment::new();
    for source in sources {
        let metadata = match &source.place.origin {
            Origin::File(path) => Metadata::from("policy file", path.as_ref()),
            Origin::Environment | Origin::Program => Metadata::named("command line"),
        };
        let is_section = |(key, _): &(&String, &Value)| sections.contains(&key.as_str());
        let owned = |(key, value): (&String, &Value)| (key.clone(), value.clone());
        let dict = source.dict.iter().filter(is_section).map(owned).collect();
        layers = layers.merge(Layer { metadata, dict });
    }
    layers.merge(Layer { metadata: Metadata::from("environment", PREFIX), dict: env })
}

/// One layer of the settings, already parsed.
struct Layer {
    metadata: Metadata,
    dict: Dict,
}

impl Provider for Layer {
    fn metadata(&self) -> Metadata {
        self.metadata.clone()
    }

    fn data(&self) -> Result<Map<Profile, Dict>, figment::Error> {
        Ok(Map::from([(Profile::Default, self.dict.clone())]))
    }
}

/// Marks a field as a settings section. Its content is read later, from the merged layers.
#[derive(Clone, Debug)]
pub struct Section<T>(PhantomData<T>);

impl<T: Read> Read for Section<T> {
    fn read(_: &Node<'_>) -> Option<Self> {
        Some(Self(PhantomData))
    }

    fn form() -> Form {
        T::form()
    }
}

/// The merged layers.
pub struct Layers<'a> {
    /// The result of [`layer`].
    pub figment: &'a Figment,
    /// Collects the errors.
    pub report: &'a Report,
}

impl Layers<'_> {
    /// Reads one section. Reports an error and returns `None` if it is not a table.
    pub fn read<T: Read>(&self, name: &str) -> Option<T> {
        let value = self.figment.find_value(name).unwrap_or_else(|_| Value::from(Dict::new()));
        // Wrap the section in a table, so that the paths in errors begin with its name.
        let root = Value::from(Dict::from([(name.to_owned(), value)]));
        let place = Place { origin: Origin::Program, path: String::new() };
        let root = Node { value: &root, place, report: self.report, layers: Some(self.figment) };
        root.members()?.first().and_then(|(_, node)| T::read(node))
    }

    /// Like [`Layers::read`], but returns the defaults after an error, so that validation
    /// continues.
    pub fn section<T: Read>(&self, name: &str) -> T {
        self.read(name).unwrap_or_else(|| constant(&json!({})))
    }
}

/// Shorthand for [`Layers::section`].
pub fn section<T: Read>(name: &str, figment: &Figment, report: &Report) -> T {
    Layers { figment, report }.section(name)
}
