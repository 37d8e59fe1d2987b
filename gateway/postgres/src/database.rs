//! Combines a PostgreSQL connection string with the separate settings of its section, such as `password_file`
//! and `ca_file`, and decides how the server's certificate is checked.

use std::path::PathBuf;
use std::time::Duration;

use oncegate_config::secret::Secret;

use crate::connection_string::{ConnectionString, TlsMode};

/// What is checked of the server's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verification {
    /// Any certificate is accepted.
    Nothing,
    /// A trusted CA has signed it.
    Chain,
    /// It also names the host.
    ChainAndName,
}

/// The settings beside a connection string.
#[derive(Debug)]
pub struct DatabaseFields {
    /// The section that has these fields, for messages.
    pub section: &'static str,
    /// The `application_name`, unless the connection string has one.
    pub program: &'static str,
    /// Replaces the password of the connection string.
    pub password: Option<Secret<String>>,
    /// Replaces every other password.
    pub password_file: Option<PathBuf>,
    /// The CA certificates. `sslrootcert` in the connection string takes precedence.
    pub ca_file: Option<PathBuf>,
    /// Whether `sslmode=require` checks the server's certificate.
    pub checks_certificate: bool,
    /// See [`Database::timeout`].
    pub timeout: Duration,
}

/// A database and how to log in.
#[derive(Clone, Debug)]
pub struct Database {
    /// The connection string, with the settings `password` and `ca_file` merged into it.
    pub connection: ConnectionString,
    /// The timeout of one attempt to log in, and of one statement.
    pub timeout: Duration,
    pub(crate) section: &'static str,
    pub(crate) password_file: Option<PathBuf>,
    pub(crate) verification: Verification,
}

impl Database {
    /// Combines the two. Also returns an error message for each conflict, worded as a rule for the connection
    /// string.
    pub fn new(
        mut connection: ConnectionString,
        fields: DatabaseFields,
    ) -> (Self, Vec<&'static str>) {
        let DatabaseFields { section, password_file, checks_certificate, timeout, .. } = fields;
        if let Some(password) = fields.password {
            connection.password = Some(Secret::new(password.expose().clone().into_bytes()));
        }
        if connection.driver.get_application_name().is_none() {
            connection.driver.application_name(fields.program);
        }
        let tls = &mut connection.tls;
        let has_own_ca = tls.ca_file.is_some();
        tls.ca_file = tls.ca_file.take().or(fields.ca_file);
        // libpq's default falls back to plain text, which nobody who names a CA expects.
        if tls.ca_file.is_some() && tls.mode == TlsMode::Prefer && !tls.names_mode {
            tls.mode = TlsMode::Require;
        }

        let verification = match tls.mode {
            // These fall back to plain text, so a check would protect nothing.
            TlsMode::Disable | TlsMode::Allow | TlsMode::Prefer => Verification::Nothing,
            TlsMode::Require if !checks_certificate => Verification::Nothing,
            TlsMode::Require if has_own_ca => Verification::Chain,
            TlsMode::VerifyCa => Verification::Chain,
            TlsMode::Require | TlsMode::VerifyFull => Verification::ChainAndName,
        };
        let mut errors = Vec::new();
        if !checks_certificate && verification != Verification::Nothing {
            errors.push("must have `sslmode=require` for `check_certificate = false`");
        }
        if verification == Verification::Chain && tls.ca_file.is_none() {
            errors.push("needs `sslrootcert` or `ca_file` for `sslmode=verify-ca`");
        }
        if tls.key_file.is_some() && tls.certificate_file.is_none() {
            errors.push("needs `sslcert` for its `sslkey`");
        }
        (Self { connection, timeout, section, password_file, verification }, errors)
    }

    /// A warning if a CA is named that checks nothing.
    pub fn unused_ca_warning(&self) -> Option<String> {
        let ConnectionString { tls, servers, .. } = &self.connection;
        let allows_plain_text =
            [TlsMode::Disable, TlsMode::Allow, TlsMode::Prefer].contains(&tls.mode);
        let uses_network = servers.iter().any(|server| !server.host.starts_with('/'));
        let section = self.section;
        (tls.ca_file.is_some() && allows_plain_text && uses_network).then(|| format!(
            "`{section}.ca_file` or `sslrootcert` has no effect: any certificate of PostgreSQL is accepted, and \
             so is plain text; put `sslmode=verify-full` into `{section}.url`"
        ))
    }

    /// What is checked of the server's certificate.
    pub fn verification(&self) -> Verification {
        self.verification
    }
}
