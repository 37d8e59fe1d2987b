//! Closes client connections that are idle for too long, and all connections at shutdown.
//!
//! - HTTP/1: [`Server::drive`] parks an idle connection. [`Server::wait_while_parked`] then waits
//!   for the next request, or for the idle timeout.
//! - HTTP/2: [`Server::drive`] sends GOAWAY at the idle timeout.
//!
//! [`ClientConnection::next_idle_check`] applies the setting `idle_timeout` for both. Both also
//! close early if the listener sheds them, because it is short of open files. Idle
//! connections to upstreams are closed in `upstream/endpoint.rs`.
//!
//! To *park* a connection is to free hyper's state and buffers, and keep only the stream. To *shed* one is
//! to close it to make room for a new client.

use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep, sleep_until, timeout};

use super::server::Server;
use super::service::{ClientConnection, ClientProtocol};
use super::state::{BUSY_RECHECK, ConnectionState};

/// The idle timeout, at most, while the listener is near a limit of connections (see `Pressure`), because
/// new clients need the room.
pub(super) const IDLE_TIMEOUT_UNDER_PRESSURE: Duration = Duration::from_secs(60);
/// How long an HTTP/2 connection is idle before a listener that is short of open files may shed it.
pub(super) const SHED_HTTP2_AFTER: Duration = Duration::from_secs(1);
/// At shutdown, how long an idle connection waits for a request that may be in transit.
pub(super) const SHUTDOWN_GRACE: Duration = Duration::from_millis(500);
/// How long a connection with no running request may take to close.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

/// What [`Server::drive`] reacts to while the connection runs.
enum Event {
    /// The HTTP/2 client has reset too many streams.
    TooManyResets,
    /// The HTTP/2 connection is to close gracefully.
    CloseRequested,
    /// The gateway is shutting down.
    Shutdown,
    /// The idle timer has fired, and no request is running.
    IdleTimer,
    /// The listener needs the room of this HTTP/2 connection, which was idle at the last check.
    Shed,
}

impl ClientConnection {
    /// When to check the idle timeout again; `None` if it has expired. The check is repeated at
    /// least every [`IDLE_TIMEOUT_UNDER_PRESSURE`], because the pressure may rise meanwhile.
    fn next_idle_check(&self) -> Option<Instant> {
        let limit = match self.pressure.is_high() {
            true => self.server.limits.idle.min(IDLE_TIMEOUT_UNDER_PRESSURE),
            false => self.server.limits.idle,
        };
        let next_check = self.state.next_idle_check(limit)?;
        Some(next_check.min(Instant::now() + IDLE_TIMEOUT_UNDER_PRESSURE))
    }
}

impl Server {
    /// Waits until a parked connection is readable. Returns `false` if it must be closed instead,
    /// because of the idle timeout, a shortage of files, or a shutdown.
    pub(super) async fn wait_while_parked(
        &self,
        tcp: &TcpStream,
        client: &ClientConnection,
    ) -> bool {
        // Idle time counts from the last response. Bytes that are not a request do not reset it.
        let idle = async {
            while let Some(next_check) = client.next_idle_check() {
                sleep_until(next_check).await;
            }
        };
        tokio::select! {
            biased;
            _ = tcp.readable() => true,
            () = idle => false,
            () = client.pressure.shed() => false,
            () = self.stop.cancelled() => {
                timeout(SHUTDOWN_GRACE, tcp.readable()).await.is_ok()
            }
        }
    }

    /// Polls a connection until it ends, and decides when to end it.
    ///
    /// `begin_close` starts a graceful close: running requests finish, and no new ones are
    /// accepted. After `idle_after` without a request, an HTTP/1 connection is parked, and an
    /// HTTP/2 connection is checked against the idle timeout.
    pub(super) async fn drive<C, E>(
        &self,
        connection: C,
        begin_close: impl Fn(Pin<&mut C>),
        client: &ClientConnection,
        mut idle_after: Duration,
    ) -> Result<(), E>
    where
        C: Future<Output = Result<(), E>>,
    {
        let ClientConnection { protocol, state, .. } = client;
        let mut connection = pin!(connection);
        let mut idle = pin!(sleep(idle_after));
        // Each poll locks the token. A child token keeps threads from competing for the server's lock.
        let stop = self.stop.child_token();
        let is_http2 = *protocol == ClientProtocol::Http2;
        let mut stopping = false;
        let mut closing = false;
        // Only a connection that was idle at the last check waits to be shed, because each poll of that
        // future takes a shared lock.
        let mut was_idle = false;
        loop {
            let event = tokio::select! {
                biased;
                ended = connection.as_mut() => return ended,
                () = state.too_many_resets.notified(), if is_http2 => Event::TooManyResets,
                () = state.close_requested.notified(), if is_http2 && !closing => {
                    Event::CloseRequested
                }
                () = stop.cancelled(), if !stopping => Event::Shutdown,
                () = idle_timer(state, idle.as_mut()) => Event::IdleTimer,
                () = client.pressure.shed(), if was_idle && !closing => Event::Shed,
            };
            match event {
                Event::TooManyResets => {
                    self.counts.refused("resets");
                    return Ok(());
                }
                Event::CloseRequested => {
                    begin_close(connection.as_mut());
                    (closing, idle_after) = (true, CLOSE_TIMEOUT);
                    idle.as_mut().reset(Instant::now() + idle_after);
                }
                Event::Shutdown => {
                    stopping = true;
                    // HTTP/2 sends GOAWAY, which loses no request in transit.
                    if is_http2 && state.requests_started() > 0 {
                        state.close_requested.notify_one();
                    } else if !closing {
                        idle_after = SHUTDOWN_GRACE;
                        idle.as_mut().reset(Instant::now() + idle_after);
                    }
                }
                Event::Shed => {
                    was_idle = false;
                    match state.next_idle_check(idle_after) {
                        Some(next_check) => idle.as_mut().reset(next_check),
                        None => state.close_requested.notify_one(),
                    }
                }
                Event::IdleTimer => match state.next_idle_check(idle_after) {
                    Some(next_check) => {
                        was_idle = false;
                        idle.as_mut().reset(next_check);
                    }
                    None if closing => return Ok(()),
                    None => {
                        let may_stay = is_http2 && !stopping;
                        let next_check = may_stay.then(|| client.next_idle_check()).flatten();
                        match protocol {
                            ClientProtocol::Http1 => state.request_park(),
                            ClientProtocol::Http2 if next_check.is_some() => was_idle = true,
                            ClientProtocol::Http2 => state.close_requested.notify_one(),
                        }
                        idle.as_mut()
                            .reset(next_check.unwrap_or_else(|| Instant::now() + idle_after));
                    }
                },
            }
        }
    }
}

/// Waits until the timer has fired and no request is running. It waits for the response instead of
/// polling, so that a slow request does not wake its connection repeatedly.
async fn idle_timer(state: &ConnectionState, mut timer: Pin<&mut Sleep>) {
    timer.as_mut().await;
    while state.is_running() {
        poll_fn(|cx| state.poll_none_running(cx)).await;
        timer.as_mut().reset(Instant::now() + BUSY_RECHECK);
        timer.as_mut().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_idle_timer_waits_for_the_last_response() {
        let state = ConnectionState::new();
        let requests = [state.start_request(), state.start_request()];
        let waiting = tokio::spawn(async move {
            idle_timer(&state, pin!(sleep(Duration::from_millis(50)))).await
        });
        for request in requests {
            sleep(BUSY_RECHECK * 10).await;
            assert!(!waiting.is_finished());
            drop(request);
        }
        timeout(BUSY_RECHECK * 2, waiting).await.expect("woken by the response").expect("no panic");
    }
}
