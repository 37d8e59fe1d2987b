//! A PostgreSQL connection that also works through a connection pooler in transaction mode, such as PgBouncer.
//!
//! No state outlives a transaction: statements are unnamed, and settings are `SET LOCAL`. A whole
//! transaction is sent at once, so it costs one round trip, and holds no lock while this process is
//! slow. A *probe* is a transaction that only tests a table, and is rolled back.

use std::time::Duration;

use futures::future::{BoxFuture, join_all, maybe_done};
use futures::{FutureExt as _, TryFutureExt as _, poll};
use tokio::time::timeout;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Row};

use super::error::DatabaseError;

/// The limits for statements that only examine a table.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const PROBE_LOCK_TIMEOUT: Duration = Duration::from_millis(200);

pub(crate) type Parameter<'a> = (&'a (dyn ToSql + Sync), Type);
/// SQL with its parameters.
pub(crate) type Statement<'a> = (&'a str, &'a [Parameter<'a>]);
type Rows = Result<Vec<Row>, DatabaseError>;

/// One connection. After an error that is neither permanent nor a cancellation, drop it.
pub(crate) struct Session {
    client: Client,
    timeout: Duration,
}

impl Session {
    pub(super) fn new(client: Client, timeout: Duration) -> Self {
        Self { client, timeout }
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.client.is_closed()
    }

    /// Whether the server is a standby, or refuses writes for another reason.
    pub(crate) async fn is_read_only(&self) -> Result<bool, DatabaseError> {
        let rows = self.run("SELECT current_setting('transaction_read_only')::bool", &[]).await?;
        Ok(rows.iter().any(|row| row.get(0)))
    }

    /// Runs one statement in its own transaction.
    pub(crate) async fn run(&self, sql: &str, parameters: &[Parameter<'_>]) -> Rows {
        Ok(self.commit(&[(sql, parameters)]).await?.pop().unwrap_or_default())
    }

    /// Runs statements in one transaction, and returns the rows of each.
    pub(crate) async fn commit(
        &self,
        statements: &[Statement<'_>],
    ) -> Result<Vec<Vec<Row>>, DatabaseError> {
        self.pipeline(&begin(self.timeout, self.timeout), statements, "COMMIT").await
    }

    /// Runs one statement with short time limits, and rolls it back.
    pub(crate) async fn probe(&self, sql: &str, parameters: &[Parameter<'_>]) -> Rows {
        let rows = self.pipeline(&self.probe_begin(), &[(sql, parameters)], "ROLLBACK").await;
        Ok(rows?.pop().unwrap_or_default())
    }

    /// Begins a transaction with the limits of [`Session::probe`]. The caller must end it with
    /// [`Session::roll_back`], or drop the session.
    pub(crate) async fn begin_probe(&self) -> Result<(), DatabaseError> {
        self.limited(self.client.batch_execute(&self.probe_begin())).await
    }

    /// Runs a statement in the open transaction.
    pub(crate) async fn query(&self, sql: &str, parameters: &[Parameter<'_>]) -> Rows {
        self.limited(self.client.query_typed(sql, parameters)).await
    }

    pub(crate) async fn roll_back(&self) -> Result<(), DatabaseError> {
        self.limited(self.client.batch_execute("ROLLBACK")).await
    }

    /// Deferred constraints are checked at once, because a probe never commits.
    fn probe_begin(&self) -> String {
        format!(
            "{}; SET LOCAL lock_timeout = {}; SET CONSTRAINTS ALL IMMEDIATE",
            begin(PROBE_TIMEOUT.min(self.timeout / 2), self.timeout),
            PROBE_LOCK_TIMEOUT.as_millis()
        )
    }

    async fn limited<T>(
        &self,
        request: impl Future<Output = Result<T, tokio_postgres::Error>>,
    ) -> Result<T, DatabaseError> {
        Ok(timeout(self.timeout, request).await.map_err(|_| DatabaseError::timed_out())??)
    }

    /// Sends `begin`, the statements and `end` without waiting in between. That is safe: after a failed statement
    /// the server skips the others, and `COMMIT` rolls back.
    async fn pipeline(
        &self,
        begin: &str,
        statements: &[Statement<'_>],
        end: &str,
    ) -> Result<Vec<Vec<Row>>, DatabaseError> {
        let mut requests: Vec<BoxFuture<'_, Result<Vec<Row>, tokio_postgres::Error>>> = Vec::new();
        requests.push(self.client.batch_execute(begin).map_ok(|()| Vec::new()).boxed());
        for (sql, parameters) in statements {
            requests.push(self.client.query_typed(sql, parameters).boxed());
        }
        requests.push(self.client.batch_execute(end).map_ok(|()| Vec::new()).boxed());
        // The driver sends a request when it is first polled, so this loop fixes their order.
        let mut sent = Vec::new();
        for request in requests {
            let mut request = Box::pin(maybe_done(request));
            let _ = poll!(&mut request);
            sent.push(request);
        }
        timeout(self.timeout, join_all(&mut sent)).await.map_err(|_| DatabaseError::timed_out())?;
        let mut results = Vec::new();
        for request in &mut sent {
            results.push(request.as_mut().take_output().expect("the request has ended")?);
        }
        // Drop the empty results of `end` and `begin`.
        results.pop();
        results.remove(0);
        Ok(results)
    }
}

/// The SQL that begins each transaction.
///
/// It sets `READ COMMITTED`, whatever the database's default is, because a relay that claims rows must see what was
/// committed while it waited for its lock. JIT is off, because compiling a statement takes longer than running it.
///
/// If this process vanishes or freezes, the server must end the transaction, whose locks block other
/// relays. `statement_timeout` does not apply while the server waits to send a result, or waits for
/// the next statement.
fn begin(statement_timeout: Duration, client_timeout: Duration) -> String {
    format!(
        "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL statement_timeout = {}; SET LOCAL jit = off; \
         SET LOCAL tcp_user_timeout = {1}; SET LOCAL idle_in_transaction_session_timeout = {1}",
        statement_timeout.as_millis(),
        client_timeout.as_millis()
    )
}
