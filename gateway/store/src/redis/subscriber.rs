//! The background task that owns the Redis connection for Pub/Sub subscriptions, and restores it after a failure.
//!
//! The connection may be unused for hours, so it is [kept alive](super::keep_alive). It goes to the same
//! server as the connections for records, and is given up with them. So it also leaves a primary that
//! hangs or was replaced.

use std::sync::{Arc, Weak};

use futures::StreamExt;
use redis::Msg;
use redis::aio::{PubSubSink, PubSubStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};

use super::channels::{Channels, Request};
use super::connect;
use super::keep_alive::IDLE_MAX;
use super::node::Primary;
use super::reply::classify_pubsub;
use super::router::Router;
use super::target::ServerOptions;
use crate::backoff::ReconnectDelay;
use crate::{Error, ErrorKind};

/// Subscribes to the [`Channels`], and delivers their messages.
pub(super) struct SubscriberTask {
    router: Weak<Router>,
    server: Arc<ServerOptions>,
    channels: Arc<Channels>,
    subscriber: Option<Subscriber>,
    /// When to subscribe to all channels again. Set while a subscription may be missing.
    restore_at: Option<Instant>,
    backoff: ReconnectDelay,
    /// Whether the current outage has been logged.
    has_warned: bool,
}

struct Subscriber {
    sink: PubSubSink,
    stream: PubSubStream,
    primary: Primary,
    since: Instant,
    /// When to send a keep-alive command, unless another is sent first. `None` until Redis has allowed a subscription.
    idle_at: Option<Instant>,
}

/// What wakes the task.
enum Input {
    Request(Request),
    Message(Msg),
    Broken,
    Restore,
    Idle,
    Closed,
}

impl SubscriberTask {
    pub(super) fn new(
        router: Weak<Router>,
        server: Arc<ServerOptions>,
        channels: Arc<Channels>,
    ) -> Self {
        let subscriber = None;
        let backoff = ReconnectDelay::default();
        Self { router, server, channels, subscriber, restore_at: None, backoff, has_warned: false }
    }

    pub(super) async fn run(mut self, mut inbox: mpsc::UnboundedReceiver<Request>) {
        loop {
            match self.next(&mut inbox).await {
                Input::Message(message) => {
                    self.channels.deliver(message.get_channel_name(), message.get_payload_bytes());
                }
                Input::Request(request) => self.handle(request).await,
                Input::Broken => self.disconnect(),
                Input::Restore => self.restore().await,
                // Keep the connection alive by unsubscribing from an unused channel. A subscribed connection accepts
                // few commands, and `PING` is not among the user's rights.
                Input::Idle => {
                    let unused = self.server.keyspace.channel(self.server.login.db(), "unused");
                    self.unsubscribe(&unused).await;
                }
                Input::Closed => return,
            }
        }
    }

    async fn next(&mut self, inbox: &mut mpsc::UnboundedReceiver<Request>) -> Input {
        let restore_at = self.restore_at;
        let idle_at = self.subscriber.as_ref().and_then(|subscriber| subscriber.idle_at);
        let message = async {
            let Some(subscriber) = &mut self.subscriber else {
                return std::future::pending().await;
            };
            tokio::select! {
                message = subscriber.stream.next() => message,
                () = subscriber.primary.given_up() => None,
            }
        };
        let until = async |at: Option<Instant>| match at {
            Some(at) => sleep_until(at).await,
            None => std::future::pending().await,
        };
        tokio::select! {
            message = message => message.map_or(Input::Broken, Input::Message),
            request = inbox.recv() => request.map_or(Input::Closed, Input::Request),
            () = until(restore_at) => Input::Restore,
            () = until(idle_at) => Input::Idle,
        }
    }

    async fn handle(&mut self, request: Request) {
        match request {
            // The caller has stopped waiting. Connecting for each such request would be slow, and let requests pile up.
            Request::Subscribe(_, done) if done.is_closed() && self.subscriber.is_none() => {
                self.restore_later();
            }
            Request::Subscribe(channel, done) => {
                let subscribed = self.subscribe(&channel).await;
                if subscribed.as_ref().is_err_and(|error| error.kind() != ErrorKind::Denied) {
                    self.restore_later();
                }
                // The caller may have stopped waiting.
                drop(done.send(subscribed));
            }
            Request::Unsubscribe(channel) => self.unsubscribe(&channel).await,
        }
    }

    async fn unsubscribe(&mut self, channel: &str) {
        let Some(subscriber) = &mut self.subscriber else { return };
        let result = timeout(self.server.timeout, subscriber.sink.unsubscribe(channel)).await;
        match result {
            Ok(Ok(())) => {
                subscriber.idle_at = subscriber.idle_at.map(|_| Instant::now() + IDLE_MAX)
            }
            Ok(Err(_)) | Err(_) => self.disconnect(),
        }
    }

    /// Connects if necessary. A timeout or a fatal error closes the connection.
    async fn subscribe(&mut self, channel: &str) -> Result<(), Error> {
        if self.subscriber.is_none() {
            self.connect().await?;
        }
        let Some(subscriber) = &mut self.subscriber else { return Err(Error::closed()) };
        let result = timeout(self.server.timeout, subscriber.sink.subscribe(channel)).await;
        let failed = match result {
            Ok(Ok(())) => {
                subscriber.idle_at = Some(Instant::now() + IDLE_MAX);
                return Ok(());
            }
            Ok(Err(error)) => classify_pubsub(error),
            Err(_elapsed) => {
                self.disconnect();
                return Err(Error::unavailable("no response to a subscription in time"));
            }
        };
        if failed.ends_connection {
            self.disconnect();
        }
        Err(failed.error)
    }

    async fn connect(&mut self) -> Result<(), Error> {
        let primary = self.router.upgrade().ok_or_else(Error::closed)?.any_primary()?;
        let connection = connect::subscriber(&self.server, &primary.address).await;
        let (sink, stream) = connection.map_err(Error::unavailable)?.split();
        let since = Instant::now();
        self.subscriber = Some(Subscriber { sink, stream, primary, since, idle_at: None });
        Ok(())
    }

    fn disconnect(&mut self) {
        if let Some(subscriber) = self.subscriber.take() {
            self.backoff.record_connection(subscriber.since.elapsed());
        }
        self.channels.notify_all();
        self.restore_later();
    }

    fn restore_later(&mut self) {
        self.restore_at.get_or_insert_with(|| Instant::now() + self.backoff.next());
    }

    /// Subscribes again for the remaining listeners. Without any it does not connect.
    async fn restore(&mut self) {
        self.restore_at = None;
        for name in self.channels.names() {
            if let Err(error) = self.subscribe(&name).await {
                if !std::mem::replace(&mut self.has_warned, true) {
                    tracing::warn!(%error, "Redis Pub/Sub is unavailable: waiting requests are not notified, and streams at other gateways cannot be joined");
                }
                return self.restore_later();
            }
        }
        if self.subscriber.is_some() && std::mem::take(&mut self.has_warned) {
            tracing::info!("Redis Pub/Sub is available again");
        }
        // Messages that were published in between are lost.
        self.channels.notify_all();
    }
}
