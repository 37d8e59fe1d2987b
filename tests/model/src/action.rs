//! The actions of the model, and their descriptions in traces.

use std::fmt;

use crate::world::{AttemptId, Stage, StoreReply, World};

/// One step of a gateway, the network, the upstream, the operator or time. `usize` is the index of
/// an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Time passes: one tick, which is the length of a lease.
    Tick,
    /// A client's request comes; its gateway sends reserve.
    Begins(usize),
    /// The command that the attempt waits for reaches the store.
    Arrives(usize),
    /// Its response reaches the gateway.
    Hears(usize),
    /// The command is sent again, after a lost reply or after waiting for a busy key.
    AsksAgain(usize),
    /// No response came, and the gateway gives up.
    GivesUp(usize),
    /// A command that was given up, or that nobody waits for, reaches the store.
    LateArrives(usize, LateKind),
    /// The background release of the token reaches the store.
    BackgroundArrives(usize),
    /// The gateway finds its lease valid and sends the first byte.
    Sends(usize),
    /// The gateway finds its lease expired, or cannot connect, and releases the key.
    GivesBack(usize),
    /// The request reaches the upstream and is executed.
    Executes(usize),
    /// The upstream's response reaches the gateway.
    Answered(usize),
    /// The same, with a response that is too large to store.
    AnsweredTooLarge(usize),
    /// The upstream declares that it did not process the request.
    Refused(usize),
    /// The gateway's call ends without a response.
    CallLost(usize),
    /// The request is lost on its way to the upstream.
    RequestLost(usize),
    /// The gateway sends a renewal.
    Renews(usize),
    /// The operator finds out the truth and sends a resolution.
    Decides,
    /// A copy of the resolution reaches the store.
    ResolutionArrives,
    /// A step of the stream that the attempt produces or reads.
    Stream(usize, StreamAction),
}

/// One step of a stream. `from` is the index of the attempt that produces it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamAction {
    /// The head of the upstream's response reaches the gateway and its client.
    Begins,
    /// The next piece reaches the gateway.
    Continues,
    /// The stream's end reaches the gateway, which holds it and sends finish.
    Ends,
    /// The same, for a stream that is too large to store.
    EndsTooLarge,
    /// The upstream breaks the stream off.
    Breaks,
    /// The client has left, and the gateway cancels the operation: by policy, or at a limit.
    Cancels,
    /// The client leaves, or its gateway breaks its stream off after a timeout.
    Leaves,
    /// An attempt that found the key busy gets the head of a stream.
    Joins {
        /// The producer.
        from: usize,
    },
    /// A piece reaches the client.
    GetsPiece {
        /// The producer.
        from: usize,
        /// The number of the piece, from 0.
        piece: u8,
    },
    /// The end reaches the client.
    GetsEnd {
        /// The producer.
        from: usize,
    },
    /// A joiner takes the rest of its stream from the record.
    ReadsRecord,
}

impl StreamAction {
    fn describe(self, who: char, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Begins => write!(f, "{who} gets the head of a stream and passes it on"),
            Self::Continues => write!(f, "{who} gets a piece from the upstream"),
            Self::Ends => write!(f, "{who} gets the end of its stream"),
            Self::EndsTooLarge => write!(f, "{who} gets the end of a stream that cannot be kept"),
            Self::Breaks => write!(f, "the upstream breaks {who}'s stream off"),
            Self::Cancels => write!(f, "{who} cancels its stream"),
            Self::Leaves => write!(f, "{who}'s client leaves or is cut off"),
            Self::Joins { from } => write!(f, "{who} joins {}'s stream", name(from)),
            Self::GetsPiece { from, piece } => {
                write!(f, "{who}'s client gets piece {} of {}'s stream", piece + 1, name(from))
            }
            Self::GetsEnd { from } => {
                write!(f, "{who}'s client gets the end of {}'s stream", name(from))
            }
            Self::ReadsRecord => write!(f, "{who} takes the rest of its stream from the record"),
        }
    }
}

/// The kind of a late command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LateKind {
    /// Reserve.
    Reserve,
    /// Dispatch.
    Dispatch,
    /// Finish.
    Finish,
    /// Release.
    Release,
    /// Renew.
    Renew,
    /// Reassert.
    Reassert,
}

impl LateKind {
    /// All of them.
    pub const ALL: [Self; 6] =
        [Self::Reserve, Self::Dispatch, Self::Finish, Self::Release, Self::Renew, Self::Reassert];

    fn as_str(self) -> &'static str {
        match self {
            Self::Reserve => "reserve",
            Self::Dispatch => "dispatch",
            Self::Finish => "finish",
            Self::Release => "release",
            Self::Renew => "renew",
            Self::Reassert => "reassert",
        }
    }
}

/// How an attempt is called in a trace.
pub fn name(place: usize) -> char {
    char::from(b'A' + u8::try_from(place).unwrap_or(25).min(25))
}

/// The same for the owner of a record.
pub fn name_of(who: AttemptId) -> char {
    name(usize::from(who))
}

/// Displays an action, given the state before it.
pub struct ActionDisplay<'a>(pub Action, pub &'a World);

impl fmt::Display for ActionDisplay<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(action, before) = self;
        let command = |n: usize| match before.attempts[n].stage {
            Stage::Reserving => "reserve",
            Stage::Dispatching => "dispatch",
            Stage::Finishing => "finish",
            Stage::Releasing => "release",
            Stage::Idle | Stage::Granted | Stage::Calling | Stage::Over => "command",
        };
        match action {
            Action::Tick => write!(f, "time passes, as long as a lease"),
            Action::Begins(n) => {
                write!(f, "{}'s client sends its request; {0} sends reserve", name(*n))
            }
            Action::Arrives(n) => {
                write!(f, "{}'s {} reaches the store", name(*n), command(*n))
            }
            Action::Hears(n) => write!(f, "{} hears the store's answer", name(*n)),
            Action::AsksAgain(n) => {
                let why = match before.attempts[*n].heard {
                    StoreReply::Busy => "has waited for the busy key",
                    StoreReply::NotYet
                    | StoreReply::Proceed(_)
                    | StoreReply::ActionDisplay
                    | StoreReply::Go
                    | StoreReply::Lost => "has no answer",
                };
                write!(f, "{} {why} and sends its {} again", name(*n), command(*n))
            }
            Action::GivesUp(n) => {
                write!(f, "{} has no answer to its {} and gives up", name(*n), command(*n))
            }
            Action::LateArrives(n, kind) => {
                write!(f, "a {} of {} reaches the store, late", kind.as_str(), name(*n))
            }
            Action::BackgroundArrives(n) => {
                write!(f, "{}'s background release reaches the store", name(*n))
            }
            Action::Sends(n) => write!(f, "{} sends the request upstream", name(*n)),
            Action::GivesBack(n) => {
                write!(
                    f,
                    "{} finds its lease over, or cannot connect, and gives the key back",
                    name(*n)
                )
            }
            Action::Executes(n) => write!(f, "the upstream EXECUTES {}'s request", name(*n)),
            Action::Answered(n) => write!(f, "{} gets the upstream's answer", name(*n)),
            Action::AnsweredTooLarge(n) => {
                write!(f, "{} gets an answer that cannot be kept", name(*n))
            }
            Action::Refused(n) => {
                write!(f, "the upstream refuses {}'s request unprocessed", name(*n))
            }
            Action::CallLost(n) => write!(f, "{}'s call ends without an answer", name(*n)),
            Action::RequestLost(n) => write!(f, "{}'s request is lost on its way", name(*n)),
            Action::Renews(n) => write!(f, "{} sends a renewal", name(*n)),
            Action::Decides => {
                write!(f, "the operator finds out what happened and sends a resolution")
            }
            Action::ResolutionArrives => write!(f, "a copy of the resolution reaches the store"),
            Action::Stream(n, action) => action.describe(name(*n), f),
        }
    }
}
