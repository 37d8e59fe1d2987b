//! Validates the parsed policy files (*documents*), and converts them to the runtime types. The reader has
//! already checked each field by itself. This module checks the rules between fields.
//!
//! Every check runs even after an error, so that all errors are reported together. An invalid field
//! has been reported by the reader, and has its default here. The result is then discarded.

use std::collections::BTreeMap;
use std::sync::Arc;

use oncegate_config::error::Place;
use oncegate_config::name::check_name;
use oncegate_config::reader::{Field, Named, Report};

use crate::definitions::authenticator::Authenticator;
use crate::definitions::plugin::PluginSpec;
use crate::definitions::upstream::Upstream;
use crate::document::FileDocument;
use crate::process::sections::Secrets;
use crate::routes::route::Route;

mod auth;
mod contract;
mod cross_route;
mod fingerprint;
mod guard;
mod kept_cookies;
mod listener;
mod matcher;
mod memory;
mod overlap;
mod path_variants;
mod plugin;
mod probe;
mod receipts;
pub(crate) mod references;
mod route;
pub(crate) mod settings;
mod settle;
pub(crate) mod store;
mod upstream;
mod verify;
mod webhooks;

use cross_route::CheckedRoute;
use references::{Defined, References};

/// The valid definitions of all files.
#[derive(Debug, Default)]
pub(crate) struct Definitions {
    pub(crate) upstreams: BTreeMap<String, Arc<Upstream>>,
    pub(crate) auths: BTreeMap<String, Authenticator>,
    pub(crate) plugins: BTreeMap<String, PluginSpec>,
    pub(crate) routes: Vec<Route>,
}

/// Validates everything except the settings sections, and writes errors and warnings to `report`.
///
/// `secrets` is `None` if `[secrets]` is invalid or was not loaded. `is_unsealed` is true if records are known
/// to be stored without encryption. `complete` is false if a file could not be read.
pub(crate) fn policy(
    files: Vec<FileDocument>,
    secrets: Option<Secrets>,
    is_unsealed: bool,
    complete: bool,
    report: &Report,
) -> Definitions {
    let mut references = References {
        upstreams: Defined::new(),
        auths: Defined::new(),
        plugins: Defined::new(),
        secrets,
        is_unsealed,
        complete,
    };
    let mut routes = Vec::new();
    let mut auths = Vec::new();
    let mut any_route = false;
    for file in files {
        define(file.upstreams, &mut references.upstreams, report, upstream::check);
        define(file.plugins, &mut references.plugins, report, plugin::check);
        auths.push(file.auths);
        any_route |= match &file.routes {
            Field::Absent => false,
            Field::Broken => true,
            Field::Given(list) => !list.value.is_empty,
        };
        routes.extend(file.routes.items());
    }
    // Authenticators come after all upstreams, because they may use one from another file.
    let mut defined = Defined::new();
    for auths in auths {
        define(auths, &mut defined, report, |name, place, document, report| {
            auth::authenticator(name, place, document, &references, report)
        });
    }
    references.auths = defined;
    upstream::check_forward_auths(&references, report);
    if complete && !any_route {
        report.problem(&Place::program("route"), "is required: no file defines a `[[route]]`");
    }
    let routes: Vec<CheckedRoute> =
        routes.into_iter().map(|document| route::check(document, &references, report)).collect();
    cross_route::check_clashes(&routes, report);
    cross_route::check_operations(&routes, report);
    cross_route::warn_of_other_hosts(&routes, report);
    path_variants::warn(&routes, report);
    let routes: Vec<Route> = routes.into_iter().filter_map(|checked| checked.route).collect();
    cross_route::warn_of_unused(&references, &routes, report);
    Definitions {
        upstreams: valid_entries(references.upstreams),
        auths: valid_entries(references.auths),
        plugins: valid_entries(references.plugins),
        routes,
    }
}

/// Adds the definitions of one file. A name that an earlier file has defined is an error.
fn define<D, T>(
    entries: Field<Named<D>>,
    defined: &mut Defined<T>,
    report: &Report,
    mut build: impl FnMut(&str, &Place, D, &Report) -> Option<T>,
) {
    for (name, place, document) in entries.value().map(|named| named.0).unwrap_or_default() {
        if let Err(rule) = check_name(&name) {
            report.problem(&place, rule);
        }
        let value = document.and_then(|document| build(&name, &place, document, report));
        if let Some((first, _)) = defined.get(&name) {
            report.problem(&place, format!("is defined twice; the first definition is {first}"));
            continue;
        }
        defined.insert(name, (place, value));
    }
}

fn valid_entries<T>(defined: Defined<T>) -> BTreeMap<String, T> {
    let valid_entries = |(name, (_, value)): (String, (Place, Option<T>))| Some((name, value?));
    defined.into_iter().filter_map(valid_entries).collect()
}
