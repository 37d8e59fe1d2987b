//! A small model of a route whose key rule has changed twice, while both overlaps are running.
//!
//! Rule 0 is the oldest. A gateway with `n` overlaps has the rules 0 to `n`, and all three kinds serve at once. Each
//! rule has its own record for the request. A record is only free, held or completed here: the main model has the
//! rest of its life. The steps copy `gateway/server/src/exchange/reserve.rs`.

use crate::small::SmallWorld;

const RULES: usize = 3;
const ATTEMPTS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct World {
    /// The rule that the client was written for. Its attempts reach only gateways that have it.
    client: usize,
    /// Which rules find a key in the request.
    has_key: [bool; RULES],
    records: [Record; RULES],
    attempts: [Attempt; ATTEMPTS],
    executions: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Record {
    Free,
    HeldBy(usize),
    Completed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Attempt {
    Unsent,
    /// At the gateway whose own rule is `newest`. The rules before `next` are done.
    Reserving {
        newest: usize,
        next: usize,
    },
    Releasing,
    Finishing,
    Answered,
    Replayed,
    Crashed,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    Send { attempt: usize, oldest: usize, newest: usize },
    Continue(usize),
    Crash(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mutant {
    /// A gateway with two overlaps skips the one with this rule.
    Skips(usize),
    OnlyReadsOldRecords,
    KeepsUnusedReservations,
}

impl World {
    /// The next store command of an attempt, or its execution. `None` if it has ended.
    fn advance(mut self, me: usize, mutant: Option<Mutant>) -> Option<Self> {
        let held = self.records.iter().position(|record| *record == Record::HeldBy(me));
        self.attempts[me] = match (self.attempts[me], held) {
            // Without any key, the route forwards the request.
            (Attempt::Reserving { newest, next }, _) if next > newest => {
                self.executions += 1;
                Attempt::Finishing
            }
            (Attempt::Reserving { newest, next }, _) => self.reserve(me, newest, next, mutant),
            (Attempt::Releasing, Some(rule)) if mutant != Some(Mutant::KeepsUnusedReservations) => {
                self.records[rule] = Record::Free;
                Attempt::Releasing
            }
            (Attempt::Finishing, Some(rule)) => {
                self.records[rule] = Record::Completed;
                Attempt::Finishing
            }
            (Attempt::Releasing | Attempt::Finishing, _) => Attempt::Answered,
            (Attempt::Unsent | Attempt::Answered | Attempt::Replayed | Attempt::Crashed, _) => {
                return None;
            }
        };
        Some(self)
    }

    fn reserve(
        &mut self,
        me: usize,
        newest: usize,
        rule: usize,
        mutant: Option<Mutant>,
    ) -> Attempt {
        let continued = Attempt::Reserving { newest, next: rule + 1 };
        if !self.has_key[rule] || (newest == RULES - 1 && mutant == Some(Mutant::Skips(rule))) {
            return continued;
        }
        match self.records[rule] {
            Record::Free if rule < newest && mutant == Some(Mutant::OnlyReadsOldRecords) => {
                continued
            }
            Record::Free => {
                self.records[rule] = Record::HeldBy(me);
                continued
            }
            Record::Completed if !self.records.contains(&Record::HeldBy(me)) => Attempt::Replayed,
            Record::Completed | Record::HeldBy(_) => Attempt::Releasing,
        }
    }

    fn with(mut self, attempt: usize, state: Attempt) -> Self {
        self.attempts[attempt] = state;
        self
    }
}

impl SmallWorld for World {
    type Step = Step;
    type Mutant = Mutant;
    const NAME: &str = "two overlaps";
    const MUTANTS: &[(Mutant, &str)] = &[
        (Mutant::Skips(0), "the look-up skips the older overlap"),
        (Mutant::Skips(1), "the look-up skips the newer overlap"),
        (Mutant::OnlyReadsOldRecords, "the records of overlaps are read, and not reserved"),
        (Mutant::KeepsUnusedReservations, "a refused attempt keeps its reservations"),
    ];
    const USELESS: &str = "no retry is ever replayed";

    fn starts() -> Vec<Self> {
        let worlds = (0..RULES << RULES).map(|number| Self {
            client: number >> RULES,
            has_key: std::array::from_fn(|rule| number & (1 << rule) != 0),
            records: [Record::Free; RULES],
            attempts: [Attempt::Unsent; ATTEMPTS],
            executions: 0,
        });
        worlds.filter(|world| world.has_key[world.client]).collect()
    }

    fn next(self, mutant: Option<Mutant>) -> Vec<(Step, Self)> {
        let mut all = Vec::new();
        if let Some(attempt) = self.attempts.iter().position(|it| *it == Attempt::Unsent) {
            // By a gateway's own clock, the overlaps before the client's rule may have ended.
            for oldest in 0..=self.client {
                all.extend((self.client..RULES).map(|newest| {
                    let sent = self.with(attempt, Attempt::Reserving { newest, next: oldest });
                    (Step::Send { attempt, oldest, newest }, sent)
                }));
            }
        }
        for attempt in 0..ATTEMPTS {
            if let Some(after) = self.advance(attempt, mutant) {
                all.push((Step::Continue(attempt), after));
                all.push((Step::Crash(attempt), self.with(attempt, Attempt::Crashed)));
            }
        }
        all
    }

    fn broken(self) -> Option<&'static str> {
        let is_abandoned = |record: &Record| matches!(record, Record::HeldBy(owner) if self.attempts[*owner] == Attempt::Answered);
        if self.executions > 1 {
            Some("the operation runs twice")
        } else {
            self.records.iter().any(is_abandoned).then_some("a record stays held after its attempt")
        }
    }

    fn is_useful(self) -> bool {
        self.attempts.contains(&Attempt::Replayed)
    }

    fn in_words(self, step: Step) -> String {
        match step {
            Step::Send { attempt, oldest, newest } => {
                format!("attempt {attempt} reaches a gateway with the rules {oldest} to {newest}")
            }
            Step::Continue(attempt) => format!(
                "attempt {attempt} is {:?}; records: {:?}; executions: {}",
                self.attempts[attempt], self.records, self.executions
            ),
            Step::Crash(attempt) => format!("the gateway of attempt {attempt} crashes"),
        }
    }
}
