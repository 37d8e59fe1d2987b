//! One connection, from its first byte to its end: who is there, which protocol is spoken, and
//! when it is over.

use std::convert::Infallible;
use std::future::{Future, poll_fn};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use bytes::{Bytes, BytesMut};
use http::{HeaderValue, Request, Response, StatusCode, Version, header};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::{Instant, Sleep, sleep, sleep_until, timeout};
use tokio_rustls::TlsAcceptor;

use super::answer::Answer;
use super::awaited::Taken;
use super::conversation::{Conversation, LOOK_AGAIN};
use super::door::{Door, LastAnswer};
use super::places::{Crowd, Place};
use super::refusal::{HeadLimits, Refusal};
use super::strict::Strict;
use super::wire::{Socket, Wire};
use super::{awaited, http2, proxy, tls};
use crate::errors::chain;
use crate::peer::{Peer, site};
use crate::seldom::seldom;

/// What an HTTP/2 connection starts with (RFC 9113, 3.4). All of it is awaited under the first
/// deadline, because the library has none for the rest of it.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// When the gateway stops, a request may be on its way on a connection that seems idle.
const LAST_CALL: Duration = Duration::from_millis(500);
/// How long a connection may take to end after it was told to, with nothing left to answer.
const FAREWELL: Duration = Duration::from_secs(3);
/// So many header lines the library takes without being told. Told of a number, it makes room for so many
/// with each request.
const LIBRARY_LINES_MAX: usize = 100;
/// Of a body, for one read. What large ones cost is mostly how often they are read.
const PIECE_MAX: usize = 128 << 10;
/// How long a connection is quiet before it rests. Most clients say something sooner or not for long.
const REST_AFTER: Duration = Duration::from_millis(50);
/// A client that comes back from its rest gets so many times as long until the next one, up to this: it
/// speaks now and then, and to make everything anew for each request would cost it more than that keeps.
const REST_LATER: (u32, Duration) = (8, Duration::from_secs(3));

/// How long a connection may be idle while most places are taken. Whoever comes then needs one sooner.
const IDLE_IN_CROWD: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Protocol {
    Http1,
    Http2,
}

/// What can happen to a connection besides its own end.
enum Occasion {
    /// The client wastes our time.
    Abused,
    /// It has had its share of requests.
    Enough,
    /// The gateway stops.
    Stopping,
    /// Nothing was said for a while.
    Quiet,
}

/// Why a connection ended before its first request.
#[derive(Debug)]
enum Turned {
    /// The client left, or the gateway stops: nobody's fault.
    Away,
    /// Holds the counted reason.
    Refused(&'static str, String),
}

/// A client that has begun to speak.
type Guest = (Box<dyn Socket>, Arc<Visit>);

impl Door {
    /// Serves a connection to its end. Everything but the wait for a client is on the heap, so that
    /// those who are quiet cost little.
    pub(super) async fn admit(
        self: Arc<Self>,
        tcp: std::net::TcpStream,
        remote: SocketAddr,
        place: Place,
    ) {
        let ended = match Box::pin(self.arrive(tcp, remote, place)).await {
            Ok((stream, visit)) => match visit.protocol {
                Protocol::Http1 => self.converse(stream, &visit).await.map_err(|e| chain(&e)),
                Protocol::Http2 => {
                    Box::pin(self.interleave(stream, &visit)).await.map_err(|e| chain(&e))
                }
            },
            Err(Turned::Away) => return,
            Err(Turned::Refused(reason, error)) => {
                self.counts.refused(reason);
                tracing::debug!(%remote, reason, error, "a connection was refused");
                return;
            }
        };
        if let Err(error) = ended {
            tracing::debug!(error, "a connection ended early");
        }
    }

    async fn arrive(
        self: &Arc<Self>,
        tcp: std::net::TcpStream,
        remote: SocketAddr,
        mut place: Place,
    ) -> Result<Guest, Turned> {
        let limits = &self.limits;
        let tcp = TcpStream::from_std(tcp);
        let mut tcp = tcp.map_err(|error| Turned::Refused("socket", error.to_string()))?;
        if let Err(error) = tcp.set_nodelay(true) {
            tracing::debug!(%error, "TCP_NODELAY could not be set");
        }
        let mut peer = Peer::at(remote);
        if self.is_balancer(remote.ip()) {
            let header = proxy::header(&mut tcp);
            let client = self.within(limits.first_byte, "proxy-header", header).await?;
            peer.address = client.unwrap_or(remote);
        }
        if !place.is_at(site(peer.address.ip()), limits.connections_per_address) {
            return Err(Turned::Refused("address-limit", String::new()));
        }
        let Some(tls) = &self.tls else {
            let spoken = (!limits.h2c).then_some(Protocol::Http1);
            return self.greet(tcp, peer, spoken, place).await;
        };
        self.within(limits.first_byte, "first-byte", tcp.readable()).await?;
        let accepting = TlsAcceptor::from(tls.config()).accept(tcp);
        let stream = self.within(limits.handshake, "tls-handshake", accepting).await?;
        let session = stream.get_ref().1;
        let is_http2 = session.alpn_protocol() == Some(tls::HTTP2);
        let spoken = if is_http2 { Protocol::Http2 } else { Protocol::Http1 };
        (peer.tls, peer.subject) = (true, tls::subject(session));
        self.greet(stream, peer, Some(spoken), place).await
    }

    fn is_balancer(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        self.limits.proxy_protocol_from.iter().any(|network| network.contains(&address))
    }

    /// One step before the first request, under its deadline.
    async fn within<T>(
        &self,
        patience: Duration,
        reason: &'static str,
        step: impl Future<Output = io::Result<T>>,
    ) -> Result<T, Turned> {
        let last_call = async {
            self.stop.cancelled().await;
            sleep(LAST_CALL).await;
        };
        tokio::select! {
            biased;
            done = timeout(patience, step) => match done {
                Ok(Ok(done)) => Ok(done),
                Ok(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => Err(Turned::Away),
                Ok(Err(error)) => Err(Turned::Refused(reason, error.to_string())),
                Err(_elapsed) => Err(Turned::Refused(reason, "too late".to_owned())),
            },
            () = last_call => Err(Turned::Away),
        }
    }

    /// Waits for the client's first bytes, to know what it speaks.
    async fn greet(
        self: &Arc<Self>,
        mut stream: impl Socket,
        peer: Peer,
        spoken: Option<Protocol>,
        place: Place,
    ) -> Result<Guest, Turned> {
        let hearing = hear(&mut stream, spoken);
        let (protocol, first) = self.within(self.limits.first_byte, "first-byte", hearing).await?;
        let here = site(peer.address.ip());
        let crowd = Crowd::around(&place, here, self.limits.connections_per_address);
        let wire = Box::new(Wire::new(stream, first, self.limits.write, place));
        let visit = Visit {
            door: Arc::clone(self),
            crowd,
            peer: Arc::new(peer),
            protocol,
            conversation: Conversation::new(),
        };
        Ok((wire, Arc::new(visit)))
    }

    /// Serves HTTP/1. While the client is quiet for a while there is nothing but its stream: the
    /// library and its buffers come back when there is something to read.
    async fn converse(&self, mut stream: Box<dyn Socket>, visit: &Arc<Visit>) -> hyper::Result<()> {
        let mut rest_after = REST_AFTER;
        loop {
            Box::pin(self.listen(stream, visit, rest_after.min(self.limits.idle))).await?;
            rest_after = (rest_after * REST_LATER.0).min(REST_LATER.1);
            let Some(rested) = visit.conversation.rested() else { return Ok(()) };
            stream = rested;
            visit.peer.rests();
            // From its last answer on, whatever has come since that was no request.
            let idle = async {
                while let Some(later) = visit.idle_until() {
                    sleep_until(later).await;
                }
            };
            let is_spoken_to = tokio::select! {
                biased;
                _ = stream.tcp().readable() => true,
                () = idle => false,
                () = self.stop.cancelled() => {
                    timeout(LAST_CALL, stream.tcp().readable()).await.is_ok()
                }
            };
            if !is_spoken_to {
                // Nothing is owed, however this ends.
                drop(timeout(FAREWELL, stream.shutdown()).await);
                return Ok(());
            }
        }
    }

    /// Serves HTTP/2.
    async fn interleave(
        &self,
        stream: Box<dyn Socket>,
        visit: &Arc<Visit>,
    ) -> Result<(), h2::Error> {
        let ending = Notify::new();
        let answer = |request| {
            let visit = Arc::clone(visit);
            async move { visit.answer(request).await }
        };
        let connection = http2::serve(stream, &self.limits, &ending, answer);
        let patience = self.limits.idle.min(IDLE_IN_CROWD);
        self.keep(connection, |_| ending.notify_one(), visit, patience).await
    }

    /// Answers until the connection ends or rests.
    async fn listen(
        &self,
        stream: Box<dyn Socket>,
        visit: &Arc<Visit>,
        rest_after: Duration,
    ) -> hyper::Result<()> {
        let (head, header) = (self.limits.head, self.limits.header);
        let io = TokioIo::new(Strict::new(stream, head, header, Arc::clone(&visit.conversation)));
        let service = service_fn(|request: Request<Incoming>| {
            let visit = Arc::clone(visit);
            async move { Ok::<_, Infallible>(visit.answer(request.map(Body::new)).await) }
        });
        let connection = self.http1().serve_connection(io, service).with_upgrades();
        self.keep(connection, http1::UpgradeableConnection::graceful_shutdown, visit, rest_after)
            .await
    }

    /// Drives a connection until it is over, and says when that is. `end` tells it to finish what
    /// runs and take nothing more; on one that is idle it means now. `patience` is for silence: after
    /// it an HTTP/1 connection rests, and an HTTP/2 one ends if it has been idle for too long.
    async fn keep<C, E>(
        &self,
        connection: C,
        end: impl Fn(Pin<&mut C>),
        visit: &Visit,
        mut patience: Duration,
    ) -> Result<(), E>
    where
        C: Future<Output = Result<(), E>>,
    {
        let Visit { protocol, conversation, .. } = visit;
        let mut connection = pin!(connection);
        let mut idle = pin!(sleep(patience));
        let is_http2 = *protocol == Protocol::Http2;
        let (mut stopping, mut told) = (false, false);
        loop {
            let occasion = async {
                tokio::select! {
                    biased;
                    () = conversation.abused.notified(), if is_http2 => Occasion::Abused,
                    () = conversation.enough.notified(), if is_http2 && !told => Occasion::Enough,
                    () = self.stop.cancelled(), if !stopping => Occasion::Stopping,
                    () = quiet(conversation, idle.as_mut()) => Occasion::Quiet,
                }
            };
            let occasion = tokio::select! {
                biased;
                ended = connection.as_mut() => return ended,
                occasion = seldom(occasion) => occasion,
            };
            match occasion {
                Occasion::Abused => {
                    self.counts.refused("resets");
                    return Ok(());
                }
                Occasion::Enough => {
                    end(connection.as_mut());
                    (told, patience) = (true, FAREWELL);
                    idle.as_mut().reset(Instant::now() + patience);
                }
                Occasion::Stopping => {
                    stopping = true;
                    // HTTP/2 has words for it, and loses nothing that is on its way.
                    if is_http2 && conversation.begun() > 0 {
                        conversation.enough.notify_one();
                    } else if !told {
                        patience = LAST_CALL;
                        idle.as_mut().reset(Instant::now() + patience);
                    }
                }
                Occasion::Quiet => match conversation.idle_until(patience) {
                    Some(later) => idle.as_mut().reset(later),
                    None if told => return Ok(()),
                    None => {
                        let may_stay = is_http2 && !stopping;
                        let later = may_stay.then(|| visit.idle_until()).flatten();
                        match protocol {
                            Protocol::Http1 => conversation.rest(),
                            Protocol::Http2 if later.is_some() => {}
                            Protocol::Http2 => conversation.enough.notify_one(),
                        }
                        idle.as_mut().reset(later.unwrap_or_else(|| Instant::now() + patience));
                    }
                },
            }
        }
    }

    fn http1(&self) -> http1::Builder {
        let mut builder = http1::Builder::new();
        // Heads arrive whole here: their deadline and their limits are `Strict`'s. It may spell a byte of
        // the target in three.
        let HeadLimits { bytes, target, lines } = self.limits.head;
        builder
            .timer(TokioTimer::new())
            .header_read_timeout(None)
            .max_buf_size(PIECE_MAX.max(bytes + 2 * target + 1024))
            .half_close(false);
        if lines > LIBRARY_LINES_MAX {
            builder.max_headers(lines);
        }
        builder
    }
}

/// Waits for the timer, and for the requests that run then. A slow request does not wake its connection
/// again and again.
async fn quiet(conversation: &Conversation, mut timer: Pin<&mut Sleep>) {
    timer.as_mut().await;
    while conversation.is_running() {
        poll_fn(|cx| conversation.poll_answered(cx)).await;
        timer.as_mut().reset(Instant::now() + LOOK_AGAIN);
        timer.as_mut().await;
    }
}

/// Reads until it is clear which protocol it is. What was read comes back.
async fn hear(
    stream: &mut (impl AsyncRead + Unpin),
    spoken: Option<Protocol>,
) -> io::Result<(Protocol, Bytes)> {
    let mut first = BytesMut::with_capacity(PREFACE.len());
    loop {
        if stream.read_buf(&mut first).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let is_preface = first.starts_with(PREFACE);
        if is_preface || !PREFACE.starts_with(&first) || spoken == Some(Protocol::Http1) {
            let heard = if is_preface { Protocol::Http2 } else { Protocol::Http1 };
            return Ok((spoken.unwrap_or(heard), first.freeze()));
        }
    }
}

/// What the requests of one connection share.
struct Visit {
    door: Arc<Door>,
    crowd: Crowd,
    peer: Arc<Peer>,
    protocol: Protocol,
    conversation: Arc<Conversation>,
}

impl Visit {
    /// When to look again whether the connection has been idle for too long; `None` when it has. Places
    /// may become scarce in the meantime.
    fn idle_until(&self) -> Option<Instant> {
        let limit = match self.crowd.is_dense() {
            true => self.door.limits.idle.min(IDLE_IN_CROWD),
            false => self.door.limits.idle,
        };
        let later = self.conversation.idle_until(limit)?;
        Some(later.min(Instant::now() + IDLE_IN_CROWD))
    }

    async fn answer(&self, mut request: Request<Body>) -> Response<Answer> {
        let (number, running) = self.conversation.begin();
        let refusal = match self.protocol {
            Protocol::Http1 => self.conversation.refusal(number),
            Protocol::Http2 => http2::refusal(&request, &self.door.limits.head),
        };
        if let Some(refusal) = refusal {
            return self.refused(refusal).map(|body| Answer::new(body, running));
        }
        let version = request.version();
        let upgrade =
            version == Version::HTTP_11 && request.headers().contains_key(header::UPGRADE);
        request.extensions_mut().insert(Arc::clone(&self.peer));
        if version == Version::HTTP_11 {
            request.extensions_mut().insert(self.conversation.interims.begin(number));
        }
        let (request, body) = match self.protocol {
            Protocol::Http1 => awaited::note(request).await,
            Protocol::Http2 => (request, Taken::SURELY),
        };
        let mut unanswered = Unanswered(Some(self));
        self.conversation.awaiting(true);
        let mut response = (self.door.answer)(request).await;
        self.conversation.interims.end().await;
        self.conversation.awaiting(false);
        unanswered.0 = None;
        let upgraded = response.status() == StatusCode::SWITCHING_PROTOCOLS;
        if upgrade {
            self.conversation.decide(upgraded);
        }
        if response.status().is_server_error()
            && let Some(refusal) = self.conversation.broken_body()
        {
            // The upstream is not to blame for what the client did not finish.
            response = self.refused(refusal);
        }
        let in_doubt = self.protocol == Protocol::Http1
            && (body.is_in_doubt() || response.extensions().get::<LastAnswer>().is_some());
        let enough = number >= self.door.limits.requests || self.door.closing.is_cancelled();
        if !upgraded && (in_doubt || enough || version == Version::HTTP_10) {
            self.say_farewell(&mut response);
        }
        response.map(|body| Answer::new(body, running))
    }

    fn refused(&self, refusal: Refusal) -> Response<Body> {
        let mut response = (self.door.refuse)(refusal);
        if self.protocol == Protocol::Http1 {
            // Where its next message begins is in doubt.
            self.say_farewell(&mut response);
        }
        response
    }

    /// Nothing more is taken on this connection, and the client learns it with this answer.
    fn say_farewell<B>(&self, response: &mut Response<B>) {
        match self.protocol {
            Protocol::Http1 => {
                let close = HeaderValue::from_static("close");
                response.headers_mut().insert(header::CONNECTION, close);
            }
            Protocol::Http2 => self.conversation.enough.notify_one(),
        }
    }
}

/// Dropped with the request still in it when the client takes the request back.
struct Unanswered<'a>(Option<&'a Visit>);

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        if let Some(visit) = self.0 {
            visit.conversation.taken_back(visit.door.limits.resets);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_connection_is_quiet_only_after_its_last_answer() {
        let conversation = Conversation::new();
        let requests = [conversation.begin(), conversation.begin()];
        let waiting =
            tokio::spawn(async move { quiet(&conversation, pin!(sleep(REST_AFTER))).await });
        for request in requests {
            sleep(LOOK_AGAIN * 10).await;
            assert!(!waiting.is_finished());
            drop(request);
        }
        timeout(LOOK_AGAIN * 2, waiting).await.expect("woken by the answer").expect("no panic");
    }
}
