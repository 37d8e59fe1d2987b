//! The verdict of a run. It comes from the book, never from a gateway.

use std::time::Duration;

use oncegate_rig::tally::Tally;
use oncegate_rig::{Rig, Verdict};

use super::book::{Entry, Execution};

/// A store counts a retention by the time of day, and the book by a monotonic clock.
const CLOCK_TOLERANCE: Duration = Duration::from_millis(100);
/// A deliberate repeat may be replayed if a store call has failed. But of so many, at least one must run.
const REPEATS_FOR_ONE: usize = 10;

/// Also prints what the run has covered.
pub(super) fn judge(rig: &Rig, entries: &[Entry]) -> Verdict {
    let mut tally = Tally::default();
    for history in rig.clients.histories() {
        let entry = &entries[history.order.number];
        let (effects, effects_max) = (entry.executions.len(), executions_max(entry));
        tally.count(&history, effects, effects_max, |it| it.body["order"] == entry.number);
    }
    let faults = rig.journal.faults();
    let kinds: Vec<_> = faults.iter().map(|(kind, count)| format!("{kind} {count}")).collect();
    println!("faults: {}", kinds.join(", "));
    let count = |applies: fn(&&Entry) -> bool| entries.iter().filter(applies).count();
    let expired = count(|it| it.followed.is_none() && executions_max(it) > 1);
    let repeats = count(|it| it.followed.is_some());
    let repeated = count(|it| it.followed.is_some() && executions_max(it) > 1);
    println!("{expired} operations ran again after their retention");
    println!("{} were sent again, and found their receipt", count(|it| it.was_receipt_found));
    println!("{repeated} of {repeats} deliberate repeats ran");
    if repeated < repeats / REPEATS_FOR_ONE {
        tally.lost += repeats - repeated;
    }
    let (Tally { orders, twice, lost, .. }, faults) = (tally, faults.values().sum::<usize>());
    let last_line =
        format!("chaos: {orders} operations, {faults} faults, {twice} twice, {lost} lost");
    Verdict { last_line, is_good: tally.is_sound(), tally }
}

/// A reservation is made between the sending of a request and its arrival, and its record lives for at
/// least the retention. So two right executions span a retention, whichever was reserved first.
fn executions_max(entry: &Entry) -> usize {
    let spans_retention = |pair: &&[Execution]| {
        let span = pair[1].arrived.saturating_sub(pair[0].sent.min(pair[1].sent));
        span + CLOCK_TOLERANCE >= entry.operation.retention()
    };
    let repeat = entry.executions.get(1).zip(entry.followed);
    let is_deliberate = repeat.is_some_and(|(repeat, followed)| repeat.arrived >= followed);
    1 + entry.executions.windows(2).filter(spans_retention).count() + usize::from(is_deliberate)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chaos::book::{Book, Fate};
    use crate::chaos::policy::Operation;

    /// Each execution is the seconds at which it was sent and at which it arrived.
    fn is_right(operation: Operation, executions: &[(u64, u64)], followed: Option<u64>) -> bool {
        let book = Book::new(Default::default());
        book.add(operation, Fate::Refuses);
        let mut entry = book.entries().remove(0);
        entry.followed = followed.map(Duration::from_secs);
        entry.executions.extend(executions.iter().map(|(sent, arrived)| {
            let [sent, arrived] = [*sent, *arrived].map(Duration::from_secs);
            Execution { gateway: 0, sent, arrived, commits: arrived, lag: None }
        }));
        executions.len() <= executions_max(&entry)
    }

    #[test]
    fn an_order_may_run_again_only_after_its_retention() {
        assert!(is_right(Operation::Brief, &[(0, 0), (4, 4)], None));
        // The first to be reserved was held up, and arrived second.
        assert!(is_right(Operation::Brief, &[(5, 5), (0, 6)], None));
        assert!(!is_right(Operation::Brief, &[(0, 0), (4, 4), (7, 7)], None));
        assert!(!is_right(Operation::Plain, &[(0, 0), (900, 900)], None));
    }

    #[test]
    fn an_order_may_run_once_more_after_another_write_of_its_caller() {
        assert!(is_right(Operation::Consecutive, &[(0, 0), (6, 6)], Some(5)));
        assert!(!is_right(Operation::Consecutive, &[(0, 0), (4, 4)], Some(5)));
        assert!(!is_right(Operation::Consecutive, &[(0, 0), (6, 6), (6, 6)], Some(5)));
    }
}
