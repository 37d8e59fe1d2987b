//! Decides whether the table that a connection finds may be used, and whether a missing one is created.
//!
//! An empty table in place of the right one lets every retry run again. So a store that has seen a table
//! never creates one. At startup, a store that finds no table first looks for its records in other schemas.

use std::time::Duration;

use oncegate_postgres::Database;
use parking_lot::{Mutex, MutexGuard};
use tokio_postgres::types::Type;

use super::checks::Facts;
use super::connection::{Connection, Failure, Parameter, column};
use super::row::Kind;
use crate::ErrorKind;

const TABLE: &str = include_str!("schema/table.sql");
const FUNCTION: &str = include_str!("schema/function.sql");

/// How many other schemas are searched for records.
const OTHER_SCHEMAS_MAX: i64 = 64;
const OTHER_SCHEMAS: &str = "
SELECT relnamespace::regnamespace::text FROM pg_class
WHERE relname = 'oncegate_store' AND relkind = 'r' AND relpersistence <> 't' AND NOT pg_table_is_visible(oid)
  AND has_schema_privilege(relnamespace, 'USAGE') AND has_table_privilege(oid, 'SELECT')
ORDER BY oid LIMIT $1";

/// The problem of a store that finds no table, and must not create one.
pub const NO_TABLE: &str = "PostgreSQL has no table oncegate_store in this database";
const GONE: &str = "the table oncegate_store is gone. Restore it as docs/operations/backup.md describes, and \
     the gateway will recover by itself. Do not start a gateway before that: it would create an \
     empty table, and retries would run again";

/// Whether a store that has never seen its table creates it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TableCreation {
    /// The table must exist.
    Never,
    /// Unless another schema has a table with this namespace.
    UnlessElsewhere,
    /// Also beside such a table, as the target of a copy.
    Always,
}

/// The SQL that creates what is missing. If this user may not run it, it is shown to the operator, so
/// that the owner of the database can.
#[derive(Clone, Debug)]
pub(super) enum MissingSql {
    Table(String),
    Function(String),
}

pub(super) struct Schema {
    namespace: String,
    creation: TableCreation,
    /// Whether the URL sets `search_path`. The operator then wants a table in that schema, even if another has one.
    is_named: bool,
    /// The timeout of one statement.
    limit: Duration,
    state: Mutex<TableState>,
}

#[derive(Default)]
struct TableState {
    /// The schema in which the table was seen last.
    seen_in: Option<String>,
    missing: Option<MissingSql>,
}

impl Schema {
    pub(super) fn new(namespace: String, creation: TableCreation, database: &Database) -> Self {
        let options = database.connection.driver.get_options();
        let is_named = options.is_some_and(|options| options.contains("search_path"));
        Self { namespace, creation, is_named, limit: database.timeout, state: Mutex::default() }
    }

    pub(super) fn missing_sql(&self) -> Option<MissingSql> {
        self.state().missing.clone()
    }

    /// Creates the table or its function if that is needed and allowed. `facts` is what the server has
    /// reported about itself. Returns the current facts, or why the table cannot be used.
    pub(super) async fn prepare(
        &self,
        connection: &mut Connection,
        mut facts: Facts,
    ) -> Result<Facts, String> {
        let seen_in = self.state().seen_in.clone();
        let found_in = facts.session.schema.as_ref();
        let may_be_elsewhere = match &seen_in {
            // The table has vanished, or `search_path` now finds another one.
            Some(seen_in) => found_in != Some(seen_in),
            // This is the first look. A missing table may only be outside of `search_path`.
            None => found_in.is_none() && self.creation != TableCreation::Always && !self.is_named,
        };
        if may_be_elsewhere {
            let others = self.other_schemas(connection).await.map_err(|failure| failure.message)?;
            // Once the table has been seen, only that schema counts. Before that, any schema does.
            let is_ours =
                |other: &&String| seen_in.as_ref().is_none_or(|seen_in| seen_in == *other);
            if let Some(other) = others.iter().find(is_ours) {
                return Err(format!(
                    "the records of this namespace are in {other}.oncegate_store, but the user's \
                     search_path does not find that table. Put {other} first, with ALTER ROLE … \
                     SET search_path. For a separate store, see \"One table\" in \
                     docs/operations/postgres.md"
                ));
            }
        }
        if let Some(missing) = self.missing(&facts, seen_in.is_some())? {
            facts = self.create(connection, &facts, missing).await?;
        }
        *self.state() = TableState { seen_in: facts.session.schema.clone(), missing: None };
        Ok(facts)
    }

    /// Warns if gateways of this namespace have used a table in another schema.
    pub(super) async fn second_table_warning(&self, connection: &mut Connection) -> Option<String> {
        let other = self.other_schemas(connection).await.ok()?.into_iter().next()?;
        Some(format!(
            "this namespace is also in {other}.oncegate_store, which this gateway does not use: \
             a retry of a request that is recorded there runs again through this gateway. See \
             \"One table\" in docs/operations/postgres.md"
        ))
    }

    fn missing(&self, facts: &Facts, has_seen_table: bool) -> Result<Option<MissingSql>, String> {
        match &facts.session.schema {
            None if has_seen_table => Err(GONE.to_owned()),
            None if self.creation == TableCreation::Never => Err(NO_TABLE.to_owned()),
            None => Ok(Some(MissingSql::Table(format!("{TABLE}\n{FUNCTION}")))),
            Some(_) if facts.has_function => Ok(None),
            Some(_) if facts.has_later_function => {
                Err("the table oncegate_store cannot be used: a later \
                release has changed its format. Upgrade this gateway"
                    .to_owned())
            }
            // A dump of the table alone lacks the function, which holds no data.
            Some(schema) => Ok(Some(MissingSql::Function(FUNCTION.replacen(
                "FUNCTION ",
                &format!("FUNCTION {schema}."),
                1,
            )))),
        }
    }

    async fn create(
        &self,
        connection: &mut Connection,
        before: &Facts,
        mut missing: MissingSql,
    ) -> Result<Facts, String> {
        let (what, sql) = match &mut missing {
            MissingSql::Table(sql) => ("the table oncegate_store", sql),
            MissingSql::Function(sql) => ("the function oncegate_write_1", sql),
        };
        let created = connection.run_script(self.limit, sql).await;
        if created.is_ok() {
            let consequence =
                if before.has_table() { "" } else { ": this store has no records yet" };
            tracing::warn!("{what} was created{consequence}");
        }
        // Look again even after a failure, because another gateway may have created it first.
        match (created, Facts::read(connection, self.limit).await) {
            (_, Ok(facts)) if facts.has_table() && facts.has_function => Ok(facts),
            (Ok(()), Ok(_)) => Err(format!("{what} was created, but cannot be found by its name")),
            (Ok(()), Err(failure)) => Err(failure.message),
            (Err(failure), _) => {
                // `sql` points into `missing`. If the owner runs it, this user also needs the grants.
                *sql = format!("{sql}\n{}", before.grants());
                self.state().missing = (failure.kind == ErrorKind::Denied).then_some(missing);
                Err(format!("{what} cannot be created: {}", failure.message))
            }
        }
    }

    /// The other schemas whose table this user may read, and that have rows of this namespace. It looks
    /// for metadata rows, because every gateway writes some, and an index finds them.
    async fn other_schemas(&self, connection: &mut Connection) -> Result<Vec<String>, Failure> {
        let mut schemas = Vec::new();
        let kind = Kind::Metadata.code();
        let count: [Parameter<'_>; 1] = [(&OTHER_SCHEMAS_MAX, Type::INT8)];
        let ours: [Parameter<'_>; 2] = [(&kind, Type::CHAR), (&self.namespace, Type::TEXT)];
        for row in connection.read(self.limit, OTHER_SCHEMAS, &count).await? {
            // The server has quoted the name, so it is safe to put into SQL.
            let schema: String = column(&row, 0)?;
            let sql = format!(
                "SELECT 1 FROM {schema}.oncegate_store WHERE kind = $1 AND namespace = $2 LIMIT 1"
            );
            if !connection.read(self.limit, &sql, &ours).await?.is_empty() {
                schemas.push(schema);
            }
        }
        Ok(schemas)
    }

    fn state(&self) -> MutexGuard<'_, TableState> {
        self.state.lock()
    }
}

/// The same SQL without comments and line breaks, for a warning.
pub(super) fn in_one_line(sql: &str) -> String {
    let lines: Vec<&str> =
        sql.lines().map(str::trim).filter(|line| !line.starts_with("--")).collect();
    lines.join(" ")
}
