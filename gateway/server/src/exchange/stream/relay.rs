//! Sends this gateway's streamed responses to *readers* at other gateways: retries that arrived there while the
//! stream runs here. `remote` is the receiving side, and `message` describes the protocol.
//!
//! A gateway subscribes once, to [`JOINS`] and to its own channel. It publishes only for a reader that has
//! asked, so a stream that nobody joins costs no store command.

use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderMap, HeaderValue};
use oncegate_core::Identity;
use oncegate_http::errors::chain;
use oncegate_store::{Error, Subscription};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::live::{Joinable, Piece, ReaderPosition};
use super::message::{HeaderLines, JOINS, Join, Request, StreamUpdate, UpdateContent, WINDOW};
use crate::base::framing::Break;
use crate::exchange::gateway::Gateway;
use crate::exchange::request::protocol::last_event_id;
use crate::exchange::response::stored_response::StoredHead;
use crate::records::waiters::Ticket;

/// The limit of readers at other gateways, including those whose stream has not begun.
const REMOTE_READERS_MAX: usize = 10_000;
/// A reader that sends nothing for this long has left. Its client may just be slow, so this is as long as
/// the default `listener.write_timeout`.
const READER_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout for a reader's first report of progress. It is short, because a retry that got no head, or has
/// stopped waiting, never sends one.
const FIRST_REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait for the upstream call to start. A retry can see a reservation before the gateway that holds
/// it has begun its call.
const START_DELAY: Duration = Duration::from_millis(250);

/// Subscribes in the background, once. The result says whether the store carries messages.
pub(super) fn subscribe(gateway: &Arc<Gateway>) -> &watch::Receiver<Option<bool>> {
    gateway.streams.is_subscribed.get_or_init(|| {
        let (sender, receiver) = watch::channel(None);
        let shared = Arc::clone(gateway);
        tokio::spawn(async move {
            shared.drain_over.run_until_cancelled(listen(&shared, sender)).await
        });
        receiver
    })
}

async fn listen(gateway: &Arc<Gateway>, is_subscribed: watch::Sender<Option<bool>>) {
    // This succeeds even while the store is away. It fails if the rights are missing.
    let channels = open_channels(gateway).await.unwrap_or_else(|error| {
        tracing::warn!(
            error = chain(&error),
            "no subscription to the store's channels: retries cannot join streams at other gateways"
        );
        None
    });
    is_subscribed.send_replace(Some(channels.is_some()));
    let Some((mut joins, mut own_channel)) = channels else { return };
    let requests = async {
        while let Some(message) = joins.recv().await {
            Request::decode(&message).into_iter().for_each(|request| handle(gateway, request));
        }
    };
    let updates = async {
        while let Some(message) = own_channel.recv().await {
            let inboxes = gateway.streams.inboxes.lock();
            if let Some(inbox) =
                StreamUpdate::reader_of(&message).and_then(|reader| inboxes.get(&reader))
            {
                // A reader with a full inbox notices the gap, and asks again.
                drop(inbox.try_send(message));
            }
        }
    };
    futures::future::join(requests, updates).await;
}

async fn open_channels(gateway: &Gateway) -> Result<Option<(Subscription, Subscription)>, Error> {
    let joins = gateway.store.subscribe(JOINS).await?;
    Ok(joins.zip(gateway.store.subscribe(&gateway.streams.channel).await?))
}

fn handle(gateway: &Arc<Gateway>, request: Request) {
    let mut readers = gateway.streams.remote_readers.lock();
    let has_room = readers.len() < REMOTE_READERS_MAX;
    match request {
        Request::Join(join) if has_room && join.channel != gateway.streams.channel => {
            let Entry::Vacant(place) = readers.entry(join.reader) else { return };
            let (sender, progress) =
                watch::channel(ReaderPosition { offset: 0, wants_resend: false });
            place.insert(sender);
            let gateway = Arc::clone(gateway);
            tokio::spawn(async move {
                serve(&gateway, &join, progress).await;
                gateway.streams.remote_readers.lock().remove(&join.reader);
            });
        }
        Request::Join(_) => {}
        Request::Continue { reader, offset, wants_resend } => {
            if let Some(sender) = readers.get(&reader) {
                sender.send_replace(ReaderPosition { offset, wants_resend });
            }
        }
        Request::Leave { reader } => drop(readers.remove(&reader)),
    }
}

/// The operation's stream, once it has begun. `None` if the operation does not run here, or ends without a
/// stream. The ticket is a place among the key's waiters. While it is held, a large response (see `large`)
/// waits for this reader to join.
async fn stream_of(gateway: &Gateway, identity: Identity) -> Option<(Arc<Joinable>, Ticket)> {
    let stream = || gateway.streams.joinable.lock().get(&identity).cloned();
    if stream().is_none() && !gateway.in_flight.contains(&identity) {
        sleep(START_DELAY).await;
    }
    let ticket = gateway.waiters.enter(identity)?;
    let woken = ticket.woken();
    // Check `in_flight` first and the stream second: the call leaves `in_flight` just before its stream is offered.
    let is_calling = gateway.in_flight.contains(&identity);
    let found = stream();
    match (&found, is_calling) {
        (Some(_), _) => drop(woken),
        (None, true) => woken.await,
        (None, false) => drop(timeout(START_DELAY, woken).await),
    }
    Some((found.or_else(stream)?, ticket))
}

/// Sends a stream to one reader, until that has left.
async fn serve(
    gateway: &Gateway,
    join: &Join,
    mut progress: watch::Receiver<ReaderPosition>,
) -> Option<()> {
    let wait = Duration::from_millis(join.wait_ms.min(u32::MAX.into()));
    let (stream, ticket) =
        timeout(wait, stream_of(gateway, Identity(join.identity))).await.ok()??;
    if (stream.fingerprint.version, stream.fingerprint.digest) != join.fingerprint {
        return None;
    }
    let mut request_headers = HeaderMap::new();
    if let Some(id) = join.last_event.as_deref().and_then(|id| HeaderValue::from_bytes(id).ok()) {
        request_headers.insert("last-event-id", id);
    }
    let response_headers = StoredHead::from(stream.head.clone()).head.headers;
    let mut reader = stream.buffer.join(last_event_id(&request_headers, &response_headers))?;
    let send = async |offset, content, data: &[u8]| {
        let update = StreamUpdate { fence: stream.fence.0, offset, content };
        // The reader asks again for what is lost.
        drop(gateway.store.publish(&join.channel, update.encode(join.reader, data)).await);
    };
    let head =
        UpdateContent::Head { status: stream.head.status, headers: stream.head.headers.clone() };
    send(reader.offset(), head, &[]).await;
    drop(ticket);
    let mut deadline = Instant::now() + FIRST_REPORT_TIMEOUT;
    let mut received = reader.offset();
    let mut has_ended = false;
    loop {
        let offset = reader.offset();
        tokio::select! {
            biased;
            changed = progress.changed() => {
                changed.ok()?;
                let ReaderPosition { offset, wants_resend } = *progress.borrow_and_update();
                (received, has_ended, deadline) = (offset, false, Instant::now() + READER_TIMEOUT);
                if wants_resend {
                    reader.seek(offset);
                }
                send(reader.offset(), UpdateContent::Data, &[]).await;
            }
            () = sleep_until(deadline) => return None,
            piece = reader.next(), if !has_ended && offset.saturating_sub(received) < WINDOW => {
                has_ended = !matches!(piece, Piece::Data(_));
                match piece {
                    Piece::Data(data) => send(offset, UpdateContent::Data, &data).await,
                    Piece::End(trailers) => {
                        let trailers = trailers.as_ref().map(lines_of);
                        send(offset, UpdateContent::End { trailers }, &[]).await;
                    }
                    Piece::Broken(why) => {
                        let unknown = match why {
                            Break::Unknown(reason) => Some(reason.as_str().to_owned()),
                            Break::Interrupted => None,
                        };
                        send(offset, UpdateContent::Broken { unknown }, &[]).await;
                    }
                }
            }
        }
    }
}

fn lines_of(trailers: &HeaderMap) -> HeaderLines {
    trailers.iter().map(|(name, value)| (name.to_string(), value.as_bytes().to_vec())).collect()
}
