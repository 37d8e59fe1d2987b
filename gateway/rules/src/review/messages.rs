//! Writes the refusals and warnings about a change of policy, from the verdicts of the judge.
//!
//! A *rule* is one set of key settings, and an *overlap* keeps an old rule in use until a given time. An old rule
//! is *lost* if the new route no longer looks requests up by it. `docs/reference/overlaps.md` describes each case.

use std::time::SystemTime;

use oncegate_config::time::format_duration;
use oncegate_policy::routes::{Handling, PolicySet};

use super::advice;
use crate::history::History;
use crate::judge::{Flaw, Loss, OldRule, Outcome, Reason, RemovedGuard, ServedAs, Time, Verdict};
use crate::time::format_time;

const RUNS_AGAIN: &str = "a retry of an earlier key would run again";

/// A note for each overlap that has ended, and can be removed.
pub fn ended_overlaps(policy: &PolicySet, now: SystemTime) -> Vec<String> {
    let mut notes = Vec::new();
    for route in &policy.routes {
        let rules = route.guard.iter().flat_map(|guard| guard.overlap.rules());
        notes.extend(rules.filter(|old| route.use_of(old, now).is_none()).map(|old| {
            format!(
                "route `{}`: its overlap ended at {} and can be removed. Run `oncegate overlap` \
                 to remove it",
                route.operation,
                format_time(old.until)
            )
        }));
    }
    notes
}

/// Says why the route does not find the records of an old rule.
pub(super) fn loss(
    verdict: &Verdict<'_>,
    old: &OldRule<'_>,
    loss: Loss,
    now: SystemTime,
) -> String {
    let own = &verdict.rules.own;
    let changes = own.changes(&old.rule).join("; ");
    match (loss, old.served_as) {
        (Loss::OtherSettings, _) => {
            format!("{changes}: {RUNS_AGAIN}. {}", advice::for_settings(own, &old.rule))
        }
        (Loss::EndsEarly { until, .. }, _) if until <= now => {
            format!("{changes}; and `overlap.until` ({}) is over: {RUNS_AGAIN}", format_time(until))
        }
        (Loss::EndsEarly { until, needed }, _) => format!(
            "{changes}; and `overlap.until` ({}) is too early, because retries can arrive until {}: {RUNS_AGAIN}",
            format_time(until),
            format_time(needed),
        ),
        (Loss::NoOverlap, ServedAs::Overlap { until }) => format!(
            "the overlap of an earlier change runs until {}, and `overlap` no longer describes it: {RUNS_AGAIN}",
            format_time(until)
        ),
        (Loss::NoOverlap, ServedAs::EndedOverlap { last_record, .. }) => format!(
            "records with the old fingerprint can live until {}, and `overlap` no longer describes it: their retries \
             would get 422",
            format_time(last_record)
        ),
        (Loss::NoOverlap, ServedAs::OwnRule { .. }) => match verdict.rules.overlaps.is_empty() {
            true => format!("{changes}: {RUNS_AGAIN}"),
            false => format!("{changes}, and `overlap` does not cover that: {RUNS_AGAIN}"),
        },
    }
}

/// The warning about an old rule that does not prevent the change: an overlap covers it, or its loss is accepted.
/// `None` if there is nothing to say.
pub(super) fn warning(verdict: &Verdict<'_>, old: &OldRule<'_>, now: SystemTime) -> Option<String> {
    let changes = verdict.rules.own.changes(&old.rule).join("; ");
    // `end` is when the rule's last record expires, or for a running overlap, its earlier `until`.
    let (ServedAs::OwnRule { last_record: end }
    | ServedAs::EndedOverlap { last_record: end, .. }
    | ServedAs::Overlap { until: end }) = old.served_as;
    let (cause, reason) = match old.outcome {
        Outcome::Accepted(cause, reason) => (cause, reason),
        Outcome::Refused(_) => return None,
        Outcome::Found(position) => {
            let until = verdict.rules.overlaps[position].until;
            let [new_end, old_end] = [until, end].map(format_time);
            return match old.served_as {
                ServedAs::OwnRule { .. } if !verdict.rules.own.gives_second_record(&old.rule) => {
                    Some(format!("{changes}: {}", new_fingerprint(until)))
                }
                ServedAs::OwnRule { .. } => {
                    Some(format!("{changes}: earlier keys are found until {new_end}"))
                }
                ServedAs::Overlap { .. } if until < end => {
                    Some(format!("its overlap now ends at {new_end}, and not at {old_end}"))
                }
                ServedAs::Overlap { .. } | ServedAs::EndedOverlap { .. } => None,
            };
        }
    };
    let loss = loss(verdict, old, cause, now);
    Some(match reason {
        Reason::NoRecords => return None,
        Reason::Rollback => format!(
            "{changes}: this returns to earlier settings. It needs no overlap, because no request is known that only \
             the newer settings find. If a gateway has stored one, the reload or startup is refused"
        ),
        Reason::DeadAuthenticator => format!(
            "{changes}: the earlier authenticator has never identified a caller, so it needs no overlap"
        ),
        Reason::OverlapNone => {
            format!("{changes}: overlap is \"none\", so a retry of an earlier key runs again")
        }
        Reason::IsServing => format!(
            "it either has its settings from before a change, or runs alongside gateways with other policies: {loss}"
        ),
    })
}

/// For an overlap that is serving already, and ends before the last record of its rule.
pub(super) fn early_end(last_record: SystemTime) -> String {
    format!(
        "`overlap.until` is too early: records made under the old settings can live until {}, so a retry that arrives \
         after the overlap has ended can run again. Set `until` to that time or later",
        format_time(last_record)
    )
}

/// The refusal or the warning for writes that lose their guard.
pub(super) fn removed_guard(removed: &RemovedGuard<'_>) -> Option<String> {
    const RESTORE: &str = "If that is not intended, restore the route's `match` and `key`.";
    let writes = &removed.writes;
    let effect = match removed.handling {
        Handling::Guarded => return None,
        Handling::Unguarded(by) if removed.is_refused => {
            return Some(format!(
                "`{writes}` would lose its guard, because the route `{by}` forwards it: {RUNS_AGAIN}. If the file is \
                 incomplete or a path is mistyped, correct it. To end the protection on purpose, first deploy a \
                 guarded route for these requests with mode = \"shadow\", and then make this change"
            ));
        }
        Handling::Unguarded(by) => {
            format!("the route `{by}` forwards it, so retries run again. {RESTORE}")
        }
        Handling::Shadow(by) => {
            format!("the route `{by}` is in shadow mode, so retries run again.")
        }
        Handling::NoRoute => format!("no route matches it, so it gets 404. {RESTORE}"),
    };
    Some(format!("`{writes}` is no longer guarded: {effect}"))
}

/// For a policy that lacks the secret of records which can live until `last_record`.
pub(super) fn missing_secret(last_record: SystemTime) -> String {
    format!(
        "records that were made with another `secrets.fingerprint` can live until {}: their retries would get 422, or \
         run again if their keys are derived. {}",
        format_time(last_record),
        advice::FOR_SECRET
    )
}

/// For an overlap that has only another fingerprint, and ends at the time `until`.
pub(super) fn new_fingerprint(until: SystemTime) -> String {
    format!(
        "earlier keys stay valid, and the new fingerprint takes effect at {}",
        format_time(until)
    )
}

/// The refusal of an overlap that would be too wide or too short. The overlap ends at the time `until`.
pub(super) fn flaw(flaw: &Flaw, until: SystemTime) -> String {
    let until = format_time(until);
    let excess = match flaw {
        Flaw::FurtherRequests(pattern) => format!("it applies to further requests of `{pattern}`"),
        Flaw::FurtherCallers => "it also applies to the callers of `scope_fallback`".to_owned(),
        Flaw::NotOnlyForms => "it also derives keys for requests that are not forms".to_owned(),
        Flaw::TooLong(time) => wrong_time(time),
        Flaw::TooShort(time) => {
            return format!(
                "the overlap until {until} would forget its records sooner than the route: {}. If only the overlap \
                 protects a request, a retry after that time would run again",
                wrong_time(time)
            );
        }
    };
    format!(
        "the overlap until {until} would be wider than the rule that served: {excess}. A request could be mistaken \
         for the retry of another one"
    )
}

fn wrong_time(time: &Time) -> String {
    let [is, should_be] = [time.is, time.should_be].map(format_duration);
    format!("its `{}` is {is} instead of {should_be}", time.setting)
}

/// A note for each predecessor whose rule needs no overlap, because it has served only in shadow mode.
pub fn rules_of_shadow_mode(history: &History, verdict: &Verdict<'_>) -> Vec<String> {
    let effect = match history.is_of_files {
        true => {
            "the earlier rule is in shadow mode, so it needs no overlap unless it was enforced before. The gateway \
             decides that from its history"
        }
        false => "the earlier rule has served only in shadow mode, so it needs no overlap",
    };
    let note = |rule| format!("{}: {effect}", verdict.rules.own.changes(rule).join("; "));
    verdict.only_tried.values().copied().map(note).collect()
}
