//! Seeded bugs. Each must be found by its visible harm. So the checks on each store step are off
//! for a mutant, and only what clients, the upstream and an idle key show counts.

use crate::setup::{
    HOLD_ONE, HOLD_OTHER, HOLD_RENEWED, HOLD_STREAMS, HOLD_TWO, OPERATOR_ONE, RETRY_ONE,
    RETRY_STREAMS, Setup,
};

/// A mistake, in the store or in the gateway.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// Store: an unfinished record vanishes when its lease ends.
    RecordVanishesWithLease,
    /// Store: a dispatched record is taken over after its lease on a hold route.
    SentIsTakenOver,
    /// Store: reserve on an unknown record proceeds on a hold route.
    UnknownCountsAsFree,
    /// Store: reserve with the owner's own token makes a new reservation.
    ResendIsANewReservation,
    /// Store: reserve with the owner's own token is told busy.
    ResendIsBusy,
    /// Store: fingerprints are not compared.
    MismatchNotChecked,
    /// Store: fingerprints are compared after *busy*.
    MismatchAfterBusy,
    /// Store: a claim whose lease is over stays busy.
    ClaimNeverEnds,
    /// Store: a take-over keeps the fence.
    FenceStays,
    /// Store: dispatch does not compare the claim.
    DispatchWithoutClaim,
    /// Store: finish does not compare the claim.
    FinishWithoutClaim,
    /// Store: a response that comes when the record is unknown is refused.
    LateResponseRefused,
    /// Store: release does not compare the owner.
    ReleaseWithoutOwner,
    /// Store: the owner cannot release a record that became unknown by lease expiry.
    ReleaseRefusesUnknown,
    /// Store: a reassertion is taken after its deadline.
    ReassertWithoutDeadline,
    /// Store: a resolution does not compare the fence.
    ResolveWithoutFence,
    /// Gateway: releases when the call ended without a response.
    ReleasesAfterTimeOut,
    /// Gateway: calls the upstream again when the call ended without a response.
    CallsAgainAfterTimeOut,
    /// Gateway: two-phase, sends without a dispatch.
    SendsWithoutGo,
    /// Gateway: two-phase, sends although it was told that the reservation is lost.
    SendsWhenLost,
    /// Gateway: does not check its lease before the first byte, on a retry route.
    NoDeadlineOnRetry,
    /// Gateway: the same on a hold route whose key an operator frees.
    NoDeadlineWithOperator,
    /// Gateway: counts its lease from the response and not from before the command.
    LeaseFromResponse,
    /// Gateway: counts its lease from the last time it asked, though an earlier copy may have
    /// landed first, while it waited for a busy key.
    LeaseFromLastAsk,
    /// Gateway: abandons a reserve without releasing its token.
    NoBackgroundRelease,
    /// Gateway: forgets, while it waits for a busy key, that an earlier copy may still land.
    WaitForgetsLostCopy,
    /// Gateway: releases the key, and forgets that a copy of its reserve may still arrive.
    ReleaseForgetsLostCopy,
    /// Gateway: two-phase, does not release a reservation that was reported lost.
    LostIsNotGivenBack,
    /// Gateway: responds before the response is stored.
    ShowsBeforeRecord,
    /// Stream: sends the end before the record is stored.
    EndBeforeRecord,
    /// Stream: sends the end although the store refused the ending.
    EndAlthoughSuperseded,
    /// Stream: stores what it has of a broken stream as the response.
    BrokenIsCompleted,
    /// Stream: releases the key of a broken stream.
    BrokenIsReleased,
    /// Stream: calls the upstream again after a stream broke.
    BrokenIsCalledAgain,
    /// Stream: stores a tombstone for a cancelled stream.
    CancelledIsExecuted,
    /// Stream: releases the key of a cancelled stream.
    CancelledIsReleased,
    /// Joiner: ends its client's stream normally when nothing more comes.
    SilenceIsTheEnd,
    /// Joiner: passes on a piece although an earlier one was lost.
    JoinerIgnoresGap,
    /// Joiner: passes on a duplicate.
    JoinerRepeatsPiece,
    /// Joiner: passes on the end although the last piece was lost.
    JoinerEndsAfterGap,
    /// Joiner: takes the pieces of any execution of its key.
    JoinerMixesStreams,
    /// Joiner: continues from a completed record without comparing the fence.
    FallbackWithoutFence,
    /// Joiner: takes a tombstone for the rest of its stream.
    FallbackToTombstone,
}

/// A mutant, its name, and where it is looked for.
pub const MUTANTS: [(Mutant, &str, Setup); 43] = [
    (Mutant::RecordVanishesWithLease, "a record vanishes with its lease", HOLD_ONE),
    (Mutant::SentIsTakenOver, "a dispatched record is taken over after its lease", HOLD_ONE),
    (Mutant::UnknownCountsAsFree, "unknown counts as free", HOLD_ONE),
    (Mutant::ResendIsANewReservation, "a re-sent reserve is a new reservation", HOLD_ONE),
    (Mutant::ResendIsBusy, "a re-sent reserve is told busy", HOLD_ONE),
    (Mutant::MismatchNotChecked, "fingerprints are not compared", HOLD_OTHER),
    (Mutant::MismatchAfterBusy, "fingerprints are compared after busy", HOLD_OTHER),
    (Mutant::ClaimNeverEnds, "a claim never ends", HOLD_TWO),
    (Mutant::FenceStays, "a take-over keeps the fence", RETRY_ONE),
    (Mutant::DispatchWithoutClaim, "dispatch does not compare the claim", HOLD_TWO),
    (Mutant::FinishWithoutClaim, "finish does not compare the claim", RETRY_ONE),
    (Mutant::LateResponseRefused, "a late answer is refused", HOLD_ONE),
    (Mutant::ReleaseWithoutOwner, "release does not compare the owner", HOLD_ONE),
    (Mutant::ReleaseRefusesUnknown, "an owner cannot free what its lease made unknown", HOLD_ONE),
    (Mutant::ReassertWithoutDeadline, "reassert has no deadline", OPERATOR_ONE),
    (Mutant::ResolveWithoutFence, "a resolution does not compare the fence", OPERATOR_ONE),
    (Mutant::ReleasesAfterTimeOut, "a call without an answer is released", HOLD_ONE),
    (Mutant::CallsAgainAfterTimeOut, "a call without an answer is made again", HOLD_ONE),
    (Mutant::SendsWithoutGo, "two-phase sends without asking", HOLD_TWO),
    (Mutant::SendsWhenLost, "two-phase sends when told lost", HOLD_TWO),
    (Mutant::NoDeadlineOnRetry, "no look at the lease before the first byte, retry", RETRY_ONE),
    (Mutant::NoDeadlineWithOperator, "the same, with an operator", OPERATOR_ONE),
    (Mutant::LeaseFromResponse, "the lease is counted from the answer", RETRY_ONE),
    (Mutant::LeaseFromLastAsk, "the lease is counted from the last ask", RETRY_WAITING),
    (Mutant::NoBackgroundRelease, "a reserve without an answer is not given back", HOLD_ONE),
    (Mutant::WaitForgetsLostCopy, "waiting forgets a lost reserve", HOLD_ONE),
    (Mutant::ReleaseForgetsLostCopy, "release forgets a lost reserve", HOLD_RENEWED),
    (Mutant::LostIsNotGivenBack, "two-phase, what is lost is not given back", HOLD_TWO),
    (Mutant::ShowsBeforeRecord, "the answer is shown before it is on record", HOLD_ONE),
    (Mutant::EndBeforeRecord, "a stream's end is sent before it is on record", HOLD_STREAMS),
    (Mutant::EndAlthoughSuperseded, "the end of a superseded stream is sent", RETRY_STREAMS),
    (Mutant::BrokenIsCompleted, "a broken stream is stored as complete", HOLD_STREAMS),
    (Mutant::BrokenIsReleased, "a broken stream is released", HOLD_STREAMS),
    (Mutant::BrokenIsCalledAgain, "a broken stream is requested again", HOLD_STREAMS),
    (Mutant::CancelledIsExecuted, "a cancelled stream counts as executed", HOLD_STREAMS),
    (Mutant::CancelledIsReleased, "a cancelled stream is released", HOLD_STREAMS),
    (Mutant::SilenceIsTheEnd, "silence counts as a stream's end", HOLD_STREAMS),
    (Mutant::JoinerIgnoresGap, "a joiner does not notice a lost piece", HOLD_STREAMS),
    (Mutant::JoinerRepeatsPiece, "a joiner does not notice a duplicate", HOLD_STREAMS),
    (Mutant::JoinerEndsAfterGap, "a joiner does not notice a lost last piece", HOLD_STREAMS),
    (Mutant::JoinerMixesStreams, "a joiner takes pieces of any execution", RETRY_STREAMS),
    (
        Mutant::FallbackWithoutFence,
        "a joiner continues from the record of any execution",
        RETRY_STREAMS,
    ),
    (Mutant::FallbackToTombstone, "a joiner continues from a tombstone", HOLD_STREAMS),
];

/// Room for one more re-send than [`RETRY_ONE`].
const RETRY_WAITING: Setup = Setup { resends: 2, renewals: 0, ..RETRY_ONE };
