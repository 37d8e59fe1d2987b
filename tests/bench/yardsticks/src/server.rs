//! How every baseline is served: hyper's HTTP/1.1 with its defaults, no limits, no log.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::{io, thread};

use anyhow::{Context, Result, bail};
use clap::Args;
use http::uri::Authority;
use http::{Request, Response};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio_rustls::TlsAcceptor;

use crate::upstream::Body;

/// The listen backlog.
const BACKLOG: u32 = 4096;

/// Where a baseline stands.
#[derive(Args, Clone, Debug)]
pub struct ServerOptions {
    /// Where to listen.
    #[arg(long)]
    listen: SocketAddr,
    /// Who answers, as host:port.
    #[arg(long)]
    pub upstream: Authority,
    /// Threads that serve.
    #[arg(long, default_value_t = 2)]
    threads: usize,
    /// A runtime of its own for each thread, instead of one for all: nothing wakes another thread.
    #[arg(long)]
    per_core: bool,
    /// Speak TLS, with this certificate.
    #[arg(long, requires = "key")]
    certificate: Option<PathBuf>,
    /// The certificate's private key.
    #[arg(long)]
    key: Option<PathBuf>,
}

/// What a baseline does with a request.
pub trait Respond: Send + Sync + 'static {
    /// Answers one request.
    fn respond(&self, request: Request<Incoming>) -> impl Future<Output = Response<Body>> + Send;
}

/// Serves until the process is ended. `make` is called once for each runtime.
pub fn serve<A: Respond>(
    place: &ServerOptions,
    make: impl AsyncFn() -> Result<A> + Sync,
) -> Result<()> {
    let tls = acceptor(place)?;
    let run = |runtime: io::Result<Runtime>| -> Result<()> {
        runtime?.block_on(async {
            let listener = listen(place).with_context(|| format!("at {}", place.listen))?;
            accept(listener, tls.clone(), Arc::new(make().await?)).await
        })
    };
    if !place.per_core {
        return run(Builder::new_multi_thread().worker_threads(place.threads).enable_all().build());
    }
    let alone = || run(Builder::new_current_thread().enable_all().build());
    thread::scope(|scope| {
        let threads: Vec<_> = (0..place.threads).map(|_| scope.spawn(alone)).collect();
        for thread in threads {
            match thread.join() {
                Ok(ended) => ended?,
                Err(_) => bail!("a thread panicked"),
            }
        }
        Ok(())
    })
}

fn listen(place: &ServerOptions) -> io::Result<TcpListener> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    // The kernel then deals new connections out among the runtimes.
    socket.set_reuseport(place.per_core)?;
    socket.bind(place.listen)?;
    socket.listen(BACKLOG)
}

async fn accept<A: Respond>(
    listener: TcpListener,
    tls: Option<TlsAcceptor>,
    baseline: Arc<A>,
) -> Result<()> {
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        tokio::spawn(serve_stream(stream, tls.clone(), Arc::clone(&baseline)));
    }
}

/// Connection errors are ignored here: `loadgen` counts them.
async fn serve_stream<A: Respond>(stream: TcpStream, tls: Option<TlsAcceptor>, baseline: Arc<A>) {
    let response = service_fn(move |request| {
        let baseline = Arc::clone(&baseline);
        async move { Ok::<_, Infallible>(baseline.respond(request).await) }
    });
    let http = http1::Builder::new();
    let _ = match tls {
        None => http.serve_connection(TokioIo::new(stream), response).await,
        Some(tls) => match tls.accept(stream).await {
            Ok(stream) => http.serve_connection(TokioIo::new(stream), response).await,
            Err(_) => return,
        },
    };
}

fn acceptor(place: &ServerOptions) -> Result<Option<TlsAcceptor>> {
    let (Some(certificate), Some(key)) = (&place.certificate, &place.key) else { return Ok(None) };
    let chain = CertificateDer::pem_file_iter(certificate)?.collect::<Result<_, _>>()?;
    // The same as the gateway's.
    let config = rustls::ServerConfig::builder_with_provider(oncegate_tls::provider())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(chain, PrivateKeyDer::from_pem_file(key)?)?;
    Ok(Some(TlsAcceptor::from(Arc::new(config))))
}
