//! A third model, for a route with `receipts = true`: three attempts, a store that forgets, and a database.
//!
//! The store runs the real transitions. The gateway's steps copy `exchange/receipts/resend.rs` and
//! `exchange/receipts/takeover.rs`. A crash is an attempt that takes no further step.

mod store;

use oncegate_core::{OnUnknown, ReserveVerdict};

use self::store::{Ending, Store};
use crate::action::name_of;
use crate::small::SmallWorld;

const ATTEMPTS: usize = 3;
/// How often each attempt may send its request.
const SENDS: [u8; ATTEMPTS] = [2, 1, 1];
/// The owner of a record from before the route had receipts.
const EARLIER: u8 = ATTEMPTS as u8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mutant {
    IdOfReservation,
    ResumeWithoutMark,
    DigestNotCompared,
    ReleaseInDoubt,
    TwinDoesNotWait,
    ReceiptBeforeTransaction,
    ReceiptAfterTransaction,
}

/// Which of two requests uses the key.
type IsOther = bool;

/// One request at the upstream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Request {
    /// Not sent, or over.
    #[default]
    None,
    OnItsWay,
    /// Its transaction has inserted the receipt.
    Open,
    /// It has the response of this request, with the receipt as it is stored.
    Answered(IsOther),
    /// Refused before the handler, as with 429.
    Refused,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Stage {
    #[default]
    Idle,
    Holding,
    Calling,
    Ended,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Attempt {
    stage: Stage,
    is_other: IsOther,
    is_in_doubt: bool,
    sends: u8,
    requests: [Request; 2],
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct World {
    store: Store,
    attempts: [Attempt; ATTEMPTS],
    /// The row of the receipt, with its digest.
    receipt: Option<IsOther>,
    effects: u8,
    /// Whether the first execution had no receipt. Then only the store protects it, and so it forgets nothing.
    began_earlier: bool,
    has_forgotten: bool,
    has_recovered: bool,
    broken: Option<&'static str>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    Forget,
    EndLease,
    Gateway(usize, GatewayStep),
    /// Of one request of an attempt.
    Upstream(usize, usize, UpstreamStep),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum GatewayStep {
    Reserve,
    Send,
    Read,
    Lose,
    GiveUp,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum UpstreamStep {
    Refuse,
    Begin,
    Commit,
    RollBack,
}

impl SmallWorld for World {
    type Step = Step;
    type Mutant = Mutant;
    const NAME: &str = "receipts, a store that forgets";
    const MUTANTS: &[(Mutant, &str)] = &[
        (Mutant::IdOfReservation, "the receipt's id changes with the reservation"),
        (Mutant::ResumeWithoutMark, "a record from before the receipts is sent again"),
        (Mutant::DigestNotCompared, "the digest of a receipt is not compared"),
        (Mutant::ReleaseInDoubt, "a refusal frees a key whose earlier attempt may have run"),
        (Mutant::TwinDoesNotWait, "the handler reads its receipt without a lock"),
        (Mutant::ReceiptBeforeTransaction, "the receipt is committed before the effect"),
        (Mutant::ReceiptAfterTransaction, "the receipt is committed after the effect"),
    ];
    const USELESS: &str = "no request in doubt ever gets its answer";

    fn starts() -> Vec<Self> {
        let mut with_other = Self::default();
        with_other.attempts[ATTEMPTS - 1].is_other = true;
        let store = Store::unknown_of(EARLIER);
        vec![
            Self::default(),
            with_other,
            Self { store, effects: 1, began_earlier: true, ..Self::default() },
        ]
    }

    fn next(self, mutant: Option<Mutant>) -> Vec<(Step, Self)> {
        use GatewayStep::{GiveUp, Lose, Read, Reserve, Send};
        use UpstreamStep::{Begin, Commit, Refuse, RollBack};
        let mut steps = vec![Step::Forget, Step::EndLease];
        for (n, sends) in SENDS.into_iter().enumerate() {
            steps.extend([Reserve, Send, Read, Lose, GiveUp].map(|step| Step::Gateway(n, step)));
            for at in 0..usize::from(sends) {
                steps.extend(
                    [Refuse, Begin, Commit, RollBack].map(|step| Step::Upstream(n, at, step)),
                );
            }
        }
        steps.into_iter().filter_map(|step| Some((step, self.step(step, mutant)?))).collect()
    }

    fn broken(self) -> Option<&'static str> {
        self.broken.or((self.effects > 1).then_some("one key has two effects"))
    }

    fn is_useful(self) -> bool {
        self.has_recovered && self.has_forgotten
    }

    fn in_words(self, step: Step) -> String {
        match step {
            Step::Forget => "the store forgets the key".to_owned(),
            Step::EndLease => "the lease ends".to_owned(),
            Step::Gateway(n, step) => format!("gateway of {}: {step:?}", name_of(n as u8)),
            Step::Upstream(n, at, step) => {
                format!("upstream, request {} of {}: {step:?}", at + 1, name_of(n as u8))
            }
        }
    }
}

impl World {
    fn step(mut self, step: Step, mutant: Option<Mutant>) -> Option<Self> {
        match step {
            Step::Forget if self.began_earlier => return None,
            Step::Forget => (self.store, self.has_forgotten) = (Store::default(), true),
            Step::EndLease => self.store.end_lease(),
            Step::Gateway(n, step) => self.gateway(n, step, mutant)?,
            Step::Upstream(n, at, step) => self.upstream(n, at, step, mutant)?,
        }
        Some(self)
    }

    fn gateway(&mut self, n: usize, step: GatewayStep, mutant: Option<Mutant>) -> Option<()> {
        let Attempt { stage, is_other, sends, .. } = self.attempts[n];
        self.attempts[n].stage = match (step, stage) {
            (GatewayStep::Reserve, Stage::Idle) => self.reserve(n, mutant),
            (GatewayStep::Send, Stage::Holding) if sends < SENDS[n] => {
                self.attempts[n].requests[usize::from(sends)] = Request::OnItsWay;
                self.attempts[n].sends += 1;
                Stage::Calling
            }
            (GatewayStep::Read, Stage::Calling) => self.read(n, mutant)?,
            (GatewayStep::Lose, Stage::Calling) => {
                self.attempts[n].is_in_doubt = true;
                Stage::Holding
            }
            (GatewayStep::GiveUp, Stage::Holding) if self.attempts[n].is_in_doubt => {
                self.store.end(n as u8, is_other, Ending::Unknown);
                Stage::Ended
            }
            _ => return None,
        };
        Some(())
    }

    fn reserve(&mut self, n: usize, mutant: Option<Mutant>) -> Stage {
        let is_other = self.attempts[n].is_other;
        let mut verdict = self.store.reserve(n as u8, is_other, OnUnknown::Hold);
        let has_mark =
            self.store.owner() != Some(EARLIER) || mutant == Some(Mutant::ResumeWithoutMark);
        if matches!(verdict, ReserveVerdict::Unknown { .. }) && has_mark {
            verdict = self.store.reserve(n as u8, is_other, OnUnknown::Retry);
            self.attempts[n].is_in_doubt = true;
        }
        if matches!(verdict, ReserveVerdict::Unknown { .. }) && !self.began_earlier {
            self.broken = Some("a client is told that the outcome is unknown");
        }
        if matches!(verdict, ReserveVerdict::Proceed { .. }) {
            Stage::Holding
        } else {
            Stage::Ended
        }
    }

    /// `None` while the last request has no response.
    fn read(&mut self, n: usize, mutant: Option<Mutant>) -> Option<Stage> {
        let Attempt { is_other, is_in_doubt, sends, requests, .. } = self.attempts[n];
        let ending = match requests[usize::from(sends - 1)] {
            Request::None | Request::OnItsWay | Request::Open => return None,
            Request::Answered(of)
                if of == is_other || mutant == Some(Mutant::DigestNotCompared) =>
            {
                if of != is_other || self.effects == 0 {
                    self.broken = Some("a client gets an answer, and its request has no effect");
                }
                self.has_recovered |= is_in_doubt;
                Ending::Completed
            }
            Request::Answered(_) => Ending::Released,
            Request::Refused if is_in_doubt && mutant != Some(Mutant::ReleaseInDoubt) => {
                Ending::Unknown
            }
            Request::Refused => {
                let holds = self.store.owner() == Some(n as u8) && !self.has_forgotten;
                if holds && self.receipt == Some(is_other) {
                    self.broken =
                        Some("a client is told that nothing was executed, and something was");
                }
                Ending::Released
            }
        };
        self.store.end(n as u8, is_other, ending);
        Some(Stage::Ended)
    }

    fn upstream(
        &mut self,
        n: usize,
        at: usize,
        step: UpstreamStep,
        mutant: Option<Mutant>,
    ) -> Option<()> {
        let is_other = self.attempts[n].is_other;
        let is_locked = self.attempts.iter().any(|it| it.requests.contains(&Request::Open))
            && mutant != Some(Mutant::TwinDoesNotWait);
        let found = self.receipt.filter(|_| n == 0 || mutant != Some(Mutant::IdOfReservation));
        self.attempts[n].requests[at] = match (step, self.attempts[n].requests[at]) {
            (UpstreamStep::Refuse, Request::OnItsWay) => Request::Refused,
            (UpstreamStep::Begin, Request::OnItsWay) if !is_locked => {
                if found.is_none() && mutant == Some(Mutant::ReceiptBeforeTransaction) {
                    self.receipt = Some(is_other);
                }
                found.map_or(Request::Open, Request::Answered)
            }
            (UpstreamStep::Commit, Request::Open) => {
                (self.effects, self.receipt) = (self.effects + 1, Some(is_other));
                Request::Answered(is_other)
            }
            (UpstreamStep::RollBack, Request::Open) => {
                self.effects += u8::from(mutant == Some(Mutant::ReceiptAfterTransaction));
                Request::None
            }
            _ => return None,
        };
        Some(())
    }
}
