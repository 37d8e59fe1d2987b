//! The Redis store's Pub/Sub subscriptions. They share one connection, which is opened for the first one and kept.
//! There are two uses:
//!
//! - **Finished executions.** A script that ends an execution publishes on a channel with the
//!   record's name. The gateway subscribes only to the keys that its callers wait for. These
//!   messages are only hints (see [`Watch`]). All watchers are notified when the connection breaks,
//!   and again after the reconnect, because messages in between are lost.
//! - **Messages between gateways** (see [`Subscription`]), which [`super::publisher`] sends.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

use super::channels::Channels;
use super::router::Router;
use super::subscriber::SubscriberTask;
use super::target::ServerOptions;
use crate::{Error, ErrorKind, Subscription, Watch};

/// The handle to the subscriber task.
#[derive(Debug)]
pub(super) struct Subscriptions {
    channels: Arc<Channels>,
    task: JoinHandle<()>,
    /// How long a caller waits for the task, which may have to connect before it subscribes.
    patience: Duration,
    /// Needed because an aborted task runs until its next `await`, and may still accept a subscription.
    is_closed: AtomicBool,
}

impl Subscriptions {
    /// Starts the task. Must be called within a tokio runtime.
    pub(super) fn start(router: &Arc<Router>, server: &Arc<ServerOptions>) -> Self {
        let (requests, inbox) = mpsc::unbounded_channel();
        let channels = Arc::new(Channels::new(requests));
        let task =
            SubscriberTask::new(Arc::downgrade(router), Arc::clone(server), Arc::clone(&channels));
        Self {
            channels,
            task: tokio::spawn(task.run(inbox)),
            patience: server.timeout * 3,
            is_closed: AtomicBool::new(false),
        }
    }

    /// Watches a record's channel. After this returns, no end of an execution is missed while the connection lasts.
    pub(super) async fn watch(&self, channel: String) -> Result<Watch, Error> {
        let (done, subscribed) = oneshot::channel();
        let watch = self.channels.watch(channel, done);
        self.check_open()?;
        match tokio::time::timeout(self.patience, subscribed).await {
            Ok(Ok(Ok(()))) => Ok(watch),
            Ok(Ok(Err(error))) => Err(error),
            Ok(Err(_gone)) => Err(Error::closed()),
            Err(_elapsed) => Err(Error::unavailable("no response to a subscription in time")),
        }
    }

    /// Succeeds also while Redis is unavailable: the task subscribes when it is back.
    pub(super) async fn subscribe(&self, channel: String) -> Result<Subscription, Error> {
        let (done, subscribed) = oneshot::channel();
        let subscription = self.channels.subscribe(channel, done);
        self.check_open()?;
        match tokio::time::timeout(self.patience, subscribed).await {
            Ok(Ok(Err(error))) if error.kind() == ErrorKind::Denied => Err(error),
            Ok(Err(_gone)) => Err(Error::closed()),
            Ok(Ok(_)) | Err(_) => Ok(subscription),
        }
    }

    /// Call it after adding a listener: then either this fails, or `close` ends the listener.
    fn check_open(&self) -> Result<(), Error> {
        if self.is_closed.load(Ordering::SeqCst) { Err(Error::closed()) } else { Ok(()) }
    }

    pub(super) fn close(&self) {
        self.is_closed.store(true, Ordering::SeqCst);
        self.task.abort();
        self.channels.clear();
    }
}

impl Drop for Subscriptions {
    fn drop(&mut self) {
        self.close();
    }
}
