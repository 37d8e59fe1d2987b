//! Keeps earlier idempotency keys valid when `oncegate init --force` replaces a policy file.
//!
//! If a route of the new file derives its keys differently, retries would no longer find their records. So
//! the route gets an *overlap*, as with `oncegate overlap`: it also keeps its old key settings for a while.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use oncegate_config::layers::Environment;
use oncegate_policy::loading::Draft;
use oncegate_server::has_served_here;
use oncegate_server::overlaps::{Carried, Digests, Drawback, carry_over, history_of_files};

/// Adds the overlaps to `text`, the new policy. `replaced` is the text of the old file. An error says why
/// no overlap was added.
pub(super) fn carry(file: &Path, replaced: &str, text: &mut String) -> Result<Carried, String> {
    let old = Draft::of_text(file, replaced.to_owned()).and_then(|old| old.policy_set());
    let old = match old {
        Ok(old) => old,
        // A file without routes has no keys to keep.
        Err(_) if !replaced.contains("route") => return Ok(Carried::default()),
        Err(_) => return Err("the replaced file is no valid policy by itself".to_owned()),
    };
    let mut draft = Draft::of_text(file, text.clone()).map_err(|error| error.to_string())?;
    let new = draft.policy_set().map_err(|error| error.to_string())?;
    let [old_digests, digests] = [&old, &new].map(Digests::of_files);
    let earlier = history_of_files(old, old_digests);
    let secrets = draft.load(&Environment::of_process()).map(|loaded| loaded.settings.secrets);
    let carried = carry_over(
        &mut draft,
        (new, digests),
        &secrets.unwrap_or_default(),
        &[],
        earlier,
        SystemTime::now(),
    )?;
    // For some drawbacks, no overlap is added. That loses no key: a gateway that has records of the
    // replaced file then refuses the new one, until the operator has decided.
    let has_served = has_served_here(file);
    for route in &carried.routes {
        for drawback in route.overlaps.iter().filter_map(|rule| rule.drawback) {
            let why = match drawback {
                Drawback::WasShared => {
                    "had another caller: all callers shared their keys, and an overlap would continue that"
                }
                Drawback::DropsTenant => "had further entries in `tenant`: name them with --tenant",
                Drawback::OtherCaller | Drawback::HoldsRetries if has_served => continue,
                Drawback::OtherCaller => {
                    "had another caller, and no gateway has served the file here"
                }
                Drawback::HoldsRetries => {
                    "had another key, and no gateway has served the file here"
                }
            };
            return Err(format!("the route `{}` {why}", route.operation));
        }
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
