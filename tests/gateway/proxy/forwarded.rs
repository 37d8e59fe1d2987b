//! `X-Forwarded-*` headers from a proxy in front.

use std::net::SocketAddr;

use oncegate_test_support::nginx::Nginx;
use oncegate_test_support::tls::Authority;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Connection, StoreKind, Upstream, World};

use super::all_methods_open;

/// A `location` for the gateway at this address, with the manual's `X-Forwarded-*` headers.
fn nginx_config_from_manual(gateway: SocketAddr) -> String {
    const MANUAL: &str = include_str!("../../../docs/operations/edge.md");
    let headers: String =
        MANUAL.lines().filter(|line| line.contains("proxy_set_header X-Forwarded-")).collect();
    format!("location / {{ proxy_pass http://{gateway}; proxy_http_version 1.1; {headers} }}")
}

/// nginx terminates TLS in front of the gateway. Ignored headers are logged and counted.
#[tokio::test]
async fn x_forwarded_proto_is_accepted_only_from_a_trusted_proxy() {
    let authority = Authority::new();
    authority.install(&authority.identity("nginx"));
    authority.section("");
    let file = |name| authority.file().with_file_name(name).display().to_string();
    let (certificate, key) = (file("certificate.pem"), file("key.pem"));
    for (trusted, expected, ignored) in [("[]", "http", 1), ("[\"127.0.0.1\"]", "https", 0)] {
        let listener =
            format!("[listener]\naddress = \"127.0.0.1:0\"\ntrusted_proxies = {trusted}\n");
        let with_listener = |upstream: &Upstream| all_methods_open(upstream).section(&listener);
        let world = World::start(StoreKind::Embedded, with_listener).await;
        let lines = nginx_config_from_manual(world.gateway.address());
        let server = format!("ssl_certificate {certificate}; ssl_certificate_key {key};\n{lines}");
        let nginx = Nginx::start("ssl", &server).await;
        let stream = authority.client().connect(nginx.address()).await.expect("connected");
        let mut client = Connection::over(nginx.address(), stream);
        client.exchange(&payment(KEY)).await.is_fresh(201);
        let run = world.upstream.the_run();
        assert_eq!(run.headers.one("X-Forwarded-Proto"), Some(expected), "{run:?}");
        let metrics = world.gateway.metrics().await;
        assert_eq!(metrics.sum("oncegate_forwarded_ignored_total", &[]), ignored);
        if ignored > 0 {
            world.gateway.until_logged("not in listener.trusted_proxies").await;
            assert!(world.gateway.log().contains("127.0.0.1"), "the proxy's address");
        }
    }
}
