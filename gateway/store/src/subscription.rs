//! Messages between gateways: the receiving end of a channel, and the queue that feeds it.

use std::fmt;
use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

/// How many bytes of messages may wait in one [`Subscription`]. Further messages are dropped.
pub const SUBSCRIPTION_BYTES_MAX: usize = 32 << 20;
/// What each message counts in addition to its length, so that empty messages are limited too.
const MESSAGE_OVERHEAD_BYTES: usize = 64;

/// A message, with its share of [`SUBSCRIPTION_BYTES_MAX`].
type Queued = (Vec<u8>, OwnedSemaphorePermit);
/// Converts a message, or drops it.
type Filter = Box<dyn FnMut(Vec<u8>) -> Option<Vec<u8>> + Send + Sync>;

/// The messages of one channel (see [`Store::subscribe`](crate::Store::subscribe)). Dropping it
/// unsubscribes.
pub struct Subscription {
    messages: mpsc::UnboundedReceiver<Queued>,
    filters: Vec<Filter>,
    /// Unsubscribes when it is dropped. It must be dropped after `messages`.
    _guard: Box<dyn Send + Sync>,
}

/// The store's end of a [`Subscription`]. Dropping it ends the subscription.
#[derive(Debug)]
pub(crate) struct Queue {
    messages: mpsc::UnboundedSender<Queued>,
    room: Arc<Semaphore>,
    has_overflowed: bool,
}

impl Subscription {
    /// A subscription that owns `guard`, and its queue.
    pub(crate) fn new(guard: impl Send + Sync + 'static) -> (Self, Queue) {
        let (sender, messages) = mpsc::unbounded_channel();
        let room = Arc::new(Semaphore::new(SUBSCRIPTION_BYTES_MAX));
        let queue = Queue { messages: sender, room, has_overflowed: false };
        (Self { messages, filters: Vec::new(), _guard: Box::new(guard) }, queue)
    }

    /// Passes each message through `filter` when it is received.
    pub(crate) fn filter_map(
        mut self,
        filter: impl FnMut(Vec<u8>) -> Option<Vec<u8>> + Send + Sync + 'static,
    ) -> Self {
        self.filters.push(Box::new(filter));
        self
    }

    /// Waits for the next message. `None` after the store is closed. Cancelling loses no message.
    pub async fn recv(&mut self) -> Option<Vec<u8>> {
        loop {
            let (message, _room) = self.messages.recv().await?;
            let filtered =
                self.filters.iter_mut().try_fold(message, |message, filter| filter(message));
            if filtered.is_some() {
                return filtered;
            }
        }
    }
}

impl fmt::Debug for Subscription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription").finish_non_exhaustive()
    }
}

impl Queue {
    /// Adds a message, or drops it if the queue is full. Only the first overflow is logged.
    pub(crate) fn push(&mut self, message: &[u8]) {
        let size = u32::try_from(message.len() + MESSAGE_OVERHEAD_BYTES).unwrap_or(u32::MAX);
        match Arc::clone(&self.room).try_acquire_many_owned(size) {
            // The subscription may have been dropped.
            Ok(room) => drop(self.messages.send((message.to_vec(), room))),
            Err(_) if self.has_overflowed => {}
            Err(_) => {
                self.has_overflowed = true;
                tracing::warn!(
                    limit_bytes = SUBSCRIPTION_BYTES_MAX,
                    "messages from other gateways are dropped: they arrive faster than they are read"
                );
            }
        }
    }

    /// Whether the subscription still exists.
    pub(crate) fn is_open(&self) -> bool {
        !self.messages.is_closed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_full_queue_drops_messages_until_one_is_read() {
        let (mut subscription, mut queue) = Subscription::new(());
        let quarter = SUBSCRIPTION_BYTES_MAX / 4 - MESSAGE_OVERHEAD_BYTES;
        for number in 1..=5 {
            queue.push(&vec![number; quarter]);
        }
        queue.push(&[]);
        assert_eq!(subscription.recv().await.map(|message| message[0]), Some(1));
        queue.push(&[6]);
        drop(queue);
        let mut rest = Vec::new();
        while let Some(message) = subscription.recv().await {
            rest.push(message.first().copied());
        }
        assert_eq!(rest, [2, 3, 4, 6].map(Some));
    }
}
