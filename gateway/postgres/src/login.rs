//! Opens a connection to one server, with the attempts that libpq makes for each TLS mode.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::AbortHandle;
use tokio::time::timeout;
use tokio_postgres::config::SslMode;
use tokio_postgres::error::Severity;
use tokio_postgres::tls::{MakeTlsConnect, NoTls};
use tokio_postgres::{AsyncMessage, Client, Config, Socket};

use crate::connection_string::{Server, TlsMode};
use crate::database::Database;
use crate::{password, tls};

/// An open connection. It ends when `client` is dropped and the server has answered everything.
pub struct Opened {
    /// Sends statements.
    pub client: Client,
    /// Ends the connection without waiting for the server.
    pub task: AbortHandle,
    /// The server's latest warning. It is set before the statement that caused it returns.
    pub warning: LastWarning,
}

/// The last warning that the server has sent on a connection.
#[derive(Clone, Debug, Default)]
pub struct LastWarning(Arc<Mutex<Option<String>>>);

impl LastWarning {
    /// Returns it, and forgets it.
    pub fn take(&self) -> Option<String> {
        self.0.lock().take()
    }

    fn set(&self, message: &str) {
        *self.0.lock() = Some(message.to_owned());
    }
}

/// Connects to one server of the database, and logs in.
pub async fn open(database: &Database, server: &Server) -> anyhow::Result<Opened> {
    let mut config = database.connection.driver.clone();
    config.host(&server.host).port(server.port);
    if let Some(address) = server.address {
        config.hostaddr(address);
    }
    if let Some(password) = password::read(database, server)? {
        config.password(password);
    }
    let attempts: &[SslMode] = match database.connection.tls.mode {
        // PostgreSQL has no TLS on a Unix socket.
        _ if server.host.starts_with('/') => &[SslMode::Disable],
        TlsMode::Disable => &[SslMode::Disable],
        TlsMode::Allow => &[SslMode::Disable, SslMode::Require],
        TlsMode::Prefer => &[SslMode::Prefer, SslMode::Disable],
        TlsMode::Require | TlsMode::VerifyCa | TlsMode::VerifyFull => &[SslMode::Require],
    };
    let mut failures = Vec::new();
    for mode in attempts {
        config.ssl_mode(*mode);
        let opened = match *mode == SslMode::Disable {
            true => timeout(patience(database), log_in(&config, NoTls)).await,
            false => timeout(patience(database), log_in(&config, tls::connector(database)?)).await,
        };
        failures.push(match opened {
            Ok(Ok(opened)) => return Ok(opened),
            Ok(Err(error)) => tls::with_advice(database, describe(error)),
            Err(_elapsed) => "the database did not respond in time".to_owned(),
        });
    }
    failures.dedup();
    anyhow::bail!("{}", failures.join("; then "))
}

/// The text of an error, for logs. PostgreSQL quotes values in some messages, and whole rows in their
/// details. Both are left out.
pub fn describe(error: tokio_postgres::Error) -> String {
    let Some(refusal) = error.as_db_error() else {
        return format!("{:#}", anyhow::Error::new(error));
    };
    let mut message = refusal.message();
    // SQLSTATE class 22 is "data exception". Its messages quote the value, after a colon or in quotes.
    if refusal.code().code().starts_with("22") {
        message = message.split([':', '"']).next().unwrap_or_default().trim_end();
    }
    message.to_owned()
}

/// How long one attempt to log in may take. `connect_timeout` can only shorten it.
fn patience(database: &Database) -> Duration {
    let connect_timeout = database.connection.driver.get_connect_timeout();
    connect_timeout
        .map_or(database.timeout, |connect_timeout| database.timeout.min(*connect_timeout))
}

async fn log_in<T>(config: &Config, tls: T) -> Result<Opened, tokio_postgres::Error>
where
    T: MakeTlsConnect<Socket>,
    T::Stream: Send + 'static,
{
    let (client, mut connection) = config.connect(tls).await?;
    let warning = LastWarning::default();
    let last = warning.clone();
    let task = tokio::spawn(async move {
        while let Some(message) = poll_fn(|context| connection.poll_message(context)).await {
            match message {
                Ok(AsyncMessage::Notice(notice))
                    if notice.parsed_severity() == Some(Severity::Warning) =>
                {
                    last.set(notice.message());
                }
                Ok(_) => {}
                // The next statement reports the failure.
                Err(error) => return tracing::debug!(%error, "a connection to the database ended"),
            }
        }
    });
    Ok(Opened { client, task: task.abort_handle(), warning })
}
