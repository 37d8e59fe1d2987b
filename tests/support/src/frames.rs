//! Raw HTTP/2 frames (RFC 9113), for input that no library would send.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// What a connection begins with.
pub const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Frame types.
pub mod kind {
    #![allow(missing_docs)]
    pub const DATA: u8 = 0;
    pub const HEADERS: u8 = 1;
    pub const PRIORITY: u8 = 2;
    pub const RST_STREAM: u8 = 3;
    pub const SETTINGS: u8 = 4;
    pub const PUSH_PROMISE: u8 = 5;
    pub const PING: u8 = 6;
    pub const GOAWAY: u8 = 7;
    pub const WINDOW_UPDATE: u8 = 8;
    pub const CONTINUATION: u8 = 9;
}

/// Of SETTINGS and PING: an acknowledgement.
pub const ACK: u8 = 0x1;
/// Of DATA and HEADERS: the last frame of the stream.
pub const END_STREAM: u8 = 0x1;
/// Of HEADERS and CONTINUATION: the last frame of the block.
pub const END_HEADERS: u8 = 0x4;
/// Of DATA and HEADERS: the first byte counts the padding.
pub const PADDED: u8 = 0x8;

/// Frames in the order in which they will be sent.
#[derive(Clone, Debug, Default)]
pub struct Frames(pub Vec<u8>);

impl Frames {
    /// Preface and empty SETTINGS, as every client begins.
    pub fn greeting() -> Self {
        Self(PREFACE.to_vec()).frame(kind::SETTINGS, 0, 0, &[])
    }

    /// Appends one frame, without validating it.
    pub fn frame(mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Self {
        let length = u32::try_from(payload.len()).expect("a short frame").to_be_bytes();
        self.0.extend_from_slice(&length[1..]);
        self.0.extend_from_slice(&[kind, flags]);
        self.0.extend_from_slice(&stream.to_be_bytes());
        self.0.extend_from_slice(payload);
        self
    }

    /// A whole header block in one frame.
    pub fn headers(self, stream: u32, flags: u8, lines: &[(&str, &str)]) -> Self {
        self.frame(kind::HEADERS, flags | END_HEADERS, stream, &block(lines))
    }

    /// A piece of a body.
    pub fn data(self, stream: u32, flags: u8, piece: &[u8]) -> Self {
        self.frame(kind::DATA, flags, stream, piece)
    }
}

/// A header block (RFC 7541) of literals that touch no table, so it may hold anything.
pub fn block(lines: &[(&str, &str)]) -> Vec<u8> {
    let mut block = Vec::new();
    for (name, value) in lines {
        block.push(0);
        for text in [name, value] {
            length(&mut block, text.len());
            block.extend_from_slice(text.as_bytes());
        }
    }
    block
}

/// An integer with a prefix of seven bits (RFC 7541, 5.1).
fn length(block: &mut Vec<u8>, length: usize) {
    const PREFIX: usize = 127;
    if length < PREFIX {
        return block.push(length as u8);
    }
    block.push(PREFIX as u8);
    let mut rest = length - PREFIX;
    while rest >= 128 {
        block.push((rest % 128 + 128) as u8);
        rest /= 128;
    }
    block.push(rest as u8);
}

/// How the gateway answered or ended a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamEnd {
    /// With a response on the stream.
    Answered,
    /// By resetting the stream; holds the error code.
    Reset(u32),
    /// By ending the connection; holds the error code.
    GoneAway(u32),
    /// By closing the socket without a frame.
    Closed,
    /// No reaction before the timeout.
    Silent,
}

/// A connection that sends and receives raw frames.
pub struct FrameSocket(pub TcpStream);

impl FrameSocket {
    /// Connects, and sends nothing yet.
    pub async fn to(peer: SocketAddr) -> io::Result<Self> {
        let stream = TcpStream::connect(peer).await?;
        stream.set_nodelay(true)?;
        Ok(Self(stream))
    }

    /// Sends these, or as many as the gateway takes.
    pub async fn send(&mut self, frames: &Frames) -> io::Result<()> {
        self.0.write_all(&frames.0).await
    }

    /// The next frame: type, flags, stream and payload.
    pub async fn next(&mut self) -> io::Result<(u8, u8, u32, Vec<u8>)> {
        let mut head = [0; 9];
        self.0.read_exact(&mut head).await?;
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
        let stream = u32::from_be_bytes([head[5], head[6], head[7], head[8]]);
        let mut payload = vec![0; length as usize];
        self.0.read_exact(&mut payload).await?;
        Ok((head[3], head[4], stream, payload))
    }

    /// Waits for the first frame that answers or ends the stream.
    pub async fn stream_end(&mut self, patience: Duration) -> StreamEnd {
        let decisive = async {
            loop {
                let Ok((kind, _, _, payload)) = self.next().await else { return StreamEnd::Closed };
                let code = |at: usize| {
                    let code = payload.get(at..at + 4).and_then(|code| code.try_into().ok());
                    code.map_or(0, u32::from_be_bytes)
                };
                match kind {
                    kind::HEADERS => return StreamEnd::Answered,
                    kind::RST_STREAM => return StreamEnd::Reset(code(0)),
                    kind::GOAWAY => return StreamEnd::GoneAway(code(4)),
                    _ => {}
                }
            }
        };
        timeout(patience, decisive).await.unwrap_or(StreamEnd::Silent)
    }
}
