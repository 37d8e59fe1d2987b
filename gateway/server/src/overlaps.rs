//! Edits a new policy so that retries still find the records of the earlier one: writes the overlaps that [`judge`]
//! finds it to need. This is the work of `oncegate overlap`, and of `oncegate init --force`.
//!
//! A *rule* is one set of key settings, and an *overlap* keeps an old rule in use until a given time. A table in a
//! route's `overlap` says how its rule differs from the route's present one. So after a further change the old
//! tables are wrong, and all of them are written anew from the policies that have served. No plugin is compiled,
//! and the value of no secret is needed.

mod components;
mod files;
mod redefine;
mod settings;
mod spellings;
mod table;
mod unused;

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use oncegate_core::OnUnknown;
use oncegate_policy::loading::{Draft, DraftRoute, Edit};
use oncegate_policy::process::Secrets;
use oncegate_policy::routes::{Coverage, Overlap, PolicySet};
use oncegate_rules::history::{History, KeyHistory};
use oncegate_rules::judge::{Outcome, ServedAs, Verdict, judge};
use oncegate_rules::policy::{KeySettings, Policy};
use oncegate_rules::review::{review_guards, rules_of_shadow_mode, without_successor};
use oncegate_rules::rule::{Callers, Part, Rule};

pub use self::components::{BUILDS_FOLDER, Digests, outdated_pins};
use self::redefine::{NAME_THE_FILE, Redefinitions};
use self::table::OverlapTable;
use crate::base::clock::format_time;

/// What has changed about one route.
#[derive(Debug)]
pub struct CarriedRoute {
    /// Its name.
    pub operation: String,
    /// The overlaps that it has now.
    pub overlaps: Vec<CarriedRule>,
}

/// One overlap, as the command reports it to the user.
#[derive(Debug)]
pub struct CarriedRule {
    /// How the route differs from this rule.
    pub changes: String,
    /// The end of the overlap.
    pub until: String,
    /// Whether the rule may merge requests that the route tells apart.
    pub may_merge: bool,
    /// Whether it is new, and differs from the route only in its fingerprint.
    pub is_of_fingerprint: bool,
    /// What a new overlap keeps in force, although the change may be meant to end it.
    pub drawback: Option<Drawback>,
}

/// Why a user may prefer a new policy without its overlap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Drawback {
    /// All callers shared their keys under the old rule, and no longer do.
    WasShared,
    /// The change removes entries from `tenant`, so that organizations are no longer kept apart.
    DropsTenant,
    /// Callers whom the new scope tells apart may have had the same scope under the old rule.
    OtherCaller,
    /// `on_unknown = "retry"` may act as `"hold"`.
    HoldsRetries,
}

/// The result of [`carry_over`].
#[derive(Debug, Default)]
pub struct Carried {
    /// The routes whose `overlap` was edited.
    pub routes: Vec<CarriedRoute>,
    /// The guarded operations whose name and requests no guarded route of the new policy takes over.
    pub removed: Vec<String>,
    /// A warning for each guard that the change removes. No overlap protects those requests.
    pub unguarded: Vec<String>,
    /// A warning for each rule, request and signature that the overlaps leave out.
    pub left_out: Vec<String>,
    /// The files that were copied from the old policy's directory: the source, by the path of its copy.
    pub copies: BTreeMap<PathBuf, PathBuf>,
}

/// A policy whose plugins are not loaded, and whose settings are not known.
struct Outline {
    set: PolicySet,
    coverage: Coverage,
    digests: Digests,
    settings: KeySettings,
}

impl Outline {
    fn new(set: PolicySet, digests: Digests) -> Self {
        Self { coverage: Coverage::of(&set), set, digests, settings: KeySettings::default() }
    }

    fn policy(&self) -> Policy<'_> {
        let Self { set, coverage, digests, settings } = self;
        Policy { set, coverage, digests: &digests.0, settings }
    }
}

/// The history that a policy's files give, without compiling its plugins.
pub fn history_of_files(policy: PolicySet, digests: Digests) -> KeyHistory {
    KeyHistory::of_files(Outline::new(policy, digests).policy())
}

/// The end of the overlap that a policy needs if its fingerprint has changed, and nothing else.
pub(crate) fn end_of_old_fingerprint(
    policy: PolicySet,
    source: KeyHistory,
    now: SystemTime,
) -> Option<SystemTime> {
    let digests = Digests::of_files(&policy);
    let outline = Outline::new(policy, digests);
    let history = History::without_settings(source, outline.policy());

    let mut end = None;
    for verdict in judge(&history, outline.policy(), now) {
        for old in &verdict.old_rules {
            if verdict.rules.own.has_only_changed(&old.rule, Part::Fingerprint) {
                end = end.max(Some(verdict.ends_of(old, now).usual));
            }
        }
    }
    end
}

/// Writes the needed overlaps into `draft`, the editable text of the new policy. After an error, `draft` must not
/// be saved.
///
/// `policy` is the new policy without its overlaps, and `source` has the policies that have served. Of `secrets`,
/// only the names count. `kept_directories` may have the components that a gateway has served.
pub fn carry_over(
    draft: &mut Draft,
    (policy, digests): (PolicySet, Digests),
    secrets: &Secrets,
    kept_directories: &[PathBuf],
    source: KeyHistory,
    now: SystemTime,
) -> Result<Carried, String> {
    let mut outline = Outline::new(policy, digests);
    outline.settings.plugin_secrets =
        secrets.named.keys().map(|name| (name.clone(), String::new())).collect();
    let after = outline.policy();
    let history = History::without_settings(source, after);
    let verdicts = judge(&history, after, now);
    let mut redefinitions = Redefinitions::new(after, kept_directories);
    let written: HashMap<String, DraftRoute> =
        draft.routes().into_iter().map(|route| (route.operation.clone(), route)).collect();
    let mut edits = BTreeMap::<Arc<Path>, Vec<Edit>>::new();
    let mut routes = Vec::new();
    let mut left_out = Vec::new();
    // Work out the tables of each route. One with `overlap = "none"` gives up its earlier keys, and is left as it
    // is.
    for verdict in verdicts.iter().filter(|verdict| verdict.guard.overlap != Overlap::Forget) {
        let operation = verdict.route.operation.to_string();
        let Some(written) = written.get(&operation) else { continue };
        let notes = rules_of_shadow_mode(&history, verdict);
        left_out.extend(notes.iter().map(|note| format!("route `{operation}`: {note}")));
        let needed = table::all(verdict, written, &mut redefinitions, now);
        let needed = needed.map_err(|why| format!("route `{operation}`: {why}"))?;
        let overlaps = needed.iter().map(|table| CarriedRule::of(verdict, table)).collect();
        let mut tables: Vec<_> = needed.into_iter().map(|table| table.fields).collect();
        if verdict.predecessors.is_empty() {
            tables = table::of_unknown_rules(written, verdict.guard, &history, now);
        }
        if tables != written.overlaps {
            let edit = Edit::Overlaps { position: written.position, tables };
            edits.entry(Arc::clone(&written.file)).or_default().push(edit);
            routes.push(CarriedRoute { operation, overlaps });
        }
    }
    // Add the old plugins and authenticators that the tables name, and edit the draft.
    left_out.extend(std::mem::take(&mut redefinitions.warnings));
    let copies = std::mem::take(&mut redefinitions.copies);
    let (definitions, more_digests) = redefinitions.finish();
    for (file, edit) in definitions {
        edits.entry(file).or_default().push(edit);
    }
    edits.iter().try_for_each(|(file, edits)| draft.edit(file, edits))?;
    // Copy the files that those definitions need, remove unused definitions, and check the result.
    let invalid = |problems| format!("the policy would not be valid with its overlaps: {problems}");
    let copies = copies.make(|| {
        let policy = draft.policy_set().map_err(invalid)?;
        unused::remove(draft, &policy, written.values().flat_map(|route| &route.overlaps))?;
        let digests = after.digests.clone().into_iter().chain(more_digests.0).collect();
        verify(&history, Outline::new(policy, Digests(digests)).policy(), now)
    })?;
    let guards = review_guards(&history, after, now);
    let refusals =
        guards.problems.iter().map(|problem| format!("a gateway will refuse this: {problem}"));
    let unguarded = refusals.chain(guards.notes).collect();
    Ok(Carried {
        routes,
        removed: without_successor(&history, &verdicts),
        unguarded,
        left_out,
        copies,
    })
}

/// Judges the edited policy, so that one that would be refused is not saved.
fn verify(history: &History, result: Policy<'_>, now: SystemTime) -> Result<(), String> {
    for Verdict { route, guard, old_rules, flaws, .. } in judge(history, result, now) {
        let finds_all = old_rules.iter().all(|old| matches!(old.outcome, Outcome::Found(_)));
        if (!finds_all || !flaws.is_empty()) && guard.overlap != Overlap::Forget {
            return Err(format!(
                "route `{}`: too little is known about its earlier settings. {NAME_THE_FILE}",
                route.operation
            ));
        }
    }
    Ok(())
}

impl CarriedRule {
    fn of(verdict: &Verdict<'_>, table: &OverlapTable<'_>) -> Self {
        let own = &verdict.rules.own;
        let old = table.old();
        let is_new = matches!(old.served_as, ServedAs::OwnRule { .. });
        Self {
            changes: own.changes(&old.rule).join("; "),
            until: format_time(table.ends.usual),
            may_merge: own.may_be_merged_by(&old.rule),
            is_of_fingerprint: is_new && !own.gives_second_record(&old.rule),
            drawback: Drawback::of(verdict, &old.rule).filter(|_| is_new),
        }
    }
}

impl Drawback {
    /// The first drawback of an overlap with the `old` rule, if it has any.
    fn of(verdict: &Verdict<'_>, old: &Rule) -> Option<Self> {
        let own = &verdict.rules.own;
        let has_other_caller = match (&old.scope.callers, &own.scope.callers) {
            // A token in `Authorization` belongs to one user, so the old scope has merged no callers whom an
            // authenticator tells apart.
            (Callers::Header(name), Callers::Principal(_)) => name != "authorization",
            (old_callers, new_callers) => {
                old_callers != new_callers && *new_callers != Callers::Shared
            }
        };
        let drops_tenant = old.scope.callers == own.scope.callers
            && old.scope.tenant.iter().any(|pointer| !own.scope.tenant.contains(pointer));
        let has_other_key = own.differs_in(old, Part::Key) && !own.differs_in(old, Part::Operation);
        let drawbacks = [
            (has_other_caller && old.scope.callers == Callers::Shared, Self::WasShared),
            (drops_tenant, Self::DropsTenant),
            (has_other_caller, Self::OtherCaller),
            (has_other_key && verdict.guard.on_unknown == OnUnknown::Retry, Self::HoldsRetries),
        ];
        drawbacks.into_iter().find_map(|(applies, drawback)| applies.then_some(drawback))
    }
}
