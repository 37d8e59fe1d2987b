//! The upstream client: chooses an endpoint (one server of an upstream), sends a request, and classifies
//! failures.
//!
//! A call has two phases. The first gets a connection. If it fails, nothing has left the gateway, so
//! another endpoint may be tried without the risk of a second execution. The second sends the request,
//! once. After that it is resent only with a [`Proof`] that the upstream has not processed it, or that a
//! repeat is harmless. `proof_of` finds that proof. In all other cases it may have been processed.
//!
//! The connection pool, and the closing of idle connections, are in `endpoint`.

mod address;
mod connect;
mod delivery;
mod dns;
mod endpoint;
mod endpoint_health;
mod error;
mod head;
mod health;
mod http2;
mod lease;
mod metrics;
mod outgoing;
mod payload;
mod raw_body;
mod response_body;
mod rewindable_body;
mod sender;
mod socket;
mod socket_limit;
mod status_line;

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use http::Response;
use http::request::Parts;
use oncegate_core::Proof;
use oncegate_policy::definitions::{Balance, Upstream};
use oncegate_policy::routes::PolicySet;
use parking_lot::{Mutex, RwLock};

use self::connect::ConnectError;
pub use self::connect::Dial;
use self::endpoint::Endpoint;
pub use self::error::{CallError, LossCause, Unreachable};
pub use self::lease::{LeaseEnd, LeaseRanOut};
pub use self::metrics::EndpointState;
use self::outgoing::OutgoingRequest;
use self::payload::{Arrival, SendError};
pub use self::response_body::ResponseBody;
pub use self::socket_limit::limit_sockets;

/// The delay before the second round over all endpoints, and before each later round.
const RETRY_BACKOFF: [Duration; 2] = [Duration::from_millis(50), Duration::from_millis(150)];

/// The client for all upstreams.
#[derive(Default)]
pub struct UpstreamClient {
    /// An entry is used only if its settings equal those of the request's policy.
    upstreams_by_name: RwLock<BTreeMap<String, UpstreamEntry>>,
    dial: Option<Dial>,
}

type UpstreamEntry = (Arc<Upstream>, Arc<Endpoints>);

impl From<ConnectError> for CallError {
    fn from(error: ConnectError) -> Self {
        Self::NeverSent(error.why, error.cause)
    }
}

/// Whether a client can be built for this upstream, mainly with its TLS settings.
pub fn check(upstream: &Upstream) -> Result<(), String> {
    Endpoints::new(upstream, None).map(drop)
}

impl UpstreamClient {
    /// A client that connects through `dial` instead of sockets.
    pub fn with_dial(dial: Dial) -> Self {
        Self { dial: Some(dial), ..Self::default() }
    }

    /// Switches to a new policy. Unchanged upstreams keep their connections. Removed upstreams lose
    /// them when their last request ends.
    pub fn adopt(&self, policy: &PolicySet) {
        let mut upstreams_by_name = self.upstreams_by_name.write();
        let mut adopted = BTreeMap::new();
        for (name, upstream) in &policy.upstreams {
            let is_unchanged = |(before, _): &UpstreamEntry| before == upstream;
            let endpoints = match upstreams_by_name.remove(name).filter(is_unchanged) {
                Some((_, endpoints)) => endpoints,
                None => match self.endpoints_of(upstream) {
                    Ok(endpoints) => {
                        endpoints.start_health_checks(upstream);
                        endpoints
                    }
                    // The policy was checked, but the machine may have lost its CA certificates
                    // since.
                    Err(error) => {
                        tracing::error!(upstream = name, error, "an upstream cannot be used");
                        continue;
                    }
                },
            };
            adopted.insert(name.clone(), (Arc::clone(upstream), endpoints));
        }
        *upstreams_by_name = adopted;
    }

    /// The state of every endpoint of the current policy, sorted by upstream.
    pub fn endpoint_states(&self) -> Vec<EndpointState> {
        let upstreams_by_name = self.upstreams_by_name.read();
        let mut upstreams: Vec<&UpstreamEntry> = upstreams_by_name.values().collect();
        upstreams.sort_by_key(|(upstream, _)| &upstream.name);
        let states = upstreams.into_iter().flat_map(|(upstream, endpoints)| {
            endpoints.list.iter().map(|endpoint| endpoint.state(&upstream.name))
        });
        states.collect()
    }

    fn endpoints_of(&self, upstream: &Upstream) -> Result<Arc<Endpoints>, String> {
        Endpoints::new(upstream, self.dial.as_ref()).map(Arc::new)
    }

    /// The endpoints of an upstream as this request's policy describes it. If a reload has changed
    /// the upstream since, the request gets endpoints of its own.
    fn endpoints(&self, upstream: &Arc<Upstream>) -> Result<Arc<Endpoints>, String> {
        let upstreams_by_name = self.upstreams_by_name.read();
        match upstreams_by_name.get(&upstream.name) {
            Some((current, endpoints)) if current == upstream => {
                return Ok(Arc::clone(endpoints));
            }
            Some(_) => return self.endpoints_of(upstream),
            None => drop(upstreams_by_name),
        }
        let endpoints = self.endpoints_of(upstream)?;
        let mut upstreams_by_name = self.upstreams_by_name.write();
        let new = || (Arc::clone(upstream), endpoints);
        Ok(Arc::clone(&upstreams_by_name.entry(upstream.name.clone()).or_insert_with(new).1))
    }

    /// Sends a request with a buffered body. When `deadline` completes, the error says whether the
    /// request may have been sent. With a `lease`, nothing is sent after its end, however long the
    /// wait for a connection was.
    pub async fn send_buffered(
        &self,
        upstream: &Arc<Upstream>,
        parts: &Parts,
        body: &Bytes,
        deadline: Pin<&mut impl Future<Output = ()>>,
        lease: Option<&LeaseEnd>,
    ) -> Result<Response<ResponseBody>, CallError> {
        let outgoing = OutgoingRequest::buffered(parts, body, lease);
        let response = self.call(upstream, outgoing, deadline).await?;
        // A buffered request never asks for an upgrade.
        match response.status().is_informational() {
            true => Err(CallError::switched()),
            false => Ok(response),
        }
    }

    /// Sends a request whose body is streamed from the client. It times out when `deadline`
    /// completes.
    pub async fn send_stream(
        &self,
        upstream: &Arc<Upstream>,
        parts: &Parts,
        body: Body,
        deadline: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<Response<ResponseBody>, CallError> {
        self.call(upstream, OutgoingRequest::stream(parts, body), deadline).await
    }

    async fn call(
        &self,
        upstream: &Arc<Upstream>,
        outgoing: OutgoingRequest<'_>,
        deadline: Pin<&mut impl Future<Output = ()>>,
    ) -> Result<Response<ResponseBody>, CallError> {
        let no_connection = |cause| CallError::NeverSent(Unreachable::NoConnection, cause);
        let endpoints = self.endpoints(upstream).map_err(no_connection)?;
        let in_flight = InFlight::default();
        tokio::select! {
            biased;
            outcome = endpoints.call(upstream.tries, outgoing, &in_flight) => outcome,
            () = deadline => match in_flight.take() {
                Some(endpoint) => {
                    endpoint.record_failure();
                    let why = "no response in time".to_owned();
                    let lost = CallError::Ambiguous(LossCause::Timeout, why);
                    endpoint.metrics.count_failure(&lost);
                    Err(lost)
                }
                None => {
                    let why = "no connection in time".to_owned();
                    Err(CallError::NeverSent(Unreachable::ConnectTimeout, why))
                }
            }
        }
    }
}

/// The endpoint that may have the request: set just before sending, and cleared only with a proof.
#[derive(Default)]
struct InFlight(Mutex<Option<Arc<Endpoint>>>);

impl InFlight {
    fn set(&self, endpoint: &Arc<Endpoint>) {
        *self.0.lock() = Some(Arc::clone(endpoint));
    }

    fn take(&self) -> Option<Arc<Endpoint>> {
        self.0.lock().take()
    }
}

/// The endpoints of one upstream, with its load balancer.
struct Endpoints {
    list: Vec<Arc<Endpoint>>,
    balance: Balance,
    turn: AtomicUsize,
}

impl Endpoints {
    fn new(upstream: &Upstream, dial: Option<&Dial>) -> Result<Self, String> {
        let tls = connect::tls_config(upstream)?;
        let endpoint = |config| Endpoint::new(upstream, config, tls.as_ref(), dial).map(Arc::new);
        let list = upstream.endpoints.iter().map(endpoint).collect::<Result<_, _>>()?;
        Ok(Self { list, balance: upstream.balance, turn: AtomicUsize::new(0) })
    }

    fn start_health_checks(&self, upstream: &Upstream) {
        if let Some(settings) = &upstream.health {
            self.list.iter().for_each(|endpoint| health::start_checks(endpoint, settings.clone()));
        }
    }

    /// Picks an endpoint. In order of priority: tried least often, available, fewest requests (if
    /// the policy balances so), round robin.
    fn choose(&self, tried: &[usize]) -> Option<usize> {
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        let count = self.list.len();
        let in_turn = (0..count).map(|step| (turn % count + step) % count);
        in_turn.min_by_key(|index| {
            let endpoint = &self.list[*index];
            let requests = match self.balance {
                Balance::RoundRobin => 0,
                Balance::LeastRequests => endpoint.requests(),
            };
            let times = tried.iter().filter(|tried| *tried == index).count();
            (times, !endpoint.health.is_available(), requests)
        })
    }

    /// Tries up to `tries` times, but retries only a request that was never sent.
    async fn call(
        &self,
        tries: usize,
        outgoing: OutgoingRequest<'_>,
        in_flight: &InFlight,
    ) -> Result<Response<ResponseBody>, CallError> {
        let mut tried = Vec::new();
        loop {
            let Some(index) = self.choose(&tried) else {
                let why = "it has no endpoint".to_owned();
                return Err(CallError::NeverSent(Unreachable::NoConnection, why));
            };
            let endpoint = &self.list[index];
            let outcome = attempt(endpoint, &outgoing, in_flight).await;
            match &outcome {
                Ok(response) => endpoint.metrics.count_response(response.status()),
                Err(error) => endpoint.metrics.count_failure(error),
            }
            match outcome {
                Err(CallError::NeverSent(..))
                    if tried.len() + 1 < tries && outgoing.can_be_sent() =>
                {
                    tried.push(index);
                    let rounds = tried.len() / self.list.len();
                    if tried.len() % self.list.len() == 0 {
                        tokio::time::sleep(RETRY_BACKOFF[rounds.min(RETRY_BACKOFF.len()) - 1])
                            .await;
                    }
                }
                outcome => return outcome,
            }
        }
    }
}

/// Sends the request to one endpoint. If a pooled connection turns out to be dead, and there is a
/// proof, it is resent on a new connection.
async fn attempt(
    endpoint: &Arc<Endpoint>,
    outgoing: &OutgoingRequest<'_>,
    in_flight: &InFlight,
) -> Result<Response<ResponseBody>, CallError> {
    // Whether the connection must be a new one instead of a pooled one.
    let mut fresh = false;
    loop {
        let connection = endpoint.connection(outgoing.client(), fresh).await;
        let connection = connection.inspect_err(|error| {
            if !error.is_local {
                endpoint.record_failure();
            }
        })?;
        if outgoing.lease_is_over() {
            connection.check_in();
            return Err(CallError::LeaseRanOut);
        }
        let is_reused = connection.is_reused;
        let head = outgoing.head(&endpoint.address).map_err(|error| {
            CallError::NeverSent(Unreachable::NoConnection, format!("not sendable: {error}"))
        })?;
        in_flight.set(endpoint);
        let send_error = match connection.send(outgoing, head).await {
            Ok((response, connection)) => {
                endpoint.health.record_response();
                return Ok(response.map(|body| ResponseBody::new(body, connection)));
            }
            Err(send_error) => send_error,
        };
        // Whether the connection failed, as opposed to the endpoint refusing the request.
        let has_died = matches!(send_error, SendError::Unsent(_) | SendError::Ended(..));
        let (proof, cause) = proof_of(send_error, endpoint, outgoing, is_reused)?;
        tracing::debug!(endpoint = %endpoint.config, proof = proof.name(), cause, "request may be sent again");
        in_flight.take();
        if !(has_died && is_reused && outgoing.can_be_sent()) {
            endpoint.record_failure();
            return Err(CallError::NeverSent(Unreachable::NoConnection, cause));
        }
        fresh = true;
    }
}

/// Finds the proof that a request may be resent, and returns it with the cause of the failure.
/// Without a proof it returns the error that ends the call.
fn proof_of(
    send_error: SendError,
    endpoint: &Endpoint,
    outgoing: &OutgoingRequest<'_>,
    is_reused: bool,
) -> Result<(Proof, String), CallError> {
    let (lost, cause) = match send_error {
        SendError::Unsent(cause) | SendError::Ended(Arrival::NotWritten, cause) => {
            return Ok((Proof::NotWritten, cause));
        }
        SendError::Ended(Arrival::Never, cause) => return Ok((Proof::NeverArrived, cause)),
        SendError::GoAway(cause) => return Ok((Proof::GoAway, cause)),
        SendError::Refused(cause) if endpoint.trust_refused_stream => {
            return Ok((Proof::RefusedStream, cause));
        }
        SendError::Refused(cause) if outgoing.is_safe_to_repeat() => {
            return Ok((Proof::SafeMethod, cause));
        }
        SendError::Ended(Arrival::NoResponse, cause)
            if is_reused && outgoing.is_safe_to_repeat() =>
        {
            return Ok((Proof::SafeMethod, cause));
        }
        SendError::LeaseRanOut => return Err(CallError::LeaseRanOut),
        SendError::Refused(cause) => {
            (LossCause::Connection, format!("{cause} (the upstream has no `trust_refused_stream`)"))
        }
        SendError::Ended(Arrival::NoResponse | Arrival::Unknown, cause) => {
            (LossCause::Connection, cause)
        }
        SendError::Lost(lost, cause) => (lost, cause),
    };
    endpoint.record_failure();
    Err(CallError::Ambiguous(lost, cause))
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use http::Request;
    use oncegate_config::layers::Environment;
    use oncegate_policy::loading::{Quick, quick};
    use tokio::time::{Instant, sleep};

    use super::*;

    /// The outcome, and the bytes that the upstream read. If `ends`, the lease ends while
    /// connecting.
    async fn read_upstream(ends: bool) -> (Result<u16, String>, Vec<u8>) {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let lease = LeaseEnd::new(Instant::now() + Duration::from_secs(5));
        let (ours, theirs) = tokio::io::duplex(1 << 16);
        let pipe = parking_lot::Mutex::new(Some(ours));
        let end = lease.clone();
        let client = UpstreamClient::with_dial(std::sync::Arc::new(move || {
            if ends {
                end.set(Instant::now());
            }
            let pipe = pipe.lock().take();
            pipe.ok_or_else(|| std::io::Error::other("one connection only"))
        }));
        let upstream = tokio::spawn(async move {
            let mut theirs = theirs;
            let mut read = Vec::new();
            let mut chunk = [0; 4096];
            while let Ok(count @ 1..) = theirs.read(&mut chunk).await {
                read.extend_from_slice(&chunk[..count]);
                if read.ends_with(b"a charge") {
                    let response = b"HTTP/1.1 201 Created\r\ncontent-length: 0\r\n\r\n";
                    theirs.write_all(response).await.expect("written");
                }
            }
            read
        });
        let request = Request::post("/pay").header("content-length", 8).body(());
        let (parts, ()) = request.expect("a request").into_parts();
        let wanted = Quick { upstream: "http://10.0.0.1".to_owned(), ..Quick::default() };
        let loaded = quick(&wanted, &Environment::default()).expect("a policy");
        let target = &loaded.policy.routes[0].upstream;
        let deadline = pin!(sleep(Duration::from_secs(5)));
        let body = bytes::Bytes::from_static(b"a charge");
        let sent = client.send_buffered(target, &parts, &body, deadline, Some(&lease)).await;
        let outcome = match sent {
            Ok(response) => Ok(response.status().as_u16()),
            Err(error) => Err(format!("{error:?}")),
        };
        drop(client);
        (outcome, upstream.await.expect("no panic"))
    }

    #[tokio::test]
    async fn fault_d7_a_lease_that_ends_while_connecting_keeps_every_byte_back() {
        let (outcome, read) = read_upstream(true).await;
        assert_eq!((outcome, read), (Err("LeaseRanOut".to_owned()), Vec::new()));
        let (outcome, read) = read_upstream(false).await;
        assert_eq!(outcome, Ok(201));
        assert!(read.ends_with(b"a charge"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_was_never_sent_gets_exactly_its_tries() {
        let wanted = Quick { upstream: "http://10.0.0.1".to_owned(), ..Quick::default() };
        let loaded = quick(&wanted, &Environment::default()).expect("a policy");
        let (parts, ()) = Request::post("/pay").body(()).expect("a request").into_parts();
        for tries in [1, 3] {
            let (dialed, dials) = std::sync::mpsc::channel();
            let client = UpstreamClient::with_dial(Arc::new(move || {
                dialed.send(()).expect("the test counts");
                Err(std::io::ErrorKind::ConnectionRefused.into())
            }));
            let target =
                Arc::new(Upstream { tries, ..(*loaded.policy.routes[0].upstream).clone() });
            let deadline = pin!(sleep(Duration::from_secs(5)));
            let sent = client.send_buffered(&target, &parts, &Bytes::new(), deadline, None).await;
            assert!(matches!(sent, Err(CallError::NeverSent(..))));
            assert_eq!(dials.try_iter().count(), tries);
        }
    }

    /// Responds to the next request on this pipe, and returns that request.
    async fn respond(pipe: &mut tokio::io::DuplexStream) -> String {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let mut read = Vec::new();
        while !read.ends_with(b"a charge") {
            assert!(pipe.read_buf(&mut read).await.expect("read") > 0, "it ended early");
        }
        let response = b"HTTP/1.1 201 Created\r\ncontent-length: 0\r\n\r\n";
        pipe.write_all(response).await.expect("written");
        String::from_utf8(read).expect("text")
    }

    /// The first connection consumes the headers, so the second must get its own copy.
    #[tokio::test]
    async fn a_request_on_a_dead_pooled_connection_is_resent_with_its_headers() {
        let (dialed, mut pipes) = tokio::sync::mpsc::unbounded_channel();
        let client = UpstreamClient::with_dial(std::sync::Arc::new(move || {
            let (ours, theirs) = tokio::io::duplex(1 << 16);
            dialed.send(theirs).map_err(std::io::Error::other)?;
            Ok(ours)
        }));
        let wanted = Quick { upstream: "http://10.0.0.1".to_owned(), ..Quick::default() };
        let loaded = quick(&wanted, &Environment::default()).expect("a policy");
        let target = &loaded.policy.routes[0].upstream;
        let body = Bytes::from_static(b"a charge");
        let send = async || {
            let request = Request::post("/pay").header("idempotency-key", "\"k\"").body(());
            let (parts, ()) = request.expect("a request").into_parts();
            let deadline = pin!(sleep(Duration::from_secs(5)));
            let response = client.send_buffered(target, &parts, &body, deadline, None).await;
            let response = response.expect("an answer");
            http_body_util::BodyExt::collect(response.into_body()).await.expect("whole");
        };
        let mut serve = async || {
            let mut pipe = pipes.recv().await.expect("a connection");
            let request = respond(&mut pipe).await;
            (pipe, request)
        };
        let ((), (pipe, request)) = tokio::join!(send(), serve());
        // The client has not noticed the close yet, and uses this connection again.
        drop(pipe);
        let ((), (_pipe, again)) = tokio::join!(send(), serve());
        assert!(again.contains("idempotency-key: \"k\"\r\n"), "{again}");
        assert_eq!(again, request);
    }
}
