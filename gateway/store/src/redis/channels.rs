//! Tracks which listeners in this gateway use which Redis Pub/Sub channel.
//!
//! A *watcher* only learns that a message has arrived, and a *subscription* gets its bytes. The subscriber task, which
//! owns the connection, is asked to subscribe for each new listener, and to unsubscribe after the last one.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{mpsc, oneshot, watch};

use crate::subscription::Queue;
use crate::{Error, Subscription, Watch};

/// Tells the caller whether Redis has accepted its subscription.
pub(super) type Confirmation = oneshot::Sender<Result<(), Error>>;

/// A request to the subscriber task. Requests are handled in order.
#[derive(Debug)]
pub(super) enum Request {
    Subscribe(String, Confirmation),
    Unsubscribe(String),
}

/// The listeners of each channel.
#[derive(Debug)]
pub(super) struct Channels {
    listeners: Mutex<HashMap<String, Listeners>>,
    requests: mpsc::UnboundedSender<Request>,
}

#[derive(Debug)]
struct Listeners {
    watchers: watch::Sender<()>,
    queues: Vec<Queue>,
}

impl Channels {
    pub(super) fn new(requests: mpsc::UnboundedSender<Request>) -> Self {
        Self { listeners: Mutex::default(), requests }
    }

    /// Adds a listener that is notified of messages.
    pub(super) fn watch(self: &Arc<Self>, channel: String, done: Confirmation) -> Watch {
        self.join(channel, done, |listeners, guard| {
            Watch::subscribed(listeners.watchers.subscribe(), guard)
        })
    }

    /// Adds a listener that receives messages.
    pub(super) fn subscribe(self: &Arc<Self>, channel: String, done: Confirmation) -> Subscription {
        self.join(channel, done, |listeners, guard| {
            let (subscription, queue) = Subscription::new(guard);
            listeners.queues.push(queue);
            subscription
        })
    }

    pub(super) fn deliver(&self, channel: &str, message: &[u8]) {
        if let Some(listeners) = self.lock().get_mut(channel) {
            listeners.watchers.send_replace(());
            for queue in &mut listeners.queues {
                queue.push(message);
            }
        }
    }

    /// Notifies every watcher, because messages may have been lost.
    pub(super) fn notify_all(&self) {
        for listeners in self.lock().values() {
            listeners.watchers.send_replace(());
        }
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.lock().keys().cloned().collect()
    }

    /// Ends all watches and subscriptions.
    pub(super) fn clear(&self) {
        self.lock().clear();
    }

    /// Adds the listener that `add` creates. Requests are sent under the lock, so that an unsubscribe and a following
    /// subscribe reach the server in that order.
    fn join<L>(
        self: &Arc<Self>,
        channel: String,
        done: Confirmation,
        add: impl FnOnce(&mut Listeners, Guard) -> L,
    ) -> L {
        let mut by_channel = self.lock();
        let listeners = by_channel
            .entry(channel.clone())
            .or_insert_with(|| Listeners { watchers: watch::Sender::new(()), queues: Vec::new() });
        // If the task has ended, `done` is dropped, and the caller gets an error.
        drop(self.requests.send(Request::Subscribe(channel.clone(), done)));
        add(listeners, Guard { channels: Arc::clone(self), channel })
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, Listeners>> {
        self.listeners.lock()
    }
}

/// Unsubscribes when the last listener of a channel is dropped. A listener drops its receiver
/// before this guard, so it does not count itself.
struct Guard {
    channels: Arc<Channels>,
    channel: String,
}

impl Drop for Guard {
    fn drop(&mut self) {
        let mut by_channel = self.channels.lock();
        let Some(listeners) = by_channel.get_mut(&self.channel) else { return };
        listeners.queues.retain(Queue::is_open);
        if listeners.queues.is_empty() && listeners.watchers.receiver_count() == 0 {
            by_channel.remove(&self.channel);
            let channel = std::mem::take(&mut self.channel);
            drop(self.channels.requests.send(Request::Unsubscribe(channel)));
        }
    }
}
