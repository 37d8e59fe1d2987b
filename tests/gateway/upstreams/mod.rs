//! The gateway and its upstreams: connections, retries, and what a response means for the key.
//!
//! Some tests name their store, because the gateway decides what a response means before it tells the store.

mod closing;
mod cuts;
mod declared;
mod endpoints;
mod faults;
mod hosts;
mod http2;
mod keep_alive;
mod outbound;
mod private_addresses;
mod proxy_responses;
mod redirects;
mod responses;

use std::net::SocketAddr;
use std::sync::Arc;

use oncegate_test_support::certificates::Certificates;
use oncegate_test_support::policy::{OPERATION, PAYMENTS};
use oncegate_test_support::{Gateway, Policy, Route, Store, StoreKind};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsAcceptor;

use crate::common::OPEN;

/// The guarded payments route and an unguarded route, with these lines in the upstream's section.
fn policy(upstream: &str) -> Policy {
    Policy::new()
        .section(&format!("[upstream.payments]\n{upstream}\n"))
        .plugin("client-key", "builtin:header-key", "{ header = \"Idempotency-Key\" }")
        .route(
            Route::guarded(OPERATION, PAYMENTS)
                .set("max_body", "\"8MiB\"")
                .set("forward_fence", "true"),
        )
        .route(Route::open("open", &["GET", "HEAD", "POST"], OPEN))
}

async fn start_gateway(upstream: &str) -> (Gateway, Store) {
    let store = Store::start(StoreKind::Embedded);
    (Gateway::start(&store, policy(upstream)).await, store)
}

fn endpoint(address: SocketAddr) -> String {
    format!("endpoints = [\"http://{address}\"]")
}

/// Serves each connection in its own task. The receive buffer is small, so that uploads block as
/// over a network.
fn listen<F: Future<Output = ()> + Send + 'static>(
    serve: impl Fn(TcpStream) -> F + Send + 'static,
) -> SocketAddr {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.set_recv_buffer_size(16_384).expect("a small buffer");
    socket.bind(SocketAddr::from(([127, 0, 0, 1], 0))).expect("a port");
    let listener = socket.listen(64).expect("it listens");
    let address = listener.local_addr().expect("an address");
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream));
        }
    });
    address
}

fn acceptor(certificates: &Certificates) -> TlsAcceptor {
    let files = certificates.files();
    let chain = CertificateDer::from_pem_file(&files.cert).expect("a certificate");
    let key = PrivateKeyDer::from_pem_file(&files.key).expect("a key");
    let provider = oncegate_test_support::tls::provider();
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_no_client_auth()
        .with_single_cert(vec![chain], key)
        .expect("a configuration");
    TlsAcceptor::from(Arc::new(config))
}
