//! What changes in a recipe because other recipes stand beside it.
//!
//! A request must keep the route that the same `--api` gave it in earlier releases. On another route, its
//! retry would not find its record.

use toml_edit::DocumentMut;

use super::answers::{Part, WIDE};
use super::edit;

/// The recipes that leave every method but POST to a wide one around them.
const LEAVE_METHODS: [&str; 3] = ["forms", "openai", "anthropic"];

/// Fits the routes of `part`, which is one of `parts`.
pub(super) fn fit(document: &mut DocumentMut, part: &Part, parts: &[Part]) {
    let name = part.recipe.name;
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
