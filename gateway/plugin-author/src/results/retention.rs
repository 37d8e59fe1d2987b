//! Corrects the retention (how long a record is kept) in a plugin's result to the one that a gateway would apply.
//!
//! A plugin may ask for a retention, in `derive` and in `settle`, but the route limits it with `retention_max`.

use humantime::{format_duration, parse_duration};
use oncegate_policy::routes::Guard;
use serde_json::{Value, json};

/// Like `apply`, but changes nothing unless the plugin asks for a retention and the request has a guarded route.
pub(crate) fn cap(guard: Option<&Guard>, evaluation: &mut Value) {
    let asks = !evaluation["retention"].is_null() || !evaluation["settle"]["retention"].is_null();
    if asks && guard.is_some() {
        apply(guard, evaluation);
    }
}

/// Replaces each retention in an evaluation by the one that the request's route applies.
pub(crate) fn apply(guard: Option<&Guard>, evaluation: &mut Value) {
    if evaluation["decision"] != "track" && evaluation["settle"]["retention"].is_null() {
        return;
    }
    let Some(guard) = guard else {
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
