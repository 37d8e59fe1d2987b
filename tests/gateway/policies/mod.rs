//! Loading, checking and changing policies.
//!
//! Some tests name their store, because the gateway reads and compares policies itself. Some change their history
//! with commands of Redis.

mod bad_config;
mod before_traffic;
mod check;
mod defaults;
mod exceptions;
mod explain;
mod further_changes;
mod guests;
pub(crate) mod init;
mod init_receipts;
mod kept_apart;
mod key_header;
mod lifetime;
mod old_rules;
mod openapi;
mod overlaps;
mod recipes;
mod reload;
mod reload_report;
mod removed_guards;
mod restart;
mod shadow;
mod signed_in;
mod unidentified;
mod variables;
mod verdicts;
mod working_directory;

use std::path::Path;

/// Writes a policy with one route, and returns its path.
fn policy_file(directory: &Path, name: &str, route: &str) -> String {
    let path = directory.join(name);
    let document = format!(
        "[upstream.u]\nendpoints = [\"http://127.0.0.1:9\"]\n\
         [plugin.key]\ncomponent = \"builtin:header-key\"\nconfig = {{ }}\n\
         [[route]]\noperation = \"pay\"\nmatch = {{ methods = [\"POST\"], path = \"/pay\" }}\n\
         upstream = \"u\"\nkey = [\"key\"]\n{route}\n"
    );
    std::fs::write(&path, document).expect("written");
    path.display().to_string()
}
