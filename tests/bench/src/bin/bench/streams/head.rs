//! Reads the heads of HTTP/1.1 requests and responses from blocking sockets.

use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

/// How long any one step may take before the measurement fails.
pub(super) const TIMEOUT: Duration = Duration::from_secs(20);

pub(super) type Connection = BufReader<TcpStream>;

/// A start line and headers, in lower case.
#[derive(Debug)]
pub(super) struct Head(Vec<String>);

impl Head {
    pub(super) fn read(connection: &mut Connection) -> Result<Self> {
        let mut lines = Vec::new();
        loop {
            let line = read_line(connection)?;
            if line.is_empty() {
                return Ok(Self(lines));
            }
            lines.push(line.to_ascii_lowercase());
        }
    }

    pub(super) fn status(&self) -> Option<&str> {
        self.0.first()?.split(' ').nth(1)
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.0.iter().find_map(|line| Some(line.strip_prefix(name)?.strip_prefix(':')?.trim()))
    }

    /// 0 if the header is missing.
    pub(super) fn content_length(&self) -> Result<usize> {
        self.header("content-length").unwrap_or("0").parse().context("invalid Content-Length")
    }
}

/// Makes the socket send each write at once, and wait at most [`TIMEOUT`].
pub(super) fn connection(socket: TcpStream) -> Result<Connection> {
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    socket.set_write_timeout(Some(TIMEOUT))?;
    Ok(BufReader::new(socket))
}

/// The next line, without its line break.
pub(super) fn read_line(connection: &mut Connection) -> Result<String> {
    let mut line = String::new();
    connection.read_line(&mut line).context("nothing more arrived")?;
    ensure!(line.ends_with("\r\n"), "the connection was closed within a message");
    line.truncate(line.len() - 2);
    Ok(line)
}
