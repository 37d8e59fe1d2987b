//! Carries keys over to a new policy: writes the overlaps with which it finds the records of earlier ones. This is the
//! work of `oncegate overlap`, and of `oncegate init --force`.
//!
//! A table in `overlap` says how its rule differs from the route's present one. So after a further change the old
//! tables are wrong, and all of them are written anew from what has served. No plugin is compiled, and no secret is
//! needed. The review of the reload or the start still decides.

mod components;
mod earlier;
mod redefine;
mod table;
mod unused;

use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use oncegate_policy::loading::{Draft, DraftRoute, Edit};
use oncegate_policy::routes::{OVERLAPS_MAX, Overlap, PolicySet, Route};
use serde_json::Value;

pub use self::components::Digests;
pub use self::earlier::{EarlierPolicies, KeyHistory};
use self::earlier::{NAME_THE_FILE, NeededRule};
use self::redefine::Redefinitions;
use self::table::NewRoute;
use super::{Epoch, format_time, guarded, of_overlaps};
use crate::rules::generation::Generation;

/// What has changed about one route.
#[derive(Debug)]
pub struct CarriedRoute {
    /// Its name.
    pub operation: String,
    /// The overlaps that it has now.
    pub overlaps: Vec<CarriedRule>,
}

/// One overlap.
#[derive(Debug)]
pub struct CarriedRule {
    /// How the route differs from this rule.
    pub changes: String,
    /// The end of the overlap.
    pub until: String,
    /// Whether the rule had another scope, which stays in force until then.
    pub has_other_scope: bool,
    /// Whether all callers have had the same keys until this change, and no longer have.
    pub was_shared: bool,
    /// Whether this change removes entries from `tenant`, so that organizations are no longer kept apart.
    pub drops_tenant: bool,
}

/// The result of [`carry_over`].
#[derive(Debug, Default)]
pub struct Carried {
    /// The routes whose `overlap` was edited.
    pub routes: Vec<CarriedRoute>,
    /// The guarded operations that no route continues.
    pub removed: Vec<String>,
}

/// Edits `draft`, whose routes without their overlaps are `policy`. After an error, `draft` must not be saved.
pub fn carry_over(
    draft: &mut Draft,
    (policy, digests): (PolicySet, Digests),
    earlier: EarlierPolicies,
    now: SystemTime,
) -> Result<Carried, String> {
    let after = Generation::outline(policy, digests.0.clone());
    let (past, mut redefinitions) = (earlier.into_routes(), Redefinitions::new(&after));
    let written: HashMap<String, DraftRoute> =
        draft.routes().into_iter().map(|route| (route.operation.clone(), route)).collect();
    let mut edits = BTreeMap::<Arc<Path>, Vec<Edit>>::new();
    let (mut carried, mut checked) = (Carried::default(), HashMap::new());
    for (route, guard, epoch) in guarded(&after) {
        let Some(written) = written.get(route.operation.as_str()) else { continue };
        let epoch = epoch.lasting().without_settings();
        let of_route = |why: String| format!("route `{}`: {why}", route.operation);
        let (tables, overlaps) = match past.needed(&after.policy, (route, guard), &epoch, now) {
            _ if guard.overlap == Overlap::Forget => continue,
            None => (table::without_ended(&written.overlaps, guard, now), Vec::new()),
            Some(needed) => {
                let new = NewRoute { route, guard, epoch: &epoch, written };
                let result = new.overlaps(&needed, &mut redefinitions, now).map_err(of_route)?;
                checked.insert(route.operation.clone(), needed);
                result
            }
        };
        if tables != written.overlaps {
            let edit = Edit::Overlaps { position: written.position, tables };
            edits.entry(Arc::clone(&written.file)).or_default().push(edit);
            carried.routes.push(CarriedRoute { operation: route.operation.to_string(), overlaps });
        }
    }
    let (definitions, more_digests) = redefinitions.finish();
    for (file, edit) in definitions {
        edits.entry(file).or_default().push(edit);
    }
    edits.iter().try_for_each(|(file, edits)| draft.edit(file, edits))?;
    let invalid = |problems| format!("the policy would not be valid with its overlaps: {problems}");
    let policy = draft.policy_set().map_err(invalid)?;
    unused::remove(draft, &policy, written.values().flat_map(|route| &route.overlaps))?;
    let result = Generation::outline(policy, digests.0.into_iter().chain(more_digests.0).collect());
    for route in result.policy.routes.iter().filter(|route| route.guard.is_some()) {
        verify(&result, route, checked.get(&route.operation).map_or(&[], Vec::as_slice))?;
    }
    carried.removed = past.without_successor(&after.policy);
    Ok(carried)
}

impl NewRoute<'_> {
    fn overlaps(
        &self,
        needed: &[NeededRule<'_>],
        redefinitions: &mut Redefinitions<'_>,
        now: SystemTime,
    ) -> Result<(Vec<Value>, Vec<CarriedRule>), String> {
        if needed.len() > OVERLAPS_MAX {
            let first_end = needed.iter().map(|rule| rule.until).min().unwrap_or(now);
            return Err(format!(
                "would need more than {OVERLAPS_MAX} overlaps. You can go back to any of its earlier settings, or wait until {}",
                format_time(first_end)
            ));
        }
        let mut all = (Vec::new(), Vec::new());
        for rule in needed {
            let (table, until) = table::write(self, rule, redefinitions, now)?;
            let has_other_scope =
                self.epoch.parts_beside_tenant(rule.epoch).any(|it| it == "scope");
            let (was, is) = (rule.epoch.tenant_setting(), self.epoch.tenant_setting());
            let drops_tenant = rule.is_new()
                && was.scope == is.scope
                && was.pointers.iter().any(|pointer| !is.pointers.contains(pointer));
            all.0.push(table);
            all.1.push(CarriedRule {
                changes: self.epoch.changes(rule.epoch).join("; "),
                until: format_time(until),
                has_other_scope,
                drops_tenant,
                was_shared: has_other_scope
                    && rule.is_new()
                    && rule.epoch.describe("scope") == "shared",
            });
        }
        Ok(all)
    }
}

/// Makes the comparison of a start, so that a policy that would be refused is not saved.
fn verify(result: &Generation, route: &Route, needed: &[NeededRule<'_>]) -> Result<(), String> {
    let declared = of_overlaps(result, route).into_iter();
    let declared: Vec<Epoch> = declared.map(|(_, it)| it.lasting().without_settings()).collect();
    match needed.iter().find(|rule| !declared.iter().any(|own| own.extends(rule.epoch))) {
        None => Ok(()),
        Some(_) => Err(format!(
            "route `{}`: too little is known about its earlier settings. {NAME_THE_FILE}",
            route.operation
        )),
    }
}
