//! Checks that a server is safe for reservations, with what every user may read.
//!
//! The checks run for each new connection and then every second, because a failover or an operator may change
//! the result.

use std::time::Duration;

use super::connection::{Access, Connection, Failure, column, unexpected};
use super::pool::WAITS_FOR_STANDBY;

/// As `server_version_num`.
const VERSION_MIN: i32 = 140_000;

/// Creates the table and its function.
pub(super) const SCHEMA: &str = include_str!("schema.sql");

/// A commit of ours that has waited for a second shows a missing standby. A reader of logical changes is no
/// standby.
const FACTS: &str = "
SELECT current_setting('server_version_num')::int, pg_is_in_recovery(),
  current_setting('transaction_read_only')::bool, current_setting('fsync')::bool,
  current_setting('full_page_writes')::bool, current_setting('autovacuum')::bool,
  current_setting('synchronous_commit'), current_setting('synchronous_standby_names') <> '',
  EXISTS (SELECT FROM pg_stat_replication r WHERE NOT EXISTS
    (SELECT FROM pg_replication_slots s WHERE s.active_pid = r.pid AND s.slot_type = 'logical')),
  EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep'
    AND application_name = current_setting('application_name')
    AND query_start < clock_timestamp() - interval '900 milliseconds'),
  (SELECT relpersistence = 'p' FROM pg_class WHERE oid = t),
  coalesce(has_table_privilege(t, 'SELECT') AND has_table_privilege(t, 'INSERT')
    AND has_table_privilege(t, 'UPDATE') AND has_table_privilege(t, 'DELETE')
    AND has_function_privilege(f, 'EXECUTE'), false),
  f IS NOT NULL, quote_ident(current_user), extract(epoch FROM pg_postmaster_start_time())::text,
  (extract(epoch FROM clock_timestamp()) * 1000000)::bigint,
  EXISTS (SELECT FROM pg_index WHERE indrelid = t AND indisunique AND indisvalid)
FROM (SELECT to_regclass('oncegate_store')::oid AS t, to_regproc('oncegate_write_1')::oid AS f) o";

/// What the operator accepts or declares.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Requirements {
    /// The server may lose commits in a crash.
    pub(super) allow_volatile: bool,
    /// The service keeps every commit in a failover, by other means than a synchronous standby.
    pub(super) durable: bool,
}

/// What a server says about itself.
#[derive(Clone, Debug)]
pub(super) struct Facts {
    version: i32,
    pub(super) is_standby: bool,
    pub(super) is_read_only: bool,
    has_fsync: bool,
    has_full_page_writes: bool,
    has_autovacuum: bool,
    synchronous_commit: String,
    names_standbys: bool,
    has_standbys: bool,
    pub(super) waits_for_standby: bool,
    /// `None` without the table.
    is_table_logged: Option<bool>,
    /// A restore adds it after the rows.
    has_primary_key: bool,
    has_privileges: bool,
    has_function: bool,
    /// Quoted for SQL.
    user: String,
    /// Tells two servers behind one address apart.
    pub(super) started: String,
    pub(super) clock: i64,
}

impl Facts {
    pub(super) async fn read(
        connection: &mut Connection,
        limit: Duration,
    ) -> Result<Self, Failure> {
        let rows = connection.run(Access::Read, limit, FACTS, &[]).await?;
        let row = rows.first().ok_or_else(|| unexpected("no settings"))?;
        Ok(Self {
            version: column(row, 0)?,
            is_standby: column(row, 1)?,
            is_read_only: column(row, 2)?,
            has_fsync: column(row, 3)?,
            has_full_page_writes: column(row, 4)?,
            has_autovacuum: column(row, 5)?,
            synchronous_commit: column(row, 6)?,
            names_standbys: column(row, 7)?,
            has_standbys: column(row, 8)?,
            waits_for_standby: column(row, 9)?,
            is_table_logged: column(row, 10)?,
            has_privileges: column(row, 11)?,
            has_function: column(row, 12)?,
            user: column(row, 13)?,
            started: column(row, 14)?,
            clock: column(row, 15)?,
            has_primary_key: column(row, 16)?,
        })
    }

    pub(super) fn has_table(&self) -> bool {
        self.is_table_logged.is_some()
    }

    /// Gives this user what the store needs.
    pub(super) fn grants(&self) -> String {
        let user = &self.user;
        format!(
            "GRANT SELECT, INSERT, UPDATE, DELETE ON oncegate_store TO {user};\n\
             GRANT EXECUTE ON FUNCTION oncegate_write_1 TO {user};\n"
        )
    }

    /// Returns warnings for the operator, or the reason why the server cannot be used. The table may be missing.
    pub(super) fn check(&self, requirements: Requirements) -> Result<Vec<String>, String> {
        if self.version < VERSION_MIN {
            let [found, needed] = [self.version, VERSION_MIN].map(|version| version / 10_000);
            return Err(format!("PostgreSQL has version {found}; {needed} or later is needed"));
        }
        if self.is_standby {
            return Err(
                "PostgreSQL is a standby; reservations go to the primary, so name it in the URL"
                    .into(),
            );
        }
        if self.has_table() && !self.has_primary_key {
            return Err("the table oncegate_store has no primary key: its restore is still running, or has \
                        failed and must be repeated"
                .into());
        }
        if self.has_table() && !self.has_function {
            return Err(
                "PostgreSQL has the table oncegate_store without the function oncegate_write_1: a \
                        later release has changed its format, or the function was dropped"
                    .into(),
            );
        }
        if self.has_table() && !self.has_privileges {
            let grants = self.grants().trim_end().replace('\n', " ");
            return Err(format!("the user lacks privileges; let the table's owner run: {grants}"));
        }
        let mut warnings = Vec::new();
        if let Some((cause, remedy)) = self.loses_commits() {
            let danger = format!(
                "PostgreSQL has {cause}: in a crash it forgets reservations that it has confirmed, and their \
                 operations can run twice; {remedy}"
            );
            if !requirements.allow_volatile {
                return Err(format!("{danger} (or store.allow_volatile, to accept it)"));
            }
            warnings.push(danger);
        }
        let mut warn =
            |applies: bool, text: &str| warnings.extend(applies.then(|| text.to_owned()));
        warn(
            self.has_standbys && !self.is_synchronous() && !requirements.durable,
            "PostgreSQL has only asynchronous standbys: a failover forgets the latest reservations, and their \
             operations can run twice; set synchronous_standby_names and synchronous_commit = on (or \
             store.durable, if a failover never goes to these standbys)",
        );
        warn(self.waits_for_standby, WAITS_FOR_STANDBY);
        warn(
            self.is_read_only,
            "PostgreSQL is read-only (default_transaction_read_only): only finished requests are answered",
        );
        warn(
            !self.has_full_page_writes && !requirements.durable,
            "PostgreSQL has full_page_writes = off: a power failure can damage records, unless its storage \
             never writes part of a page (then set store.durable)",
        );
        warn(
            !self.has_autovacuum,
            "PostgreSQL has autovacuum = off: the table grows without a limit",
        );
        Ok(warnings)
    }

    /// What a confirmed write survives, for the log.
    pub(super) fn durability(&self, requirements: Requirements) -> &'static str {
        match self.synchronous_commit.as_str() {
            _ if self.loses_commits().is_some() => "a crash can lose commits",
            "remote_write" if self.is_synchronous() => {
                "commits are on the primary's disk and in the memory of a synchronous standby"
            }
            _ if self.is_synchronous() => {
                "commits are on the disks of the primary and of a synchronous standby"
            }
            _ if requirements.durable => {
                "commits are declared to survive a failover (store.durable)"
            }
            _ => "commits are on the primary's disk only",
        }
    }

    fn is_synchronous(&self) -> bool {
        let waits =
            ["on", "remote_write", "remote_apply"].contains(&self.synchronous_commit.as_str());
        self.names_standbys && waits
    }

    /// The setting that loses commits, and its remedy.
    fn loses_commits(&self) -> Option<(&'static str, &'static str)> {
        if self.is_table_logged == Some(false) {
            Some(("an unlogged table", "run ALTER TABLE oncegate_store SET LOGGED"))
        } else if !self.has_fsync {
            Some(("fsync = off", "set fsync = on"))
        } else if self.synchronous_commit == "off" {
            Some((
                "synchronous_commit = off",
                "set synchronous_commit = on, at least for this user",
            ))
        } else {
            None
        }
    }
}

/// The number that rises with each promotion of a standby. 0 if the server does not tell it.
pub(super) async fn timeline(connection: &mut Connection, limit: Duration) -> u32 {
    let sql = "SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)";
    let rows = connection.run(Access::Read, limit, sql, &[]).await.unwrap_or_default();
    let digits = rows.first().and_then(|row| column::<&str>(row, 0).ok());
    digits.and_then(|digits| u32::from_str_radix(digits, 16).ok()).unwrap_or(0)
}
