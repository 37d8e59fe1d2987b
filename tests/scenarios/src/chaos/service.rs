//! The upstream of a run. It treats an order as its fate says, answers probes slowly, and dies now and then.

use std::sync::Arc;
use std::time::Duration;

use oncegate_rig::clients::{GATEWAY, SENT};
use oncegate_rig::order::number_in;
use oncegate_test_support::receipts::{HEADER, receipt_of};
use oncegate_test_support::upstream::{End, Execution, Reply, Upstream};
use oncegate_test_support::wait::Gate;
use parking_lot::Mutex;
use rand::RngExt as _;
use rand::rngs::StdRng;
use tokio::time::sleep;

use super::book::{Arrival, Book, Failure, Fate, Party};
use super::policy::{PROBE_TIMEOUT, UPSTREAM_TIMEOUT};

pub(super) struct Service {
    upstream: Upstream,
    book: Arc<Book>,
}

impl Service {
    pub(super) fn new(upstream: Upstream, book: Arc<Book>, random: StdRng) -> Self {
        let (shared, random) = (book.clone(), Mutex::new(random));
        upstream.always(move |request| {
            let reply = match request.path().strip_prefix("/probe/") {
                Some(question) => {
                    let delay = probe_delay(&mut random.lock());
                    respond_to_probe(&shared, question, delay)
                }
                None => respond_to_order(&shared, request),
            };
            reply.unwrap_or_else(|| panic!("no client or policy makes this request: {request:?}"))
        });
        Self { upstream, book }
    }

    /// Closes all connections now and then, and refuses new ones for a while.
    pub(super) async fn disturb(&mut self, mut random: StdRng, end: Duration) {
        let journal = &self.book.journal;
        while let Some(pause) = journal.pause_before(end, &mut random, 8_000..25_000) {
            sleep(pause).await;
            let outage = Duration::from_millis(random.random_range(0..1_500));
            journal.fault("upstream-died", format_args!("for {outage:?}"));
            self.book.dies(Party::Upstream);
            self.upstream.refuse().await;
            sleep(outage).await;
            self.book.upstream_is_back();
            self.upstream.open();
        }
    }
}

fn respond_to_order(book: &Book, request: &Execution) -> Option<Reply> {
    let (order, key, receipt) =
        (number_in(&request.body), request.bare_key().to_owned(), receipt_of(request));
    let gateway = request.headers.one(GATEWAY)?.parse().ok()?;
    let sent = Duration::from_millis(request.headers.one(SENT)?.parse().ok()?);
    let response = receipt.iter().fold(success(201, order), |reply, it| reply.header(HEADER, it));
    Some(match book.arrive(Arrival { order, gateway, sent, key, receipt }) {
        Fate::Responses(delay) => delayed(response, delay),
        Fate::Refuses => Reply::status(503).header("Retry-After", "1"),
        Fate::Fails { how: Failure::Closes, .. } => Reply::nothing(End::Close),
        Fate::Fails { how: Failure::TimesOut, .. } => Reply::status(504),
        Fate::Fails { how: Failure::Hangs, .. } => {
            delayed(Reply::nothing(End::Close), 2 * UPSTREAM_TIMEOUT)
        }
    })
}

/// The question is `REVISION/CALLER/KEY`. The key is looked up before the delay, so the response may be
/// outdated when it arrives.
fn respond_to_probe(book: &Book, question: &str, delay: Duration) -> Option<Reply> {
    let [revision, _caller, key] = question.split('/').collect::<Vec<_>>()[..] else { return None };
    // A derived key has a colon, which a path encodes.
    let key = key.replace("%3A", ":");
    let Some((order, is_found)) = book.look_up(revision.parse().ok()?, &key) else {
        book.journal.note(format_args!("a probe for {key}, with which no request has arrived"));
        return Some(delayed(Reply::status(404), delay));
    };
    let (reply, word) = match is_found {
        true => (success(200, order), "found"),
        false => (Reply::status(404), "not found"),
    };
    book.journal.note(format_args!(
        "order {order}: {word} by a probe of revision {revision}, which takes {delay:?}"
    ));
    Some(delayed(reply, delay))
}

/// Half of the probes are slow, and some of those too slow.
fn probe_delay(random: &mut StdRng) -> Duration {
    match random.random_bool(0.5) {
        true => {
            Duration::from_millis(random.random_range(0..PROBE_TIMEOUT.as_millis() as u64 + 500))
        }
        false => Duration::ZERO,
    }
}

fn success(status: u16, order: usize) -> Reply {
    Reply::status(status).json(&format!("{{\"order\":{order}}}"))
}

fn delayed(reply: Reply, delay: Duration) -> Reply {
    let gate = Gate::new();
    let reply = reply.held_by(&gate);
    tokio::spawn(async move {
        sleep(delay).await;
        gate.open();
    });
    reply
}
