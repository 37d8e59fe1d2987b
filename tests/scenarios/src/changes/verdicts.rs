//! Asks every tool whether a policy may replace the one that the first gateway serves, and follows their advice.

use std::fs;
use std::time::SystemTime;

use anyhow::{Context as _, Result, anyhow, ensure};
use oncegate_test_support::operator::CommandOutput;

use super::change::COMPONENT;
use super::member::Apply;
use super::policy::overlap_ends;
use super::report::Fault;
use super::sequence::Sequence;
use super::site::{FLEET_DATABASE, Files};

/// How a tool introduces the command that it advises.
pub(super) const ADVICE: &str = "run: oncegate ";
/// How `overlap` asks for a component that was overwritten.
const ASKS_FOR_BUILD: &str = "Save that build as ";
/// How a command says that its source knows too little.
const ASKS_FOR_FILE: &str = "--against PATH";
/// How `overlap` introduces the time at which a route has room for more overlaps.
const ASKS_TO_WAIT: &str = "or wait until ";
/// The warning with which a policy that another gateway still serves starts, although a reload would refuse it.
const HAS_SERVED: &str = "either has its settings from before a change";
/// The warning with which any policy starts on a store whose records have all expired.
const EMPTY_STORE: &str = "started because the store has no records";
/// The warning about a removed guard. The traffic can miss such a guard, because it does not use every method.
const REMOVES_GUARD: &str = "is no longer guarded";
/// The refusal of a change that would remove a guard.
const LOSES_GUARD: &str = "would lose its guard";
/// The refusal of an overlap that would end before the last old record.
const ENDS_TOO_EARLY: &str = "is too early, because retries can arrive";
/// The refusal of an overlap that keeps derived keys for longer than its rule did.
const KEEPS_TOO_LONG: &str = "wider than the rule that served: its `retention`";
/// The warning with which a file accepts a return to earlier settings. It cannot show the records that were made since.
const GATEWAY_DECIDES: &str = "If a gateway has stored one, the reload or startup is refused";

pub(super) struct Verdict {
    tool: String,
    is_refusal: bool,
    text: String,
}

impl Verdict {
    pub(super) fn of(tool: &str, refusal: Option<String>) -> Self {
        Self {
            tool: tool.to_owned(),
            is_refusal: refusal.is_some(),
            text: refusal.unwrap_or_default(),
        }
    }
}

impl Sequence {
    /// Gives `draft` the overlaps that the tools ask for. Returns whether they refused it without them.
    ///
    /// `verdicts` has that of `init`, if it wrote the draft. Afterwards it has the verdicts on the result.
    pub(super) async fn review(
        &mut self,
        draft: &Files,
        by: Apply,
        verdicts: &mut Vec<Verdict>,
    ) -> Result<bool> {
        let checks = self.check(draft).await?;
        let is_refused = 2 * checks.iter().filter(|it| it.is_refusal).count() > checks.len();
        let has_warning = checks.iter().any(|it| it.text.contains("warning: "));
        let advises_overlap = checks.iter().any(|it| it.text.contains("oncegate overlap"));
        verdicts.extend(checks);
        let now = self.site.clock.now();
        let (ends, mut advised) = (overlap_ends(draft, now)?, None);
        for (name, source) in self.sources()? {
            let copy = draft.copy()?;
            let output = self.run_overlap(&copy, &["overlap", "--against", &source]).await?;
            if output.err.contains(ASKS_FOR_FILE) {
                self.report.count("exception, a source says that it knows too little");
                continue;
            }
            ensure!(output.code == Some(0), "`overlap --against {name}` failed: {}", output.err);
            let adds = overlap_ends(&copy, now)?.iter().any(|end| !ends.contains(end));
            // It also tidies an accepted policy, and adds the overlaps whose lack is only a warning.
            let objects =
                if is_refused { copy.text()? != draft.text()? } else { adds && !has_warning };
            verdicts.push(Verdict::of(
                &format!("overlap --against {name}"),
                objects.then_some(output.out),
            ));
            if adds || (advises_overlap && copy.text()? != draft.text()?) {
                advised = Some(copy);
            }
        }
        if is_refused {
            let refusal = self.expect_refusal(draft, by, std::mem::take(verdicts)).await?;
            self.follow(draft, &refusal).await.context(refusal)?;
            self.report.count("refusals whose advice was followed");
        } else if let Some(advised) = advised {
            self.compare(&std::mem::take(verdicts));
            self.report.step("accepted with a warning, and `overlap` edits it");
            self.report.count("warnings after which `overlap` edited the policy");
            draft.update(&advised)?;
        }
        Ok(is_refused)
    }

    /// Whether the gateway refuses `draft` because it would remove a guard. No command makes that safe.
    pub(super) async fn refuses_removal(&mut self, draft: &Files, by: Apply) -> Result<bool> {
        let checks = self.check(draft).await?;
        let loses_guard = |it: &Verdict| it.tool.ends_with("URL") && it.text.contains(LOSES_GUARD);
        if !checks.iter().any(loses_guard) {
            return Ok(false);
        }
        self.expect_refusal(draft, by, checks).await?;
        self.report.count("refusals of a removed guard");
        Ok(true)
    }

    /// The verdicts on a return to this policy. `None` if the gateway refuses that, as it must once it has stored a
    /// request that only the newer rule finds.
    pub(super) async fn check_rollback(&mut self, policy: usize) -> Result<Option<Vec<Verdict>>> {
        let earlier = self.policies[policy].copy()?;
        let mut checks = self.check(&earlier).await?;
        // A file shows neither those requests, nor that a guard is new.
        checks.retain(|it| !it.tool.ends_with("FILE"));
        if checks.iter().all(|it| !it.is_refusal) {
            return Ok(Some(checks));
        }
        self.report.count("rollbacks that were refused");
        Ok(None)
    }

    /// The verdicts of `check --against` each source.
    pub(super) async fn check(&mut self, files: &Files) -> Result<Vec<Verdict>> {
        let mut verdicts = Vec::new();
        for (name, source) in self.sources()? {
            let CommandOutput { code, out, err } =
                self.site.run(files, &["check", "--against", &source]).await?;
            let tool = format!("check --against {name}");
            ensure!(matches!(code, Some(0 | 2)), "`{tool}` failed: {err}");
            let comparison = out.split_once("\nagainst ").unwrap_or_default().1;
            let warnings =
                comparison.split_inclusive('\n').filter(|it| it.starts_with("warning: "));
            let text = warnings.chain((code != Some(0)).then_some(err.as_str())).collect();
            verdicts.push(Verdict { tool, is_refusal: code != Some(0), text });
        }
        Ok(verdicts)
    }

    /// Tries a reload and a startup, and returns the refusal of one. If either accepts, the sequence cannot go on.
    pub(super) async fn expect_refusal(
        &mut self,
        files: &Files,
        by: Apply,
        mut verdicts: Vec<Verdict>,
    ) -> Result<String> {
        let has_served =
            verdicts.extract_if(.., |it| !it.is_refusal && it.text.contains(HAS_SERVED)).count()
                > 0;
        let (mut startup, mut exception) = (None, None);
        if has_served {
            exception = Some("exception, a policy that has served may start again");
        } else {
            match self.site.serve(files, FLEET_DATABASE).await {
                Ok(gateway) if gateway.log().contains(EMPTY_STORE) => {
                    exception = Some("exception, any policy starts on an empty store");
                }
                result => startup = result.err(),
            }
        }
        let reload = self.members[0].apply(&self.site, files, Apply::Reload).await?;
        if let Some(exception) = exception {
            self.report.count(exception);
            startup.clone_from(&reload);
        }
        verdicts.extend([
            Verdict::of("startup", startup.clone()),
            Verdict::of("reload", reload.clone()),
        ]);
        let (Some(startup), Some(reload)) = (startup, reload) else {
            return Err(anyhow!(describe(&verdicts)).context(Fault::Disagreement));
        };
        self.compare(&verdicts);
        Ok(if by == Apply::Reload { reload } else { startup })
    }

    /// Applies a policy to one gateway, which must accept it.
    pub(super) async fn expect_acceptance(
        &mut self,
        member: usize,
        policy: usize,
        by: Apply,
        mut verdicts: Vec<Verdict>,
    ) -> Result<()> {
        self.report.step(format!("gateway {member} gets policy {policy} by {by:?}"));
        let refusal = self.members[member].apply(&self.site, &self.policies[policy], by).await?;
        self.members[member].policy = policy;
        verdicts.push(Verdict::of(
            if by == Apply::Reload { "reload" } else { "startup" },
            refusal.clone(),
        ));
        self.compare(&verdicts);
        self.oracle.has_removed_guard |= verdicts.iter().any(|it| it.text.contains(REMOVES_GUARD));
        refusal.map_or(Ok(()), |text| Err(anyhow!("the policy was refused: {text}")))
    }

    /// Runs the command that a refusal advises, with the earlier policy if it asks for that.
    async fn follow(&self, draft: &Files, refusal: &str) -> Result<()> {
        let command = refusal.lines().rev().find_map(|line| line.split_once(ADVICE));
        let mut arguments: Vec<&str> =
            command.context("it names no command")?.1.split(' ').collect();
        let mut output = self.run_overlap(draft, &arguments).await?;
        let served = self.served().file().display().to_string();
        if output.err.contains(ASKS_FOR_FILE) {
            arguments.pop();
            arguments.push(&served);
            output = self.run_overlap(draft, &arguments).await?;
        }
        ensure!(output.code == Some(0), "the command failed: {}", output.err);
        Ok(())
    }

    /// Supplies the earlier build if the command asks for it.
    async fn run_overlap(&self, files: &Files, arguments: &[&str]) -> Result<CommandOutput> {
        let output = self.site.run(files, arguments).await?;
        let wanted = output.err.split_once(ASKS_FOR_BUILD).and_then(|it| it.1.split_once(", "));
        let Some((path, _)) = wanted else { return Ok(output) };
        fs::copy(self.served().directory().join(COMPONENT), files.directory().join(path))?;
        self.site.run(files, arguments).await
    }

    fn compare(&mut self, verdicts: &[Verdict]) {
        if verdicts.iter().all(|it| it.is_refusal == verdicts[0].is_refusal) {
            return;
        }
        let reads_file = |it: &Verdict| it.tool.ends_with("FILE") || it.tool.starts_with("init");
        let only_files_accept = verdicts.iter().all(|it| it.is_refusal != reads_file(it));
        let only_files_refuse = verdicts.iter().all(|it| it.is_refusal == reads_file(it));
        let refuses_with =
            |words: &str| verdicts.iter().any(|it| it.is_refusal && it.text.contains(words));
        let is_about_retention = (only_files_accept && refuses_with(ENDS_TOO_EARLY))
            || (only_files_refuse && refuses_with(KEEPS_TOO_LONG));
        let leaves_it_to_gateway =
            |it: &Verdict| reads_file(it) && it.text.contains(GATEWAY_DECIDES);
        let gateways_refuse = verdicts.iter().all(|it| it.is_refusal || reads_file(it));

        if gateways_refuse && verdicts.iter().any(leaves_it_to_gateway) {
            self.report.count("exception, a file does not show what only the new rule has found");
        } else if only_files_accept && self.oracle.has_removed_guard {
            self.report.count("exception, a file does not show a guard that was removed earlier");
        } else if only_files_refuse && refuses_with(LOSES_GUARD) {
            self.report.count("exception, a file does not show that a guard is new");
        } else if is_about_retention && self.oracle.has_changed_retention() {
            self.report.count("exception, a file does not show an earlier, longer retention");
        } else {
            self.report.fault(Fault::Disagreement, &describe(verdicts));
        }
    }

    /// The values of `--against`, each after its name.
    fn sources(&self) -> Result<[(&'static str, String); 3]> {
        Ok([
            ("FILE", self.served().file().display().to_string()),
            ("URL", format!("http://{}", self.members[0].gateway()?.admin_address())),
            ("store", "store".to_owned()),
        ])
    }
}

/// The time until which a failed review asks the operator to postpone the change.
pub(super) fn advised_wait(error: &anyhow::Error) -> Option<SystemTime> {
    let text = error.root_cause().to_string();
    humantime::parse_rfc3339(text.split_once(ASKS_TO_WAIT)?.1.split('.').next()?).ok()
}

fn describe(verdicts: &[Verdict]) -> String {
    let lines = verdicts.iter().map(|Verdict { tool, is_refusal, text }| {
        let verdict = if *is_refusal { "REFUSES" } else { "accepts" };
        let text: String = text.lines().flat_map(|line| ["\n    ", line]).collect();
        ["\n", tool, " ", verdict, &text].concat()
    });
    lines.collect()
}
