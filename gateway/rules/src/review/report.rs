//! Reviews a change of policy: runs the judge, and collects the refusals and warnings for all routes.
//!
//! A change is refused if retries would no longer find their records. The usual remedy is an *overlap*, which keeps
//! the old key settings (the old *rule*) in use for a while. In each function, `source` has the policies that have
//! served, and `after` is the new policy.

use std::collections::HashSet;
use std::time::SystemTime;

use oncegate_config::error::{Problem, Problems};
use oncegate_policy::routes::{Overlap, RouteOutline};

use super::advice::{FOR_NEW_SERVICE, merge_warning};
use super::differences::{Difference, differences};
use super::{messages, settings};
use crate::history::{History, KeyHistory};
use crate::judge::{Loss, Outcome, Verdict, end_of_missing_secret, judge, removed_guards};
use crate::policy::Policy;
use crate::stored::Epoch;
use crate::time::format_time;

/// The effect of a change of policies on keys that may still be retried.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Review {
    /// Why the change is refused.
    pub problems: Vec<Problem>,
    /// Warnings for the operator.
    pub notes: Vec<String>,
}

/// A review, and what its advice depends on.
#[derive(Default)]
pub struct ChangeReview {
    /// One line for each pair of a new route and an earlier one.
    pub differences: Vec<Difference>,
    /// The refusals and warnings, without the advice to run `oncegate overlap`. `with_advice` adds that.
    pub review: Review,
    /// Those of the problems that would harm later requests, and not the records that exist.
    flaws: HashSet<Problem>,
    /// Whether `oncegate overlap` solves one of the problems.
    needs_overlap: bool,
    /// Whether the policy may be that of a new service, which has nothing to do with the earlier ones.
    may_be_of_new_service: bool,
    /// Whether a route is refused because the namespace or a secret has changed.
    lacks_setting: bool,
    /// The latest end that the missing overlaps would get, among those whose old rule may give one record to
    /// requests that the new rule tells apart.
    merges_until: Option<SystemTime>,
}

/// Reviews a startup, or a change that is yet to be deployed.
pub fn review(source: KeyHistory, after: Policy<'_>, now: SystemTime) -> ChangeReview {
    let notes = settings::notes(&source, after);
    let mut change = review_reload(source, after, now);
    change.review.notes.extend(notes);
    ChangeReview { review: change.review.deduplicated(), ..change }
}

/// Reviews a hot reload. Unlike `review`, it has no notes about versions and the secrets of plugins, which a reload
/// cannot change.
pub fn review_reload(source: KeyHistory, after: Policy<'_>, now: SystemTime) -> ChangeReview {
    let history = History::new(source, after);
    let mut change = of_routes_and_guards(&history, after, now);

    // If the routes have been refused for the secret, that says it already. And if they all give up their keys,
    // nothing needs the secret.
    let mut guards = after.set.routes.iter().filter_map(|route| route.guard.as_ref());
    if !change.lacks_setting
        && guards.any(|guard| guard.overlap != Overlap::Forget)
        && let Some(last_record) = end_of_missing_secret(&history, &after.settings.secrets, now)
    {
        let problem = problem("secrets.fingerprint", messages::missing_secret(last_record));
        change.review.problems.push(problem);
    }
    change
}

/// Like `review`, for a serving policy of which only the *epochs* (summaries of each route's key settings) are
/// known, as in a saved `/status`.
pub fn review_epochs(
    routes: Vec<(RouteOutline, Option<Epoch>)>,
    after: Policy<'_>,
    now: SystemTime,
) -> ChangeReview {
    of_routes_and_guards(&History::of_epochs(routes), after, now)
}

/// Reviews only the guards that `after` removes.
pub fn review_guards(history: &History, after: Policy<'_>, now: SystemTime) -> Review {
    let mut review = Review::default();
    for removed in removed_guards(history, after, now) {
        let Some(text) = messages::removed_guard(&removed) else { continue };
        let field = format!("route `{}`", removed.writes.operation);
        match removed.is_refused {
            true => review.problems.push(problem(&field, text)),
            false => review.notes.push(format!("{field}: {text}")),
        }
    }
    review.deduplicated()
}

fn of_routes_and_guards(history: &History, after: Policy<'_>, now: SystemTime) -> ChangeReview {
    let mut change = ChangeReview::of(history, &judge(history, after, now), after, now);
    let guards = review_guards(history, after, now);
    change.review.problems.extend(guards.problems);
    change.review.notes.extend(guards.notes);
    change
}

/// In a `Problem`, `rule` is the text of the message.
fn problem(field: &str, text: String) -> Problem {
    Problem { file: None, field: field.to_owned(), rule: text }
}

impl Review {
    /// The warnings if the change is accepted, or else every problem.
    pub fn accepted(self) -> Result<Vec<String>, Problems> {
        Problems::of(self.problems).map_or(Ok(self.notes), Err)
    }

    /// Removes repeated messages. Several requests, and several earlier policies, can produce the same one.
    #[must_use]
    pub fn deduplicated(mut self) -> Self {
        let mut problems = HashSet::new();
        self.problems.retain(|problem| problems.insert(problem.clone()));
        let mut notes = HashSet::new();
        self.notes.retain(|note| notes.insert(note.clone()));
        self
    }
}

impl ChangeReview {
    /// Removes and returns the problems that only concern earlier records. A store without records has none to lose.
    pub fn take_losses(&mut self) -> Vec<Problem> {
        self.review.problems.extract_if(.., |problem| !self.flaws.contains(problem)).collect()
    }

    /// Adds the advice to run `command` to the problems, if that would help. See
    /// [`super::overlap_command`].
    pub fn with_advice(self, command: &str) -> Review {
        let mut review = self.review;
        if review.problems.is_empty() {
            return review;
        }

        let lines = [
            self.merges_until.map(|until| merge_warning(&format_time(until))),
            self.needs_overlap.then(|| format!("To keep the earlier keys, run: {command}")),
            self.may_be_of_new_service.then(|| FOR_NEW_SERVICE.to_owned()),
        ];
        review.problems.extend(lines.into_iter().flatten().map(|line| problem("", line)));
        review
    }

    pub(super) fn of(
        history: &History,
        verdicts: &[Verdict<'_>],
        after: Policy<'_>,
        now: SystemTime,
    ) -> Self {
        let mut change = Self { differences: differences(history, verdicts), ..Self::default() };
        change.may_be_of_new_service = history.has_new_upstreams;
        change.review.notes = messages::ended_overlaps(after.set, now);
        verdicts.iter().for_each(|verdict| change.add(history, verdict, now));
        Self { review: change.review.deduplicated(), ..change }
    }

    /// Adds the refusals and warnings for one route.
    fn add(&mut self, history: &History, verdict: &Verdict<'_>, now: SystemTime) {
        let field = format!("route `{}`", verdict.route.operation);
        let mut notes = messages::rules_of_shadow_mode(history, verdict);
        for old in &verdict.old_rules {
            let Outcome::Refused(loss) = old.outcome else {
                notes.extend(messages::warning(verdict, old, now));
                continue;
            };
            self.review.problems.push(problem(&field, messages::loss(verdict, old, loss, now)));
            let advice = verdict.rules.own.key.advice_on_same_keys(&old.rule.key);
            self.review.problems.extend(advice.map(|advice| problem(&field, advice.clone())));

            if loss == Loss::OtherSettings {
                self.lacks_setting = true;
                continue;
            }
            self.needs_overlap = true;
            if verdict.rules.own.may_be_merged_by(&old.rule) {
                self.merges_until = self.merges_until.max(Some(verdict.ends_of(old, now).usual));
            }
        }

        let overlaps = verdict.guard.overlap.rules();
        for (position, flaw) in &verdict.flaws {
            let found = problem(&field, messages::flaw(flaw, overlaps[*position].until));
            self.flaws.insert(found.clone());
            self.review.problems.push(found);
            self.needs_overlap = true;
        }

        // A change with too early an end is refused. But an overlap that serves already can have one, for example
        // if a gateway has kept the old policy for longer than the overlap allows for.
        for (position, last_record) in &verdict.last_records {
            if verdict.route.use_of(&overlaps[*position], *last_record).is_none() {
                notes.push(messages::early_end(*last_record));
            }
        }
        self.review.notes.extend(notes.into_iter().map(|note| format!("{field}: {note}")));
    }
}
