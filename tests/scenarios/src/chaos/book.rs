//! What really happened to each order: its executions at the upstream.
//!
//! A commit is a point in time that probes and exports compare with the clock, not the work of a timer. It
//! is computed from a moment that is known to be no later than the gateway's departure. So a busy machine
//! cannot make the upstream commit later than `probe.after` promises.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use oncegate_rig::journal::Journal;
use parking_lot::Mutex;

use super::policy::{Operation, UPSTREAM_TIMEOUT};

/// What the upstream does with the first request of an order. It executes and answers all later ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// Commits at once, and answers after this time.
    Responses(Duration),
    /// 503 with `Retry-After`, and no execution.
    Refuses,
    /// Gives no usable response. With a `lag`, it commits so long after the gateway has gone; without, never.
    Fails { how: Failure, lag: Option<Duration> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Failure {
    Closes,
    /// 504, as from a proxy.
    TimesOut,
    /// Stays silent until the gateway's timeout.
    Hangs,
}

/// Whose death closes connections to the upstream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Party {
    /// A gateway, by the number of its start.
    Gateway(usize),
    Upstream,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Execution {
    pub(super) gateway: usize,
    /// When the client sent the request. The reservation and the gateway's timeout began later.
    pub(super) sent: Duration,
    pub(super) arrived: Duration,
    pub(super) commits: Duration,
    /// As in [`Fate::Fails`]; `None` for an execution that is answered.
    pub(super) lag: Option<Duration>,
}

impl Execution {
    fn shorten(&mut self, party: Party, died: Duration) {
        if party == Party::Upstream || party == Party::Gateway(self.gateway) {
            self.commits = self.commits.min(died + self.lag.unwrap_or_default());
        }
    }
}

/// A request that the upstream has read.
#[derive(Default)]
pub(super) struct Arrival {
    pub(super) order: usize,
    pub(super) gateway: usize,
    pub(super) sent: Duration,
    pub(super) key: String,
    pub(super) receipt: Option<String>,
}

#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) number: usize,
    pub(super) operation: Operation,
    pub(super) fate: Fate,
    /// As the upstream got it, once a request has arrived.
    pub(super) key: Option<String>,
    /// What its execution has stored.
    receipt: Option<String>,
    pub(super) was_receipt_found: bool,
    /// In the order of their arrival.
    pub(super) executions: Vec<Execution>,
    /// When its caller began another write. After that, `only_consecutive` lets the order run once more.
    pub(super) followed: Option<Duration>,
}

impl Entry {
    pub(super) fn is_committed(&self, at: Duration) -> bool {
        self.executions.iter().any(|execution| execution.commits <= at)
    }
}

pub(super) struct Book {
    pub(super) journal: Arc<Journal>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// By the number of the order.
    entries: Vec<Entry>,
    deaths: HashMap<Party, Duration>,
    /// The paths of earlier revisions' probes are gone: they answer 404 for every key.
    revision_min: usize,
}

impl Book {
    pub(super) fn new(journal: Arc<Journal>) -> Self {
        Self { journal, state: Mutex::default() }
    }

    /// Returns the number of the new order.
    pub(super) fn add(&self, operation: Operation, fate: Fate) -> usize {
        let entries = &mut self.state.lock().entries;
        let number = entries.len();
        self.journal.note(format_args!("order {number}: {operation:?}, {fate:?}"));
        entries.push(Entry {
            number,
            operation,
            fate,
            key: None,
            receipt: None,
            was_receipt_found: false,
            executions: Vec::new(),
            followed: None,
        });
        number
    }

    pub(super) fn follow(&self, order: usize, by: usize) {
        self.state.lock().entries[order].followed = Some(self.journal.now());
        self.journal.note(format_args!("order {order}: its caller goes on with order {by}"));
    }

    /// Enters a request, and returns what the upstream does with it. It does not look at earlier keys: only the
    /// gateways and their receipts prevent a second execution.
    pub(super) fn arrive(&self, Arrival { order, gateway, sent, key, receipt }: Arrival) -> Fate {
        let State { entries, deaths, .. } = &mut *self.state.lock();
        let (entry, arrived) = (&mut entries[order], self.journal.now());
        if receipt.is_some() && receipt == entry.receipt {
            entry.was_receipt_found = true;
            self.journal.note(format_args!("order {order}: receipt found, for #{gateway}"));
            // A twin waits for the commit.
            return Fate::Responses(entry.executions[0].commits.saturating_sub(arrived));
        }
        let fate = if entry.key.replace(key).is_some() {
            Fate::Responses(Duration::ZERO)
        } else {
            entry.fate
        };
        let (commits, lag) = match fate {
            Fate::Responses(_) => (arrived, None),
            Fate::Refuses | Fate::Fails { lag: None, .. } => {
                self.journal.note(format_args!("order {order}: not executed, for #{gateway}"));
                return fate;
            }
            Fate::Fails { how: Failure::Hangs, lag: Some(lag) } => {
                (sent + UPSTREAM_TIMEOUT + lag, Some(lag))
            }
            Fate::Fails { how: Failure::Closes | Failure::TimesOut, lag: Some(lag) } => {
                (arrived + lag, Some(lag))
            }
        };
        let mut execution = Execution { gateway, sent, arrived, commits, lag };
        // The request may have waited in a socket since then.
        for (party, died) in deaths {
            execution.shorten(*party, *died);
        }
        entry.executions.push(execution);
        entry.receipt = receipt;
        self.journal.note(format_args!("order {order}: EXECUTED, {execution:.2?}"));
        fate
    }

    /// Call it before the connections close. The lag of their requests counts from now at the latest.
    pub(super) fn dies(&self, party: Party) {
        let (mut state, now) = (self.state.lock(), self.journal.now());
        state.deaths.insert(party, now);
        for execution in state.entries.iter_mut().flat_map(|entry| &mut entry.executions) {
            execution.shorten(party, now);
        }
    }

    pub(super) fn upstream_is_back(&self) {
        self.state.lock().deaths.remove(&Party::Upstream);
    }

    /// Call it when every gateway has this revision.
    pub(super) fn retire_probes_before(&self, revision: usize) {
        self.state.lock().revision_min = revision;
    }

    /// The number of the order that came with this key, and whether a probe of this revision finds it now.
    pub(super) fn look_up(&self, revision: usize, key: &str) -> Option<(usize, bool)> {
        let state = self.state.lock();
        let entry = state.entries.iter().rfind(|entry| entry.key.as_deref() == Some(key))?;
        let is_found = revision >= state.revision_min && entry.is_committed(self.journal.now());
        Some((entry.number, is_found))
    }

    pub(super) fn entries(&self) -> Vec<Entry> {
        self.state.lock().entries.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_commits_within_its_lag_after_its_gateway_has_died() {
        let book = Book::new(Arc::default());
        let lag = Duration::from_secs(1);
        for _ in 0..3 {
            book.add(Operation::Probed, Fate::Fails { how: Failure::Hangs, lag: Some(lag) });
        }
        let sent = Duration::from_secs(3600);
        book.arrive(Arrival { order: 0, gateway: 7, sent, ..Arrival::default() });
        book.dies(Party::Gateway(7));
        let died = book.journal.now();
        book.arrive(Arrival { order: 1, gateway: 7, sent, ..Arrival::default() });
        book.arrive(Arrival { order: 2, gateway: 8, sent, ..Arrival::default() });
        let commits: Vec<_> = book.entries().iter().map(|it| it.executions[0].commits).collect();
        assert!(commits[0] <= died + lag && commits[1] <= died + lag, "{commits:?}");
        assert_eq!(commits[2], sent + UPSTREAM_TIMEOUT + lag);
    }
}
