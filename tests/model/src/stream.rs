//! The transitions and invariants of streamed responses.
//!
//! What a gateway has sent of a stream stays in its [`Output`], and any reader may receive any part
//! of it at any later time, again, or never. That covers readers at the same gateway, and every
//! loss, duplicate and delay between gateways. A crashed gateway is one that takes no further step.

use crate::action::{Action, StreamAction};
use crate::mutants::Mutant;
use crate::setup::Setup;
use crate::world::{
    Attempt, ExecutionEnd, Output, Progress, Reader, RecordState, Request, Stage, StoreReply, World,
};

/// The pieces of a whole stream, between its head and its end. Two can have a gap.
const PIECES: u8 = 2;

/// Adds what can happen to the stream that attempt `n` produces, and to the one that it reads.
pub(crate) fn actions(
    setup: &Setup,
    mutant: Option<Mutant>,
    world: &World,
    n: usize,
    actions: &mut Vec<Action>,
) {
    let attempt = &world.attempts[n];
    let mut may = |allowed: bool, action: StreamAction| {
        if allowed {
            actions.push(Action::Stream(n, action));
        }
    };
    // The readers' bugs are seeded in joiners alone, so finding them shows that joins are explored.
    let is = |wrong: Mutant| mutant == Some(wrong) && attempt.output.is_none();
    match attempt.output {
        None => may(attempt.request == Request::Executed, StreamAction::Begins),
        Some(Output { progress: Progress::Running, pieces, .. }) => {
            may(pieces < PIECES, StreamAction::Continues);
            may(pieces == PIECES, StreamAction::Ends);
            may(pieces == PIECES && setup.tombstones, StreamAction::EndsTooLarge);
            may(true, StreamAction::Breaks);
            // The gateway may not know of a reader at another gateway.
            may(attempt.reader.is_none(), StreamAction::Cancels);
        }
        Some(_) => {}
    }
    let outputs = world.attempts.iter().enumerate().filter_map(|(m, one)| Some((m, one.output?)));
    for (from, output) in outputs {
        may(attempt.heard == StoreReply::Busy, StreamAction::Joins { from });
        let Some(reader) = attempt.reader else { continue };
        if output.fence != reader.fence && !is(Mutant::JoinerMixesStreams) {
            continue;
        }
        for piece in 0..output.pieces {
            let accepted = piece == reader.pieces
                || piece > reader.pieces && is(Mutant::JoinerIgnoresGap)
                || piece < reader.pieces && is(Mutant::JoinerRepeatsPiece);
            may(accepted, StreamAction::GetsPiece { from, piece });
        }
        let has_all = reader.pieces == output.pieces || is(Mutant::JoinerEndsAfterGap);
        let is_over = output.progress == Progress::EndSent || is(Mutant::SilenceIsTheEnd);
        may(has_all && is_over, StreamAction::GetsEnd { from });
    }
    let Some(reader) = attempt.reader else { return };
    may(true, StreamAction::Leaves);
    if let Some(record) = world.record.filter(|_| attempt.output.is_none()) {
        let is_same = record.fence == reader.fence || is(Mutant::FallbackWithoutFence);
        let has_response = matches!(record.state, RecordState::Completed(_))
            || record.state == RecordState::Tombstone && is(Mutant::FallbackToTombstone);
        may(is_same && has_response, StreamAction::ReadsRecord);
    }
}

/// Takes one step. Fails with the invariant that it violates.
pub(crate) fn act(
    mutant: Option<Mutant>,
    world: &mut World,
    n: usize,
    action: StreamAction,
) -> Result<(), String> {
    let before = *world;
    let output_of = |from: usize| before.attempts[from].output.ok_or("a stream has no source");
    let reader = before.attempts[n].reader.ok_or("a stream has no reader");
    let attempt = &mut world.attempts[n];
    match action {
        StreamAction::Begins => {
            let fence = attempt.fence;
            attempt.request = Request::None;
            attempt.output = Some(Output { fence, pieces: 0, progress: Progress::Running });
            attempt.reader = Some(Reader { fence, pieces: 0 });
        }
        StreamAction::Continues => {
            let output = output_of(n)?;
            attempt.output = Some(Output { pieces: output.pieces + 1, ..output });
        }
        StreamAction::Ends => ends(mutant, attempt, ExecutionEnd::Completed),
        StreamAction::EndsTooLarge => ends(mutant, attempt, ExecutionEnd::Tombstone),
        StreamAction::Breaks | StreamAction::Cancels => cuts(mutant, attempt, action),
        StreamAction::Leaves => attempt.reader = None,
        StreamAction::Joins { from } => {
            attempt.reader = Some(Reader { fence: output_of(from)?.fence, pieces: 0 });
            attempt.background = attempt.copy_lost;
            attempt.heard = StoreReply::NotYet;
            attempt.stage = Stage::Over;
        }
        StreamAction::GetsPiece { from, piece } => {
            attempt.reader = Some(shows_piece(reader?, output_of(from)?, piece)?);
        }
        StreamAction::GetsEnd { from } => {
            shows_end(&before, reader?, output_of(from)?)?;
            attempt.reader = None;
        }
        StreamAction::ReadsRecord => {
            let record = before.record.ok_or("a joiner reads no record")?;
            let (mut reader, output) = (reader?, output_of(usize::from(record.owner))?);
            let kept = if record.state == RecordState::Tombstone { 0 } else { output.pieces };
            for piece in reader.pieces..kept {
                reader = shows_piece(reader, output, piece)?;
            }
            shows_end(&before, reader, output)?;
            attempt.reader = None;
        }
    }
    Ok(())
}

/// The gateway has the store's verdict on its ending, and sends the end if that was stored.
pub(crate) fn hears_of_ending(mutant: Option<Mutant>, attempt: &mut Attempt, is_stored: bool) {
    let is_held = attempt.output.is_some_and(|output| output.progress == Progress::EndHeld);
    if is_held && (is_stored || mutant == Some(Mutant::EndAlthoughSuperseded)) {
        set_progress(attempt, Progress::EndSent);
    }
}

/// Whether the record belongs to a stream that broke or was cancelled.
pub(crate) fn is_record_of_cut_stream(world: &World) -> bool {
    let mut outputs = world.attempts.iter().filter_map(|attempt| attempt.output);
    let fence = world.record.map(|record| record.fence);
    outputs.any(|output| output.progress == Progress::Cut && Some(output.fence) == fence)
}

fn ends(mutant: Option<Mutant>, attempt: &mut Attempt, ended: ExecutionEnd) {
    let is_early = mutant == Some(Mutant::EndBeforeRecord);
    set_progress(attempt, if is_early { Progress::EndSent } else { Progress::EndHeld });
    attempt.ends(ended);
}

fn cuts(mutant: Option<Mutant>, attempt: &mut Attempt, how: StreamAction) {
    set_progress(attempt, Progress::Cut);
    match (mutant, how) {
        (Some(Mutant::BrokenIsCompleted), StreamAction::Breaks) => {
            attempt.ends(ExecutionEnd::Completed);
        }
        (Some(Mutant::CancelledIsExecuted), StreamAction::Cancels) => {
            attempt.ends(ExecutionEnd::Tombstone);
        }
        (Some(Mutant::BrokenIsReleased), StreamAction::Breaks)
        | (Some(Mutant::CancelledIsReleased), StreamAction::Cancels) => {
            attempt.commands(Stage::Releasing);
        }
        (Some(Mutant::BrokenIsCalledAgain), StreamAction::Breaks) => attempt.stage = Stage::Granted,
        _ => attempt.ends(ExecutionEnd::Unknown),
    }
}

fn set_progress(attempt: &mut Attempt, progress: Progress) {
    attempt.output = attempt.output.map(|output| Output { progress, ..output });
}

/// What a client has seen must stay a prefix of one execution's stream.
fn shows_piece(reader: Reader, output: Output, piece: u8) -> Result<Reader, String> {
    is_one_execution(reader, output)?;
    if piece != reader.pieces {
        return Err("a client was shown a stream with a gap or a repeated piece".to_owned());
    }
    Ok(Reader { pieces: piece + 1, ..reader })
}

/// A client may see an end only after the whole stream, and only if that end is stored.
fn shows_end(world: &World, reader: Reader, output: Output) -> Result<(), String> {
    is_one_execution(reader, output)?;
    let is_stored = world.record.is_some_and(|record| {
        let is_finished =
            matches!(record.state, RecordState::Completed(_) | RecordState::Tombstone);
        is_finished && record.fence == output.fence
    });
    if !is_stored {
        return Err("a client was shown the end of a stream that is not stored".to_owned());
    }
    if reader.pieces < PIECES {
        return Err("a client was shown the end of a stream without all its pieces".to_owned());
    }
    Ok(())
}

fn is_one_execution(reader: Reader, output: Output) -> Result<(), String> {
    if reader.fence != output.fence {
        return Err("a client was shown parts of two executions".to_owned());
    }
    Ok(())
}
