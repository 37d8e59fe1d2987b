//! The operator, who edits the policy and does what the product advises. Advice that leads nowhere is a failure.

use oncegate_config::layers::Environment;
use oncegate_operations::{Deployment, Fault};
use oncegate_policy::loading::{Draft, LoadedConfig};
use oncegate_rules::history::KeyHistory;
use oncegate_rules::stored::policy_history::ACTIVE_WINDOW;

use super::edits;
use super::node::Node;
use super::overlaps;
use super::policy_file::PolicyFile;
use super::steps::Random;
use super::world::{End, Member, World};
use crate::base::clock;
use crate::fleet::history::writer::load;
use crate::overlaps::{Digests, carry_over, history_of_files};

/// How often the operator tries to find an edit that gives a valid policy.
const EDITS_TRIED_MAX: usize = 20;
const COMMAND: &str = "oncegate overlap --config";
const LOSES_GUARD: &str = "would lose its guard";
const TOO_WIDE: &str = "would be wider than the rule that served";
/// How often the operator follows the advice about removed guards, for one file and one gateway.
const SHADOW_STEPS_MAX: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Reload,
    Restart,
}

/// The option `--against`.
#[derive(Clone, Copy, Debug)]
enum Against {
    Gateway(usize),
    Store,
    /// The file that this gateway serves.
    FileOf(usize),
}

impl World<'_> {
    pub(super) async fn begin(&mut self, random: &mut Random) -> Result<(), End> {
        let file = loop {
            let file = edits::first_policy(random);
            if self.load(&file).is_ok() {
                break file;
            }
        };
        self.begin_with(file).await;
        Ok(())
    }

    /// Starts both gateways.
    pub(super) async fn begin_with(&mut self, file: PolicyFile) {
        self.save(file, "the first policy");
        for member in 0..2 {
            let loaded = self.load(&self.file).expect("a valid policy");
            let node = Node::start(self.fixture, &self.store, &self.api, loaded)
                .await
                .expect("a first startup");
            self.members.push(Member { node, file: self.file.clone(), deployment: member });
            self.note_deployment(member, Way::Reload);
        }
    }

    pub(super) async fn change(&mut self, random: &mut Random) -> Result<(), End> {
        let mut valid = None;
        for _ in 0..EDITS_TRIED_MAX {
            let mut file = self.file.clone();
            // The gateway warns until the line `overlap = "none"` is removed.
            let guards = file.routes.iter_mut().filter_map(|entry| entry.route.guard.as_mut());
            guards.for_each(|guard| guard.forgets = false);
            let unchanged = file.clone();
            if random.chance(40) {
                file.leave_out_inherited_fields();
            }
            let mut made = vec![edits::edit(&mut file, random)];
            if random.chance(50) {
                made.push(edits::edit(&mut file, random));
            }
            if file.policy() != unchanged.policy() && self.load(&file).is_ok() {
                valid = Some((file, made));
                break;
            }
        }
        let Some((file, made)) = valid else { return Ok(()) };
        let has_forgotten = self
            .file
            .policy()
            .routes
            .iter()
            .flat_map(|route| &route.guard)
            .any(|guard| guard.forgets);
        if has_forgotten || random.chance(85) {
            self.finish_roll_out(random).await?;
        }
        let at_risk = self.send_to_every_endpoint(random).await?;
        made.iter().for_each(|edit| self.tally.count(format!("edit: {edit:?}")));
        self.save(file, "the operator edits the policy");
        let member = random.below(2);
        // The manual advises this after any change. Most operators wait for a refusal.
        if random.chance(25) {
            let sources = [Against::Gateway(member), Against::Store, Against::FileOf(member)];
            self.overlap(random.one_of(&sources)).await?;
        }
        self.roll_out(member, random).await?;
        self.retry_all(at_risk, random).await
    }

    pub(super) async fn roll_back(&mut self, random: &mut Random) -> Result<(), End> {
        let earlier: Vec<&PolicyFile> =
            self.deployed.iter().filter(|file| file.number < self.file.number).collect();
        let steps_back = random.one_of(&[0, 0, 0, 1]);
        let Some(file) = earlier.iter().rev().nth(steps_back).map(|file| (*file).clone()) else {
            return Ok(());
        };
        // Without traffic, a rollback misses no record.
        let at_risk = match random.chance(75) {
            true => self.send_to_every_endpoint(random).await?,
            false => 0..0,
        };
        self.tally.count("rollback");
        self.log(format!("the operator restores file {}", file.number));
        self.file = file;
        self.roll_out(random.below(2), random).await?;
        self.retry_all(at_risk, random).await
    }

    pub(super) async fn tidy(&mut self, random: &mut Random) -> Result<(), End> {
        self.finish_roll_out(random).await?;
        let member = random.below(2);
        self.overlap(random.one_of(&[Against::Gateway(member), Against::Store])).await?;
        self.finish_roll_out(random).await
    }

    /// Gives the current file to each gateway that lacks it.
    pub(super) async fn finish_roll_out(&mut self, random: &mut Random) -> Result<(), End> {
        // One gateway may make the operator change the file that the other already has.
        for _ in 0..4 {
            let Some(member) = self.late_member() else { return Ok(()) };
            self.deploy(member, random).await?;
        }
        Err(self.fail(Fault::DeadEnd, "the gateways accept no common file".to_owned()))
    }

    pub(super) fn late_member(&self) -> Option<usize> {
        self.members.iter().position(|member| member.file.number != self.file.number)
    }

    pub(super) async fn deploy(&mut self, member: usize, random: &mut Random) -> Result<(), End> {
        let way = random.one_of(&[Way::Reload, Way::Reload, Way::Restart]);
        for step in 0..SHADOW_STEPS_MAX {
            let Some(refusal) = self.deploy_as(member, way).await? else { return Ok(()) };
            // If the first step has not helped, this gateway's file lacks some of the routes that are meant.
            let named = if step == 0 { refusal.as_str() } else { "" };
            self.pass_through_shadow_mode(member, way, named, random).await?;
        }
        Err(self.fail(Fault::DeadEnd, "shadow mode did not help".to_owned()))
    }

    async fn roll_out(&mut self, first: usize, random: &mut Random) -> Result<(), End> {
        self.deploy(first, random).await?;
        if random.chance(55) {
            return self.finish_roll_out(random).await;
        }
        self.tally.count("roll-out: one gateway is late");
        Ok(())
    }

    /// After a refusal, the printed command must be enough, unless the change removes a guard. Then the refusal is
    /// returned.
    async fn deploy_as(&mut self, member: usize, way: Way) -> Result<Option<String>, End> {
        let Err(refusal) = self.offer(member, way).await else { return Ok(None) };
        if refusal.contains(LOSES_GUARD) {
            return Ok(Some(refusal));
        }
        if !refusal.contains(COMMAND) {
            return Err(self.fail(Fault::DeadEnd, "the refusal has no advice".to_owned()));
        }

        let against = if way == Way::Reload { Against::Gateway(member) } else { Against::Store };
        // The command also keeps what a replaced policy needs. That can be too much once the policy counts as stopped.
        let may_become_too_wide = self.has_just_replaced_policy();
        self.overlap(against).await?;
        let mut result = self.offer(member, way).await;
        if may_become_too_wide && result.as_ref().is_err_and(|refusal| refusal.contains(TOO_WIDE)) {
            self.tally.count("advice: once more, after a policy has stopped");
            self.overlap(against).await?;
            result = self.offer(member, way).await;
        }
        match result {
            Ok(()) => Ok(None),
            Err(_) => Err(self.fail(Fault::DeadEnd, "the advice did not help".to_owned())),
        }
    }

    /// Whether a policy that no gateway has any more still counts as active.
    fn has_just_replaced_policy(&self) -> bool {
        let is_served = |file| self.members.iter().any(|member| member.file.number == file);
        self.history.deployments.iter().any(|earlier| {
            !is_served(earlier.file)
                && earlier.ended.is_some_and(|ended| clock::seconds() <= ended + ACTIVE_WINDOW)
        })
    }

    /// Follows the advice about removed guards: gives one gateway a file in which these requests are in shadow mode.
    async fn pass_through_shadow_mode(
        &mut self,
        member: usize,
        way: Way,
        refusal: &str,
        random: &mut Random,
    ) -> Result<(), End> {
        let wanted = self.file.clone();
        let mut file = self.members[member].file.clone();
        let mut has_earlier_route = false;
        for guard in file.routes.iter_mut().filter_map(|entry| entry.route.guard.as_mut()) {
            let field = format!("route `{}`:", guard.rule.operation);
            let mut lines = refusal.lines().filter(|line| line.contains(LOSES_GUARD));
            if !guard.is_shadow && lines.any(|line| line.contains(&field)) {
                (guard.is_shadow, has_earlier_route) = (true, true);
            }
        }

        // The earlier route has gone, so the routes that would forward the requests get a guard.
        if !has_earlier_route {
            file = wanted.clone();
            let unguarded = file.routes.iter_mut().filter(|entry| entry.route.guard.is_none());
            for (position, entry) in unguarded.enumerate() {
                let guard = entry.route.guard.insert(edits::guard_in_shadow_mode(random));
                guard.rule.operation = format!("ending-{}-{position}", entry.id % 1000);
            }
        }

        self.tally.count("advice: shadow mode first");
        self.save(file, "the operator uses shadow mode first");
        if self.deploy_as(member, way).await?.is_some() && !has_earlier_route {
            return Err(self.fail(Fault::DeadEnd, "shadow mode is refused".to_owned()));
        }
        self.log(format!("the operator returns to file {}", wanted.number));
        self.file = wanted;
        Ok(())
    }

    async fn offer(&mut self, member: usize, way: Way) -> Result<(), String> {
        self.pass(20).await;
        let result = match (self.load(&self.file), way) {
            (Err(problems), _) => Err(problems),
            (Ok(loaded), Way::Reload) => self.members[member].node.reload(loaded).await,
            // As in a rolling update, the old process serves on if the new one refuses to start.
            (Ok(loaded), Way::Restart) => {
                let started = Node::start(self.fixture, &self.store, &self.api, loaded).await;
                started.map(|node| self.members[member].node = node)
            }
        };

        let verdict = if result.is_ok() { "accepted" } else { "refused" };
        self.tally.count(format!("{way:?}: {verdict}").to_lowercase());
        let refusal = result.as_ref().err().and_then(|refusal| refusal.lines().next());
        let why = refusal.map(|line| format!("\n    {line}")).unwrap_or_default();
        self.log(format!(
            "gateway {member}: {way:?} with file {}: {verdict}{why}",
            self.file.number
        ));

        result?;
        self.members[member].file = self.file.clone();
        self.history.deployments[self.members[member].deployment].ended = Some(clock::seconds());
        self.note_deployment(member, way);
        Ok(())
    }

    /// `oncegate overlap`.
    async fn overlap(&mut self, against: Against) -> Result<(), End> {
        let (source, history) = match against {
            Against::Gateway(member) => {
                ("the gateway", self.members[member].node.key_history().await)
            }
            Against::Store => ("the store", self.stored_history().await),
            Against::FileOf(member) => {
                let policy = self.load(&self.members[member].file).expect("it serves").policy;
                let digests = Digests::of_files(&policy);
                ("a file", history_of_files(policy, digests))
            }
        };
        self.tally.count(format!("overlap: against {source}"));
        let mut draft = self.draft(&self.file);
        let loaded = draft.without_overlaps().load(&Environment::default());
        let LoadedConfig { policy, settings } = loaded.expect("a valid policy");
        let digests = Digests::of_files(&policy);
        match carry_over(
            &mut draft,
            (policy, digests),
            &settings.secrets,
            &[],
            history,
            clock::wall(),
        ) {
            Ok(_) => {}
            Err(why) if why.contains("would need more than") => {
                self.tally.count("overlap: more than eight, so the history ends");
                return Err(End::GivenUp);
            }
            Err(why) => {
                return Err(self.fail(
                    Fault::DeadEnd,
                    format!("`oncegate overlap` against {source} fails: {why}"),
                ));
            }
        }
        if let Some((_, text)) = draft.edited().next() {
            let mut file = self.file.clone();
            file.read_back(text);
            self.save(file, &format!("`oncegate overlap` against {source}"));
        }
        Ok(())
    }

    async fn stored_history(&self) -> KeyHistory {
        let stored = load(&self.members[0].node.gateway.store).await.expect("a store in memory");
        KeyHistory::of_store(stored.map(|stored| stored.rules).unwrap_or_default())
    }

    pub(super) fn save(&mut self, mut file: PolicyFile, what: &str) {
        self.files_written += 1;
        file.number = self.files_written;
        self.log(format!("file {}: {what}{}", file.number, file.describe_changes(&self.file)));
        self.file = file;
    }

    fn note_deployment(&mut self, member: usize, way: Way) {
        let file = &self.file;
        if self.deployed.iter().all(|other| other.number != file.number) {
            self.deployed.push(file.clone());
        }
        self.members[member].deployment = self.history.deployments.len();
        let mut tables = file.routes.iter().flat_map(|entry| &entry.overlaps);
        let deployment = Deployment {
            policy: file.policy(),
            file: file.number,
            began: clock::seconds(),
            ended: None,
            is_startup: way == Way::Restart,
            has_open_overlap: tables.any(|table| table.get("match").is_none()),
            old_rules: overlaps::rules_of(&self.members[member]),
        };
        self.history.deployments.push(deployment);
        self.late_since =
            self.late_member().map(|_| self.late_since.unwrap_or_else(clock::seconds));
    }

    fn draft(&self, file: &PolicyFile) -> Draft {
        Draft::of_text(&self.fixture.policy_path(), file.text()).expect("TOML")
    }

    fn load(&self, file: &PolicyFile) -> Result<LoadedConfig, String> {
        self.draft(file).load(&Environment::default()).map_err(|problems| problems.to_string())
    }
}
