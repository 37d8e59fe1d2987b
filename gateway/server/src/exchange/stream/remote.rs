//! Lets a retry read a streamed response that runs at another gateway. `relay` is the sending side.
//!
//! The reader reports its offset to that gateway: at once, every second, and after each half `WINDOW` of bytes.
//! It asks again for messages that were lost. If that gateway goes silent, the rest is taken from the stored
//! record, provided that this same execution has completed it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use oncegate_core::backoff::Backoff;
use oncegate_core::{Identity, State, StoredResponse, UnknownReason};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

use super::live::{Piece, ReaderId};
use super::message::{JOINS, Join, Request, StreamUpdate, UpdateContent, WINDOW};
use super::relay;
use crate::base::framing::Break;
use crate::exchange::gateway::Gateway;
use crate::exchange::keys::lookup::PlannedRecord;
use crate::exchange::response::stored_response::{StoredHead, header_map};

const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// After this many reports without a reply, the stream is interrupted.
const UNANSWERED_MAX: u32 = 5;
/// The limit of messages that wait for a slow client. [`WINDOW`] limits their size.
const INBOX_MAX: usize = 1024;

pub(super) struct RemoteReader {
    gateway: Arc<Gateway>,
    id: ReaderId,
    join: Join,
    inbox: mpsc::Receiver<Vec<u8>>,
    /// The fence, which identifies the execution. `None` until the head has come.
    fence: Option<u64>,
    /// The reader has received the bytes from `start` to `offset`. `digest` is the hash of these bytes.
    start: u64,
    offset: u64,
    digest: blake3::Hasher,
    /// The offset in the latest report, and whether that asked for a resend.
    reported: (u64, bool),
    /// When the next request is due.
    next_report: Instant,
    unanswered: u32,
    /// The end, if the rest of the stream was taken from the record.
    last: Option<Piece>,
}

impl RemoteReader {
    /// A reader for the stream of an operation. `None` if the store carries no messages.
    pub(super) async fn new(
        gateway: &Arc<Gateway>,
        planned: &PlannedRecord,
        last_event: Option<&[u8]>,
        deadline: Instant,
    ) -> Option<Box<Self>> {
        let mut subscribed = relay::subscribe(gateway).clone();
        let is_known = timeout_at(deadline, subscribed.wait_for(Option::is_some)).await;
        let is_subscribed = (*is_known.ok()?.ok()?)?;
        let (sender, inbox) = is_subscribed.then(|| mpsc::channel(INBOX_MAX))?;
        let gateway = Arc::clone(gateway);
        let id = rand::random();
        let now = Instant::now();
        gateway.streams.inboxes.lock().insert(id, sender);
        let join = Join {
            reader: id,
            channel: gateway.streams.channel.clone(),
            identity: planned.identity.0,
            fingerprint: (planned.fingerprint.version, planned.fingerprint.digest),
            last_event: last_event.map(<[u8]>::to_vec),
            wait_ms: deadline.saturating_duration_since(now).as_millis() as u64,
        };
        Some(Box::new(Self {
            gateway,
            id,
            join,
            inbox,
            fence: None,
            start: 0,
            offset: 0,
            digest: blake3::Hasher::new(),
            reported: (0, false),
            next_report: now,
            unanswered: 0,
            last: None,
        }))
    }

    /// Asks all gateways for the stream, and returns its head when it begins. The request may be lost, so
    /// it is repeated at doubling intervals. This is cancel-safe.
    pub(super) async fn head(&mut self) -> StoredResponse {
        loop {
            if Instant::now() >= self.next_report {
                drop(
                    self.gateway
                        .store
                        .publish(JOINS, Request::Join(self.join.clone()).encode())
                        .await,
                );
                let backoff = Backoff::new(REPORT_INTERVAL, Duration::MAX);
                self.next_report = Instant::now() + backoff.delay_after(self.unanswered);
                self.unanswered += 1;
            }
            let Ok(message) = timeout_at(self.next_report, self.inbox.recv()).await else {
                continue;
            };
            let Some(message) = message else { return std::future::pending().await };
            if let Some((
                StreamUpdate { fence, offset, content: UpdateContent::Head { status, headers } },
                _,
            )) = StreamUpdate::decode(&message)
            {
                (self.fence, self.start, self.offset) = (Some(fence), offset, offset);
                (self.reported, self.next_report, self.unanswered) =
                    ((offset, false), Instant::now(), 0);
                return StoredResponse { status, headers, body: Vec::new() };
            }
        }
    }

    pub(super) async fn next(&mut self) -> Piece {
        loop {
            if let Some(last) = self.last.take() {
                return last;
            }
            if self.offset - self.reported.0 >= WINDOW / 2 || Instant::now() >= self.next_report {
                if self.unanswered > 0 && self.inbox.is_empty() {
                    if let Some(rest) = self.rest_from_record().await {
                        return rest;
                    }
                    if self.unanswered >= UNANSWERED_MAX {
                        return Piece::Broken(Break::Interrupted);
                    }
                }
                self.report(self.unanswered > 0 && self.inbox.is_empty()).await;
            }
            let Ok(message) = timeout_at(self.next_report, self.inbox.recv()).await else {
                continue;
            };
            let Some(message) = message else { return Piece::Broken(Break::Interrupted) };
            let update = StreamUpdate::decode(&message)
                .filter(|(update, _)| Some(update.fence) == self.fence);
            let Some((StreamUpdate { offset, content, .. }, data)) = update else { continue };
            self.unanswered = 0;
            // A message may repeat bytes that the reader has. If it begins after them, one was lost.
            let Some(known) = self.offset.checked_sub(offset) else {
                if self.reported != (self.offset, true) {
                    self.report(true).await;
                }
                continue;
            };
            match (content, data.get(known as usize..)) {
                (UpdateContent::Data, Some(new @ [_, ..])) => {
                    self.offset += new.len() as u64;
                    self.digest.update(new);
                    return Piece::Data(Bytes::copy_from_slice(new));
                }
                (UpdateContent::Data | UpdateContent::Head { .. }, _) => {}
                (UpdateContent::End { trailers }, _) => {
                    return Piece::End(trailers.map(header_map));
                }
                (UpdateContent::Broken { unknown }, _) => {
                    let reason = unknown.as_deref().and_then(UnknownReason::parse);
                    return Piece::Broken(reason.map_or(Break::Interrupted, Break::Unknown));
                }
            }
        }
    }

    async fn report(&mut self, wants_resend: bool) {
        let request = Request::Continue { reader: self.id, offset: self.offset, wants_resend };
        drop(self.gateway.store.publish(JOINS, request.encode()).await);
        self.reported = (self.offset, wants_resend);
        self.next_report = Instant::now() + REPORT_INTERVAL;
        self.unanswered += 1;
    }

    /// The rest of the stream, from the stored record. `None` while the record does not show how this execution
    /// has ended.
    async fn rest_from_record(&mut self) -> Option<Piece> {
        let record = self.gateway.store.peek(&Identity(self.join.identity)).await.ok()??;
        if Some(record.claim.fence.0) != self.fence {
            return Some(Piece::Broken(Break::Interrupted));
        }
        match record.state {
            State::Completed { mut response, .. } => {
                let body = Bytes::from(std::mem::take(&mut response.body));
                // An operator or a probe may have completed the record with another response.
                let so_far = body.get(self.start as usize..self.offset as usize);
                if so_far.map(blake3::hash) != Some(self.digest.finalize()) {
                    return Some(Piece::Broken(Break::Interrupted));
                }
                self.last = Some(Piece::End(StoredHead::from(response).trailers));
                Some(Piece::Data(body.slice(self.offset as usize..)))
            }
            State::Unknown { reason, .. } => Some(Piece::Broken(Break::Unknown(reason))),
            State::Claimed { .. }
            | State::Dispatched { .. }
            | State::Tombstone { .. }
            | State::Expired { .. } => None,
        }
    }
}

impl Drop for RemoteReader {
    fn drop(&mut self) {
        self.gateway.streams.inboxes.lock().remove(&self.id);
        if self.fence.is_some() {
            let gateway = Arc::clone(&self.gateway);
            let leave = Request::Leave { reader: self.id };
            tokio::spawn(async move { gateway.store.publish(JOINS, leave.encode()).await });
        }
    }
}
