//! Adjusts the routes of a *recipe* (a ready-made policy) when `oncegate init --api` combines it with others.
//!
//! The same `--api` must give a request the same route as in earlier releases. On another route, its retry would
//! not find its record.

use toml_edit::DocumentMut;

use super::answers::{Part, WIDE};
use super::edit;

/// The recipes that guard only POST if their path is below that of a recipe in `WIDE`. That recipe then gets the
/// other methods.
const LEAVE_METHODS: [&str; 3] = ["forms", "openai", "anthropic"];

/// Adjusts `document`, the recipe of `part`. `parts` has all chosen recipes with their paths, including `part`.
pub(super) fn fit(document: &mut DocumentMut, part: &Part, parts: &[Part]) {
    let name = part.recipe.name;
    // Whether another recipe guards a whole tree of paths that contains this one, as `/` contains `/v1`.
    let is_surrounded = parts.iter().any(|other| {
        let below = part.path.strip_prefix(other.path.trim_end_matches('/'));
        WIDE.contains(&other.recipe.name)
            && other.recipe != part.recipe
            && below.is_some_and(|below| below.starts_with('/'))
    });
    let has_forms = parts.iter().any(|other| other.recipe.name == "forms");
    for route in edit::routes_mut(document).filter(|route| edit::is_guarded(route)) {
        if is_surrounded && LEAVE_METHODS.contains(&name) {
            edit::set_method(route, "POST");
        }
        if is_surrounded && name == "anthropic" && part.path.ends_with("/messages") {
            edit::set_path(route, &part.path);
        }
        let has_cookie = route.get("scope").is_some_and(|scope| scope.get("cookie").is_some());
        if name == "json" && has_forms && has_cookie {
            let comment = "after a write here, an equal form is a new submission";
            edit::set_with_comment(route, "only_consecutive", true, comment);
        }
    }
}
