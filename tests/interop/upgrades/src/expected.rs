//! The expected outcomes of each kind: those that a release gives by itself.

use std::path::Path;

use crate::attempts::{self, EXECUTED, Outcomes, Results, STATUS_ONLY, Step};
use crate::files::{expand, here, lines, read};
use crate::kinds::Catalogue;
use crate::release::Release;
use crate::setup::{Rules, Setup, Site};

/// The outcomes of one release alone.
#[derive(Debug, Default)]
pub struct Expected {
    with_overlap: Results,
    /// Of the kinds whose routes differ before the overlap.
    before_overlap: Results,
    /// Each correction that came after the release, with the words of its kinds.
    corrections: Vec<(Correction, String)>,
}

/// What a line of `corrections.txt` allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Correction {
    /// A varied retry gets 409.
    Refused,
    /// Not all of the release's records are written.
    FewerRecords,
    /// A replay has the status, but not the response's headers and body.
    StatusOnly,
}

/// The result for one kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The release itself rejects it or executes its retry again, so nothing is expected.
    Unprotected,
    /// Every attempt ended as with the release alone.
    Kept,
    /// The same, but for a refusal that `corrections.txt` names.
    Corrected,
    /// The attempts that differed: step, actual outcome, expected outcome.
    Differs(Vec<(Step, String, String)>),
}

impl Expected {
    /// Runs all kinds against the release alone.
    pub(crate) async fn ask(release: &Release, catalogue: &Catalogue, policy: &Path) -> Self {
        let mut owed = Self { corrections: corrections(release), ..Self::default() };
        for (overlap, results) in
            [(true, &mut owed.with_overlap), (false, &mut owed.before_overlap)]
        {
            let site = Site::new(Setup::reference(overlap), policy).await;
            let gateway = site.release(release).start().await;
            let mut kinds = catalogue.kinds("alone");
            kinds.retain(|kind| overlap || kind.has_overlap());
            attempts::each(&kinds, results, |kind| {
                attempts::whole(&site.service, kind, &gateway, &gateway)
            })
            .await;
        }
        owed
    }

    /// Returns the number of kinds with the expected outcomes, and a line for each kind that differs.
    pub(crate) fn judge_all(&self, rules: Rules, results: &Results) -> (usize, Vec<String>) {
        let mut kept = 0;
        let mut broken = Vec::new();
        for (kind, outcomes) in results {
            match self.judge(rules, kind, outcomes) {
                Verdict::Unprotected => {}
                Verdict::Kept | Verdict::Corrected => kept += 1,
                Verdict::Differs(how) => broken.push(format!("{kind}: {}", describe(&how))),
            }
        }
        (kept, broken)
    }

    /// Judges the outcomes of a kind that the release has served under `rules`.
    fn judge(&self, rules: Rules, kind: &str, outcomes: &Outcomes) -> Verdict {
        let before = self.before_overlap.get(kind).filter(|_| !rules.overlap);
        let alone = before.unwrap_or_else(|| &self.with_overlap[kind]);
        if !alone[&Step::First].ends_with(EXECUTED) || alone[&Step::Retry].ends_with(EXECUTED) {
            return Verdict::Unprotected;
        }
        let (mut differences, mut verdict) = (Vec::new(), Verdict::Kept);
        for (step, outcome) in outcomes {
            let owed = &alone[step];
            // Where the release does not find the record, a later one may.
            let is_missed = (*step == Step::Varied && owed.ends_with(EXECUTED))
                || (*step == Step::Find && owed.starts_with("404"));
            // Another operation has to run. Whether it gets a record is up to the program that serves it.
            let is_another = *step == Step::Other && owed.ends_with(EXECUTED);
            if outcome == owed || is_missed || (is_another && outcome.ends_with(EXECUTED)) {
                continue;
            }
            // The release runs the varied retry too. After that, the response of either execution is right.
            let ran_varied = |outcomes: &Outcomes| {
                outcomes.get(&Step::Varied).is_some_and(|outcome| outcome.ends_with(EXECUTED))
            };
            let is_either = *step == Step::Last && ran_varied(outcomes) && ran_varied(alone);
            if is_either
                && differences.is_empty()
                && without_digest(outcome) == without_digest(owed)
            {
                continue;
            }
            let is_refused = outcome.starts_with("409") && !outcome.ends_with(EXECUTED);
            let has_status = owed.contains('#')
                && outcome.strip_suffix(STATUS_ONLY) == Some(without_digest(owed));
            if (*step == Step::Varied
                && is_refused
                && self.has_correction(Correction::Refused, kind))
                || (has_status && self.has_correction(Correction::StatusOnly, kind))
            {
                verdict = Verdict::Corrected;
            } else {
                differences.push((*step, outcome.clone(), owed.clone()));
            }
        }
        if differences.is_empty() { verdict } else { Verdict::Differs(differences) }
    }

    pub(crate) fn has_correction(&self, wanted: Correction, kind: &str) -> bool {
        is_listed(&self.corrections, wanted, kind)
    }

    /// One line for each kind: its name, then `step: outcome`, with ` | ` between them.
    pub(crate) fn text(&self) -> String {
        let section = |results: &Results| -> String {
            let line = |(kind, outcomes): (&String, &Outcomes)| {
                let steps = outcomes.iter().map(|(step, how)| format!(" | {}: {how}", step.name()));
                format!("{kind}{}\n", steps.collect::<String>())
            };
            results.iter().map(line).collect()
        };
        format!(
            "{}\n{BEFORE_OVERLAP}\n{}",
            section(&self.with_overlap),
            section(&self.before_overlap)
        )
    }

    /// The reverse of [`Expected::text`].
    pub(crate) fn parse(release: &Release, text: &str) -> Self {
        let step = |cell: &str| {
            let (name, outcome) = cell.split_once(": ")?;
            Some((Step::ALL.into_iter().find(|step| step.name() == name)?, outcome.to_owned()))
        };
        let line = |line: &str| {
            let (kind, cells) = line.split_once(" | ")?;
            Some((kind.to_owned(), cells.split(" | ").map(step).collect::<Option<_>>()?))
        };
        let section = |text| -> Results {
            lines(text)
                .map(|text| line(text).unwrap_or_else(|| panic!("not outcomes: {text}")))
                .collect()
        };
        let (with, before) = text.split_once(BEFORE_OVERLAP).expect("two sections");
        let corrections = corrections(release);
        Self { with_overlap: section(with), before_overlap: section(before), corrections }
    }
}

const BEFORE_OVERLAP: &str = "[before the overlap]";

fn without_digest(outcome: &str) -> &str {
    outcome.split_once('#').map_or(outcome, |(words, _)| words)
}

/// Whether one of these corrections allows `wanted` for this kind.
pub(crate) fn is_listed(all: &[(Correction, String)], wanted: Correction, kind: &str) -> bool {
    let has = |word: &str| kind.split(' ').any(|own| own == word);
    all.iter().any(|(correction, words)| *correction == wanted && words.split(' ').all(has))
}

/// The lines of `corrections.txt` that came after this release, expanded.
pub(crate) fn corrections(release: &Release) -> Vec<(Correction, String)> {
    let mut all = Vec::new();
    for line in lines(&read(&here("corrections.txt"))) {
        let (head, words) = line.split_once(": ").expect("a version and a correction, then words");
        let (since, correction) = match head.split_once(' ') {
            Some((since, "refused")) => (since, Correction::Refused),
            Some((since, "fewer-records")) => (since, Correction::FewerRecords),
            Some((since, "status-only")) => (since, Correction::StatusOnly),
            _ => panic!("not a version and a correction: {head}"),
        };
        if release.is_before(since) {
            all.extend(expand(words).into_iter().map(|words| (correction, words)));
        }
    }
    all
}

/// For a report: `retry: 201 fresh EXECUTED, not 201 replayed #…`.
fn describe(differences: &[(Step, String, String)]) -> String {
    let words =
        differences.iter().map(|(step, is, owed)| format!("{}: {is}, not {owed}", step.name()));
    words.collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    const REPLAYED: &str = "201 replayed #1";
    const RAN: &str = "201 fresh EXECUTED";

    fn judge(kind: &str, step: Step, outcome: &str) -> Verdict {
        judge_against("0.2.0", kind, step, outcome)
    }

    fn judge_against(version: &str, kind: &str, step: Step, outcome: &str) -> Verdict {
        let release = Release::all().into_iter().find(|release| release.version == version);
        let owed = format!("{kind} | first: {RAN} | retry: {REPLAYED} | varied: {REPLAYED}");
        let owed =
            Expected::parse(&release.expect("a release"), &format!("{owed}\n{BEFORE_OVERLAP}"));
        owed.judge(Setup::reference(true).old, kind, &Outcomes::from([(step, outcome.to_owned())]))
    }

    #[test]
    fn a_correction_excuses_only_the_refusal_of_a_varied_retry() {
        let (kind, refused) = ("auth key order plaintext", "409 outcome-unknown never");
        assert_eq!(judge(kind, Step::Varied, REPLAYED), Verdict::Kept);
        assert_eq!(judge(kind, Step::Varied, refused), Verdict::Corrected);
        for (kind, step, outcome) in [
            (kind, Step::Varied, RAN),
            (kind, Step::Retry, refused),
            ("auth key order sigv4", Step::Varied, refused),
        ] {
            assert!(matches!(judge(kind, step, outcome), Verdict::Differs(_)), "{kind}: {outcome}");
        }
    }

    #[test]
    fn only_an_unverified_webhook_may_be_replayed_without_its_response() {
        let (hook, bare) = ("hook webhook-id order", "201 replayed status-only");
        assert_eq!(judge(hook, Step::Retry, bare), Verdict::Corrected);
        for (kind, outcome) in [
            (hook, "200 replayed status-only"),
            (hook, "201 replayed #2"),
            (hook, "201 replayed of another operation"),
            (hook, "201 fresh status-only EXECUTED"),
            ("raw key order", bare),
        ] {
            let verdict = judge(kind, Step::Retry, outcome);
            assert!(matches!(verdict, Verdict::Differs(_)), "{kind}: {outcome}");
        }
    }

    #[test]
    fn a_correction_does_not_count_against_the_release_that_has_it() {
        let (kind, refused) = ("auth key order plaintext", "409 answer-withheld never");
        assert!(matches!(judge_against("0.3.0", kind, Step::Varied, refused), Verdict::Differs(_)));
    }
}
