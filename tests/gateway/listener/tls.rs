//! TLS versions, certificate rotation and client certificates.

use oncegate_test_support::gateway::Launch;
use oncegate_test_support::tls::Authority;
use oncegate_test_support::wait::until;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Connection, Policy, http2};
use rustls::HandshakeKind;
use rustls::crypto::SupportedKxGroup;
use rustls::crypto::aws_lc_rs::kx_group::{SECP256R1, SECP384R1, X25519, X25519MLKEM768};

use super::Backend;

#[tokio::test]
async fn http1_and_http2_work_over_tls_1_2_and_1_3() {
    let (backend, authority) = (Backend::new().await, Authority::new());
    authority.install(&authority.identity("gateway"));
    let gateway = backend.gateway(&[&authority.section("")]).await;
    let peer = gateway.address();
    for (n, version) in [&rustls::version::TLS12, &rustls::version::TLS13].into_iter().enumerate() {
        let stream = authority.client().version(version).connect(peer).await.expect("connected");
        let mut client = Connection::over(peer, stream);
        client.exchange(&payment(format!("\"{n}-1\""))).await.is_fresh(201);
        let client = authority.client().version(version).offering(&["h2", "http/1.1"]);
        let stream = client.connect(peer).await.expect("connected");
        assert_eq!(stream.get_ref().1.alpn_protocol(), Some(&b"h2"[..]));
        let response = http2::over(peer, stream, &payment(format!("\"{n}-2\""))).await;
        response.expect("an answer").is_fresh(201);
    }
    let stranger = Authority::new().client().connect(peer).await;
    assert!(stranger.is_err(), "another authority vouches for nothing here");
}

#[tokio::test]
async fn each_client_gets_its_first_key_exchange_group_in_one_round_trip() {
    let (backend, authority) = (Backend::new().await, Authority::new());
    authority.install(&authority.identity("gateway"));
    let gateway = backend.gateway(&[&authority.section("")]).await;
    let clients: [&[&'static dyn SupportedKxGroup]; 6] = [
        &[X25519MLKEM768, X25519, SECP256R1, SECP384R1],
        &[X25519MLKEM768, SECP384R1, X25519],
        &[X25519, SECP256R1, SECP384R1],
        &[SECP256R1, SECP384R1, X25519],
        &[SECP384R1, X25519],
        &[SECP384R1],
    ];
    for groups in clients {
        let client = authority.client().listing_groups(groups);
        let stream = client.connect(gateway.address()).await.expect("connected");
        let session = stream.get_ref().1;
        assert_eq!(session.handshake_kind(), Some(HandshakeKind::Full), "{groups:?}");
        let agreed = session.negotiated_key_exchange_group().expect("a group");
        assert_eq!(agreed.name(), groups[0].name(), "{groups:?}");
    }
}

#[tokio::test]
async fn a_new_certificate_is_used_and_no_connection_is_dropped() {
    let (backend, authority) = (Backend::new().await, Authority::new());
    authority.install(&authority.identity("old"));
    let gateway = backend.gateway(&[&authority.section("")]).await;
    let peer = gateway.address();
    let shown = async || {
        let stream = authority.client().connect(peer).await.expect("connected");
        stream.get_ref().1.peer_certificates().expect("a certificate")[0].to_vec()
    };
    let old = shown().await;
    let stream = authority.client().connect(peer).await.expect("connected");
    let mut client = Connection::over(peer, stream);
    client.exchange(&payment(KEY)).await.is_fresh(201);
    authority.install(&authority.identity("new"));
    until("the new certificate", async || (shown().await != old).then_some(())).await;
    client.exchange(&payment("\"later\"")).await.is_fresh(201);
}

#[tokio::test]
async fn client_certificates_are_required_or_optional_and_always_verified() {
    let (backend, authority) = (Backend::new().await, Authority::new());
    authority.install(&authority.identity("gateway"));
    authority.section("");
    let ca = format!("client_ca = {:?}\nclient_certificate = ", authority.file());
    for (demand, without) in [("\"required\"", false), ("\"optional\"", true)] {
        let gateway = backend.gateway(&[&authority.section(&format!("{ca}{demand}"))]).await;
        let peer = gateway.address();
        let ask = async |client: oncegate_test_support::tls::Client| {
            let mut client = Connection::over(peer, client.connect(peer).await.ok()?);
            client.send(&payment(KEY)).await.ok()?;
            client.response("POST").await.ok().map(|response| response.status)
        };
        let billing = authority.client().showing(authority.identity("billing"));
        assert_eq!(ask(billing).await, Some(201), "{demand}");
        assert_eq!(ask(authority.client()).await.is_some(), without, "{demand}");
        let forged = authority.client().showing(Authority::new().identity("billing"));
        assert_eq!(ask(forged).await, None, "{demand}");
    }
}

#[tokio::test]
async fn a_certificate_that_cannot_be_used_is_named_at_the_start() {
    let (backend, authority) = (Backend::new().await, Authority::new());
    let policy = Policy::payments(&backend.upstream).section(&authority.section(""));
    let refusal = Launch::new(&backend.store, policy).refused().await;
    assert!(refusal.log.contains("tls.certificate"), "{}", refusal.log);
}
