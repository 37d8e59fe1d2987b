//! The clients. Each keeps its request, and sends it to one gateway after the other until it has a final response.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::{StreamExt as _, stream};
use oncegate_test_support::wait::until;
use oncegate_test_support::{Connection, Gate, Request, Response};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::fleet::Fleet;
use crate::journal::Journal;
use crate::order::Order;
use crate::tally::{Ending, History, Success};

/// The header in which a client says when it sent the request, in milliseconds of the run.
pub const SENT: &str = "X-Sent";
/// The header in which a client says to which gateway it sent the request.
pub const GATEWAY: &str = "X-Gateway";
/// For [`Clients::place_all`].
const ORDERS_AT_ONCE: usize = 16;

/// How the clients retry.
pub struct Retries {
    /// Between two attempts.
    pub pause_ms: Range<u64>,
    /// Each attempt draws one of these timeouts.
    pub timeouts: [Duration; 2],
    /// Then the order is lost.
    pub give_up_after: Duration,
    /// Whether somebody settles unknown outcomes. Then clients wait for that, and accept `answer-not-kept`.
    pub awaits_settling: bool,
    /// How many requests are under way at a time.
    pub requests_at_once: usize,
    /// How many clients retry or pause at a time. Those that have only got 503 do not count: nothing was sent.
    pub retries_at_once: usize,
}

impl Default for Retries {
    fn default() -> Self {
        Self {
            pause_ms: 20..80,
            timeouts: [Duration::MAX; 2],
            give_up_after: Duration::from_secs(180),
            awaits_settling: false,
            requests_at_once: Semaphore::MAX_PERMITS,
            retries_at_once: Semaphore::MAX_PERMITS,
        }
    }
}

/// All clients of a run.
pub struct Clients {
    fleet: Arc<Fleet>,
    journal: Arc<Journal>,
    retries: Retries,
    request_slots: Semaphore,
    retry_slots: Semaphore,
    histories: Mutex<BTreeMap<usize, History>>,
    statuses: Mutex<BTreeMap<Option<u16>, usize>>,
}

/// Clients that place one new payment after the other.
pub struct Shoppers {
    /// How many new orders of each shopper have ended.
    ended: Vec<Arc<AtomicUsize>>,
    enough: Gate,
    tasks: JoinSet<()>,
}

impl Clients {
    pub(crate) fn new(fleet: Arc<Fleet>, journal: Arc<Journal>, retries: Retries) -> Self {
        let [request_slots, retry_slots] =
            [retries.requests_at_once, retries.retries_at_once].map(Semaphore::new);
        let (histories, statuses) = Default::default();
        Self { fleet, journal, retries, request_slots, retry_slots, histories, statuses }
    }

    /// Places or repeats an order, and enters how that has ended.
    pub async fn place(&self, order: &Order) {
        self.edit(order, |history| history.unanswered += 1);
        let Some(ending) = self.ask(order).await else { return };
        self.edit(order, |history| {
            history.unanswered -= 1;
            history.endings.push(ending);
        });
    }

    /// Sends an order to two gateways at once.
    pub async fn place_twins(&self, order: &Order) {
        tokio::join!(self.place(order), self.place(order));
    }

    /// Places these orders, some at a time.
    pub async fn place_all(&self, orders: impl Iterator<Item = Order>) {
        let place = |order: Order| async move { self.place(&order).await };
        stream::iter(orders).for_each_concurrent(ORDERS_AT_ONCE, place).await;
    }

    /// Repeats every order, as if its client had missed the response. A record that the store has lost shows now.
    pub async fn repeat_all(&self) {
        self.place_all(self.histories().into_iter().map(|history| history.order)).await;
    }

    /// Starts `count` shoppers, with numbers from `first` on. After each order, a shopper repeats its previous one.
    pub fn keep_shopping(
        self: &Arc<Self>,
        count: usize,
        first: usize,
        pause: Duration,
    ) -> Shoppers {
        let ended: Vec<Arc<AtomicUsize>> = (0..count).map(|_| Arc::default()).collect();
        let enough = Gate::new();
        let shop = |(first, ended): (usize, &Arc<AtomicUsize>)| {
            let (clients, ended, enough) = (self.clone(), ended.clone(), enough.clone());
            async move {
                for number in (first..).step_by(count) {
                    clients.place(&Order::payment(number)).await;
                    ended.fetch_add(1, Ordering::Relaxed);
                    clients.place(&Order::payment(number.saturating_sub(count).max(first))).await;
                    if timeout(pause, enough.passed()).await.is_ok() {
                        return;
                    }
                }
            }
        };
        let tasks = (first..).zip(&ended).map(shop).collect();
        Shoppers { ended, enough, tasks }
    }

    /// Retries until there is a final response, and leaves that out of the count.
    pub async fn ask(&self, order: &Order) -> Option<Ending> {
        let retrying = async {
            let mut is_retry = false;
            loop {
                let _slot = if is_retry { self.retry_slots.acquire().await.ok() } else { None };
                let response = self.attempt(order, is_retry).await;
                if let Some(ending) = response.as_ref().and_then(|response| self.ending(response)) {
                    return ending;
                }
                is_retry |= response.is_none_or(|response| response.status != 503);
                let pause = rand::random_range(self.retries.pause_ms.clone());
                sleep(Duration::from_millis(pause)).await;
            }
        };
        timeout(self.retries.give_up_after, retrying).await.ok()
    }

    /// Of all orders, by their numbers.
    pub fn histories(&self) -> Vec<History> {
        self.histories.lock().values().cloned().collect()
    }

    /// The numbers of the gateways for which first attempts are waiting, one for each attempt.
    pub fn first_attempts(&self) -> Vec<usize> {
        self.histories.lock().values().filter_map(|history| history.first_attempt_at).collect()
    }

    /// How many attempts have got each status. `None` is a broken connection or a timeout.
    pub fn statuses(&self) -> BTreeMap<Option<u16>, usize> {
        self.statuses.lock().clone()
    }

    async fn attempt(&self, order: &Order, is_retry: bool) -> Option<Response> {
        let _slot = self.request_slots.acquire().await;
        let gateway = self.edit(order, |history| {
            history.attempts += 1;
            let gateway = self.fleet.pick(order.number + history.attempts)?;
            history.first_attempt_at = (!is_retry).then_some(gateway.number);
            Some(gateway)
        })?;
        let request = (order.request.clone())
            .header(GATEWAY, gateway.number.to_string())
            .header(SENT, self.journal.now().as_millis().to_string());
        let patience = self.retries.timeouts[usize::from(rand::random::<bool>())];
        let response = timeout(patience, send(gateway.address, &request)).await;
        let response = response.ok().and_then(Result::ok);
        self.edit(order, |history| history.first_attempt_at = None);
        let seen = response.as_ref().map(|it| (it.status, it.outcome().unwrap_or_default()));
        *self.statuses.lock().entry(seen.map(|(status, _)| status)).or_default() += 1;
        self.journal.note(format_args!("order {}: {seen:?} at #{}", order.number, gateway.number));
        response
    }

    /// `None` if the client must retry.
    fn ending(&self, response: &Response) -> Option<Ending> {
        let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        let awaits_settling = self.retries.awaits_settling;
        match (response.status, response.outcome()) {
            (_, Some("unknown")) => (!awaits_settling).then_some(Ending::Unknown),
            // 200 is the response of a probe.
            (status, outcome) if status == 201 || (status == 200 && awaits_settling) => {
                let location = response.header("Location").map(str::to_owned);
                let is_stored = outcome != Some("not-stored");
                Some(Ending::Served { success: Success { body, location }, is_stored })
            }
            (409, _) if awaits_settling && body["code"] == "answer-not-kept" => {
                Some(Ending::NotKept)
            }
            (302 | 409 | 429 | 500.., outcome) if outcome != Some("replayed") => None,
            (status, _) => Some(Ending::Failed(status, response.text())),
        }
    }

    fn edit<T>(&self, order: &Order, edit: impl FnOnce(&mut History) -> T) -> T {
        let mut histories = self.histories.lock();
        edit(histories.entry(order.number).or_insert_with(|| History::new(order.clone())))
    }
}

impl Shoppers {
    /// Waits until so many more new orders have ended.
    pub async fn until_more(&self, orders: usize) {
        let ended = || self.counts().sum::<usize>();
        let enough = ended() + orders;
        until("answers to new orders", async || (ended() >= enough).then_some(())).await;
    }

    /// Waits until each shopper has ended a new order.
    pub async fn until_each_has_more(&self) {
        let before: Vec<usize> = self.counts().collect();
        let has_more = || self.counts().zip(&before).all(|(now, before)| now > *before);
        until("a response for each shopper", async || has_more().then_some(())).await;
    }

    fn counts(&self) -> impl Iterator<Item = usize> {
        self.ended.iter().map(|ended| ended.load(Ordering::Relaxed))
    }

    /// Lets each finish its order.
    pub async fn stop(self) {
        self.enough.open();
        self.tasks.join_all().await;
    }
}

/// Sends a request once, on a new connection.
pub async fn send(server: SocketAddr, request: &Request) -> io::Result<Response> {
    let mut connection = Connection::try_to(server).await?;
    connection.send(request).await?;
    connection.response(request.method()).await
}
