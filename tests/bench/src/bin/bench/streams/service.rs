//! The upstream of streams. It has no thread: the driver says when each event is written, so it can
//! wait until the previous one has reached its client.

use std::io::{BufRead, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::ops::Range;
use std::os::fd::{AsFd, BorrowedFd};

use anyhow::{Context, Result};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::head::{Connection, Head, TIMEOUT, connection};

pub(super) const EVENT_BYTES: usize = 200;

const HEAD: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\
                      Cache-Control: no-cache\r\nTransfer-Encoding: chunked\r\n\r\n";

pub(super) struct Service {
    listener: TcpListener,
    /// Connections that the proxy keeps for its next request.
    idle: Vec<Connection>,
}

/// A response that the service has begun.
pub(super) struct Stream {
    connection: Connection,
    number: usize,
    events_sent: usize,
    /// The events of the last write.
    pub(super) last_sent: Vec<u8>,
}

impl Service {
    pub(super) fn start() -> Result<Self> {
        Ok(Self { listener: TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?, idle: Vec::new() })
    }

    pub(super) fn address(&self) -> Result<SocketAddr> {
        Ok(self.listener.local_addr()?)
    }

    /// Waits for the request of `client`, and sends the head of the stream with this number. `None`
    /// if the proxy has answered the client itself.
    pub(super) fn begin(
        &mut self,
        number: usize,
        client: BorrowedFd<'_>,
    ) -> Result<Option<Stream>> {
        loop {
            let idle = self.idle.iter().map(|connection| connection.get_ref().as_fd());
            let mut connection =
                match first_readable([client, self.listener.as_fd()].into_iter().chain(idle))? {
                    0 => return Ok(None),
                    1 => {
                        self.idle.push(connection(self.listener.accept()?.0)?);
                        continue;
                    }
                    place => self.idle.swap_remove(place - 2),
                };
            // Otherwise the proxy has closed an idle connection.
            if connection.fill_buf().is_ok_and(|bytes| !bytes.is_empty()) {
                let mut body = vec![0; Head::read(&mut connection)?.content_length()?];
                connection.read_exact(&mut body)?;
                connection.get_mut().write_all(HEAD)?;
                return Ok(Some(Stream {
                    connection,
                    number,
                    events_sent: 0,
                    last_sent: Vec::new(),
                }));
            }
        }
    }

    /// Ends the stream, and keeps its connection.
    pub(super) fn end(&mut self, mut stream: Stream) -> Result<()> {
        stream.connection.get_mut().write_all(b"0\r\n\r\n")?;
        self.idle.push(stream.connection);
        Ok(())
    }
}

impl Stream {
    /// Sends the next events as one chunk, in one write.
    pub(super) fn send(&mut self, count: usize) -> Result<()> {
        self.last_sent = events(self.number, self.events_sent..self.events_sent + count);
        self.events_sent += count;
        let size = format!("{:x}\r\n", self.last_sent.len());
        let chunk = [size.as_bytes(), &self.last_sent, b"\r\n"].concat();
        Ok(self.connection.get_mut().write_all(&chunk)?)
    }
}

/// Events like those of a language model, each of [`EVENT_BYTES`]. No two are equal, also between
/// streams.
pub(super) fn events(stream: usize, ids: Range<usize>) -> Vec<u8> {
    let event = |id| {
        format!(
            "id: {id:06}\ndata: {{\"id\":\"completion-{stream:08}\",\"object\":\"completion.chunk\",\
             \"created\":1768209247,\"model\":\"large-1\",\"choices\":[{{\"index\":0,\
             \"delta\":{{\"content\":\" the next sentence\"}},\"finish_reason\":null}}]}}\n\n"
        )
    };
    ids.map(event).collect::<String>().into_bytes()
}

/// Waits until one of the sockets is readable or closed, and returns its position.
fn first_readable<'a>(sockets: impl Iterator<Item = BorrowedFd<'a>>) -> Result<usize> {
    let mut sockets: Vec<_> = sockets.map(|fd| PollFd::new(fd, PollFlags::POLLIN)).collect();
    poll(&mut sockets, PollTimeout::try_from(TIMEOUT)?)?;
    let ready = sockets.iter().position(|socket| socket.any() == Some(true));
    ready.context("a request did not reach the service")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_have_the_size_that_the_figures_name() {
        assert_eq!(events(1_999, 0..1_000).len(), 1_000 * EVENT_BYTES);
    }
}
