//! Searches for a sequential order of calls that explains their responses.
//!
//! This is the algorithm of Wing and Gong, with Lowe's memoisation: a depth-first search over the
//! next call. A call never comes before one that returned before it began. Each pair of done calls
//! and record is visited once. The sequential specification is [`record::step`].

use std::collections::HashSet;
use std::fmt::Write as _;
use std::sync::Arc;

use oncegate_core::{Event, Record, Timestamp, Verdict};
use oncegate_store::record::{self, StoredRecord};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    Event(Event),
    Peek,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Response {
    Verdict(Verdict),
    Record(Option<Record>),
    /// The response was lost. The call may have been applied.
    Nothing,
}

/// One call. `begin` and `end` are ticks of a counter that all callers share.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) begin: u64,
    pub(crate) end: u64,
    /// The store's clock during it.
    pub(crate) now: Timestamp,
    pub(crate) request: Request,
    pub(crate) result: Response,
}

/// The most calls for one key: the width of the bit mask.
pub(crate) const CALLS_MAX: usize = 128;

/// Finds an order, or says why there is none.
pub(crate) fn check(calls: &[Call]) -> Result<(), String> {
    assert!(calls.len() <= CALLS_MAX, "{} calls of one key", calls.len());
    let answered = |call: &&Call| call.result != Response::Nothing;
    let must: u128 = calls
        .iter()
        .enumerate()
        .filter(|(_, call)| answered(call))
        .fold(0, |mask, (at, _)| mask | 1 << at);
    let mut search = Search { calls, must, tried: HashSet::new(), furthest: 0 };
    if search.from(0, None) {
        return Ok(());
    }
    Err(describe(calls, search.furthest))
}

struct Search<'a> {
    calls: &'a [Call],
    must: u128,
    tried: HashSet<(u128, Option<Vec<u8>>)>,
    /// The largest set of calls that could be put in order.
    furthest: u128,
}

impl Search<'_> {
    fn from(&mut self, done: u128, record: Option<&StoredRecord>) -> bool {
        if done & self.must == self.must {
            return true;
        }
        if !self.tried.insert((done, record.map(bytes_of))) {
            return false;
        }
        if done.count_ones() > self.furthest.count_ones() {
            self.furthest = done;
        }
        let open = |at: usize| done & (1 << at) == 0;
        // A call that returned before another began must come first.
        let first_end = (0..self.calls.len())
            .filter(|at| open(*at) && self.must & (1 << at) != 0)
            .map(|at| self.calls[at].end)
            .min()
            .unwrap_or(u64::MAX);
        for (at, call) in self.calls.iter().enumerate() {
            if !open(at) || call.begin > first_end {
                continue;
            }
            if let Some(next) = explain(call, record)
                && self.from(done | 1 << at, next.as_ref())
            {
                return true;
            }
        }
        false
    }
}

/// The record after this call, if the protocol gives the observed response.
fn explain(call: &Call, record: Option<&StoredRecord>) -> Option<Option<StoredRecord>> {
    match &call.request {
        Request::Peek => {
            let live =
                record.and_then(|stored| stored.as_of(call.now)).map(StoredRecord::into_record);
            let fits = call.result == Response::Nothing || call.result == Response::Record(live);
            fits.then(|| record.cloned())
        }
        Request::Event(event) => {
            let (next, verdict) = record::step(call.now, record, event);
            let fits =
                call.result == Response::Nothing || call.result == Response::Verdict(verdict);
            fits.then(|| match next {
                oncegate_core::Next::Keep => record.cloned(),
                oncegate_core::Next::Write(record) => Some(StoredRecord::Readable(record)),
                oncegate_core::Next::Remove => None,
            })
        }
    }
}

fn bytes_of(stored: &StoredRecord) -> Vec<u8> {
    match stored {
        StoredRecord::Readable(record) => record::encode(record),
        StoredRecord::Unreadable => Vec::new(),
    }
}

/// All calls in the order in which they began, with a mark at those that no order reached.
fn describe(calls: &[Call], furthest: u128) -> String {
    let mut text = "no order of these calls explains them (* = never reached):\n".to_owned();
    let mut order: Vec<usize> = (0..calls.len()).collect();
    order.sort_by_key(|at| calls[*at].begin);
    for at in order {
        let Call { begin, end, now, request, result } = &calls[at];
        let mark = if furthest & (1 << at) == 0 { '*' } else { ' ' };
        let _ =
            writeln!(text, "{mark} {begin}..{end} at {}: {request:?}\n      -> {result:?}", now.0);
    }
    text
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use oncegate_core::*;

    use super::*;
    use crate::support::calls;

    const NOW: Timestamp = Timestamp(1_000);

    fn call(begin: u64, end: u64, event: Event, result: Response) -> Call {
        Call { begin, end, now: NOW, request: Request::Event(event), result }
    }

    fn reserve(owner: u8) -> Event {
        Event::Reserve(calls::reserve(owner))
    }

    fn proceeds(fence: u64) -> Response {
        Response::Verdict(Verdict::Reserve(ReserveVerdict::Proceed {
            fence: Fence(fence),
            now: NOW,
        }))
    }

    fn busy() -> Response {
        let lease_left = calls::LEASE;
        let running_for = Duration::ZERO;
        Response::Verdict(Verdict::Reserve(ReserveVerdict::Busy { running_for, lease_left }))
    }

    fn finish(owner: u8) -> Event {
        let claim = Claim { owner: OwnerToken([owner; 16]), fence: Fence(NOW.0) };
        Event::Finish(calls::finish(claim, b"done"))
    }

    fn stored() -> Response {
        Response::Verdict(Verdict::Finish(FinishVerdict::Stored))
    }

    fn replay() -> Response {
        let Event::Finish(Finish { ending: Ending::Completed(response), .. }) = finish(1) else {
            panic!("an answer")
        };
        Response::Verdict(Verdict::Reserve(ReserveVerdict::Replay {
            response: Arc::unwrap_or_clone(response),
            at: NOW,
            ran_for: Duration::ZERO,
            expires_in: calls::RETENTION,
        }))
    }

    #[test]
    fn calls_that_overlap_may_come_in_either_order() {
        assert_eq!(
            check(&[call(0, 3, reserve(1), busy()), call(1, 2, reserve(2), proceeds(1_000))]),
            Ok(())
        );
        let late = [
            call(0, 1, reserve(1), proceeds(1_000)),
            call(2, 5, reserve(2), replay()),
            call(3, 4, finish(1), stored()),
        ];
        assert_eq!(check(&late), Ok(()));
    }

    #[test]
    fn two_that_proceed_are_found() {
        let both =
            [call(0, 3, reserve(1), proceeds(1_000)), call(1, 2, reserve(2), proceeds(1_001))];
        assert!(check(&both).is_err());
    }

    #[test]
    fn a_replay_before_its_ending_began_is_found() {
        let early = [
            call(0, 1, reserve(1), proceeds(1_000)),
            call(2, 3, reserve(2), replay()),
            call(4, 5, finish(1), stored()),
        ];
        assert!(check(&early).is_err());
    }

    #[test]
    fn busy_after_an_acknowledged_ending_is_found() {
        let stale = [
            call(0, 1, reserve(1), proceeds(1_000)),
            call(2, 3, finish(1), stored()),
            call(4, 5, reserve(2), busy()),
        ];
        assert!(check(&stale).is_err());
    }

    #[test]
    fn a_response_that_was_lost_may_have_happened_later_or_never() {
        for (last, holds) in [(busy(), true), (replay(), true), (proceeds(1_000), false)] {
            let lost = [
                call(0, 1, reserve(1), proceeds(1_000)),
                call(2, 3, finish(1), Response::Nothing),
                call(4, 5, reserve(2), busy()),
                call(6, 7, reserve(3), last),
            ];
            assert_eq!(check(&lost).is_ok(), holds);
        }
    }

    #[test]
    fn a_record_that_was_lost_is_found() {
        let seen = Call {
            begin: 2,
            end: 3,
            now: NOW,
            request: Request::Peek,
            result: Response::Record(None),
        };
        assert!(check(&[call(0, 1, reserve(1), proceeds(1_000)), seen]).is_err());
    }
}
