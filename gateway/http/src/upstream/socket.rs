//! The socket of an upstream connection. It counts written bytes for `delivery.rs`, and keeps a response
//! readable that arrives before the upload has finished.
//!
//! A server may refuse an upload after its head, respond, and close. Writes then fail, but the response can
//! still be read. hyper and h2 abandon a connection at the first write error, so that error is hidden from
//! them. Writes are discarded until reading has ended, which shows how the exchange ended. A connection
//! that has discarded bytes is never reused.

use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use super::delivery::{Delivery, StreamEnd};
use super::socket_limit::SocketPermit;
use super::status_line::normalize;

/// The most bytes of one read. hyper doubles a connection's buffer whenever a read fills it, up to 408 KiB,
/// and keeps it while the connection is idle. hyper's own setting for this would also limit the size of a
/// head.
const READ_MAX: usize = (64 << 10) - 1;

pub(super) struct Socket {
    /// `None` only during drop.
    stream: Option<TcpStream>,
    delivery: Arc<Delivery>,
    end: StreamEnd,
    /// The write error that is being hidden.
    broken: Option<io::ErrorKind>,
    /// Whether writes are discarded; see [`Delivery::forbids_writes`]. It is never reset, so that
    /// the bytes that the upstream gets have no gap.
    is_muted: bool,
    _permit: SocketPermit,
}

impl Socket {
    pub(super) fn new(stream: TcpStream, delivery: Arc<Delivery>, permit: SocketPermit) -> Self {
        Self {
            stream: Some(stream),
            delivery,
            end: StreamEnd::Unread,
            broken: None,
            is_muted: false,
            _permit: permit,
        }
    }

    fn stream(&mut self) -> Pin<&mut TcpStream> {
        Pin::new(self.stream.as_mut().expect("it is taken on drop only"))
    }

    /// The result of a write that must not reach the socket; `None` if it may.
    fn skip_write(&mut self, length: impl FnOnce() -> usize) -> Option<io::Result<usize>> {
        self.is_muted = self.is_muted || self.delivery.forbids_writes();
        match self.broken {
            Some(kind) if self.end != StreamEnd::Unread => Some(Err(kind.into())),
            Some(_) => Some(Ok(length())),
            None => self.is_muted.then(|| Ok(length())),
        }
    }

    fn wrote(&mut self, result: io::Result<usize>, length: usize) -> io::Result<usize> {
        let error = match result {
            Ok(count) => {
                self.delivery.wrote(count);
                return Ok(count);
            }
            Err(error) => error,
        };
        // `BrokenPipe` means an RST after the upstream's FIN. That FIN can still be read.
        let kinds = [io::ErrorKind::BrokenPipe, io::ErrorKind::ConnectionReset];
        if !kinds.contains(&error.kind()) {
            self.end = StreamEnd::Failed;
            return Err(error);
        }
        self.broken = Some(error.kind());
        self.delivery.set_broken();
        self.skip_write(|| length).unwrap_or(Err(error))
    }

    /// Notes how reading has ended. The kernel reports an RST once, and a normal EOF after that. So
    /// if a write has consumed the error, it is repeated here for the reader.
    fn note_read_end(&mut self, result: io::Result<()>) -> io::Result<()> {
        let result = match self.broken {
            Some(io::ErrorKind::ConnectionReset) => {
                result.and(Err(io::ErrorKind::ConnectionReset.into()))
            }
            Some(_) | None => result,
        };
        self.delivery.upstream_ended();
        if self.end == StreamEnd::Unread {
            self.end = if result.is_ok() { StreamEnd::Finished } else { StreamEnd::Failed };
        }
        result
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let capacity = buffer.remaining();
        let result = ready!(self.stream().poll_read(context, buffer));
        let is_over = result.is_err() || (capacity > 0 && buffer.remaining() == capacity);
        Poll::Ready(if is_over { self.note_read_end(result) } else { Ok(()) })
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        if let Some(skip_write) = self.skip_write(|| data.len()) {
            return Poll::Ready(skip_write);
        }
        let result = ready!(self.stream().poll_write(context, data));
        Poll::Ready(self.wrote(result, data.len()))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let length = || data.iter().map(|chunk| chunk.len()).sum();
        if let Some(skip_write) = self.skip_write(length) {
            return Poll::Ready(skip_write);
        }
        match ready!(self.stream().poll_write_vectored(context, data)) {
            Ok(count) => Poll::Ready(self.wrote(Ok(count), count)),
            Err(error) => Poll::Ready(self.wrote(Err(error), length())),
        }
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.as_ref().is_some_and(AsyncWrite::is_write_vectored)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream().poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream().poll_shutdown(context)
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        if let Some(stream) = self.stream.take() {
            self.delivery.keep_closed_socket(stream, self.end);
        }
    }
}

/// A stream that notes when a response begins, and the upstream's EOF. It sits above TLS, so that
/// TLS's own messages do not count as a response.
pub(super) struct ObservedStream<S> {
    stream: S,
    delivery: Arc<Delivery>,
    /// Whether responses begin with a status line, which may need normalising.
    is_http1: bool,
}

impl<S> ObservedStream<S> {
    pub(super) fn new(stream: S, delivery: Arc<Delivery>, is_http1: bool) -> Self {
        Self { stream, delivery, is_http1 }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ObservedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let capacity = buffer.remaining();
        let stream = Pin::new(&mut self.stream);
        let result = match capacity > READ_MAX {
            true => ready!(pin!(stream.take(READ_MAX as u64)).poll_read(context, buffer)),
            false => ready!(stream.poll_read(context, buffer)),
        };
        if result.is_err() || (capacity > 0 && buffer.remaining() == capacity) {
            self.delivery.upstream_ended();
        }
        if buffer.filled().len() > before && self.delivery.note_received() && self.is_http1 {
            let normalized = normalize(&mut buffer.filled_mut()[before..]);
            buffer.set_filled(before + normalized.length);
            self.delivery.set_http10(normalized.is_http10);
        }
        Poll::Ready(result)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ObservedStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, data)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, data)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
