//! Warns of a reload that changes `scope_fallback`.
//!
//! The setting is no part of the epoch, because adding it loses no key. An overlap cannot name its earlier value
//! either, so a refusal would leave the operator no way to change it.

use oncegate_policy::routes::PolicySet;

/// One note for each route whose callers by `scope_fallback` may not find their records any more.
pub(super) fn changed_fallbacks(before: &PolicySet, after: &PolicySet) -> Vec<String> {
    let mut notes = Vec::new();
    for route in &after.routes {
        let earlier = before.guard_of(&route.operation).and_then(|it| it.scope_fallback.as_ref());
        if let (Some(earlier), Some(guard)) = (earlier, &route.guard)
            && guard.scope_fallback.as_ref() != Some(earlier)
            && before.guard_of(&route.operation).is_some_and(|it| it.scope == guard.scope)
        {
            notes.push(format!(
                "route `{}`: `scope_fallback` was {}. If a request has a header or cookie that this change adds or \
                 removes, and no user, a retry of it can run again",
                route.operation,
                earlier.describe()
            ));
        }
    }
    notes
}
