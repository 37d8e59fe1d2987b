//! Reads and changes each caller's [`Deliveries`] in the store.
//!
//! A list is replaced by compare-and-set, so concurrent writers undo each other's attempts. Therefore a gateway has
//! at most one writer for each caller. It applies all changes that have queued up, in their order, and writes the
//! result once. Each request still waits until its own change is stored.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use oncegate_core::deliveries::Deliveries;
use oncegate_store::Error;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};
use tokio_util::task::TaskTracker;

use super::metadata::Value;
use super::metered::MeteredStore;
use crate::base::clock;

/// How long a request waits for a list to be read or changed.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The upper bound of the random pause between two turns of a writer. Without a pause, a gateway that always has
/// changes would never let another gateway's attempt succeed.
const PAUSE_MAX: Duration = Duration::from_millis(5);

/// Why a list was not read or changed: the code of the store's error.
pub(crate) type FailureCode = &'static str;
const TIMED_OUT: FailureCode = "timed-out";

/// A caller's list, as one request has read it.
pub(crate) struct Recalled {
    /// The name under which the list is stored. It may depend on headers, which the request loses when it is sent.
    name: Arc<str>,
    /// The stored form of `seen`.
    stored: Value,
    pub(crate) seen: Deliveries,
}

impl Recalled {
    /// Stands in for a list that could not be read.
    pub(crate) fn empty(name: Arc<str>) -> Self {
        Self { name, stored: None, seen: Deliveries::default() }
    }
}

/// Changes a list. The second argument is the list as its request has read it. It may be called several times.
type Edit = Box<dyn Fn(&mut Deliveries, &Deliveries) + Send + Sync>;

/// The change of one request, which waits for the result.
struct QueuedChange {
    recalled: Arc<Recalled>,
    edit: Edit,
    result: oneshot::Sender<Result<(), FailureCode>>,
}

/// The lists of all callers.
pub(crate) struct DeliveryLists {
    store: Arc<MeteredStore>,
    tasks: TaskTracker,
    /// The queue of each running writer, by the name of its list. It has no limit, because every request in it waits.
    queues: Mutex<HashMap<Arc<str>, mpsc::UnboundedSender<QueuedChange>>>,
}

impl DeliveryLists {
    pub(crate) fn new(store: Arc<MeteredStore>, tasks: TaskTracker) -> Self {
        Self { store, tasks, queues: Mutex::default() }
    }

    pub(crate) async fn read(&self, name: Arc<str>) -> Result<Recalled, FailureCode> {
        let stored = bounded(self.store.metadata(&name)).await?;
        let seen = Deliveries::parse(stored.as_deref().unwrap_or_default());
        Ok(Recalled { name, stored, seen })
    }

    /// Applies `edit` to the list from which `recalled` was read, and returns when the result is stored.
    pub(crate) async fn change(
        self: &Arc<Self>,
        recalled: Arc<Recalled>,
        edit: impl Fn(&mut Deliveries, &Deliveries) + Send + Sync + 'static,
    ) -> Result<(), FailureCode> {
        let (result, written) = oneshot::channel();
        self.enqueue(QueuedChange { recalled, edit: Box::new(edit), result });
        match timeout(TIMEOUT, written).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) | Err(_) => Err(TIMED_OUT),
        }
    }

    /// Passes the change to the writer of its list, or starts one.
    fn enqueue(self: &Arc<Self>, mut change: QueuedChange) {
        let name = Arc::clone(&change.recalled.name);
        let mut queues = self.queues.lock();
        if let Some(queue) = queues.get(&name) {
            match queue.send(change) {
                Ok(()) => return,
                // The writer has panicked, or its runtime has ended.
                Err(refused) => change = refused.0,
            }
        }
        let (queue, changes) = mpsc::unbounded_channel();
        queues.insert(Arc::clone(&name), queue);
        drop(queues);

        self.tasks.spawn(Arc::clone(self).write_in_turns(name, change, changes));
    }

    /// The writer of one list. It ends when no request waits for it.
    async fn write_in_turns(
        self: Arc<Self>,
        name: Arc<str>,
        first: QueuedChange,
        mut queue: mpsc::UnboundedReceiver<QueuedChange>,
    ) {
        let mut expected = first.recalled.stored.clone();
        let mut changes = vec![first];
        loop {
            while let Ok(change) = queue.try_recv() {
                changes.push(change);
            }
            changes.retain(|change| !change.result.is_closed());

            if !changes.is_empty() {
                let turn = bounded(self.turn(&name, expected.take(), &changes)).await;
                if !matches!(turn, Ok(WriteAttempt::Conflict)) {
                    let result = turn.as_ref().map(drop).map_err(|failure| *failure);
                    for change in changes.drain(..) {
                        // Its request may have left.
                        let _ = change.result.send(result);
                    }
                }
                if let Ok(WriteAttempt::Written(stored)) = turn {
                    expected = Some(stored);
                }
            }

            if changes.is_empty() && self.retire(&name, &queue) {
                return;
            }
            sleep(PAUSE_MAX.mul_f64(rand::random())).await;
        }
    }

    /// Removes the writer's queue, unless a change has arrived in it.
    fn retire(&self, name: &str, queue: &mpsc::UnboundedReceiver<QueuedChange>) -> bool {
        let mut queues = self.queues.lock();
        queue.is_empty() && queues.remove(name).is_some()
    }

    /// Stores `changes`. `expected` is what the store probably has, which usually saves a read.
    async fn turn(
        &self,
        name: &str,
        expected: Value,
        changes: &[QueuedChange],
    ) -> Result<WriteAttempt, Error> {
        let attempt = self.attempt(name, expected, changes).await?;
        if matches!(attempt, WriteAttempt::Written(_)) {
            return Ok(attempt);
        }
        // `expected` may be out of date, so only the stored list can show that there is nothing to change.
        let current = self.store.metadata(name).await?;
        self.attempt(name, current, changes).await
    }

    /// Replaces `before` with the result of `changes`.
    async fn attempt(
        &self,
        name: &str,
        before: Value,
        changes: &[QueuedChange],
    ) -> Result<WriteAttempt, Error> {
        let original = Deliveries::parse(before.as_deref().unwrap_or_default());
        let mut list = original.clone();
        for change in changes {
            (change.edit)(&mut list, &change.recalled.seen);
        }
        let Some((after, kept)) = list.to_stored(clock::now()).filter(|_| list != original) else {
            return Ok(WriteAttempt::Unchanged);
        };

        let is_written = self.store.swap_metadata(name, before, Some(after.clone()), kept).await?;
        Ok(if is_written { WriteAttempt::Written(after) } else { WriteAttempt::Conflict })
    }
}

enum WriteAttempt {
    /// The store now has these bytes.
    Written(Vec<u8>),
    /// The list already has all the changes.
    Unchanged,
    /// Another gateway has changed the list meanwhile.
    Conflict,
}

/// Runs store calls within [`TIMEOUT`].
pub(crate) async fn bounded<T>(
    calls: impl Future<Output = Result<T, Error>>,
) -> Result<T, FailureCode> {
    timeout(TIMEOUT, calls).await.map_err(|_| TIMED_OUT)?.map_err(|error| error.code())
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use oncegate_core::Timestamp;
    use oncegate_core::deliveries::ExecutionId;
    use oncegate_store::{Clock, MemoryStore, Store};

    use super::*;
    use crate::telemetry::metrics::Metrics;

    const NAME: &str = "deliveries-of-ana";

    fn gateway(store: &Arc<MemoryStore>) -> Arc<DeliveryLists> {
        let store = MeteredStore::new(Arc::clone(store) as Arc<dyn Store>, &Metrics::new());
        Arc::new(DeliveryLists::new(Arc::new(store), TaskTracker::new()))
    }

    fn execution(number: u8) -> ExecutionId {
        [number; 11]
    }

    fn far_future() -> Timestamp {
        Timestamp(u64::MAX >> 1)
    }

    async fn recall(lists: &DeliveryLists) -> Arc<Recalled> {
        Arc::new(lists.read(NAME.into()).await.expect("a store in memory"))
    }

    /// Notes a write whose response is delivered.
    async fn write(lists: &Arc<DeliveryLists>, recalled: Arc<Recalled>, number: u8) {
        let note = move |list: &mut Deliveries, seen: &Deliveries| {
            list.follow(seen);
            list.deliver(execution(number), None, far_future());
        };
        lists.change(recalled, note).await.expect("stored");
    }

    #[tokio::test]
    async fn concurrent_changes_of_two_gateways_are_all_stored_and_share_their_writes() {
        let store = Arc::new(MemoryStore::new(Clock::wall()));
        let gateways = [gateway(&store), gateway(&store)];
        let recalled = recall(&gateways[0]).await;
        let writes = (0..200)
            .map(|number| write(&gateways[usize::from(number % 2)], Arc::clone(&recalled), number));
        join_all(writes).await;

        let commands: u64 = gateways.iter().map(|lists| lists.store.durations().count()).sum();
        assert_eq!(commands, 5, "the first read, one write, and one that needs a second attempt");
        let stored = recall(&gateways[0]).await;
        assert!((0..200).all(|number| stored.seen.is_delivered(&execution(number))));
        assert!(gateways.iter().all(|lists| lists.queues.lock().is_empty()));
    }

    #[tokio::test]
    async fn a_merged_write_follows_only_what_its_own_request_has_seen() {
        let lists = gateway(&Arc::new(MemoryStore::new(Clock::wall())));
        let early = recall(&lists).await;
        write(&lists, Arc::clone(&early), 1).await;
        let late = recall(&lists).await;
        write(&lists, Arc::clone(&early), 2).await;
        tokio::join!(
            write(&lists, Arc::clone(&early), 3),
            write(&lists, late, 4),
            write(&lists, early, 5)
        );

        // Only the first response had been delivered when any of the writes arrived.
        let mut expected = Deliveries::default();
        expected.deliver(execution(1), None, far_future());
        expected.follow(&expected.clone());
        for number in 2..=5 {
            expected.deliver(execution(number), None, far_future());
        }
        assert_eq!(recall(&lists).await.seen, expected);
    }

    #[tokio::test]
    async fn a_change_that_leaves_an_outdated_copy_as_it_is_still_reaches_the_store() {
        let lists = gateway(&Arc::new(MemoryStore::new(Clock::wall())));
        let early = recall(&lists).await;
        write(&lists, Arc::clone(&early), 1).await;
        let late = recall(&lists).await;

        let follow = |recalled| lists.change(recalled, Deliveries::follow);
        assert_eq!(tokio::join!(follow(early), follow(late)), (Ok(()), Ok(())));
        assert!(recall(&lists).await.seen.may_have_evidence());
    }

    #[tokio::test]
    async fn a_failure_of_the_store_reaches_each_waiting_request() {
        let store = Arc::new(MemoryStore::new(Clock::wall()));
        let lists = gateway(&store);
        let recalled = recall(&lists).await;
        store.close().await;

        let follow = || lists.change(Arc::clone(&recalled), Deliveries::follow);
        let (one, other) = tokio::join!(follow(), follow());
        assert!(
            one.is_err_and(|failure| failure != TIMED_OUT) && other == one,
            "{one:?} {other:?}"
        );
    }
}
