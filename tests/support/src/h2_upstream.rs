//! An HTTP/2 upstream that answers with the frames that a test chooses. A library would not misreport a
//! stream, and would not stop half-way.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::frames::kind::{DATA, GOAWAY, HEADERS, PING, RST_STREAM, SETTINGS};
use crate::frames::{ACK, END_HEADERS, END_STREAM, FrameSocket, Frames, PREFACE};

/// What the upstream does with a request that it has read whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reaction {
    /// Executes it: status 200.
    Response,
    /// The same, with a 103 ahead of it.
    HintAndResponse,
    /// RST_STREAM with this code (RFC 9113, 7): 7 is REFUSED_STREAM, 8 is CANCEL.
    Reset(u32),
    /// GOAWAY; the last stream that it names is so many before the request's.
    GoAway {
        /// 0 names the request itself as taken.
        below: u32,
        /// Whether the connection ends with it.
        close: bool,
    },
}

/// What the upstream has received.
#[derive(Clone, Debug, Default)]
pub struct UpstreamLog {
    /// Of each request, its compressed header block. The first ones of two connections are equal
    /// if the headers are.
    pub blocks: Vec<Vec<u8>>,
    /// Requests that were executed.
    pub runs: usize,
}

/// An HTTP/2 upstream with scripted reactions.
pub struct FramedUpstream {
    address: SocketAddr,
    arrived: watch::Sender<UpstreamLog>,
    task: JoinHandle<()>,
}

/// `:status: 200`, from the static table of HPACK.
const STATUS_200: u8 = 0x88;
/// `:status: 103`, which is not in that table.
const STATUS_103: [u8; 5] = [0x08, 3, b'1', b'0', b'3'];

impl FramedUpstream {
    /// Reacts to the first request by the first reaction, and so on; to further ones by responses.
    pub async fn start(reactions: &[Reaction]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
        let address = listener.local_addr().expect("a bound socket has an address");
        let arrived = watch::Sender::new(UpstreamLog::default());
        let (seen, reactions): (_, Arc<[Reaction]>) = (arrived.clone(), reactions.into());
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, seen.clone(), Arc::clone(&reactions)));
            }
        });
        Self { address, arrived, task }
    }

    /// `http://127.0.0.1:PORT`.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// What has arrived so far.
    pub fn arrived(&self) -> UpstreamLog {
        self.arrived.borrow().clone()
    }
}

impl Drop for FramedUpstream {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Ends with an error when the gateway closes the connection.
async fn serve(
    mut stream: TcpStream,
    arrived: watch::Sender<UpstreamLog>,
    reactions: Arc<[Reaction]>,
) -> std::io::Result<()> {
    stream.read_exact(&mut [0; PREFACE.len()]).await?;
    let mut socket = FrameSocket(stream);
    let frame = |kind, flags, id, payload: &[u8]| Frames::default().frame(kind, flags, id, payload);
    socket.send(&frame(SETTINGS, 0, 0, &[])).await?;
    loop {
        let (kind, flags, id, payload) = socket.next().await?;
        match kind {
            SETTINGS if flags & ACK == 0 => socket.send(&frame(SETTINGS, ACK, 0, &[])).await?,
            PING if flags & ACK == 0 => socket.send(&frame(PING, ACK, 0, &payload)).await?,
            HEADERS => arrived.send_modify(|arrived| arrived.blocks.push(payload)),
            _ => {}
        }
        if (kind != HEADERS && kind != DATA) || flags & END_STREAM == 0 {
            continue;
        }
        let number = arrived.borrow().blocks.len();
        let reaction = reactions.get(number - 1).copied().unwrap_or(Reaction::Response);
        match reaction {
            Reaction::Response | Reaction::HintAndResponse => {
                if reaction == Reaction::HintAndResponse {
                    socket.send(&frame(HEADERS, END_HEADERS, id, &STATUS_103)).await?;
                }
                arrived.send_modify(|arrived| arrived.runs += 1);
                socket.send(&frame(HEADERS, END_STREAM | END_HEADERS, id, &[STATUS_200])).await?;
            }
            Reaction::Reset(code) => {
                socket.send(&frame(RST_STREAM, 0, id, &code.to_be_bytes())).await?
            }
            Reaction::GoAway { below, close } => {
                let payload = [id.saturating_sub(below).to_be_bytes(), [0; 4]].concat();
                socket.send(&frame(GOAWAY, 0, 0, &payload)).await?;
                if close {
                    return socket.0.shutdown().await;
                }
            }
        }
    }
}
