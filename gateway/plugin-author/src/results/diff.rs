//! Formats the difference between two results of a plugin for one request, for `plugin build`, `dev` and `compare`.

use std::fmt::Write as _;

use serde_json::Value;

use crate::results::shown::text_of;

/// One line for each field that has changed, as `name  old -> new`. Without `before`, one line for each field.
pub(crate) fn differences(before: Option<&Value>, now: &Value) -> String {
    let mut lines = String::new();
    let is_new = before.is_none();
    let before = before.unwrap_or(&Value::Null);
    let names = |value: &Value| -> Vec<String> {
        value.as_object().into_iter().flat_map(|members| members.keys().cloned()).collect()
    };
    let gone = names(before).into_iter().filter(|name| now.get(name).is_none());
    for name in names(now).into_iter().chain(gone) {
        let old = before.get(&name);
        let new = now.get(&name);
        if old == new {
            continue;
        }
        let text = |value: Option<&Value>| value.map_or("(none)".to_owned(), text_of);
        // Writing to a string cannot fail.
        let _ = match is_new {
            true => writeln!(lines, "  {name:<12} {}", text(new)),
            false => writeln!(lines, "  {name:<12} {} -> {}", text(old), text(new)),
        };
    }
    lines
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_has_changed_is_shown_and_nothing_else() {
        let old = json!({ "key": "a", "scope": "s" });
        let new = json!({ "key": "b", "code": 1 });
        let all = "  code         1\n  key          b\n";
        assert_eq!(differences(None, &new), all);
        let changed =
            "  code         (none) -> 1\n  key          a -> b\n  scope        s -> (none)\n";
        assert_eq!(differences(Some(&old), &new), changed);
        assert_eq!(differences(Some(&old), &old), "");
    }
}
