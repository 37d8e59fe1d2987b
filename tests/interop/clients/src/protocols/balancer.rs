//! A TCP load balancer in front of the gateways. A library retries at the same address, so only a
//! balancer can take that retry to another gateway.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

/// Its connections end when it is dropped.
pub(super) struct Balancer {
    pub(super) url: String,
    shared: Arc<Shared>,
    task: JoinHandle<()>,
}

#[derive(Default)]
struct Shared {
    target: watch::Sender<Option<SocketAddr>>,
    cuts: watch::Sender<usize>,
    /// The text in a response at which to cut, and the target after that.
    mark: Mutex<Option<(String, SocketAddr)>>,
}

impl Balancer {
    pub(super) async fn before(gateway: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let url = format!("http://{}", listener.local_addr().expect("a listener has an address"));
        let shared = Arc::<Shared>::default();
        shared.target.send_replace(Some(gateway));
        Self { url, task: tokio::spawn(accept(listener, Arc::clone(&shared))), shared }
    }

    /// Where new connections go. With `None` they wait.
    pub(super) fn point_to(&self, gateway: Option<SocketAddr>) {
        self.shared.target.send_replace(gateway);
    }

    /// Ends every connection. New ones go to `next`.
    pub(super) fn cut(&self, next: SocketAddr) {
        self.shared.cut(next);
    }

    /// As [`Balancer::cut`], when a response has passed up to this text.
    pub(super) fn cut_at(&self, text: &str, next: SocketAddr) {
        *self.shared.mark() = Some((text.to_owned(), next));
    }

    pub(super) fn has_cut(&self) -> bool {
        *self.shared.cuts.borrow() > 0
    }
}

impl Drop for Balancer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Shared {
    fn mark(&self) -> MutexGuard<'_, Option<(String, SocketAddr)>> {
        self.mark.lock()
    }

    fn cut(&self, next: SocketAddr) {
        self.target.send_replace(Some(next));
        self.cuts.send_modify(|cuts| *cuts += 1);
    }

    /// If the mark is in this chunk: its offset, and the next target. It is found once.
    fn find_mark(&self, chunk: &[u8]) -> Option<(usize, SocketAddr)> {
        let mut mark = self.mark();
        let text = mark.as_ref()?.0.as_bytes();
        let offset = chunk.windows(text.len()).position(|window| window == text)?;
        mark.take().map(|(_, next)| (offset, next))
    }
}

async fn accept(listener: TcpListener, shared: Arc<Shared>) {
    let mut connections = JoinSet::new();
    while let Ok((client, _)) = listener.accept().await {
        connections.spawn(forward(client, Arc::clone(&shared)));
    }
}

async fn forward(mut client: TcpStream, shared: Arc<Shared>) -> io::Result<()> {
    let (mut cuts, mut target) = (shared.cuts.subscribe(), shared.target.subscribe());
    let target = *target.wait_for(Option::is_some).await.expect("the sender is ours");
    let mut gateway = TcpStream::connect(target.expect("it was waited for")).await?;
    client.set_nodelay(true)?;
    gateway.set_nodelay(true)?;
    let (mut from_client, mut to_client) = client.split();
    let (mut from_gateway, mut to_gateway) = gateway.split();
    let responses = async {
        let mut buffer = vec![0; 64 * 1024];
        while let length @ 1.. = from_gateway.read(&mut buffer).await? {
            let mark = shared.find_mark(&buffer[..length]);
            to_client.write_all(&buffer[..mark.map_or(length, |(offset, _)| offset)]).await?;
            if let Some((_, next)) = mark {
                shared.cut(next);
                break;
            }
        }
        Ok(())
    };
    tokio::select! {
        biased;
        _ = cuts.changed() => Ok(()),
        ended = responses => ended,
        ended = tokio::io::copy(&mut from_client, &mut to_gateway) => ended.map(drop),
    }
}
