//! A client of streams. It compares every byte with what the service has sent.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::{AsFd, BorrowedFd};

use anyhow::{Context, Result, ensure};

use super::head::{Connection, Head, connection, read_line};
use crate::defaults::CALLER;

pub(super) const PATH: &str = "/v1/completions";
const BODY: &str = r#"{"model":"large","stream":true,"prompt":"Summarise order ord_8F3KQ2."}"#;

/// One kept connection.
pub(super) struct Client {
    connection: Connection,
    /// The number of the stream that it requested last.
    pub(super) stream: usize,
    /// Unread bytes of the current chunk, or of a body with `Content-Length`.
    unread: usize,
    has_more_chunks: bool,
}

impl Client {
    pub(super) fn connect(address: SocketAddr) -> Result<Self> {
        let connection = connection(TcpStream::connect(address)?)?;
        Ok(Self { connection, stream: 0, unread: 0, has_more_chunks: false })
    }

    pub(super) fn socket(&self) -> BorrowedFd<'_> {
        self.connection.get_ref().as_fd()
    }

    /// Sends the request for the stream with this number, which is also its key.
    pub(super) fn request(&mut self, number: usize) -> Result<()> {
        self.stream = number;
        let request = format!(
            "POST {PATH} HTTP/1.1\r\nHost: bench\r\nIdempotency-Key: \"stream-{number:08}\"\r\n\
             {CALLER}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{BODY}",
            BODY.len()
        );
        Ok(self.connection.get_mut().write_all(request.as_bytes())?)
    }

    pub(super) fn head(&mut self) -> Result<Head> {
        let head = Head::read(&mut self.connection)?;
        self.has_more_chunks = head.header("transfer-encoding") == Some("chunked");
        self.unread = head.content_length()?;
        Ok(head)
    }

    /// Fails unless the body continues with exactly these bytes.
    pub(super) fn expect(&mut self, sent: &[u8]) -> Result<()> {
        ensure!(self.read(sent.len())? == sent, "a stream differs from what the service sent");
        Ok(())
    }

    /// Fails unless the body ends here, and ends properly.
    pub(super) fn expect_end(&mut self) -> Result<()> {
        ensure!(self.read(1)?.is_empty(), "a stream is longer than what the service sent");
        Ok(())
    }

    /// The rest of the body.
    pub(super) fn text(&mut self) -> Result<String> {
        Ok(String::from_utf8(self.read(usize::MAX)?)?)
    }

    /// The next `count` bytes of the body, or fewer at its end.
    fn read(&mut self, count: usize) -> Result<Vec<u8>> {
        let mut body = Vec::new();
        while body.len() < count && (self.unread > 0 || self.has_more_chunks) {
            if self.unread == 0 {
                self.begin_chunk()?;
            }
            let wanted = self.unread.min(count - body.len());
            let read = (&mut self.connection).take(wanted as u64).read_to_end(&mut body);
            ensure!(read.context("nothing more arrived")? == wanted, "a stream was cut");
            self.unread -= wanted;
        }
        Ok(body)
    }

    fn begin_chunk(&mut self) -> Result<()> {
        let mut size = read_line(&mut self.connection)?;
        // The line break after the previous chunk.
        if size.is_empty() {
            size = read_line(&mut self.connection)?;
        }
        self.unread = usize::from_str_radix(&size, 16).context("invalid chunk size")?;
        if self.unread == 0 {
            self.has_more_chunks = false;
            // The trailers.
            Head::read(&mut self.connection)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    /// Whether a response with these chunks, after which the server closes, counts as `abcd`.
    fn is_accepted(chunks: &str) -> bool {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut client = Client::connect(listener.local_addr().unwrap()).unwrap();
        let response = format!("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n{chunks}");
        listener.accept().unwrap().0.write_all(response.as_bytes()).unwrap();
        client.head().unwrap();
        client.expect(b"abcd").and_then(|()| client.expect_end()).is_ok()
    }

    #[test]
    fn only_a_stream_that_arrives_whole_is_accepted() {
        assert!(is_accepted("4\r\nabcd\r\n0\r\n\r\n"));
        assert!(is_accepted("1\r\na\r\n3\r\nbcd\r\n0\r\nA: b\r\n\r\n"));
        for (fault, chunks) in [
            ("changed", "4\r\nabcx\r\n0\r\n\r\n"),
            ("shorter", "3\r\nabc\r\n0\r\n\r\n"),
            ("longer", "5\r\nabcde\r\n0\r\n\r\n"),
            ("cut within a chunk", "4\r\nab"),
            ("without an end", "4\r\nabcd\r\n"),
        ] {
            assert!(!is_accepted(chunks), "{fault}");
        }
    }
}
