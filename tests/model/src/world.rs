//! One state of the model: the record, three attempts with their messages in flight, and an
//! operator.
//!
//! Everything is small and `Copy`, because there are millions of states. Times are remaining
//! durations, so no clock value is part of a state and time needs no bound. Fences are only
//! compared, so [`World::canonical`] replaces them by their ranks. It also sorts the attempts,
//! which are symmetric.

/// Attempts at one identity, each by a gateway of its own.
pub const ATTEMPTS: usize = 3;

/// The index of the attempt that made a record or an execution.
pub type AttemptId = u8;

/// One state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct World {
    /// What the store holds.
    pub record: Option<ModelRecord>,
    /// The attempts.
    pub attempts: [Attempt; ATTEMPTS],
    /// The operator.
    pub operator: Operator,
    /// How many commands may still be sent again, by all attempts together, where that
    /// is bounded.
    pub resends_left: Option<u8>,
    /// The highest fence granted so far.
    pub top_granted: u16,
    /// The highest fence that went upstream so far; 0 for none.
    pub top_sent: u16,
}

/// A record, reduced to the fields that decisions depend on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ModelRecord {
    /// Whose reservation.
    pub owner: AttemptId,
    /// Its number.
    pub fence: u16,
    /// For the other request under the same key.
    pub other: bool,
    /// Where it stands.
    pub state: RecordState,
}

/// The state of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RecordState {
    /// Nothing sent yet; ticks of the lease that are left.
    Claimed(u8),
    /// May have been sent; ticks of the lease that are left.
    Dispatched(u8),
    /// Finished, with the response of this execution.
    Completed(AttemptId),
    /// Finished, without a response.
    Tombstone,
    /// Unknown, because the lease ended (true) or because its owner said so.
    Unknown {
        /// Whether only the lease's expiry made it unknown.
        by_lease: bool,
    },
}

/// The stage of an attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Stage {
    /// Its request has not come yet.
    #[default]
    Idle,
    /// Asks for the reservation.
    Reserving,
    /// Two-phase: asks for permission to send.
    Dispatching,
    /// May send; nothing has been sent yet.
    Granted,
    /// The request may have been sent.
    Calling,
    /// Stores the outcome.
    Finishing,
    /// Releases the reservation.
    Releasing,
    /// Ended, or its gateway was killed.
    Over,
}

/// The response to the command that the attempt waits for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum StoreReply {
    /// The command has not reached the store.
    #[default]
    NotYet,
    /// Reserve: proceed, under this fence.
    Proceed(u16),
    /// Reserve: somebody is executing.
    Busy,
    /// Reserve: a response for the client.
    ActionDisplay,
    /// Dispatch: send.
    Go,
    /// Dispatch: must not send.
    Lost,
}

/// How an execution ended, for its owner.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum ExecutionEnd {
    /// Not yet.
    #[default]
    Not,
    /// With a response to keep.
    Completed,
    /// With a response that cannot be kept.
    Tombstone,
    /// With an unknown outcome.
    Unknown,
}

/// The request on its way to the upstream, and its response back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Request {
    /// None.
    #[default]
    None,
    /// May arrive at any time, also when nobody waits for its response any more.
    UnderWay,
    /// Executed; the response is on its way.
    Executed,
}

/// Abandoned commands that may still arrive, at any time or never. Their replies are ignored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Late {
    /// Reserve.
    pub reserve: u8,
    /// Dispatch.
    pub dispatch: u8,
    /// Finish.
    pub finish: u8,
    /// Release.
    pub release: u8,
    /// Reassert; also the current one, since nothing waits for its response.
    pub reassert: u8,
    /// Renew, likewise.
    pub renew: u8,
}

/// What a gateway has received of its upstream's stream, and sent towards the readers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Output {
    /// The fence of the execution.
    pub fence: u16,
    /// The number of pieces so far.
    pub pieces: u8,
    /// Whether and how it has ended.
    pub progress: Progress,
}

/// The state of an [`Output`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Progress {
    /// More may come.
    Running,
    /// It broke or was cancelled.
    Cut,
    /// It is whole, and the gateway holds its end back.
    EndHeld,
    /// Its end is on its way to the readers.
    EndSent,
}

/// What a client has seen of a stream that it still reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Reader {
    /// The fence of the execution whose head it got.
    pub fence: u16,
    /// The number of pieces.
    pub pieces: u8,
}

/// One client's request at one gateway.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Attempt {
    /// Asks for something else under the same key.
    pub other: bool,
    /// Where it stands.
    pub stage: Stage,
    /// The response to its current command.
    pub heard: StoreReply,
    /// Its fence, once it heard of one; else 0.
    pub fence: u16,
    /// Ticks left of the lease by its own clock, where clocks matter.
    pub lease_left: u8,
    /// Ticks left until its call must have ended, where it reasserts.
    pub call_left: u8,
    /// How often it may still send a command again.
    pub resends_left: u8,
    /// How often it may still renew.
    pub renewals_left: u8,
    /// An earlier copy of its reserve got no response and may still arrive.
    pub copy_lost: bool,
    /// How its execution ended.
    pub ended: ExecutionEnd,
    /// Given-up commands under way.
    pub late: Late,
    /// The upstream call.
    pub request: Request,
    /// Its gateway keeps retrying the release in the background.
    pub background: bool,
    /// The upstream executed its request.
    pub executed: bool,
    /// Its client was shown the upstream's response.
    pub shown: bool,
    /// The stream of its execution.
    pub output: Option<Output>,
    /// The stream that its client reads: its own, or one that it joined.
    pub reader: Option<Reader>,
}

/// An operator who settles the key once, and whose command may arrive twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Operator {
    /// None, or has decided and every copy has arrived.
    Away,
    /// May look at the key.
    Present,
    /// Has looked at a reservation and decided.
    Decided {
        /// The reservation.
        fence: u16,
        /// Done with the response of this execution; else it never happened.
        done: Option<AttemptId>,
        /// Copies of the command under way.
        copies: u8,
    },
}

impl World {
    /// Whether the upstream executed anything.
    pub fn executed(&self) -> bool {
        self.attempts.iter().any(|attempt| attempt.executed)
    }

    /// The representative of all states that differ from this one only in the numbers of
    /// fences and in what an ended attempt no longer uses.
    #[must_use]
    pub fn tidy(mut self) -> Self {
        for (place, attempt) in self.attempts.iter_mut().enumerate() {
            let owns = self.record.is_some_and(|record| usize::from(record.owner) == place);
            attempt.forget_unused(owns);
        }
        self.rank_fences();
        self
    }

    /// The representative of all tidy states that differ only in the names of attempts.
    #[must_use]
    pub fn canonical(mut self) -> Self {
        self = self.tidy();
        self.sort_attempts();
        self
    }

    fn rank_fences(&mut self) {
        let mut known = [0; ATTEMPTS * 4 + 4];
        let mut count = 0;
        self.each_fence(|fence| {
            known[count] = *fence;
            count += 1;
        });
        let known = &mut known[..count];
        known.sort_unstable();
        self.each_fence(|fence| {
            let (mut rank, mut last) = (0, 0);
            for one in known.iter().filter(|one| **one <= *fence) {
                if *one != last {
                    rank += 1;
                    last = *one;
                }
            }
            *fence = rank;
        });
    }

    fn each_fence(&mut self, mut visit: impl FnMut(&mut u16)) {
        if let Some(record) = &mut self.record {
            visit(&mut record.fence);
        }
        for attempt in &mut self.attempts {
            visit(&mut attempt.fence);
            if let StoreReply::Proceed(fence) = &mut attempt.heard {
                visit(fence);
            }
            if let Some(output) = &mut attempt.output {
                visit(&mut output.fence);
            }
            if let Some(reader) = &mut attempt.reader {
                visit(&mut reader.fence);
            }
        }
        if let Operator::Decided { fence, .. } = &mut self.operator {
            visit(fence);
        }
        visit(&mut self.top_granted);
        visit(&mut self.top_sent);
    }

    /// Sorts by everything that refers to an attempt, so that attempts with equal sort keys are
    /// interchangeable.
    fn sort_attempts(&mut self) {
        let mut order: [usize; ATTEMPTS] = std::array::from_fn(|place| place);
        let before = *self;
        order.sort_by_key(|place| before.refers(*place));
        let renamed = |who: AttemptId| -> AttemptId {
            let place = order.iter().position(|old| *old == usize::from(who));
            place.and_then(|place| AttemptId::try_from(place).ok()).unwrap_or(who)
        };
        self.attempts = order.map(|old| before.attempts[old]);
        if let Some(record) = &mut self.record {
            record.owner = renamed(record.owner);
            if let RecordState::Completed(by) = &mut record.state {
                *by = renamed(*by);
            }
        }
        if let Operator::Decided { done: Some(by), .. } = &mut self.operator {
            *by = renamed(*by);
        }
    }

    fn refers(&self, place: usize) -> (Attempt, bool, bool, bool) {
        let is = |who: AttemptId| usize::from(who) == place;
        let owns = self.record.is_some_and(|record| is(record.owner));
        let answered = self
            .record
            .is_some_and(|record| matches!(record.state, RecordState::Completed(by) if is(by)));
        let resolved = matches!(self.operator, Operator::Decided { done: Some(by), .. } if is(by));
        (self.attempts[place], owns, answered, resolved)
    }
}

impl Attempt {
    /// Sends the command of this stage.
    pub(crate) fn commands(&mut self, stage: Stage) {
        self.stage = stage;
        self.heard = StoreReply::NotYet;
        self.lease_left = 0;
    }

    /// Sends finish with this ending.
    pub(crate) fn ends(&mut self, ended: ExecutionEnd) {
        self.ended = ended;
        self.request = Request::None;
        self.commands(Stage::Finishing);
    }

    fn forget_unused(&mut self, owns: bool) {
        if self.renewals_left + self.late.renew + self.late.reassert == 0 {
            self.call_left = 0;
        }
        if self.stage != Stage::Over {
            return;
        }
        let kept = Self {
            other: self.other,
            stage: Stage::Over,
            late: self.late,
            background: self.background,
            executed: self.executed,
            shown: self.shown,
            output: self.output,
            reader: self.reader,
            request: if self.request == Request::UnderWay { self.request } else { Request::None },
            ..Self::default()
        };
        let late = self.late;
        let uses_claim = late.dispatch + late.finish + late.release + late.reassert + late.renew;
        *self = Self {
            fence: if uses_claim > 0 { self.fence } else { 0 },
            ended: if owns || late.finish + late.reassert > 0 {
                self.ended
            } else {
                ExecutionEnd::Not
            },
            call_left: if late.reassert > 0 { self.call_left } else { 0 },
            ..kept
        };
    }
}
