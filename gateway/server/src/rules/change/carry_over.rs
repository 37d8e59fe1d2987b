//! Carries keys over to a new policy: writes the overlaps that [`judge`] finds it to need. This is the work of
//! `oncegate overlap`, and of `oncegate init --force`.
//!
//! A table in `overlap` says how its rule differs from the route's present one. So after a further change the old
//! tables are wrong, and all of them are written anew from what has served. No plugin is compiled, and no secret is
//! needed.

mod components;
mod files;
mod foreign;
mod redefine;
mod table;
mod unused;

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use oncegate_core::OnUnknown;
use oncegate_policy::loading::{Draft, DraftRoute, Edit};
use oncegate_policy::routes::{Overlap, PolicySet};

pub use self::components::Digests;
use self::redefine::{NAME_THE_FILE, Redefinitions};
use self::table::OverlapTable;
use super::excess::may_merge;
use super::judge::{NeedOutcome, Role, RouteVerdict, judge};
use super::key_history::KeyHistory;
use super::past::Past;
use super::review::{Review, without_successor};
use crate::rules::epoch::format_time;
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
    /// Whether the rule may merge requests that the route tells apart.
    pub may_merge: bool,
    /// The fields of its table that 0.6.0 does not know.
    pub new_fields: Vec<&'static str>,
    /// What it keeps in force that this change may be meant to end.
    pub drawback: Option<Drawback>,
}

/// Why a user may prefer a new policy without its overlap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Drawback {
    /// All callers have had the same keys, and no longer have.
    WasShared,
    /// The change removes entries from `tenant`, so that organizations are no longer kept apart.
    DropsTenant,
    /// Callers whom the new scope tells apart may have had the same one.
    OtherCaller,
    /// `on_unknown = "retry"` may act as `"hold"`.
    HoldsRetries,
}

/// The result of [`carry_over`].
#[derive(Debug, Default)]
pub struct Carried {
    /// The routes whose `overlap` was edited.
    pub routes: Vec<CarriedRoute>,
    /// The guarded operations that no route continues.
    pub removed: Vec<String>,
    /// A warning for each guard that the change removes. No overlap protects those requests.
    pub unguarded: Vec<String>,
    /// The files that were copied from the old policy's directory: the source, by the path of its copy.
    pub copies: BTreeMap<PathBuf, PathBuf>,
}

/// The history that a policy's files give, without compiling its plugins.
pub fn history_of_files(policy: PolicySet, digests: Digests) -> KeyHistory {
    KeyHistory::of_files(&Generation::outline(policy, digests.0))
}

/// Edits `draft`, whose routes without their overlaps are `policy`. After an error, `draft` must not be saved.
pub fn carry_over(
    draft: &mut Draft,
    (policy, digests): (PolicySet, Digests),
    history: KeyHistory,
    now: SystemTime,
) -> Result<Carried, String> {
    let after = Generation::outline(policy, digests.0.clone());
    let past = Past::without_settings(history, &after);
    let (verdicts, mut redefinitions) = (judge(&past, &after, now), Redefinitions::new(&after));
    let written: HashMap<String, DraftRoute> =
        draft.routes().into_iter().map(|route| (route.operation.clone(), route)).collect();
    let (mut edits, mut routes) = (BTreeMap::<Arc<Path>, Vec<Edit>>::new(), Vec::new());
    for verdict in verdicts.iter().filter(|it| it.guard.overlap != Overlap::Forget) {
        let operation = verdict.route.operation.to_string();
        let Some(written) = written.get(&operation) else { continue };
        let needed = table::all(verdict, written, &mut redefinitions, now);
        let needed = needed.map_err(|why| format!("route `{operation}`: {why}"))?;
        let overlaps = needed.iter().map(|table| CarriedRule::of(verdict, table)).collect();
        let mut tables: Vec<_> = needed.into_iter().map(|table| table.fields).collect();
        if verdict.predecessors.is_empty() {
            tables = table::of_unknown_rules(written, verdict.guard, &past, now);
        }
        if tables != written.overlaps {
            let edit = Edit::Overlaps { position: written.position, tables };
            edits.entry(Arc::clone(&written.file)).or_default().push(edit);
            routes.push(CarriedRoute { operation, overlaps });
        }
    }
    let copies = std::mem::take(&mut redefinitions.copies);
    let (definitions, more_digests) = redefinitions.finish();
    for (file, edit) in definitions {
        edits.entry(file).or_default().push(edit);
    }
    edits.iter().try_for_each(|(file, edits)| draft.edit(file, edits))?;
    let invalid = |problems| format!("the policy would not be valid with its overlaps: {problems}");
    let copies = copies.make(|| {
        let policy = draft.policy_set().map_err(invalid)?;
        unused::remove(draft, &policy, written.values().flat_map(|route| &route.overlaps))?;
        let digests = digests.0.into_iter().chain(more_digests.0).collect();
        verify(&past, &Generation::outline(policy, digests), now)
    })?;
    let guards = Review { notes: past.removed_guards(&after, now).notes, ..Review::default() };
    let unguarded = guards.deduplicated().notes;
    Ok(Carried { routes, removed: without_successor(&past, &verdicts), unguarded, copies })
}

/// Judges the edited policy, so that one that would be refused is not saved.
fn verify(past: &Past, result: &Generation, now: SystemTime) -> Result<(), String> {
    for RouteVerdict { route, guard, needs, .. } in judge(past, result, now) {
        let finds_all = needs.iter().all(|need| matches!(need.outcome, NeedOutcome::Found(_)));
        if !finds_all && guard.overlap != Overlap::Forget {
            return Err(format!(
                "route `{}`: too little is known about its earlier settings. {NAME_THE_FILE}",
                route.operation
            ));
        }
    }
    Ok(())
}

impl CarriedRule {
    fn of(verdict: &RouteVerdict<'_>, table: &OverlapTable<'_>) -> Self {
        let (own, old, guard) = (&verdict.rules.own.epoch, &table.need.rule.epoch, verdict.guard);
        let (was, is) = (old.tenant_setting(), own.tenant_setting());
        // A token is never wider than the user whom an authenticator finds in it.
        let is_now_verified = was.scope == "header authorization" && guard.scope.auth().is_some();
        let has_other_caller = was.scope != is.scope && is.scope != "shared" && !is_now_verified;
        let drops_tenant = was.pointers.iter().any(|pointer| !is.pointers.contains(pointer));
        let has_other_key = own.differs_in(old, &["key"]) && !own.differs_in(old, &["operation"]);
        let drawbacks = [
            (has_other_caller && was.scope == "shared", Drawback::WasShared),
            (drops_tenant && was.scope == is.scope, Drawback::DropsTenant),
            (has_other_caller, Drawback::OtherCaller),
            (has_other_key && guard.on_unknown == OnUnknown::Retry, Drawback::HoldsRetries),
        ];
        let is_new = matches!(table.need.role, Role::Own { .. });
        Self {
            changes: own.changes(old).join("; "),
            until: format_time(table.until),
            may_merge: may_merge(own, old),
            new_fields: table.new_fields(),
            drawback: drawbacks.into_iter().find(|(has, _)| *has && is_new).map(|(_, it)| it),
        }
    }
}
