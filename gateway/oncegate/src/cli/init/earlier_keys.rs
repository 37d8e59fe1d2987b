//! Carries the keys of the file that `init --force` replaces over to the new one, as `oncegate overlap` does.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use oncegate_policy::loading::Draft;
use oncegate_server::internal::epoch::carry_over::{Carried, Digests, EarlierPolicies, carry_over};

/// Adds the overlaps to `text`. The error says why it has none.
pub(super) fn carry(file: &Path, replaced: &str, text: &mut String) -> Result<Carried, String> {
    let old = Draft::of_text(file, replaced.to_owned()).and_then(|old| old.policy_set());
    let old = match old {
        Ok(old) => old,
        Err(_) if !replaced.contains("route") => return Ok(Carried::default()),
        Err(_) => return Err("the replaced file is no valid policy by itself".to_owned()),
    };
    let mut draft = Draft::of_text(file, text.clone()).map_err(|error| error.to_string())?;
    let new = draft.policy_set().map_err(|error| error.to_string())?;
    let [old_digests, digests] = [&old, &new].map(Digests::of_files);
    let earlier = EarlierPolicies::of_files(old, old_digests);
    let carried = carry_over(&mut draft, (new, digests), earlier, SystemTime::now())?;
    // With either change, callers could get each other's responses. So the gateway must refuse it until the operator
    // has decided.
    for route in &carried.routes {
        let why = if route.overlaps.iter().any(|rule| rule.was_shared) {
            "had another caller: all callers shared their keys, and an overlap would continue that"
        } else if route.overlaps.iter().any(|rule| rule.drops_tenant) {
            "had further entries in `tenant`: name them with --tenant"
        } else {
            continue;
        };
        return Err(format!("the route `{}` {why}", route.operation));
    }
    if let Some((_, edited)) = draft.edited().next() {
        edited.clone_into(text);
    }
    Ok(carried)
}

/// Where the replaced file is kept if the new one has no overlap. It is hidden, so that no gateway reads it.
pub(super) fn copy_of(file: &Path) -> PathBuf {
    file.with_file_name(format!(
        ".replaced-{}",
        file.file_name().unwrap_or_default().to_string_lossy()
    ))
}
