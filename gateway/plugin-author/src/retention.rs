//! The retention that a policy gives to a request, for `oncegate plugin run --policy`.

use std::path::Path;

use humantime::{format_duration, parse_duration};
use oncegate_config::layers::Environment;
use oncegate_plugin_host::Request;
use oncegate_policy::loading::{Source, load};
use oncegate_policy::routes::{Guard, PolicySet};
use serde_json::{Value, json};

use crate::failure::Failure;

/// Reads the routes of a policy. Its plugins are not loaded.
pub(crate) fn read_policy(path: &Path) -> Result<PolicySet, Failure> {
    let source = Source { path: path.to_owned(), env: Environment::of_process() };
    load(&source).map(|loaded| loaded.policy).map_err(|error| Failure::Invalid(error.to_string()))
}

/// Replaces each retention in an evaluation by the one that the request's route applies.
pub(crate) fn apply(policy: &PolicySet, request: &Request, evaluation: &mut Value) {
    if evaluation["decision"] != "track" && evaluation["settle"]["retention"].is_null() {
        return;
    }
    let resolved = policy.resolve(&request.authority, &request.method, &request.path);
    let route = resolved.ok().and_then(|resolved| resolved.matched).map(|matched| matched.route);
    let Some(guard) = route.and_then(|route| route.guard_for(&request.method)) else {
        evaluation["retention"] =
            json!("none: no guarded route of the policy matches this request");
        return;
    };
    if evaluation["decision"] == "track" {
        limit(guard, evaluation);
    }
    if !evaluation["settle"]["retention"].is_null() {
        limit(guard, &mut evaluation["settle"]);
    }
}

fn limit(guard: &Guard, result: &mut Value) {
    let asked = result["retention"].as_str().and_then(|text| parse_duration(text).ok());
    let applied = guard.retention_for(asked);
    result["retention"] = json!(format_duration(applied).to_string());
    if let Some(asked) = asked.filter(|asked| *asked > applied) {
        let asked = format_duration(asked);
        let advice = format!("the plugin asks for {asked}; raise the route's `retention_max`");
        result["capped"] = json!(advice);
    }
}
