//! Loads a policy: reads its files, lets environment variables override the settings sections, and runs the
//! validation. All errors are collected in a `Report`, so that the operator sees them together.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use figment::value::{Dict, Value};
use oncegate_config::error::{Place, Problems};
use oncegate_config::files::{misnamed_files, parse, read_consistently, skipped_files};
use oncegate_config::layers::{Environment, SourceFile, layer};
use oncegate_config::reader::{Node, Read, Report};
use oncegate_config::table::Keys;
use oncegate_config::{files_in_subdirectories, lookalike, misspelled_variables};

use crate::document::{FileDocument, SECTIONS};
use crate::matching::matcher::Matcher;
use crate::matching::variants::Variants;
use crate::process::settings::Settings;
use crate::routes::bypass::Bypasses;
use crate::routes::outline::RouteOutline;
use crate::routes::policy_set::{PolicySet, by_operation, files_of, properties_by_name};
use crate::routes::resolve::Router;
use crate::routes::route::Route;
use crate::routes::written::{Section, Written, WrittenTable};
use crate::validate::{self, Definitions, settings};

/// The input of [`load`](crate::loading::load).
#[derive(Clone, Debug)]
pub struct Source {
    /// One policy file, or a directory of them.
    pub path: PathBuf,
    /// The environment variables. They are passed in, so that tests can set their own.
    pub env: Environment,
}

/// Everything a gateway needs to start.
#[derive(Debug)]
pub struct LoadedConfig {
    /// The settings of the process.
    pub settings: Settings,
    /// The routes, and what they refer to.
    pub policy: PolicySet,
}

/// Loads and validates a configuration. Both results list the paths to watch: [`PolicySet::files`]
/// and [`Problems::watched`].
pub fn load(source: &Source) -> Result<LoadedConfig, Problems> {
    let report = Report::default();
    assemble(read_files(&source.path, &report), &source.env, report)
}

/// Validates a policy that the gateway has generated, as it would validate a file.
pub(crate) fn load_generated(dict: Dict, env: &Environment) -> Result<LoadedConfig, Problems> {
    assemble(Files::generated(dict), env, Report::default())
}

/// Loads the routes without the settings sections. This is for other programs that depend on a
/// route and do not have the gateway's secrets.
pub fn load_policy_set(path: &Path) -> Result<PolicySet, Problems> {
    let report = Report::default();
    without_settings(read_files(path, &report), report)
}

/// `load_policy_set` for files that are parsed already.
pub(super) fn parsed_policy_set(sources: Vec<SourceFile>) -> Result<PolicySet, Problems> {
    without_settings(Files { sources, complete: true, watched: Vec::new() }, Report::default())
}

/// [`load`] for files that are parsed already.
pub(super) fn load_parsed(
    sources: Vec<SourceFile>,
    env: &Environment,
) -> Result<LoadedConfig, Problems> {
    assemble(Files { sources, complete: true, watched: Vec::new() }, env, Report::default())
}

fn without_settings(files: Files, report: Report) -> Result<PolicySet, Problems> {
    let Files { sources, complete, watched } = files;
    let documents = read_documents(&sources, &report);
    // The settings sections are not read, so there are no secrets (`None`), and records are not assumed to be
    // unencrypted (`false`).
    policy_set(
        validate::policy(documents, None, false, complete, &report),
        &sources,
        watched,
        report,
    )
}

/// Policy files, parsed.
struct Files {
    sources: Vec<SourceFile>,
    /// Whether every file could be read.
    complete: bool,
    /// The paths whose change should cause a reload.
    watched: Vec<PathBuf>,
}

impl Files {
    fn generated(dict: Dict) -> Self {
        let sources = vec![SourceFile { place: Place::program(""), dict }];
        Self { sources, complete: true, watched: Vec::new() }
    }
}

/// Parses a policy file, or those in a directory. Also warns of files that look like policies but are not read.
fn read_files(path: &Path, report: &Report) -> Files {
    let mut files = Files { sources: Vec::new(), complete: true, watched: vec![path.to_owned()] };
    for (path, text) in read_consistently(path) {
        let place = Place::in_file(&path, "");
        files.watched.push(path.to_path_buf());
        match text.and_then(|text| parse(&path, &text)) {
            Ok(dict) => {
                warn_of_lookalikes(&Value::from(dict.clone()), &place, report);
                files.sources.push(SourceFile { place, dict });
            }
            Err(error) => {
                files.complete = false;
                let field = error.at.map(|(line, column)| format!("line {line}, column {column}"));
                report.problem(&Place::in_file(&path, field.unwrap_or_default()), error.message);
            }
        }
    }
    for path in skipped_files(path) {
        let note =
            "is not read, because its ending is in capital letters: write .toml, .yaml or .yml";
        report.warn(&Place::in_file(&path.into(), ""), note);
    }
    let fields = [SECTIONS, &["upstream", "auth", "plugin", "route"]].concat();
    for path in misnamed_files(path, &fields) {
        let note = "is not read, because its name does not end with .toml, .yaml or .yml: rename it (JSON is valid in a .yaml file), or add .off to keep it out of use";
        report.warn(&Place::in_file(&path.into(), ""), note);
    }
    for path in files_in_subdirectories(path, &fields) {
        let note = "is not read, because it is in a subdirectory: move it up into the policy directory, or add .off to its name to keep it out of use";
        report.warn(&Place::in_file(&path.into(), ""), note);
    }
    files
}

/// Warns of texts with curly quotes or invisible characters around them, which are valid YAML.
fn warn_of_lookalikes(value: &Value, place: &Place, report: &Report) {
    if let Some(cause) = value.as_str().and_then(lookalike::at_either_end) {
        report.warn(place, format!("begins or ends with {cause}"));
    }
    for (n, item) in value.as_array().unwrap_or_default().iter().enumerate() {
        warn_of_lookalikes(item, &place.item(n), report);
    }
    for (name, member) in value.as_dict().into_iter().flatten() {
        warn_of_lookalikes(member, &place.member(name, place.origin.clone()), report);
    }
}

/// Validates parsed files, and builds the configuration.
fn assemble(files: Files, env: &Environment, report: Report) -> Result<LoadedConfig, Problems> {
    let Files { sources, complete, watched } = files;
    let ignored_variables = misspelled_variables(env, SECTIONS, FileDocument::form);
    let env = env.settings(SECTIONS, &report);
    let documents = read_documents(&sources, &report);
    let layers = layer(&sources, SECTIONS, env);
    let (settings, secrets) = settings::check(&layers, &report);
    let is_unsealed = settings.sealing.current.is_none();
    let checked = validate::policy(documents, secrets, is_unsealed, complete, &report);
    let mut policy = policy_set(checked, &sources, watched, report)?;
    policy.warnings.extend(ignored_variables.iter().cloned());
    let policy = PolicySet { ignored_variables, ..policy };
    Ok(LoadedConfig { settings, policy })
}

/// Builds the `PolicySet` with its router, or returns the errors in `report`. Both results have the paths to watch.
fn policy_set(
    checked: Definitions,
    sources: &[SourceFile],
    mut watched: Vec<PathBuf>,
    report: Report,
) -> Result<PolicySet, Problems> {
    let Definitions { upstreams, auths, plugins, routes } = checked;
    watched.extend(files_of(&plugins, &auths));
    let authorities = upstreams.values().filter_map(|upstream| upstream.tls.ca.as_ref());
    watched.extend(authorities.map(|file| file.path.clone()));
    watched.sort();
    watched.dedup();
    let warnings = match report.close() {
        Ok(warnings) => warnings,
        Err(problems) => return Err(problems.with_watched(watched)),
    };
    let matcher = Matcher::new(routes.iter().map(|route: &Route| &route.matcher));
    let variants = Variants::new(routes.iter().map(Route::matcher_and_variants));
    let routes: Vec<Arc<Route>> = routes.into_iter().map(Arc::new).collect();
    let guarded = by_operation(&routes);
    let outlines: Vec<_> = routes.iter().map(|route| RouteOutline::of(route)).collect();
    let bypasses = Bypasses::new(&outlines);
    Ok(PolicySet {
        upstreams,
        auths,
        properties: properties_by_name(&plugins),
        plugins,
        routes,
        warnings,
        files: watched,
        written: Arc::new(written(sources)),
        ignored_variables: Vec::new(),
        router: Arc::new(Router { matcher, variants, bypasses }),
        guarded,
    })
}

/// Keeps the named definitions as their files have them, without defaults. An overlap can then copy them into a
/// later policy.
fn written(sources: &[SourceFile]) -> Written {
    let mut tables = BTreeMap::new();
    for SourceFile { place, dict } in sources {
        for section in Section::ALL {
            let named = dict.get(section.key()).and_then(Value::as_dict);
            for (name, fields) in named.into_iter().flatten() {
                let fields = serde_json::to_value(fields).unwrap_or_default();
                let file = place.file().map(|file| file.to_path_buf()).unwrap_or_default();
                tables.insert((section, name.clone()), WrittenTable { fields, file });
            }
        }
    }
    Written(tables)
}

/// Reads the fields of each file, and reports a settings section that occurs in more than one.
fn read_documents(sources: &[SourceFile], report: &Report) -> Vec<FileDocument> {
    let mut documents = Vec::new();
    let mut sections = BTreeMap::<&str, &Place>::new();
    for source in sources {
        let value = Value::from(source.dict.clone());
        let Some(document) = FileDocument::read(&Node::new(&value, source.place.clone(), report))
        else {
            continue;
        };
        for section in document.written().into_iter().filter(|key| SECTIONS.contains(key)) {
            match sections.get(section) {
                None => drop(sections.insert(section, &source.place)),
                Some(first) => report.problem(
                    &source.place.member(section, source.place.origin.clone()),
                    format!("may be in one file only, and {} has it too", file_name(first)),
                ),
            }
        }
        documents.push(document);
    }
    documents
}

fn file_name(place: &Place) -> String {
    place.file().map_or_else(|| "the command line".to_owned(), |file| file.display().to_string())
}
