//! The transitions of gateways (as in `server/src/exchange`), network, upstream, operator and time,
//! and the invariants that are checked on them.

use std::time::Duration;

use oncegate_core::{
    Dispatch, DispatchVerdict, Ending, Event, Finish, FinishVerdict, OnUnknown, Phases, Reassert,
    Release, Renew, RenewVerdict, Reserve, ReserveVerdict, Resolution, Resolve, TombstoneReason,
    UnknownReason, Verdict,
};

use crate::action::{Action, LateKind};
use crate::mutants::Mutant;
use crate::setup::{Clocks, Setup};
use crate::store::{
    RETENTION, StoreResult, TICK, claim, executor_of, fingerprint, moment, respond_by, serve,
    small, token,
};
use crate::stream;
use crate::world::{
    ATTEMPTS, Attempt, AttemptId, ExecutionEnd, Late, ModelRecord, Operator, RecordState, Request,
    Stage, StoreReply, World,
};

/// The lease, in ticks. One is enough: the protocol only asks whether a lease has expired.
const LEASE_TICKS: u8 = 1;
/// The upstream's time-out, in ticks.
const CALL_TICKS: u8 = 2;
/// The attempt that reserves the key after all others have ended.
const PROBE: AttemptId = 200;

/// The description of a violated invariant.
pub type Violation = String;

/// A configuration, with or without a seeded bug.
#[derive(Clone, Copy, Debug)]
pub struct Model {
    /// The configuration.
    pub setup: Setup,
    /// The seeded bug.
    pub mutant: Option<Mutant>,
}

impl Model {
    /// Everything that can happen in `world`.
    pub fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        for (n, attempt) in world.attempts.iter().enumerate() {
            self.actions_of(n, attempt, world.resends_left != Some(0), actions);
            if self.setup.streams {
                stream::actions(&self.setup, self.mutant, world, n, actions);
            }
        }
        match world.operator {
            Operator::Away => {}
            Operator::Present => actions.extend(truth(world).map(|_| Action::Decides)),
            Operator::Decided { .. } => actions.push(Action::ResolutionArrives),
        }
        if time_matters(world) {
            actions.push(Action::Tick);
        }
    }

    fn actions_of(&self, n: usize, attempt: &Attempt, resends: bool, actions: &mut Vec<Action>) {
        let mut may = |allowed: bool, action: Action| {
            if allowed {
                actions.push(action);
            }
        };
        let waits = attempt.stage.waits();
        let unheard = attempt.heard == StoreReply::NotYet;
        let calling = attempt.stage == Stage::Calling;
        let under_way = attempt.request == Request::UnderWay;
        let responds_whole = calling && attempt.request == Request::Executed && !self.setup.streams;
        may(attempt.stage == Stage::Idle, Action::Begins(n));
        may(waits && unheard, Action::Arrives(n));
        may(waits && !unheard, Action::Hears(n));
        // A lost reply is equivalent to an earlier copy that arrives before the next one. So a
        // command is resent only if it has not arrived, or if the key was busy.
        let asks = unheard || attempt.heard == StoreReply::Busy;
        may(waits && asks && resends && attempt.resends_left > 0, Action::AsksAgain(n));
        let asks_for_a_right = matches!(attempt.stage, Stage::Reserving | Stage::Dispatching);
        may(asks_for_a_right && unheard, Action::GivesUp(n));
        for kind in LateKind::ALL {
            may(*late_of(&mut attempt.late.clone(), kind) > 0, Action::LateArrives(n, kind));
        }
        may(attempt.background, Action::BackgroundArrives(n));
        may(attempt.stage == Stage::Granted && self.may_send(attempt), Action::Sends(n));
        may(attempt.stage == Stage::Granted, Action::GivesBack(n));
        may(under_way, Action::Executes(n));
        may(responds_whole, Action::Answered(n));
        may(responds_whole && self.setup.tombstones, Action::AnsweredTooLarge(n));
        may(calling && under_way, Action::Refused(n));
        may(calling && attempt.output.is_none(), Action::CallLost(n));
        // A request that never arrives models a loss. An explicit loss matters only to an operator,
        // who must know that nothing can still arrive.
        may(under_way && self.setup.operator, Action::RequestLost(n));
        let renews = calling && attempt.renewals_left > 0 && attempt.late.renew == 0;
        may(renews, Action::Renews(n));
    }

    /// The gateway's own check, just before the first byte.
    fn may_send(&self, attempt: &Attempt) -> bool {
        let looks_away =
            matches!(self.mutant, Some(Mutant::NoDeadlineOnRetry | Mutant::NoDeadlineWithOperator));
        match self.setup.clocks {
            Clocks::Apart => true,
            Clocks::Together => attempt.lease_left > 0 || looks_away,
        }
    }

    /// The state after `action`.
    ///
    /// Fails with the invariant that this step violates.
    pub fn step(&self, before: &World, action: Action) -> Result<World, Violation> {
        let mut world = *before;
        self.act(&mut world, action)?;
        finished_stays(before, &world)?;
        Ok(world)
    }

    fn act(&self, world: &mut World, action: Action) -> Result<(), Violation> {
        match action {
            Action::Tick => self.tick(world),
            Action::Begins(n) => {
                let attempt = &mut world.attempts[n];
                attempt.stage = Stage::Reserving;
                attempt.lease_left = self.own_lease();
            }
            Action::Arrives(n) => self.arrives(world, n)?,
            Action::Hears(n) => self.hears(&mut world.attempts[n]),
            Action::AsksAgain(n) => {
                world.resends_left = world.resends_left.map(|left| left - 1);
                self.asks_again(&mut world.attempts[n]);
            }
            Action::GivesUp(n) => self.gives_up(&mut world.attempts[n]),
            Action::LateArrives(n, kind) => self.late_arrives(world, n, kind)?,
            Action::BackgroundArrives(n) => {
                self.background_arrives(world, n)?;
                let attempt = &mut world.attempts[n];
                attempt.background = attempt.late.reserve > 0;
            }
            Action::Sends(n) => self.sends(world, n)?,
            Action::GivesBack(n) => world.attempts[n].commands(Stage::Releasing),
            Action::Executes(n) => self.executes(world, n)?,
            Action::Answered(n) => {
                let attempt = &mut world.attempts[n];
                attempt.ends(ExecutionEnd::Completed);
                attempt.shown = self.mutant == Some(Mutant::ShowsBeforeRecord);
            }
            Action::AnsweredTooLarge(n) => world.attempts[n].ends(ExecutionEnd::Tombstone),
            Action::Refused(n) => {
                world.attempts[n].request = Request::None;
                world.attempts[n].commands(Stage::Releasing);
            }
            Action::CallLost(n) => self.call_lost(world, n),
            Action::RequestLost(n) => world.attempts[n].request = Request::None,
            Action::Renews(n) => {
                world.attempts[n].renewals_left -= 1;
                world.attempts[n].late.renew += 1;
            }
            Action::Decides => {
                if let (Some(record), Some(done)) = (world.record, truth(world)) {
                    world.operator = Operator::Decided { fence: record.fence, done, copies: 2 };
                }
            }
            Action::ResolutionArrives => self.resolution_arrives(world)?,
            Action::Stream(n, action) => stream::act(self.mutant, world, n, action)?,
        }
        Ok(())
    }

    fn own_lease(&self) -> u8 {
        match self.setup.clocks {
            Clocks::Apart => 0,
            Clocks::Together => LEASE_TICKS,
        }
    }

    fn tick(&self, world: &mut World) {
        if let Some(record) = &mut world.record
            && let RecordState::Claimed(left) | RecordState::Dispatched(left) = &mut record.state
        {
            *left = left.saturating_sub(1);
            if *left == 0 && self.mutant == Some(Mutant::RecordVanishesWithLease) {
                world.record = None;
            }
        }
        for attempt in &mut world.attempts {
            attempt.lease_left = attempt.lease_left.saturating_sub(1);
            attempt.call_left = attempt.call_left.saturating_sub(1);
        }
    }

    // --- what a gateway does

    fn hears(&self, attempt: &mut Attempt) {
        match attempt.heard {
            StoreReply::NotYet => {}
            StoreReply::Proceed(fence) => self.granted(attempt, fence),
            StoreReply::Busy | StoreReply::ActionDisplay => {
                attempt.background = attempt.copy_lost;
                attempt.stage = Stage::Over;
            }
            StoreReply::Go => attempt.stage = Stage::Granted,
            StoreReply::Lost if self.mutant == Some(Mutant::SendsWhenLost) => {
                attempt.stage = Stage::Granted;
            }
            StoreReply::Lost if self.mutant == Some(Mutant::LostIsNotGivenBack) => {
                attempt.stage = Stage::Over;
            }
            // An earlier dispatch whose response was lost may have landed, and its lease ended.
            StoreReply::Lost => attempt.stage = Stage::Releasing,
        }
        attempt.heard = StoreReply::NotYet;
    }

    fn granted(&self, attempt: &mut Attempt, fence: u16) {
        attempt.fence = fence;
        if self.setup.operator && self.setup.renewals > 0 {
            attempt.call_left = CALL_TICKS;
        }
        if self.mutant == Some(Mutant::LeaseFromResponse) {
            attempt.lease_left = self.own_lease();
        }
        match self.setup.phases {
            Phases::One => attempt.stage = Stage::Granted,
            Phases::Two if self.mutant == Some(Mutant::SendsWithoutGo) => {
                attempt.stage = Stage::Granted;
            }
            Phases::Two => {
                attempt.stage = Stage::Dispatching;
                attempt.lease_left = self.own_lease();
            }
        }
    }

    fn asks_again(&self, attempt: &mut Attempt) {
        attempt.resends_left -= 1;
        if attempt.heard == StoreReply::Busy {
            // The gateway received the reply and waited. A copy that was lost earlier is still
            // lost.
            match self.mutant {
                Some(Mutant::WaitForgetsLostCopy) => attempt.copy_lost = false,
                Some(Mutant::LeaseFromLastAsk) => attempt.lease_left = self.own_lease(),
                Some(_) | None if !attempt.copy_lost => attempt.lease_left = self.own_lease(),
                Some(_) | None => {}
            }
        } else {
            attempt.leave_command_behind();
            attempt.copy_lost |= attempt.stage == Stage::Reserving;
        }
        attempt.heard = StoreReply::NotYet;
    }

    fn gives_up(&self, attempt: &mut Attempt) {
        attempt.leave_command_behind();
        attempt.heard = StoreReply::NotYet;
        if attempt.stage == Stage::Dispatching {
            attempt.stage = Stage::Releasing;
        } else {
            attempt.stage = Stage::Over;
            attempt.background = self.mutant != Some(Mutant::NoBackgroundRelease);
        }
    }

    fn sends(&self, world: &mut World, n: usize) -> Result<(), Violation> {
        let fence = world.attempts[n].fence;
        if self.setup.on_unknown == OnUnknown::Retry {
            if fence <= world.top_sent {
                return Err("a request was sent upstream without a higher fence".to_owned());
            }
            world.top_sent = fence;
        }
        if self.mutant.is_none() && !self.is_on_record_as_sent(world, n) {
            return Err("a request was sent that is not on record as perhaps sent".to_owned());
        }
        let attempt = &mut world.attempts[n];
        attempt.request = Request::UnderWay;
        attempt.stage = Stage::Calling;
        attempt.lease_left = 0;
        Ok(())
    }

    /// When the request is sent, the store must have it recorded as sent. With unsynchronised
    /// clocks the record may already be unknown, which also protects the key.
    fn is_on_record_as_sent(&self, world: &World, n: usize) -> bool {
        world.record.is_some_and(|record| {
            let mine = record.owner == who(n) && record.fence == world.attempts[n].fence;
            let says_so = match (record.state, self.setup.clocks) {
                (RecordState::Dispatched(left), Clocks::Together) => left > 0,
                (RecordState::Dispatched(_), Clocks::Apart) => true,
                (RecordState::Unknown { by_lease }, Clocks::Apart) => by_lease,
                _ => false,
            };
            mine && says_so
        })
    }

    fn call_lost(&self, world: &mut World, n: usize) {
        let attempt = &mut world.attempts[n];
        // On a retry route a request that arrives later changes nothing that anybody is promised.
        if attempt.request == Request::Executed || self.setup.on_unknown == OnUnknown::Retry {
            attempt.request = Request::None;
        }
        match self.mutant {
            Some(Mutant::ReleasesAfterTimeOut) => attempt.commands(Stage::Releasing),
            Some(Mutant::CallsAgainAfterTimeOut) => attempt.stage = Stage::Granted,
            Some(_) | None => {
                attempt.ended = ExecutionEnd::Unknown;
                attempt.commands(Stage::Finishing);
            }
        }
    }

    // --- what the upstream does

    fn executes(&self, world: &mut World, n: usize) -> Result<(), Violation> {
        if self.setup.on_unknown == OnUnknown::Hold && world.executed() {
            return Err("the operation was executed twice".to_owned());
        }
        let attempt = &mut world.attempts[n];
        attempt.executed = true;
        let waited_for = attempt.stage == Stage::Calling;
        attempt.request = if waited_for { Request::Executed } else { Request::None };
        Ok(())
    }

    // --- what reaches the store

    fn deliver(&self, world: &mut World, event: &Event) -> Result<Verdict, Violation> {
        let StoreResult { record, verdict } = serve(self.mutant, world.record, event)?;
        world.record = record;
        Ok(verdict)
    }

    fn arrives(&self, world: &mut World, n: usize) -> Result<(), Violation> {
        let heard = match world.attempts[n].stage {
            Stage::Reserving => match self.reserve_arrives(world, n)? {
                ReserveVerdict::Proceed { fence, .. } => StoreReply::Proceed(small(fence)),
                ReserveVerdict::Busy { .. } => StoreReply::Busy,
                ReserveVerdict::Mismatch
                | ReserveVerdict::Replay { .. }
                | ReserveVerdict::NotKept { .. }
                | ReserveVerdict::Unknown { .. }
                | ReserveVerdict::Expired { .. } => StoreReply::ActionDisplay,
            },
            Stage::Dispatching => {
                let go = Verdict::Dispatch(DispatchVerdict::Go);
                if self.dispatch_arrives(world, n)? == go {
                    StoreReply::Go
                } else {
                    StoreReply::Lost
                }
            }
            Stage::Finishing => {
                let is_stored = self.finish_arrives(world, n)?;
                let attempt = &mut world.attempts[n];
                stream::hears_of_ending(self.mutant, attempt, is_stored);
                let hold = self.setup.on_unknown == OnUnknown::Hold;
                attempt.shown |= hold && attempt.ended == ExecutionEnd::Completed;
                attempt.stage = Stage::Over;
                StoreReply::NotYet
            }
            Stage::Releasing => {
                self.release_arrives(world, n)?;
                let attempt = &mut world.attempts[n];
                let forgets = self.mutant == Some(Mutant::ReleaseForgetsLostCopy);
                attempt.background = attempt.copy_lost && !forgets;
                attempt.stage = Stage::Over;
                StoreReply::NotYet
            }
            Stage::Idle | Stage::Granted | Stage::Calling | Stage::Over => StoreReply::NotYet,
        };
        world.attempts[n].heard = heard;
        if !self.response_may_wait(&world.attempts[n]) {
            self.hears(&mut world.attempts[n]);
        }
        Ok(())
    }

    /// Whether the time of the reply matters. A late reply is equivalent to a slow gateway, unless
    /// the gateway checks its clock, or waits and retries or joins.
    fn response_may_wait(&self, attempt: &Attempt) -> bool {
        match attempt.heard {
            StoreReply::Proceed(_) => self.setup.clocks == Clocks::Together,
            StoreReply::Busy => attempt.resends_left > 0 || self.setup.streams,
            StoreReply::NotYet | StoreReply::ActionDisplay | StoreReply::Go | StoreReply::Lost => {
                false
            }
        }
    }

    fn late_arrives(&self, world: &mut World, n: usize, kind: LateKind) -> Result<(), Violation> {
        *late_of(&mut world.attempts[n].late, kind) -= 1;
        match kind {
            LateKind::Reserve => self.reserve_arrives(world, n).map(drop),
            LateKind::Dispatch => self.dispatch_arrives(world, n).map(drop),
            LateKind::Finish => self.finish_arrives(world, n).map(drop),
            LateKind::Release => self.release_arrives(world, n),
            LateKind::Renew => self.renew_arrives(world, n),
            LateKind::Reassert => self.reassert_arrives(world, n),
        }
    }

    fn reserve_of(&self, owner: AttemptId, other: bool) -> Reserve {
        Reserve {
            owner: token(owner),
            fingerprint: fingerprint(other),
            phases: self.setup.phases,
            lease: TICK * u32::from(LEASE_TICKS),
            retention: RETENTION,
            refuse_for: Duration::ZERO,
            on_unknown: self.setup.on_unknown,
        }
    }

    fn reserve_arrives(&self, world: &mut World, n: usize) -> Result<ReserveVerdict, Violation> {
        let before = world.record;
        let other = world.attempts[n].other;
        let event = Event::Reserve(self.reserve_of(who(n), other));
        let Verdict::Reserve(verdict) = self.deliver(world, &event)? else {
            return Err("reserve was answered with another verdict".to_owned());
        };
        told_the_truth(world, before, n, &verdict)?;
        if let (ReserveVerdict::Proceed { .. }, Some(after)) = (&verdict, world.record) {
            let new = before.is_none_or(|old| (old.owner, old.fence) != (after.owner, after.fence));
            if new || matches!(self.mutant, Some(Mutant::FenceStays)) && before != world.record {
                if after.fence <= world.top_granted {
                    return Err("a new reservation has no higher fence".to_owned());
                }
                world.top_granted = after.fence;
            }
        }
        Ok(verdict)
    }

    fn dispatch_arrives(&self, world: &mut World, n: usize) -> Result<Verdict, Violation> {
        let claim = claim(who(n), world.attempts[n].fence);
        let event = Dispatch { claim, lease: TICK * u32::from(LEASE_TICKS), retention: RETENTION };
        self.deliver(world, &Event::Dispatch(event))
    }

    /// Returns whether the ending is stored.
    fn finish_arrives(&self, world: &mut World, n: usize) -> Result<bool, Violation> {
        let attempt = world.attempts[n];
        let before = world.record;
        let event = Event::Finish(Finish {
            claim: claim(who(n), attempt.fence),
            fingerprint: fingerprint(attempt.other),
            ending: ending_of(attempt.ended, n),
            retention: RETENTION,
            refuse_for: Duration::ZERO,
        });
        let verdict = self.deliver(world, &event)?;
        let superseded = matches!(verdict, Verdict::Finish(FinishVerdict::Superseded));
        if superseded && attempt.executed && self.setup.on_unknown == OnUnknown::Hold {
            return Err("the ending of the one execution was refused".to_owned());
        }
        let stale = before.is_some_and(|record| record.fence > attempt.fence);
        if stale && before != world.record {
            return Err("a stale owner changed the record of a newer one".to_owned());
        }
        Ok(!superseded)
    }

    fn release_arrives(&self, world: &mut World, n: usize) -> Result<(), Violation> {
        let claim = claim(who(n), world.attempts[n].fence);
        let event = Release { owner: claim.owner, fence: Some(claim.fence) };
        self.deliver(world, &Event::Release(event)).map(drop)
    }

    fn background_arrives(&self, world: &mut World, n: usize) -> Result<(), Violation> {
        let release = Release { owner: token(who(n)), fence: None };
        self.deliver(world, &Event::Release(release)).map(drop)
    }

    fn renew_arrives(&self, world: &mut World, n: usize) -> Result<(), Violation> {
        let claim = claim(who(n), world.attempts[n].fence);
        let event = Renew { claim, lease: TICK * u32::from(LEASE_TICKS), retention: RETENTION };
        let verdict = self.deliver(world, &Event::Renew(event))?;
        let attempt = &mut world.attempts[n];
        // The reply arrives while the call runs. A lost reply is equivalent to a lost reassertion.
        if verdict == Verdict::Renew(RenewVerdict::Gone)
            && attempt.stage == Stage::Calling
            && self.setup.operator
        {
            attempt.late.reassert += 1;
        }
        Ok(())
    }

    fn reassert_arrives(&self, world: &mut World, n: usize) -> Result<(), Violation> {
        let attempt = world.attempts[n];
        let before = world.record;
        let event = Reassert {
            claim: claim(who(n), attempt.fence),
            fingerprint: fingerprint(attempt.other),
            lease: TICK * u32::from(LEASE_TICKS),
            retention: RETENTION,
            refuse_for: Duration::ZERO,
            not_after: moment(attempt.call_left),
        };
        self.deliver(world, &Event::Reassert(event))?;
        if attempt.call_left == 0 && before != world.record {
            return Err("a reservation was put back after its call must have ended".to_owned());
        }
        Ok(())
    }

    fn resolution_arrives(&self, world: &mut World) -> Result<(), Violation> {
        let Operator::Decided { fence, done, copies } = world.operator else { return Ok(()) };
        let event = Resolve {
            fence: Some(claim(0, fence).fence),
            resolution: match done {
                Some(by) => Resolution::Done(respond_by(by)),
                None => Resolution::NeverHappened,
            },
            retention: RETENTION,
        };
        world.operator = match copies {
            0 | 1 => Operator::Away,
            more => Operator::Decided { fence, done, copies: more - 1 },
        };
        self.deliver(world, &Event::Resolve(event)).map(drop)
    }

    // --- invariants of the final state

    /// Checks what a new attempt would be told if `world` stopped here: running attempts are
    /// killed, background releases arrive last, other messages are lost, and leases expire.
    ///
    /// Fails with the invariant that does not hold.
    pub fn at_rest(&self, world: &World) -> Result<(), Violation> {
        let mut later = *world;
        while time_matters(&later) {
            self.tick(&mut later);
        }
        for n in 0..ATTEMPTS {
            if later.attempts[n].background {
                self.background_arrives(&mut later, n)?;
            }
        }
        let honest = later.record.is_some_and(|record| may_be_unknown(world, record));
        let same_request = later.record.is_some_and(|record| record.other);
        let event = Event::Reserve(self.reserve_of(PROBE, same_request));
        let Verdict::Reserve(verdict) = self.deliver(&mut later, &event)? else {
            return Err("reserve was answered with another verdict".to_owned());
        };
        let hold = self.setup.on_unknown == OnUnknown::Hold;
        let executed = world.executed();
        let shown = world.attempts.iter().any(|attempt| attempt.shown);
        match verdict {
            ReserveVerdict::Busy { .. } => Err("a key at rest is busy".to_owned()),
            ReserveVerdict::Mismatch => Err("a key at rest mismatches itself".to_owned()),
            ReserveVerdict::Expired { .. } => Err("nothing expires in this model".to_owned()),
            ReserveVerdict::Proceed { .. } if hold && executed => {
                Err("a key at rest is free though its operation was executed".to_owned())
            }
            ReserveVerdict::Unknown { .. } if !hold => {
                Err("a key of a retry route is held".to_owned())
            }
            ReserveVerdict::Unknown { .. } if shown => {
                Err("a client was shown an answer that is not on record".to_owned())
            }
            ReserveVerdict::Unknown { .. } if executed && !honest => {
                Err("an execution whose answer came is not on record".to_owned())
            }
            ReserveVerdict::Unknown { .. } if !honest => {
                Err("a key that was never executed does not become usable again".to_owned())
            }
            ReserveVerdict::Replay { .. } | ReserveVerdict::NotKept { .. } if !executed => {
                Err("a key that was never executed is finished".to_owned())
            }
            ReserveVerdict::Replay { .. } | ReserveVerdict::NotKept { .. }
                if stream::is_record_of_cut_stream(world) =>
            {
                Err("a stream that broke or was cancelled is on record as executed".to_owned())
            }
            ReserveVerdict::Proceed { .. }
            | ReserveVerdict::Unknown { .. }
            | ReserveVerdict::Replay { .. }
            | ReserveVerdict::NotKept { .. } => Ok(()),
        }
    }
}

/// The resolution that an operator can make, if any: which attempt was executed, or that none was
/// and none is in flight. An operator is slower than any command, so no abandoned reserve is in
/// flight either.
fn truth(world: &World) -> Option<Option<AttemptId>> {
    let record = world.record?;
    let unsettled =
        matches!(record.state, RecordState::Dispatched(0) | RecordState::Unknown { .. });
    let executor = world.attempts.iter().position(|attempt| attempt.executed).map(who);
    let under_way =
        world.attempts.iter().any(|one| one.request == Request::UnderWay || one.late.reserve > 0);
    (unsettled && (executor.is_some() || !under_way)).then_some(executor)
}

/// Whether a final record may be *unknown*: its owner reported that, or was killed before it
/// decided.
fn may_be_unknown(world: &World, record: ModelRecord) -> bool {
    let said_so = matches!(record.state, RecordState::Unknown { by_lease: false });
    let owner = world.attempts.get(usize::from(record.owner));
    said_so
        || owner.is_some_and(|owner| {
            owner.ended == ExecutionEnd::Unknown
                || !matches!(owner.stage, Stage::Idle | Stage::Over)
        })
}

fn time_matters(world: &World) -> bool {
    let lease = world.record.is_some_and(|record| match record.state {
        RecordState::Claimed(left) | RecordState::Dispatched(left) => left > 0,
        RecordState::Completed(_) | RecordState::Tombstone | RecordState::Unknown { .. } => false,
    });
    lease || world.attempts.iter().any(|one| one.lease_left > 0 || one.call_left > 0)
}

/// A finished record is never lost and never overwritten, whoever comes.
fn finished_stays(before: &World, after: &World) -> Result<(), Violation> {
    let finished = before.record.is_some_and(|record| {
        matches!(record.state, RecordState::Completed(_) | RecordState::Tombstone)
    });
    if finished && after.record != before.record {
        return Err("a finished record was lost or overwritten".to_owned());
    }
    Ok(())
}

/// Checks that the result of a reserve is true.
fn told_the_truth(
    world: &World,
    before: Option<ModelRecord>,
    n: usize,
    verdict: &ReserveVerdict,
) -> Result<(), Violation> {
    let same_request = before.is_none_or(|record| record.other == world.attempts[n].other);
    if same_request == matches!(verdict, ReserveVerdict::Mismatch) {
        return Err("a key used for something else was not told so, or one that was not".to_owned());
    }
    match verdict {
        ReserveVerdict::Replay { response, .. } => {
            let by = usize::from(executor_of(response));
            if !world.attempts.get(by).is_some_and(|attempt| attempt.executed) {
                return Err("a replay is not the answer of an execution".to_owned());
            }
        }
        ReserveVerdict::Busy { .. } => {
            if before.is_some_and(|record| record.owner == who(n)) {
                return Err("an attempt was told to be busy with itself".to_owned());
            }
        }
        ReserveVerdict::Proceed { .. }
        | ReserveVerdict::Mismatch
        | ReserveVerdict::NotKept { .. }
        | ReserveVerdict::Unknown { .. }
        | ReserveVerdict::Expired { .. } => {}
    }
    Ok(())
}

fn ending_of(ended: ExecutionEnd, n: usize) -> Ending {
    match ended {
        ExecutionEnd::Completed => Ending::Completed(respond_by(who(n)).into()),
        ExecutionEnd::Tombstone => {
            Ending::Tombstone { status: 201, reason: TombstoneReason::TooLarge }
        }
        ExecutionEnd::Unknown | ExecutionEnd::Not => {
            Ending::Unknown { reason: UnknownReason::UpstreamTimeout, response: None }
        }
    }
}

fn late_of(late: &mut Late, kind: LateKind) -> &mut u8 {
    match kind {
        LateKind::Reserve => &mut late.reserve,
        LateKind::Dispatch => &mut late.dispatch,
        LateKind::Finish => &mut late.finish,
        LateKind::Release => &mut late.release,
        LateKind::Renew => &mut late.renew,
        LateKind::Reassert => &mut late.reassert,
    }
}

fn who(place: usize) -> AttemptId {
    debug_assert!(place < ATTEMPTS, "an attempt has a place");
    AttemptId::try_from(place).unwrap_or(AttemptId::MAX)
}

impl Stage {
    /// Whether a command is under way whose response is waited for.
    fn waits(self) -> bool {
        match self {
            Self::Reserving | Self::Dispatching | Self::Finishing | Self::Releasing => true,
            Self::Idle | Self::Granted | Self::Calling | Self::Over => false,
        }
    }
}

impl Attempt {
    /// Stops waiting for the current command: if it has not reached the store, it still may.
    fn leave_command_behind(&mut self) {
        if self.heard != StoreReply::NotYet {
            return;
        }
        match self.stage {
            Stage::Reserving => self.late.reserve += 1,
            Stage::Dispatching => self.late.dispatch += 1,
            Stage::Finishing => self.late.finish += 1,
            Stage::Releasing => self.late.release += 1,
            Stage::Idle | Stage::Granted | Stage::Calling | Stage::Over => {}
        }
    }
}
