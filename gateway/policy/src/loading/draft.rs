//! A `Draft` holds the policy files in memory while a command such as `oncegate overlap` edits them. An edit keeps
//! their comments and layout.
//!
//! The edits concern `overlap`, the setting in which a route keeps its previous key settings for a while, and the
//! definitions to which those refer.

mod edit;
mod toml;
mod yaml;

use std::path::Path;
use std::sync::Arc;

use figment::value::{Dict, Value as DictValue};
use oncegate_config::error::{Place, Problems};
use oncegate_config::files::{parse, read_consistently};
use oncegate_config::format::SyntaxError;
use oncegate_config::layers::{Environment, SourceFile};
use oncegate_config::reader::Report;
use serde_json::{Value, json};

pub use self::edit::Edit;
use super::loader::{LoadedConfig, load_parsed, parsed_policy_set};
use crate::routes::policy_set::PolicySet;

/// The files of one policy.
#[derive(Clone)]
pub struct Draft {
    files: Vec<DraftFile>,
}

#[derive(Clone)]
struct DraftFile {
    path: Arc<Path>,
    text: String,
    dict: Dict,
    is_edited: bool,
}

/// A guarded route, as its file has it.
pub struct DraftRoute {
    /// Its `operation`.
    pub operation: String,
    /// Its file.
    pub file: Arc<Path>,
    /// Its position among the routes of that file.
    pub position: usize,
    /// The tables of its `overlap`.
    pub overlaps: Vec<Value>,
}

impl Draft {
    /// Reads a policy file, or a directory of them.
    pub fn read(path: &Path) -> Result<Self, Problems> {
        Self::of_texts(read_consistently(path))
    }

    /// A policy with one file, which need not exist.
    pub fn of_text(path: &Path, text: String) -> Result<Self, Problems> {
        Self::of_texts(vec![(path.into(), Ok(text))])
    }

    fn of_texts(texts: Vec<(Arc<Path>, Result<String, SyntaxError>)>) -> Result<Self, Problems> {
        let report = Report::default();
        let mut files = Vec::new();
        for (path, text) in texts {
            match text.and_then(|text| Ok((parse(&path, &text)?, text))) {
                Ok((dict, text)) => files.push(DraftFile { path, text, dict, is_edited: false }),
                Err(error) => {
                    let at = error.at.map(|(line, column)| format!("line {line}, column {column}"));
                    report.problem(&Place::in_file(&path, at.unwrap_or_default()), error.message);
                }
            }
        }
        report.close().map(|_| Self { files })
    }

    /// Validates the routes, but not the settings sections.
    pub fn policy_set(&self) -> Result<PolicySet, Problems> {
        parsed_policy_set(self.sources())
    }

    /// Validates everything.
    pub fn load(&self, env: &Environment) -> Result<LoadedConfig, Problems> {
        load_parsed(self.sources(), env)
    }

    /// A copy for [`Self::policy_set`] or [`Self::load`] in which no route has tables in `overlap`. After a change
    /// of the policy, those tables may name definitions that no longer exist. `overlap = "none"` stays.
    pub fn without_overlaps(&self) -> Self {
        let mut copy = self.clone();
        for file in &mut copy.files {
            let Some(DictValue::Array(_, routes)) = file.dict.get_mut("route") else { continue };
            for route in routes {
                if let DictValue::Dict(_, fields) = route {
                    fields.retain(|name, value| name != "overlap" || value.as_str().is_some());
                }
            }
        }
        copy
    }

    /// The guarded routes.
    pub fn routes(&self) -> Vec<DraftRoute> {
        let mut guarded_routes = Vec::new();
        for file in &self.files {
            let routes = file.dict.get("route").and_then(DictValue::as_array).unwrap_or_default();
            for (position, route) in routes.iter().map(|route| json!(route)).enumerate() {
                let Some(operation) = route["operation"].as_str() else { continue };
                let overlap = &route["overlap"];
                let tables =
                    overlap.as_array().map_or(std::slice::from_ref(overlap), Vec::as_slice);
                let overlaps = tables.iter().filter(|table| table.is_object()).cloned().collect();
                let operation = operation.to_owned();
                let file = Arc::clone(&file.path);
                let guarded = DraftRoute { operation, file, position, overlaps };
                guarded_routes.extend(route.get("key").map(|_| guarded));
            }
        }
        guarded_routes
    }

    /// Edits one file. The new text is parsed again, and must differ from the old one by exactly these edits. If it
    /// does not, the file is unchanged, and the error has the lines to write by hand.
    pub fn edit(&mut self, path: &Path, edits: &[Edit]) -> Result<(), String> {
        let Some(file) = self.files.iter_mut().find(|file| *file.path == *path) else {
            return Err(format!("{}: is not a file of the policy", path.display()));
        };
        let is_toml = path.extension().is_some_and(|ending| ending.eq_ignore_ascii_case("toml"));
        // The editors work with `\n`. Windows line endings are restored afterwards.
        let text = file.text.replace("\r\n", "\n");
        let mut edited = if is_toml { toml::edit(&text, edits) } else { yaml::edit(&text, edits) };
        if file.text.contains("\r\n") {
            edited = edited.map(|text| text.replace('\n', "\r\n"));
        }
        let mut expected = json!(file.dict);
        edits.iter().for_each(|edit| edit.apply(&mut expected));
        let parsed = edited.and_then(|text| Some((parse(path, &text).ok()?, text)));
        let is_right = |(dict, _): &(Dict, String)| same_policy(json!(dict), expected);
        let Some((dict, text)) = parsed.filter(is_right) else {
            let lines: Vec<String> = edits.iter().map(Edit::describe).collect();
            return Err(format!(
                "{}: its layout cannot be edited automatically. Write each route and definition on lines of its own, \
                 or make these changes by hand:\n{}",
                path.display(),
                lines.join("\n")
            ));
        };
        *file = DraftFile { path: Arc::clone(&file.path), text, dict, is_edited: true };
        Ok(())
    }

    /// The files that have been edited, with their new texts.
    pub fn edited(&self) -> impl Iterator<Item = (&Path, &str)> {
        let edited = self.files.iter().filter(|file| file.is_edited);
        edited.map(|file| (&*file.path, file.text.as_str()))
    }

    fn sources(&self) -> Vec<SourceFile> {
        let source = |file: &DraftFile| SourceFile {
            place: Place::in_file(&file.path, ""),
            dict: file.dict.clone(),
        };
        self.files.iter().map(source).collect()
    }
}

/// Compares two parsed policies. An empty section is the same as none.
fn same_policy(one: Value, other: Value) -> bool {
    let [one, other] = [one, other].map(|mut policy| {
        if let Value::Object(fields) = &mut policy {
            fields.retain(|_, value| *value != json!({}));
        }
        policy
    });
    one == other
}

#[cfg(test)]
mod tests;
