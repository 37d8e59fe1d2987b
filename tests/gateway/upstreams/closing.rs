//! The upstream closes a pooled connection just as a request is sent on it.

use std::io::Read;
use std::net;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::{Duration, Instant};

use oncegate_test_support::certificates::Certificates;
use oncegate_test_support::http1::Wire;
use oncegate_test_support::upstream::End;
use oncegate_test_support::wait::patiently;
use oncegate_test_support::world::{KEY, payment};
use oncegate_test_support::{Reply, Request, Upstream};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;

use super::{acceptor, endpoint, listen, start_gateway};
use crate::common::OPEN;

/// The key and the time of each execution.
#[derive(Clone, Default)]
struct Runs(Arc<Mutex<Vec<(String, Instant)>>>);

impl Runs {
    fn of(&self, wanted: &str) -> usize {
        self.0.lock().iter().filter(|(key, _)| key == wanted).count()
    }

    /// The time of the last execution.
    fn last(&self) -> Instant {
        self.0.lock().last().expect("an execution").1
    }

    /// Reads a request and executes it. Returns false if no complete request came.
    async fn execute<S: AsyncRead + Unpin>(&self, wire: &mut Wire<S>) -> bool {
        let Ok(Some(head)) = wire.head().await else { return false };
        let framing = head.framing().expect("one framing");
        if wire.body(framing, |_| ()).await.is_err() {
            return false;
        }
        let key = head.headers.one("Idempotency-Key").unwrap_or_default().to_owned();
        self.0.lock().push((key, Instant::now()));
        true
    }
}

async fn respond<S: AsyncWrite + Unpin>(wire: &mut Wire<S>) {
    let response = b"HTTP/1.1 201 Created\r\nContent-Length: 2\r\n\r\n{}";
    wire.stream.write_all(response).await.expect("written");
}

/// When to close the connections: a start time and a delay.
type Closing = watch::Sender<Option<(Instant, Duration)>>;

/// A server that closes its connections when the test says so.
#[derive(Clone, Default)]
struct ClosingServer {
    runs: Runs,
    closing: Closing,
    /// Closes only the sending half, and still executes a request that arrives.
    reads_on: bool,
    /// For each closed connection: whether an unanswered request had arrived by then. The gateway
    /// cannot know whether the server had read it.
    closed: watch::Sender<Vec<bool>>,
}

impl ClosingServer {
    /// Executes requests until it is time to close, and then closes without a response.
    async fn serve<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
        mut socket: net::TcpStream,
    ) {
        let (mut wire, mut closing) = (Wire::new(stream), self.closing.subscribe());
        loop {
            tokio::select! {
                biased;
                Ok(()) = closing.changed() => {
                    let planned = *closing.borrow();
                    let Some((since, after)) = planned else { continue };
                    // A timer is too coarse for this.
                    while since.elapsed() < after {
                        std::hint::spin_loop();
                    }
                    // With TLS, this sends `close_notify`.
                    drop(wire.stream.shutdown().await);
                    let has_come = if self.reads_on {
                        self.runs.execute(&mut wire).await
                    } else {
                        drop(socket.shutdown(net::Shutdown::Both));
                        socket.read(&mut [0]).is_ok_and(|count| count > 0)
                    };
                    return self.closed.send_modify(|closed| closed.push(has_come));
                }
                is_executed = self.runs.execute(&mut wire) => match is_executed {
                    true => respond(&mut wire).await,
                    false => return,
                }
            }
        }
    }

    fn listen(&self, acceptor: Option<TlsAcceptor>) -> SocketAddr {
        let server = self.clone();
        listen(move |stream| {
            let (server, acceptor) = (server.clone(), acceptor.clone());
            async move {
                let socket = stream.as_fd().try_clone_to_owned().expect("a descriptor is free");
                match acceptor {
                    None => server.serve(stream, socket.into()).await,
                    Some(acceptor) => {
                        if let Ok(stream) = acceptor.accept(stream).await {
                            server.serve(stream, socket.into()).await;
                        }
                    }
                }
            }
        })
    }

    /// Sends requests, and closes the connection at about the time when every second one arrives.
    /// Asserts that each request succeeds unless it had arrived, and that none runs twice.
    async fn assert_runs_at_most_once(
        &self,
        upstream: &str,
        request: impl Fn(usize, &str) -> Request,
    ) {
        const ROUNDS: usize = 400;
        let (gateway, _store) = start_gateway(upstream).await;
        let mut client = gateway.connect().await;
        let (mut took, mut closings, mut closed) = (Duration::ZERO, 0, self.closed.subscribe());
        for round in 0..ROUNDS {
            let key = format!("\"{round}\"");
            let begun = Instant::now();
            if round % 2 == 1 {
                // From well before the request arrives until it does.
                let part = 0.4 + 0.6 * round as f64 / ROUNDS as f64;
                self.closing.send_replace(Some((begun, took.mul_f64(part))));
                closings += 1;
            }
            let response = client.exchange(&request(round / 2, &key)).await;
            let all = closed.wait_for(|closed| closed.len() >= closings);
            let all = patiently("the end of the connection", all).await.expect("it serves");
            let had_come = round % 2 == 1 && all.last() == Some(&true);
            drop(all);
            if response.status == 502 && had_come {
                assert_eq!(self.runs.of(&key), usize::from(self.reads_on), "{key}");
                continue;
            }
            assert_eq!((response.status, self.runs.of(&key)), (201, 1), "{key} {response:?}");
            took = self.runs.last().duration_since(begun);
        }
        let lost = closed.borrow().iter().filter(|had_come| **had_come).count();
        println!("{lost} of {closings} requests had come before the end");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_that_meets_a_closing_connection_runs_at_most_once() {
    let server = ClosingServer::default();
    let address = server.listen(None);
    server.assert_runs_at_most_once(&endpoint(address), |_, key| payment(key)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_that_meets_a_closing_tls_connection_runs_at_most_once() {
    let (server, certificates) = (ClosingServer::default(), Certificates::new());
    let address = server.listen(Some(acceptor(&certificates)));
    let ca = certificates.files().ca;
    let upstream = format!("endpoints = [\"https://{address}\"]\nca_file = {ca:?}");
    server.assert_runs_at_most_once(&upstream, |_, key| payment(key)).await;
}

/// With and without a body.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unguarded_request_that_meets_a_closing_connection_runs_at_most_once() {
    let server = ClosingServer::default();
    let address = server.listen(None);
    let request = |round, key: &str| {
        let request = match round % 3 {
            0 => Request::get(OPEN),
            1 => Request::post(OPEN).body("a small upload"),
            _ => Request::post(OPEN).body("a small upload").chunked(3),
        };
        request.key(key)
    };
    server.assert_runs_at_most_once(&endpoint(address), request).await;
}

/// Jetty reads on after it has closed its sending half. It cannot respond, so the outcome is
/// unknown.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_that_a_half_closed_server_executes_is_not_sent_again() {
    let server = ClosingServer { reads_on: true, ..ClosingServer::default() };
    let address = server.listen(None);
    server.assert_runs_at_most_once(&endpoint(address), |_, key| payment(key)).await;
}

/// More bytes would cause a reset from a server that has executed and closed. That reset would look
/// like the proof that the request never arrived.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_written_to_an_upstream_that_has_closed_without_a_response() {
    for sends_close_notify in [false, true] {
        let certificates = Certificates::new();
        let acceptor = acceptor(&certificates);
        let (sender, mut received) = tokio::sync::mpsc::unbounded_channel();
        let address = listen(move |stream| {
            let (acceptor, sender) = (acceptor.clone(), sender.clone());
            async move {
                let mut wire = Wire::new(acceptor.accept(stream).await.expect("TLS"));
                assert!(Runs::default().execute(&mut wire).await);
                if sends_close_notify {
                    wire.stream.get_mut().1.send_close_notify();
                    wire.stream.flush().await.expect("sent");
                } else {
                    wire.stream.get_mut().0.shutdown().await.expect("its half is closed");
                }
                let mut rest = Vec::new();
                wire.stream.get_mut().0.read_to_end(&mut rest).await.expect("an orderly end");
                sender.send(rest).expect("the test waits");
            }
        });
        let ca = certificates.files().ca;
        let upstream = format!("endpoints = [\"https://{address}\"]\nca_file = {ca:?}");
        let (gateway, _store) = start_gateway(&upstream).await;
        gateway.send(payment(KEY)).await.is_ambiguous_failure();
        let rest = patiently("the gateway to close", received.recv()).await;
        assert_eq!(rest, Some(Vec::new()), "close_notify: {sends_close_notify}");
    }
}

/// The upstream reads the request and closes the connection. A safe request is sent again once, if
/// the connection was reused.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_safe_methods_are_sent_again_without_a_proof() {
    for end in [End::Close, End::Reset] {
        let upstream = Upstream::start().await;
        let (gateway, _store) = start_gateway(&endpoint(upstream.address())).await;
        // The requests of this client share one upstream connection.
        let mut client = gateway.connect().await;
        upstream.next(Reply::nothing(end));
        assert_eq!(client.exchange(&Request::get(OPEN)).await.status, 502, "a new connection");
        for (method, status, runs) in [("GET", 201, 2), ("HEAD", 201, 2), ("POST", 502, 1)] {
            assert_eq!(client.exchange(&Request::get(OPEN)).await.status, 201);
            let before = upstream.runs();
            upstream.next(Reply::nothing(end));
            let response = client.exchange(&Request::new(method, OPEN)).await;
            assert_eq!((response.status, upstream.runs() - before), (status, runs), "{method}");
        }
        client.exchange(&payment("\"before\"")).await.is_fresh(201);
        upstream.next(Reply::nothing(end));
        client.exchange(&payment(KEY)).await.is_ambiguous_failure();
        client.exchange(&payment(KEY)).await.is_unknown();
        // The upstream closes in the middle of the response head.
        assert_eq!(client.exchange(&Request::get(OPEN)).await.status, 201);
        let before = upstream.runs();
        upstream.next(Reply::status(200).cut_after(10, end));
        let response = client.exchange(&Request::get(OPEN)).await;
        assert_eq!((response.status, upstream.runs() - before), (502, 1));
    }
}
