//! The manual and `check` have one list of the settings that let a retry run, and no setting is missing from it.

use std::collections::BTreeSet;
use std::fs;

use oncegate_policy::routes::all_exceptions;
use serde_json::Value;

use crate::common::{oncegate, read_file, repository, text};

/// The settings that say which requests are the same operation, and for how long. The promise is stated in their terms.
const OF_THE_PROMISE: &str = "
    operation match ambiguous_paths key scope scope_fallback stable_scope fingerprint retention retention_max
    keep_unknown keep_undelivered client_retries_for
    plugin.absent plugin.accounts plugin.any_text plugin.empty_is_missing plugin.every_mutation
    plugin.field plugin.fields plugin.fingerprint plugin.header
    plugin.ignore plugin.json_field plugin.key plugin.max_bytes plugin.methods plugin.mutations plugin.optional
    plugin.optional_scope plugin.parts plugin.required plugin.retention_ms plugin.scope plugin.style plugin.syntax
    plugin.tools plugin.unordered plugin.variables";

/// The settings by which somebody reports that a request did not run, or that it is safe to send again. The
/// conditions of the promise require that to be true.
const REPORTS: &str = "
    probe receipts settle.plugin settle.release_refusals settle.require_evidence plugin.errors";

/// The settings that never let a retry run.
const HARMLESS: &str = "
    after_retention answer_within contract forward_as forward_fence in_flight in_flight_status keep_key lease max_answer
    max_body problem_form replay_drop replay_keep stream two_phase upstream upstream_timeout
    settle.keep settle.store settle.unknown
    upstream.allow_addresses upstream.balance upstream.ca_file upstream.connect_timeout upstream.eject_after
    upstream.eject_for upstream.endpoints upstream.forwarded_headers upstream.health upstream.host upstream.idle_timeout
    upstream.keepalive_timeout upstream.max_requests upstream.protocol upstream.server_name upstream.timeout
    upstream.tries
    plugin.refusal_codes plugin.refusals plugin.tasks_need_session";

const ROUTE: &str = "[upstream.u]\nendpoints = [\"http://127.0.0.1:9\"]\n\
                     [[route]]\noperation = \"call\"\nmatch = { path = \"/mcp\" }\nupstream = \"u\"\n";

/// What `check` prints about this policy.
fn check(policy: &str) -> String {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let file = directory.path().join("oncegate.toml");
    fs::write(&file, policy).expect("written");
    let output = oncegate(&["check", "--config", &file.display().to_string()]);
    text(&output.stdout) + &text(&output.stderr)
}

/// The settings of routes and upstreams from the schema, and those of the built-in plugins from their own errors.
fn all_settings() -> BTreeSet<String> {
    let schema: Value = serde_json::from_str(&read_file("policies/schema.json")).expect("JSON");
    let (route, upstream) = (
        &schema["properties"]["route"]["items"],
        &schema["properties"]["upstream"]["additionalProperties"],
    );
    let mut all = BTreeSet::new();
    for (prefix, table) in
        [("", route), ("settle.", &route["properties"]["settle"]), ("upstream.", upstream)]
    {
        let names = table["properties"].as_object().expect("a table").keys();
        all.extend(names.map(|name| format!("{prefix}{name}")));
    }
    all.remove("settle");

    let files = fs::read_dir(repository().join("plugins/built-in")).expect("a directory").flatten();
    let names =
        files.filter_map(|file| Some(file.file_name().to_str()?.strip_suffix(".wasm")?.to_owned()));
    let plugins: Vec<String> = names
        .map(|name| {
            format!("[plugin.{name}]\ncomponent = \"builtin:{name}\"\nconfig = {{ zzzzzz = 1 }}\n")
        })
        .collect();
    let said = check(&(plugins.concat() + ROUTE));
    let lists: Vec<&str> =
        said.lines().filter_map(|line| Some(line.split_once("; known: ")?.1)).collect();
    assert_eq!(lists.len(), plugins.len(), "{said}");
    all.extend(lists.iter().flat_map(|list| list.split(", ")).map(|name| format!("plugin.{name}")));
    all
}

#[test]
fn every_setting_is_an_exception_or_is_known_to_be_none() {
    let others = [OF_THE_PROMISE, REPORTS, HARMLESS].concat();
    let others: BTreeSet<&str> = others.split_whitespace().collect();
    let listed: Vec<&str> =
        all_exceptions().filter_map(|it| it.setting.split(' ').next()).collect();
    let all = all_settings();
    for setting in &all {
        let name = setting.trim_start_matches("plugin.").trim_start_matches("upstream.");
        assert!(
            listed.contains(&name) != others.contains(setting.as_str()),
            "if `{setting}` can let a retry run, add it to gateway/policy/src/routes/exceptions.rs, and otherwise to {}",
            file!()
        );
    }
    assert_eq!(
        others.iter().find(|setting| !all.contains(**setting)),
        None,
        "there is no such setting"
    );
}

#[test]
fn the_policy_reference_has_exactly_the_list_of_check() {
    let page = read_file("docs/reference/policy.md");
    let (_, section) = page.split_once("## Settings that allow a second run").expect("the section");
    let table = section.lines().skip_while(|line| !line.starts_with("| `"));
    let rows: Vec<&str> = table.take_while(|line| line.starts_with("| `")).collect();
    let expected: Vec<String> =
        all_exceptions().map(|it| format!("| `{}` | {} |", it.setting, it.effect)).collect();
    assert_eq!(rows.join("\n"), expected.join("\n"));
}

#[test]
fn check_names_the_exceptions_of_a_plugin_and_only_consecutive() {
    let said = check(&format!(
        "[plugin.tools]\ncomponent = \"builtin:mcp\"\n\
         config = {{ retry_tool_errors = true, batches = \"whole\", tools.pay.derive = true }}\n\
         {ROUTE}key = [\"tools\"]\nscope = {{ header = \"X-Api-Key\" }}\nonly_consecutive = true\n"
    ));
    for setting in ["only_consecutive = true", "retry_tool_errors = true", "batches = \"whole\""] {
        assert!(said.contains(&format!("`call` can run twice, because of `{setting}`")), "{said}");
    }
}
