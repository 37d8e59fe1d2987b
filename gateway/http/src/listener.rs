//! Accepts and serves client connections.
//!
//! It uses hyper's connection builders instead of a ready-made server, for two reasons. Such servers never
//! close a connection on which the client sends nothing, or only one byte. And hyper parses request heads
//! more leniently than a gateway may.
//!
//! A connection passes these modules, which `connection` puts together:
//!
//! `limiter → proxy_protocol → tls → stream → strict and hyper (HTTP/1), or http2 → service`
//!
//! `idle` closes a connection when its idle timeout expires, when `accept` needs room, and at shutdown.
//!
//! Each step has a timeout or a limit in [`Limits`]. Refusals are counted by reason.

mod accept;
mod back_off;
mod connection;
mod expect_continue;
mod half_closed;
mod http2;
mod idle;
mod limiter;
mod linger;
mod metrics;
mod observer;
mod preparser;
mod proxy_protocol;
mod refusal;
mod reuse_port;
mod server;
mod service;
pub mod sockets;
mod state;
mod stream;
mod strict;
mod tls;
mod tracked_body;

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use futures::FutureExt;
use hyper::service::Service as _;
use hyper_util::service::TowerToHyperService;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio_util::task::TaskTracker;

use self::accept::Acceptor;
pub use self::back_off::BackOff;
pub use self::half_closed::FinWatch;
use self::limiter::ConnectionLimiter;
pub use self::metrics::{ConnectionMetrics, Refusals};
pub use self::observer::{RefusalObserver, SetupFailure};
pub use self::refusal::{HeadLimit, Refusal};
pub use self::reuse_port::{share_connections, take_over};
pub use self::server::{Handler, LastResponse, Limits, RefusalHandler, Server};
pub use self::tls::{CertificateState, FailedRenewal, Tls, TlsFindings, check_tls};

/// Makes a [`Handler`] from an axum router.
pub fn router_handler(router: Router) -> Box<Handler> {
    let service = TowerToHyperService::new(router.into_service());
    Box::new(move |request| {
        let responding = service.call(request);
        Box::pin(async move {
            let Ok(response) = responding.await;
            response
        })
    })
}

/// Serves until [`Server::stop`] fires, then shuts down gracefully. HTTP/1.1 connections close
/// after their current response. HTTP/2 connections get GOAWAY. Idle connections close after a
/// short grace period, in case a request is already in transit.
pub async fn serve(tcp: TcpListener, server: Server) {
    serve_with(tcp, server, None).await;
}

/// As [`serve`], and tells the observer of each refusal.
pub async fn serve_with(
    tcp: TcpListener,
    server: Server,
    observer: Option<Arc<dyn RefusalObserver>>,
) {
    let limiter = ConnectionLimiter::new(server.limits.connections, server.counts.open.clone());
    let server = Arc::new(server);
    let workers: Vec<(&Handle, TaskTracker)> =
        server.runtimes.iter().map(|runtime| (runtime, TaskTracker::new())).collect();
    let serve = |slot, (stream, remote): (TcpStream, SocketAddr)| {
        let least_busy = workers.iter().min_by_key(|(_, connections)| connections.len());
        let Some((runtime, connections)) = least_busy else { return };
        // A tokio socket is bound to its runtime, so it moves to the worker as a std socket.
        match stream.into_std() {
            Ok(stream) => {
                let permit = limiter.permit_for(slot);
                connections.spawn_on(
                    Arc::clone(&server).serve_connection(stream, remote, permit, observer.clone()),
                    runtime,
                );
            }
            Err(error) => tracing::warn!(%error, "a connection could not be handed over"),
        }
    };
    let mut acceptor = Acceptor::new(&tcp, &limiter, server.limits.sheds_idle);
    while let Some(Some((slot, accepted))) = server.stop.run_until_cancelled(acceptor.next()).await
    {
        serve(slot, accepted);
    }
    // Serve the accept queue too: closing the socket would reset these connections.
    while let Some(slot) = limiter.try_acquire()
        && let Some(Ok(accepted)) = tcp.accept().now_or_never()
    {
        serve(slot, accepted);
    }
    drop(tcp);
    for (_, connections) in &workers {
        connections.close();
        connections.wait().await;
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use http::{Request, Response};
    use tokio_util::sync::CancellationToken;

    use super::*;

    #[tokio::test]
    async fn an_idle_http2_connection_is_closed_at_shutdown() {
        let tcp = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let stream = TcpStream::connect(tcp.local_addr().expect("an address"));
        let stop = CancellationToken::new();
        let server = Server {
            response: router_handler(Router::new()),
            runtimes: vec![Handle::current()],
            limits: Limits { h2c: true, ..Limits::for_demo() },
            tls: None,
            counts: ConnectionMetrics::default(),
            refuse: Box::new(|_| Response::new(Body::empty())),
            closing: CancellationToken::new(),
            stop: stop.clone(),
        };
        let serving = tokio::spawn(serve(tcp, server));
        let (mut client, connection) =
            h2::client::handshake(stream.await.expect("connected")).await.expect("HTTP/2");
        tokio::spawn(connection);
        let request = Request::get("http://localhost/").body(()).expect("a request");
        client.send_request(request, true).expect("sent").0.await.expect("a response");

        stop.cancel();
        let ended = tokio::time::timeout(Limits::for_demo().idle / 3, serving).await;
        ended.expect("it ends long before the idle timeout").expect("no panic");
    }
}
