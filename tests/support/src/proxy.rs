//! A TCP proxy that injects faults: at an exact byte, for all connections, or as a slow network.
//!
//! A [`Cut`] does not depend on time. Its place is a number of bytes, counted from the beginning of a
//! connection or from the message that carries a mark. Tests that name a mark have one call at a time on
//! that connection.

use std::future::pending;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{self, Runtime};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{sleep, timeout};

/// How long a test waits for a cut or a close.
const TIMEOUT: Duration = Duration::from_secs(60);

/// How late [`How::Delay`] is.
const DELAY: Duration = Duration::from_millis(20);

/// A direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Toward {
    /// From the client to the server behind the proxy.
    Server,
    /// From the server to the client.
    Client,
}

/// What happens at the byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum How {
    /// Both sides are closed in good order (FIN).
    Close,
    /// Both sides are reset (RST).
    Reset,
    /// Nothing more passes in this direction; the connection stays.
    Stall,
    /// From here on every byte is written on its own.
    Slice,
    /// What else has arrived by then passes twice.
    Repeat,
    /// The rest passes a little later.
    Delay,
}

/// From where the bytes are counted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Since {
    /// The beginning of the connection with this number, which counts from one.
    Connection(usize),
    /// The message to the server that is the `nth` from now to contain these bytes: its first
    /// byte, or the first byte that comes back after it.
    Mark {
        /// What the message contains.
        bytes: Vec<u8>,
        /// Counts from one.
        nth: usize,
    },
}

impl Since {
    /// The next message with this mark.
    pub fn next(mark: impl AsRef<[u8]>) -> Self {
        Self::Mark { bytes: mark.as_ref().to_vec(), nth: 1 }
    }
}

/// A fault at one byte of one direction. It happens once.
#[derive(Clone, Debug)]
pub struct Cut {
    /// The direction.
    pub toward: Toward,
    /// How many bytes pass unharmed.
    pub after: usize,
    /// What happens then.
    pub how: How,
    /// Where the count begins.
    pub from: Since,
}

/// Sees every chunk of one connection, and may edit it. For a fault, it returns how many bytes pass first, and the fault.
pub type Filter = Box<dyn FnMut(Toward, &mut [u8]) -> Option<(usize, How)> + Send>;

/// The network that a [`FaultProxy`] imitates.
#[derive(Default)]
pub struct Network {
    /// Every chunk, and the end of a connection, arrives this much later. So a request can cross the
    /// server's FIN.
    pub latency: Duration,
    /// Responses pass in chunks of at most this many bytes, with this pause after each full chunk.
    pub throttle: Option<(usize, Duration)>,
    /// Makes the filter of each connection, for faults that need to know the protocol.
    pub filter: Option<Box<dyn Fn() -> Filter + Send + Sync>>,
}

/// The proxy. It is transparent until a fault is requested, and its connections end when it is dropped.
pub struct FaultProxy {
    address: SocketAddr,
    shared: Arc<Shared>,
    task: JoinHandle<()>,
}

#[derive(Default)]
struct Shared {
    network: Network,
    /// Replaces the server for new connections.
    redirected: watch::Sender<Option<SocketAddr>>,
    armed: Mutex<Option<Armed>>,
    cuts: watch::Sender<usize>,
    end_all: watch::Sender<Option<How>>,
    blocked: watch::Sender<Option<IpAddr>>,
    /// Numbers of the connections that one side has closed, in that order.
    closed: watch::Sender<Vec<usize>>,
    connections: AtomicUsize,
    crossed: AtomicUsize,
}

struct Armed {
    cut: Cut,
    /// Its connection, once that is known.
    connection: Option<usize>,
    counted: usize,
}

impl FaultProxy {
    /// Starts in front of this server, on the caller's runtime.
    pub fn start(server: SocketAddr) -> Self {
        Self::start_with(server, Network::default())
    }

    /// As [`FaultProxy::start`], on another thread: for callers that block or have no runtime.
    pub fn start_in_background(server: SocketAddr) -> Self {
        Self::start_in_background_with(server, Network::default())
    }

    /// As [`FaultProxy::start_in_background`], with this network.
    pub fn start_in_background_with(server: SocketAddr, network: Network) -> Self {
        static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
            let mut builder = runtime::Builder::new_multi_thread();
            builder.worker_threads(1).enable_all().build().expect("a runtime")
        });
        let _context = RUNTIME.enter();
        Self::start_with(server, network)
    }

    /// As [`FaultProxy::start`], with this network.
    pub fn start_with(server: SocketAddr, network: Network) -> Self {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        listener.set_nonblocking(true).expect("a socket has this option");
        let listener = TcpListener::from_std(listener).expect("a runtime with I/O");
        let address = listener.local_addr().expect("a listener has an address");
        let shared = Arc::new(Shared { network, ..Shared::default() });
        let task = tokio::spawn(accept(listener, server, shared.clone()));
        Self { address, shared, task }
    }

    /// Where clients connect.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sends new connections to another server, as a name that has moved does. Open ones stay.
    pub fn redirect(&self, server: SocketAddr) {
        self.shared.redirected.send_replace(Some(server));
    }

    /// Requests a cut, in place of an earlier one.
    pub fn arm(&self, cut: Cut) {
        let connection = match cut.from {
            Since::Connection(number) => Some(number),
            Since::Mark { .. } => None,
        };
        *self.shared.armed() = Some(Armed { cut, connection, counted: 0 });
    }

    /// Cancels the cut, and returns how many bytes it has counted.
    pub fn disarm(&self) -> usize {
        self.shared.armed().take().map_or(0, |armed| armed.counted)
    }

    /// Closes or resets every open connection.
    pub fn end_all(&self, how: How) {
        self.shared.end_all.send_replace(Some(how));
    }

    /// Closes the connections from this address, new ones too, until [`FaultProxy::unblock`].
    pub fn block(&self, client: IpAddr) {
        self.shared.blocked.send_replace(Some(client));
    }

    /// Accepts connections from every address again.
    pub fn unblock(&self) {
        self.shared.blocked.send_replace(None);
    }

    /// How many connections it has accepted.
    pub fn connections(&self) -> usize {
        self.shared.connections.load(Ordering::SeqCst)
    }

    /// How many cuts have happened.
    pub fn cuts(&self) -> usize {
        *self.shared.cuts.borrow()
    }

    /// Waits until this many cuts have happened.
    pub async fn until_cuts(&self, count: usize) {
        let mut cuts = self.shared.cuts.subscribe();
        let cut = timeout(TIMEOUT, cuts.wait_for(|cuts| *cuts >= count)).await.is_ok();
        assert!(cut, "no cut number {count} within {TIMEOUT:?}");
    }

    /// With latency: waits until a side has closed the `nth` connection, and returns that connection's
    /// number. Both count from one. The other side does not know yet.
    pub async fn until_closed(&self, nth: usize) -> usize {
        let mut closed = self.shared.closed.subscribe();
        let closed = timeout(TIMEOUT, closed.wait_for(|closed| closed.len() >= nth)).await;
        closed.expect("a connection is closed in time").expect("the sender is ours")[nth - 1]
    }

    /// With latency: how many requests arrived on a connection that the server had closed.
    pub fn crossed(&self) -> usize {
        self.shared.crossed.load(Ordering::SeqCst)
    }
}

impl Drop for FaultProxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Shared {
    fn armed(&self) -> MutexGuard<'_, Option<Armed>> {
        self.armed.lock()
    }

    /// If the cut is in this chunk: how many bytes pass first, and the fault.
    fn find_cut(&self, toward: Toward, connection: usize, chunk: &[u8]) -> Option<(usize, How)> {
        let mut guard = self.armed();
        let armed = guard.as_mut()?;
        if let (None, Toward::Server, Since::Mark { bytes, nth }) =
            (armed.connection, toward, &mut armed.cut.from)
            && chunk.windows(bytes.len()).any(|window| window == bytes.as_slice())
        {
            *nth -= 1;
            armed.connection = (*nth == 0).then_some(connection);
        }
        if armed.connection != Some(connection) || armed.cut.toward != toward {
            return None;
        }
        let left = armed.cut.after - armed.counted;
        armed.counted += chunk.len().min(left);
        if chunk.len() < left {
            return None;
        }
        guard.take().map(|armed| (left, armed.cut.how))
    }

    fn count_cut(&self) {
        self.cuts.send_modify(|cuts| *cuts += 1);
    }
}

async fn accept(listener: TcpListener, server: SocketAddr, shared: Arc<Shared>) {
    let mut connections = JoinSet::new();
    while let Ok((client, peer)) = listener.accept().await {
        let connection = Connection {
            number: shared.connections.fetch_add(1, Ordering::SeqCst) + 1,
            filter: shared.network.filter.as_ref().map(|make| Mutex::new(make())),
            is_closed: AtomicBool::new(false),
            shared: shared.clone(),
        };
        let server = shared.redirected.borrow().unwrap_or(server);
        connections.spawn(connection.serve(client, peer.ip(), server));
        while connections.try_join_next().is_some() {}
    }
}

struct Connection {
    number: usize,
    filter: Option<Mutex<Filter>>,
    is_closed: AtomicBool,
    shared: Arc<Shared>,
}

impl Connection {
    async fn serve(
        self,
        mut client: TcpStream,
        peer: IpAddr,
        server: SocketAddr,
    ) -> io::Result<()> {
        let (mut end_all, mut blocked) =
            (self.shared.end_all.subscribe(), self.shared.blocked.subscribe());
        let mut server = TcpStream::connect(server).await?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let ((from_client, to_client), (from_server, to_server)) = (client.split(), server.split());
        // The direction that ends first ends both. Biased, so that no chunk passes after a block.
        let fault = tokio::select! {
            biased;
            _ = blocked.wait_for(|blocked| *blocked == Some(peer)) => None,
            _ = end_all.changed() => *end_all.borrow(),
            fault = self.forward(Toward::Server, from_client, to_server) => fault?,
            fault = self.forward(Toward::Client, from_server, to_client) => fault?,
        };
        if let Some(how) = fault {
            for mut stream in [client, server] {
                let _ = match how == How::Reset {
                    true => stream.set_zero_linger(),
                    false => stream.shutdown().await,
                };
            }
            self.shared.count_cut();
        }
        Ok(())
    }

    /// Forwards one direction until the connection ends. Returns the fault that ends it, if any.
    async fn forward(
        &self,
        toward: Toward,
        mut from: ReadHalf<'_>,
        mut to: WriteHalf<'_>,
    ) -> io::Result<Option<How>> {
        let Network { latency, throttle, .. } = self.shared.network;
        let throttle = throttle.filter(|_| toward == Toward::Client);
        let mut buffer = vec![0; throttle.map_or(64 * 1024, |(bytes, _)| bytes)];
        let mut is_sliced = false;
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            if !latency.is_zero() {
                sleep(latency).await;
                if self.is_closed.load(Ordering::SeqCst) {
                    let is_request = toward == Toward::Server;
                    self.shared.crossed.fetch_add(usize::from(is_request), Ordering::SeqCst);
                    return Ok(None);
                }
            }
            let filtered = self
                .filter
                .as_ref()
                .and_then(|filter| filter.lock()(toward, &mut buffer[..length]));
            let mut chunk = &buffer[..length];
            let fault = filtered.or_else(|| self.shared.find_cut(toward, self.number, chunk));
            if let Some((unharmed, how)) = fault {
                to.write_all(&chunk[..unharmed]).await?;
                chunk = &chunk[unharmed..];
                match how {
                    How::Close | How::Reset => return Ok(Some(how)),
                    How::Stall => {
                        self.shared.count_cut();
                        return pending().await;
                    }
                    How::Slice => is_sliced = true,
                    How::Delay => sleep(DELAY).await,
                    How::Repeat => to.write_all(chunk).await?,
                }
            }
            if is_sliced {
                for byte in chunk {
                    to.write_all(&[*byte]).await?;
                    tokio::task::yield_now().await;
                }
            } else {
                to.write_all(chunk).await?;
            }
            if fault.is_some() {
                self.shared.count_cut();
            }
            if let Some((_, pause)) = throttle.filter(|(bytes, _)| length == *bytes) {
                sleep(pause).await;
            }
        }
        if latency.is_zero() || self.is_closed.swap(true, Ordering::SeqCst) {
            return Ok(None);
        }
        self.shared.closed.send_modify(|closed| closed.push(self.number));
        sleep(latency).await;
        to.shutdown().await?;
        // The other direction ends the connection, so that it can count a request that crossed.
        pending().await
    }
}

/// The offsets at which a test cuts `length` bytes: the first three, the last three and every `stride`th.
/// With `ONCEGATE_EVERY_BYTE`, which `make faults` sets, all of them.
pub fn places(length: usize, stride: usize) -> Vec<usize> {
    let everything = std::env::var_os("ONCEGATE_EVERY_BYTE").is_some();
    let chosen =
        |at: &usize| everything || *at < 3 || *at + 3 >= length || at.is_multiple_of(stride);
    (0..length).filter(chosen).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn echo() -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                tokio::spawn(async move {
                    let (mut from, mut to) = stream.split();
                    let _ = tokio::io::copy(&mut from, &mut to).await;
                });
            }
        });
        address
    }

    async fn ask(
        stream: &mut TcpStream,
        text: &[u8],
        expected: usize,
    ) -> (Vec<u8>, io::Result<()>) {
        stream.write_all(text).await.expect("sent");
        let (mut read, mut piece) = (Vec::new(), [0; 64]);
        while read.len() < expected {
            match timeout(TIMEOUT, stream.read(&mut piece)).await.expect("an answer") {
                Ok(0) => return (read, Err(io::ErrorKind::UnexpectedEof.into())),
                Ok(count) => read.extend_from_slice(&piece[..count]),
                Err(error) => return (read, Err(error)),
            }
        }
        (read, Ok(()))
    }

    #[tokio::test]
    async fn the_response_to_the_marked_message_is_cut_at_its_byte() {
        let proxy = FaultProxy::start(echo().await);
        for (how, kind) in [
            (How::Close, io::ErrorKind::UnexpectedEof),
            (How::Reset, io::ErrorKind::ConnectionReset),
        ] {
            let mut stream = TcpStream::connect(proxy.address()).await.expect("connected");
            let before = proxy.cuts();
            let from = Since::next("second");
            proxy.arm(Cut { toward: Toward::Client, after: 4, how, from });
            assert_eq!(ask(&mut stream, b"the first", 9).await.0, b"the first");
            let (read, end) = ask(&mut stream, b"the second", 10).await;
            assert_eq!((read.as_slice(), end.expect_err("cut").kind()), (&b"the "[..], kind));
            proxy.until_cuts(before + 1).await;
        }
    }

    #[tokio::test]
    async fn bytes_are_counted_sliced_and_repeated() {
        let proxy = FaultProxy::start(echo().await);
        let mut stream = TcpStream::connect(proxy.address()).await.expect("connected");
        let order = |after, how| Cut { toward: Toward::Client, after, how, from: Since::next("a") };
        proxy.arm(order(usize::MAX, How::Close));
        assert_eq!(ask(&mut stream, b"abc", 3).await.0, b"abc");
        assert_eq!(proxy.disarm(), 3);
        proxy.arm(order(1, How::Repeat));
        assert_eq!(ask(&mut stream, b"abc", 5).await.0, b"abcbc");
        proxy.arm(order(0, How::Slice));
        assert_eq!(ask(&mut stream, b"abc", 3).await.0, b"abc");
        proxy.until_cuts(2).await;
    }

    #[tokio::test]
    async fn all_connections_end_at_once_and_later_ones_do_not() {
        let proxy = FaultProxy::start(echo().await);
        for (how, kind) in [
            (How::Close, io::ErrorKind::UnexpectedEof),
            (How::Reset, io::ErrorKind::ConnectionReset),
        ] {
            let mut streams = Vec::new();
            for _ in 0..2 {
                let mut stream = TcpStream::connect(proxy.address()).await.expect("connected");
                assert_eq!(ask(&mut stream, b"abc", 3).await.0, b"abc");
                streams.push(stream);
            }
            proxy.end_all(how);
            for mut stream in streams {
                assert_eq!(ask(&mut stream, b"", 1).await.1.expect_err("ended").kind(), kind);
            }
        }
    }

    #[tokio::test]
    async fn a_numbered_connection_stalls_and_others_do_not() {
        let proxy = FaultProxy::start(echo().await);
        let from = Since::Connection(1);
        proxy.arm(Cut { toward: Toward::Server, after: 2, how: How::Stall, from });
        let mut first = TcpStream::connect(proxy.address()).await.expect("connected");
        assert_eq!(ask(&mut first, b"abc", 2).await.0, b"ab");
        proxy.until_cuts(1).await;
        let mut second = TcpStream::connect(proxy.address()).await.expect("connected");
        assert_eq!(ask(&mut second, b"abc", 3).await.0, b"abc");
    }
}
