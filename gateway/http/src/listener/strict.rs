//! The stream of an HTTP/1 connection as hyper sees it: only complete heads that the [`Preparser`]
//! has validated, and bodies with valid framing.
//!
//! A refused head is replaced by a placeholder, to which the service responds with the refusal. So
//! earlier requests get their responses first, in order, and hyper closes the connection as usual.
//!
//! The stream also does what hyper cannot:
//!
//! - It writes interim responses (1xx).
//! - It tests whether a client that has sent FIN is still there (`half_closed.rs`).
//! - Before it closes, it reads and discards what the client still sends (`linger.rs`).
//! - It *parks* an idle connection: it reports EOF, so that hyper frees its buffers, and keeps the socket
//!   open.

use std::future::Future;
use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};
use tokio_util::io::poll_write_buf;

use super::half_closed::{FIRST_BYTE, HalfClosed};
use super::linger::Linger;
use super::preparser::{Preparser, escape_target};
use super::refusal::{HeadLimits, Refusal};
use super::state::ConnectionState;
use super::stream::Transport;

/// Replaces a refused head.
const PLACEHOLDER_HEAD: &[u8] = b"GET / HTTP/1.1\r\nhost: refused\r\n\r\n";
/// The size of one read. The buffer is on the stack, so a silent connection holds no memory for it.
const CHUNK_MAX: usize = 8 << 10;

pub(super) struct StrictStream {
    /// `None` once the connection is parked.
    stream: Option<Box<dyn Transport>>,
    is_parking: bool,
    /// Whether hyper has flushed all its writes.
    is_flushed: bool,
    preparser: Preparser,
    state: Arc<ConnectionState>,
    header_timeout: Duration,
    /// Read from the stream, and not yet by hyper.
    buffered: BytesMut,
    /// How many bytes of `buffered` hyper may read.
    validated: usize,
    /// The number of request heads on this connection so far.
    heads: u64,
    /// When the head that has begun to arrive must be complete.
    head_deadline: Option<Pin<Box<Sleep>>>,
    refused: bool,
    /// Interim responses that are not written yet.
    interim: BytesMut,
    /// Set once the client has sent FIN while a response is outstanding.
    half_closed: Option<HalfClosed>,
    /// The first byte of the next response has been sent early. See [`HalfClosed`].
    first_byte_sent: bool,
    linger: Option<Linger>,
}

/// The outcome of one read.
enum ReadOutcome {
    Eof,
    /// There is more in `buffered`.
    Buffered,
    /// A complete head went directly into hyper's buffer.
    Delivered,
}

impl From<bool> for ReadOutcome {
    fn from(is_more: bool) -> Self {
        if is_more { Self::Buffered } else { Self::Eof }
    }
}

fn pinned(stream: &mut Option<Box<dyn Transport>>) -> Pin<&mut Box<dyn Transport>> {
    Pin::new(stream.as_mut().expect("hyper does no I/O after shutdown"))
}

impl StrictStream {
    pub(super) fn new(
        stream: Box<dyn Transport>,
        limits: HeadLimits,
        header_timeout: Duration,
        state: Arc<ConnectionState>,
    ) -> Self {
        Self {
            stream: Some(stream),
            is_parking: false,
            is_flushed: true,
            preparser: Preparser::new(limits),
            heads: state.requests_started(),
            state,
            header_timeout,
            buffered: BytesMut::new(),
            validated: 0,
            head_deadline: None,
            refused: false,
            interim: BytesMut::new(),
            half_closed: None,
            first_byte_sent: false,
            linger: None,
        }
    }

    /// Validates the buffered bytes. Pending only while an upgrade request has no response.
    fn poll_validate(&mut self, cx: &Context<'_>) -> Poll<io::Result<()>> {
        if self.preparser.is_upgrade_pending() {
            let upgraded = ready!(self.state.poll_upgrade(cx));
            self.preparser.resolve_upgrade(upgraded);
        }
        let is_head = self.preparser.is_at_head();
        match self.preparser.validate(&self.buffered) {
            Ok(0) => self.state.set_head_arriving(is_head),
            Ok(validated) => {
                self.validated = validated;
                if is_head {
                    self.head_ended();
                    self.escape_buffered_target();
                }
            }
            Err(refusal) if is_head => self.refuse(refusal),
            Err(refusal) => return Poll::Ready(Err(self.body_error(refusal))),
        }
        Poll::Ready(Ok(()))
    }

    fn head_ended(&mut self) {
        self.heads += 1;
        self.head_deadline = None;
        self.state.set_head_arriving(false);
    }

    /// Percent-encodes the characters of the target that hyper would refuse.
    fn escape_buffered_target(&mut self) {
        if let Some(head) = escape_target(&self.buffered[..self.validated]) {
            let rest = self.buffered.split_off(self.validated);
            self.validated = head.len();
            self.buffered = BytesMut::from(&head[..]);
            self.buffered.unsplit(rest);
        }
    }

    fn refuse(&mut self, refusal: Refusal) {
        self.state.refuse(self.heads, refusal);
        self.head_ended();
        self.refused = true;
        self.buffered = BytesMut::from(PLACEHOLDER_HEAD);
        self.validated = PLACEHOLDER_HEAD.len();
    }

    /// A body cannot be replaced by a placeholder, so its reader gets an error.
    fn body_error(&self, refusal: Refusal) -> io::Error {
        self.state.set_body_error(refusal);
        let rule = match refusal {
            Refusal::Malformed(rule) => rule,
            Refusal::TargetTooLong(_)
            | Refusal::HeadTooLarge(_)
            | Refusal::Version
            | Refusal::HeadTimeout => "it is malformed",
        };
        io::Error::new(io::ErrorKind::InvalidData, rule)
    }

    /// Reads from the stream into `buffered`. Returns `false` at EOF.
    fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<bool>> {
        let mut chunk = [MaybeUninit::uninit(); CHUNK_MAX];
        let mut chunk = ReadBuf::uninit(&mut chunk);
        match ready!(pinned(&mut self.stream).poll_read(cx, &mut chunk)) {
            // TLS ended without `close_notify`. Only complete heads are used, so truncation is
            // harmless.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {}
            read => read?,
        }
        self.buffered.extend_from_slice(chunk.filled());
        Poll::Ready(Ok(!chunk.filled().is_empty()))
    }

    /// Reads a head directly into hyper's buffer. Most heads arrive in one read, and need no copy.
    fn poll_read_head(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<ReadOutcome>> {
        let start = buffer.filled().len();
        match ready!(pinned(&mut self.stream).poll_read(cx, buffer)) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {}
            read => read?,
        }
        let read = &buffer.filled()[start..];
        if read.is_empty() {
            return Poll::Ready(Ok(ReadOutcome::Eof));
        }
        let validated = match self.preparser.validate(read) {
            Ok(validated) => validated,
            Err(refusal) => {
                buffer.set_filled(start);
                self.refuse(refusal);
                return Poll::Ready(Ok(ReadOutcome::Buffered));
            }
        };
        if validated == 0 || escape_target(&read[..validated]).is_some() {
            self.buffered.extend_from_slice(read);
            buffer.set_filled(start);
            if validated > 0 {
                self.validated = validated;
                self.head_ended();
                self.escape_buffered_target();
            }
            return Poll::Ready(Ok(ReadOutcome::Buffered));
        }
        self.head_ended();
        let validated = validated + self.preparser.validate_fixed_body(&read[validated..]);
        self.buffered.extend_from_slice(&read[validated..]);
        buffer.set_filled(start + validated);
        Poll::Ready(Ok(ReadOutcome::Delivered))
    }

    /// Handles the client's FIN. hyper would cancel the request at EOF, so EOF is held back while a
    /// response is outstanding and the client is still there.
    fn poll_eof(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.state.owes_response(self.heads, cx) || !self.is_flushed {
            if self.half_closed.is_none()
                && let Some(watch) = self.state.fin_watch.lock().take()
            {
                watch.note_fin();
            }
            let is_stalled = self.is_flushed && !self.state.is_response_pending();
            let tcp = pinned(&mut self.stream).get_mut().tcp();
            let client = self.half_closed.get_or_insert_with(|| HalfClosed::new(tcp));
            ready!(client.poll_disconnected(cx, is_stalled));
        }
        Poll::Ready(Ok(()))
    }

    fn is_between_messages(&self) -> bool {
        self.preparser.is_at_head() && self.buffered.is_empty()
    }

    /// Whether parking is requested, and no request or unflushed response is in the way.
    fn may_park(&self) -> bool {
        self.is_flushed && self.is_between_messages() && self.state.should_park(self.heads)
    }

    /// Ready when a partly received head has timed out.
    fn poll_head_timeout(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.buffered.is_empty() || !self.preparser.is_at_head() {
            return Poll::Pending;
        }
        let timeout = self.header_timeout;
        self.head_deadline.get_or_insert_with(|| Box::pin(sleep(timeout))).as_mut().poll(cx)
    }

    /// Reads body bytes directly into hyper's buffer.
    fn poll_read_body(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let start = buffer.filled().len();
        ready!(pinned(&mut self.stream).poll_read(cx, buffer))?;
        let read = &mut buffer.filled_mut()[start..];
        if !read.is_empty() {
            let result = self.preparser.validate_and_merge(read);
            let (validated, merged) = result.map_err(|refusal| self.body_error(refusal))?;
            self.buffered.extend_from_slice(&read[validated..]);
            buffer.set_filled(start + merged);
        }
        Poll::Ready(Ok(()))
    }

    /// Writes the interim responses. Nothing else may be written until they are complete.
    fn poll_interim(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // An interim response also begins with `H`, so the byte that was sent early counts as its first.
        if self.first_byte_sent && !self.interim.is_empty() {
            self.interim.advance(FIRST_BYTE.len());
            self.first_byte_sent = false;
        }
        while !self.interim.is_empty() {
            if ready!(poll_write_buf(pinned(&mut self.stream), cx, &mut self.interim))? == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Reads and discards. Ready at EOF.
    fn poll_discard(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.buffered.clear();
        while ready!(self.poll_fill(cx))? {
            self.buffered.clear();
            if let Some(linger) = &mut self.linger {
                linger.extend();
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Call this before each write by hyper. Returns how many of its bytes have been sent early.
    fn poll_start_write(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        ready!(self.poll_interim(cx))?;
        self.is_flushed = false;
        if let Some(client) = &mut self.half_closed {
            client.reset_stall_timer();
        }
        Poll::Ready(Ok(if std::mem::take(&mut self.first_byte_sent) {
            FIRST_BYTE.len()
        } else {
            0
        }))
    }

    /// Probes a half-closed client. See [`HalfClosed`].
    fn poll_send_first_byte(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.half_closed.is_some() && !self.first_byte_sent && self.state.is_response_pending() {
            let written = ready!(pinned(&mut self.stream).poll_write(cx, FIRST_BYTE))?;
            self.first_byte_sent = written == FIRST_BYTE.len();
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for StrictStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        loop {
            if this.validated > 0 {
                let length = this.validated.min(buffer.remaining());
                buffer.put_slice(&this.buffered[..length]);
                this.buffered.advance(length);
                this.validated -= length;
                return Poll::Ready(Ok(()));
            }
            if this.refused {
                // Never report EOF here: hyper would cancel the outstanding responses.
                return match this.poll_discard(cx) {
                    Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
                    Poll::Ready(Ok(())) | Poll::Pending => Poll::Pending,
                };
            }
            if !this.buffered.is_empty() {
                ready!(this.poll_validate(cx))?;
                if this.validated > 0 {
                    continue;
                }
            } else if !this.preparser.is_at_head() && !this.preparser.is_upgrade_pending() {
                return this.poll_read_body(cx, buffer);
            }
            let filled = match this.is_between_messages() {
                true => this.poll_read_head(cx, buffer)?,
                false => this.poll_fill(cx)?.map(ReadOutcome::from),
            };
            match filled {
                Poll::Ready(ReadOutcome::Delivered) => return Poll::Ready(Ok(())),
                Poll::Ready(ReadOutcome::Buffered) => {}
                Poll::Ready(ReadOutcome::Eof) => return this.poll_eof(cx),
                Poll::Pending if this.may_park() => {
                    this.is_parking = true;
                    return Poll::Ready(Ok(()));
                }
                Poll::Pending => {
                    ready!(this.poll_head_timeout(cx));
                    this.refuse(Refusal::HeadTimeout);
                }
            }
        }
    }
}

impl AsyncWrite for StrictStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match ready!(self.poll_start_write(cx))? {
            0 => pinned(&mut self.stream).poll_write(cx, bytes),
            already_sent => Poll::Ready(Ok(already_sent)),
        }
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match ready!(self.poll_start_write(cx))? {
            0 => pinned(&mut self.stream).poll_write_vectored(cx, slices),
            already_sent => Poll::Ready(Ok(already_sent)),
        }
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.as_ref().is_some_and(|stream| stream.is_write_vectored())
    }

    /// hyper flushes after its last write, so an interim response can safely be written here.
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if let Poll::Ready(interim) = this.state.interims.poll_take(cx) {
            this.interim.unsplit(interim);
        }
        ready!(self.poll_interim(cx))?;
        ready!(self.poll_send_first_byte(cx))?;
        ready!(pinned(&mut self.stream).poll_flush(cx))?;
        self.is_flushed = true;
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.is_parking {
            this.state.park(this.stream.take());
            return Poll::Ready(Ok(()));
        }
        if this.linger.is_none() {
            ready!(pinned(&mut this.stream).poll_shutdown(cx))?;
            if !this.refused && this.is_between_messages() {
                return Poll::Ready(Ok(()));
            }
            this.linger = Some(Linger::new());
        }
        // Errors are ignored: the client has had time to read the response.
        if this.poll_discard(cx).is_pending()
            && let Some(linger) = &mut this.linger
        {
            ready!(linger.timer.as_mut().poll(cx));
        }
        Poll::Ready(Ok(()))
    }
}
