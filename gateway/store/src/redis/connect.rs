//! Opens one connection to one Redis server: the socket, TLS, and the login.

use std::time::Duration;

use redis::aio::{MultiplexedConnection, PubSub};
use redis::{AsyncConnectionConfig, Cmd, RedisError, RedisResult, Value};
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio_rustls::TlsConnector;

use super::keep_alive::keep_alive;
use super::login::{RedisLogin, renew};
use super::read_counter::{CountingStream, ReadCounter};
use super::reply::classify;
use super::target::{Address, ServerOptions};
use crate::Error;

/// How many calls may queue for the socket. Further calls wait, within their timeout.
const QUEUE_MAX: usize = 1024;
/// How much is collected for one write to the socket.
const WRITE_BYTES: usize = 64 << 10;
/// Finds a dead peer of an idle connection within 25 s, and keeps firewalls from forgetting it.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(10))
    .with_interval(Duration::from_secs(5))
    .with_retries(3);
/// The same limit while a command is unacknowledged, when TCP keepalive pauses.
#[cfg(target_os = "linux")]
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(25);

/// The task that reads and writes the socket. Dropping this closes the socket.
#[derive(Debug)]
pub(super) struct Driver(pub(super) JoinHandle<()>);

impl Drop for Driver {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Connects and logs in. The error is a message for the operator.
pub(super) async fn connect(
    server: &ServerOptions,
    address: &Address,
    login: &RedisLogin,
    read_counter: &ReadCounter,
) -> Result<(MultiplexedConnection, Driver), String> {
    let opened = async {
        let stream = socket(server, address).await?;
        let failed = |error| login_error(server, address, error);
        let (mut connection, driver) =
            handshake(login, stream, read_counter).await.map_err(failed)?;
        // There is advice only if a server has asked for a client certificate.
        if server.resolver.advice().is_some() {
            // With TLS 1.3, a refused certificate only shows when the first response is missing.
            connection.send_packed_command(&redis::cmd("TIME")).await.map_err(failed)?;
        }
        Ok((connection, driver))
    };
    within(server.connect_timeout, address, opened).await
}

/// Opens a separate connection for Pub/Sub, with the same login.
pub(super) async fn subscriber(
    server: &ServerOptions,
    address: &Address,
) -> Result<PubSub, String> {
    let opened = async {
        let stream = socket(server, address).await?;
        let (login, _changes) = server.login.current();
        PubSub::new(&login, stream).await.map_err(|error| login_error(server, address, error))
    };
    within(server.connect_timeout, address, opened).await
}

async fn within<T>(
    timeout: Duration,
    address: &Address,
    opened: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    tokio::time::timeout(timeout, opened)
        .await
        .map_err(|_| format!("no connection to Redis at {address} within {timeout:?}"))?
}

/// A socket, with or without TLS.
trait Socket: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Socket for S {}

async fn socket(server: &ServerOptions, address: &Address) -> Result<Box<dyn Socket>, String> {
    let failed =
        |what: &str, error: &dyn std::fmt::Display| format!("{what} Redis at {address}: {error}");
    let stream = TcpStream::connect((address.host.as_str(), address.port))
        .await
        .map_err(|error| failed("cannot connect to", &error))?;
    set_options(&stream).map_err(|error| failed("cannot set up the socket to", &error))?;
    let Some(tls) = &server.tls else { return Ok(Box::new(stream)) };
    let name = address.tls_name().map_err(|problem| failed("no TLS with", &problem))?;
    let stream = TlsConnector::from(tls.clone()).connect(name, stream).await.map_err(|error| {
        let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
        let message = failed("TLS failed with", &error);
        match cause {
            Some(rustls::Error::InvalidCertificate(_)) => message,
            _ => with_certificate_advice(server, message),
        }
    })?;
    Ok(Box::new(stream))
}

fn set_options(stream: &TcpStream) -> std::io::Result<()> {
    let socket = SockRef::from(stream);
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(UNACKNOWLEDGED_MAX))?;
    socket.set_tcp_keepalive(&KEEPALIVE)?;
    stream.set_nodelay(true)
}

fn login_error(server: &ServerOptions, address: &Address, error: RedisError) -> String {
    let was_closed = error.is_io_error();
    let message = format!("cannot log in to Redis at {address}: {}", chain(&classify(error).error));
    if was_closed { with_certificate_advice(server, message) } else { message }
}

fn with_certificate_advice(server: &ServerOptions, message: String) -> String {
    match server.resolver.advice() {
        Some(advice) => format!("{message}. {advice}"),
        None => message,
    }
}

/// Sends one command on a new connection. The error is a message for the operator.
pub(super) async fn query_once(
    server: &ServerOptions,
    address: &Address,
    login: &RedisLogin,
    command: &Cmd,
) -> Result<Value, String> {
    let timeout = server.connect_timeout;
    let query = async {
        let read_counter = ReadCounter::default();
        let (mut connection, _driver) = connect(server, address, login, &read_counter).await?;
        let response = connection.send_packed_command(command).await;
        let response = response.and_then(Value::extract_error);
        response.map_err(|error| format!("{address}: {}", chain(&classify(error).error)))
    };
    tokio::time::timeout(timeout, query)
        .await
        .map_err(|_| format!("{address} did not respond within {timeout:?}"))?
}

/// Logs in on a stream, and again whenever the password changes. Keeps the connection open while it is idle.
pub(super) async fn handshake<S>(
    login: &RedisLogin,
    stream: S,
    read_counter: &ReadCounter,
) -> RedisResult<(MultiplexedConnection, Driver)>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    // Disable the client's timeout. Our own also decides whether to drop the connection.
    let config = AsyncConnectionConfig::new()
        .set_response_timeout(None)
        .set_pipeline_buffer_size(QUEUE_MAX)
        .set_write_backpressure_boundary(WRITE_BYTES);
    let stream = CountingStream { stream, read_counter: read_counter.clone() };
    let (login, changes) = login.current();
    let (connection, driver) =
        MultiplexedConnection::new_with_config(&login, stream, config).await?;
    // These are separate tasks, so that they are not polled each time the driver wakes. They end with the driver.
    let upkeep = [
        Driver(tokio::spawn(renew(connection.clone(), changes))),
        Driver(tokio::spawn(keep_alive(connection.clone(), read_counter.clone()))),
    ];
    let driver = async move {
        driver.await;
        drop(upkeep);
    };
    Ok((connection, Driver(tokio::spawn(driver))))
}

/// Formats an error with its source.
pub(super) fn chain(error: &Error) -> String {
    use std::error::Error as _;
    match error.source() {
        Some(source) => format!("{error} ({source})"),
        None => error.to_string(),
    }
}
