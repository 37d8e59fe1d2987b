//! Responses that come early, or are not quite valid HTTP.

use oncegate_test_support::certificates::Certificates;
use oncegate_test_support::http1::Wire;
use oncegate_test_support::policy::PAYMENTS;
use oncegate_test_support::world::payment;
use oncegate_test_support::{Reply, Request, Response, Upstream};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};

use super::{acceptor, endpoint, listen, start_gateway};
use crate::common::OPEN;

/// The upstream refuses an upload after its head, and closes while most of the body is still
/// unsent. The client must get that response.
async fn refuses_early(scheme: &str, certificates: &Certificates) {
    let acceptor = (scheme == "https").then(|| acceptor(certificates));
    async fn refuse<S: AsyncRead + AsyncWrite + Unpin>(stream: S) {
        let mut wire = Wire::new(stream);
        wire.head().await.expect("a head").expect("a request");
        let refusal = b"HTTP/1.1 403 Forbidden\r\nContent-Length: 11\r\n\r\nnot allowed";
        wire.stream.write_all(refusal).await.expect("written");
        // The connection closes with unread data, which causes a reset.
        wire.stream.flush().await.expect("sent");
    }
    let address = listen(move |stream| {
        let acceptor = acceptor.clone();
        async move {
            match acceptor {
                None => refuse(stream).await,
                Some(acceptor) => refuse(acceptor.accept(stream).await.expect("TLS")).await,
            }
        }
    });
    let ca = match scheme {
        "https" => format!("ca_file = {:?}", certificates.files().ca),
        _ => String::new(),
    };
    let (gateway, _store) =
        start_gateway(&format!("endpoints = [\"{scheme}://{address}\"]\n{ca}")).await;
    let upload = vec![b'x'; 5_000_000];
    for number in 0..25 {
        let key = format!("\"{number}\"");
        let request = || Request::post(PAYMENTS).key(&key).body(&upload);
        let refused = gateway.send(request()).await;
        assert_eq!((refused.status, refused.text().as_str()), (403, "not allowed"), "{number}");
        let passed = gateway.send(Request::post(OPEN).body(&upload)).await;
        assert_eq!((passed.status, passed.text().as_str()), (403, "not allowed"), "{number}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_response_before_the_end_of_the_upload_reaches_the_client() {
    refuses_early("http", &Certificates::new()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_response_over_tls_before_the_end_of_the_upload_reaches_the_client() {
    refuses_early("https", &Certificates::new()).await;
}

#[track_caller]
fn assert_clean(response: &Response, wanted: &[(&str, &str)]) {
    assert_eq!((response.status, response.text().as_str()), (201, "{}"), "{response:?}");
    for (name, value) in wanted {
        assert_eq!(response.header(name), Some(*value), "{response:?}");
    }
}

/// nginx, HAProxy or Envoy accept these heads. The first response and the replay are valid HTTP.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slightly_invalid_response_heads_are_normalised() {
    let upstream = Upstream::start().await;
    let (gateway, _store) = start_gateway(&endpoint(upstream.address())).await;
    let many: String = (0..400).map(|number| format!("X-{number}: {number}\r\n")).collect();
    let rest = "Content-Length: 2\r\n\r\n{}";
    let chunked = "Transfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n";
    let cases: [(String, &[(&str, &str)]); 12] = [
        (format!("HTTP/1.1 201 Created\r\n{many}{rest}"), &[("X-0", "0"), ("X-399", "399")]),
        (format!("HTTP/1.1 201 Created\r\nX-A : b\r\n{rest}"), &[("X-A", "b")]),
        (format!("HTTP/1.1 201 Created\r\nX-A: b\r\n  c\r\n\td\r\n{rest}"), &[("X-A", "b c d")]),
        (format!("HTTP/1.1 201\r\nX-A: b\r\n{rest}"), &[("X-A", "b")]),
        (format!("HTTP/1.1 201 \r\nX-A: b\r\n{rest}"), &[("X-A", "b")]),
        (format!("HTTP/1.1  201 Created\r\nX-A: b\r\n{rest}"), &[("X-A", "b")]),
        (format!("HTTP/1.0 201 Created\r\nX-A: b\r\n{chunked}"), &[("X-A", "b")]),
        (format!("HTTP/1.2 201 Created\r\nX-A: b\r\n{rest}"), &[("X-A", "b")]),
        (format!("HTTP/1.1 201 Créé\r\nX-A: b\r\n{rest}"), &[("X-A", "b")]),
        ("HTTP/1.1 201 Created\nX-A: b\nContent-Length: 2\n\n{}".to_owned(), &[("X-A", "b")]),
        (format!("HTTP/1.1 201 Created\r\nX-A:\r\nX-B:b\r\n{rest}"), &[("X-A", ""), ("X-B", "b")]),
        (
            format!("HTTP/1.1 201 Created\r\nContent-Length: 2\r\n{rest}"),
            &[("Content-Length", "2")],
        ),
    ];
    for (number, (raw, wanted)) in cases.iter().enumerate() {
        let key = format!("\"{number}\"");
        upstream.next(Reply::raw(raw));
        let first = gateway.send(payment(&key)).await;
        assert_clean(&first, wanted);
        gateway.send(payment(&key)).await.is_replay_of(first.is_fresh(201));
        upstream.next(Reply::raw(raw));
        assert_clean(&gateway.send(Request::get(OPEN)).await, wanted);
    }
}
