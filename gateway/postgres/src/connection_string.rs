//! Reads libpq's connection strings: URLs, and `key=value` pairs.
//!
//! The driver, `tokio-postgres`, knows only some of libpq's parameters. This module handles those about hosts,
//! TLS and passwords itself, and passes the rest to the driver. No error repeats a value, because it may be a
//! password.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;

use oncegate_config::form::Form;
use oncegate_config::reader::{Node, Read};
use oncegate_config::secret::Secret;
use percent_encoding::percent_decode_str;
use tokio_postgres::Config;

const DEFAULT_PORT: u16 = 5432;
/// Where libpq looks for a socket on Debian and Red Hat.
const DEFAULT_HOST: &str = "/var/run/postgresql";
const WANTED: &str = "must be a URL such as \"postgres://events@127.0.0.1:5432/shop\", or pairs \
                      such as \"host=127.0.0.1 dbname=shop user=events\"";

/// Parameters of libpq that are accepted and ignored, because they change nothing for Oncegate.
const IGNORED: [&str; 6] =
    ["client_encoding", "sslcompression", "krbsrvname", "gsslib", "gssdelegation", "sslcertmode"];

/// libpq's `sslmode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsMode {
    /// Plain text.
    Disable,
    /// Plain text, and TLS if that is refused.
    Allow,
    /// TLS, and plain text if that is refused.
    Prefer,
    /// TLS.
    Require,
    /// TLS, with a certificate from a trusted CA.
    VerifyCa,
    /// The certificate also names the host.
    VerifyFull,
}

/// One server of a connection string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    /// A name, an address, or the directory of a socket.
    pub host: String,
    /// `hostaddr`: where to connect, without resolving `host`.
    pub address: Option<IpAddr>,
    /// Also part of the name of a socket.
    pub port: u16,
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} port {}", self.host, self.port)
    }
}

/// The TLS parameters.
#[derive(Clone, Debug)]
pub struct TlsParameters {
    /// `sslmode`
    pub mode: TlsMode,
    /// Whether the connection string has `sslmode`. Otherwise `mode` is a default.
    pub(crate) names_mode: bool,
    /// `sslrootcert`, unless that is `system`.
    pub ca_file: Option<PathBuf>,
    pub(crate) crl_file: Option<PathBuf>,
    pub(crate) certificate_file: Option<PathBuf>,
    pub(crate) key_file: Option<PathBuf>,
    /// `sslsni`: whether the host name is sent in the TLS handshake.
    pub(crate) sends_name: bool,
    /// Whether `ssl_min_protocol_version` is `TLSv1.3`.
    pub(crate) needs_tls13: bool,
}

/// A connection string.
#[derive(Clone, Debug)]
pub struct ConnectionString {
    /// At least one.
    pub servers: Vec<Server>,
    /// Everything that the driver knows, without hosts and password.
    pub driver: Config,
    /// `password`, or that of the URL.
    pub password: Option<Secret<Vec<u8>>>,
    /// `passfile`, in the format of `.pgpass`.
    pub passfile: Option<PathBuf>,
    /// The parameters that begin with `ssl`.
    pub tls: TlsParameters,
}

/// Parameters by name. A later one replaces an earlier one.
#[derive(Default)]
struct Parameters(BTreeMap<String, Vec<u8>>);

impl Parameters {
    /// Removes a parameter. An empty one counts as absent, as in libpq.
    fn take(&mut self, key: &str) -> Option<String> {
        let value = self.0.remove(key).filter(|value| !value.is_empty())?;
        Some(String::from_utf8_lossy(&value).into_owned())
    }

    fn list(&mut self, key: &str) -> Vec<String> {
        let split = |text: String| text.split(',').map(|item| item.trim().to_owned()).collect();
        self.take(key).map(split).unwrap_or_default()
    }

    fn set(&mut self, key: &str, value: impl Into<Vec<u8>>) {
        self.0.insert(key.to_owned(), value.into());
    }

    fn set_encoded(&mut self, key: &str, value: &str) {
        self.set(key, percent_decode_str(value).collect::<Vec<u8>>());
    }
}

impl ConnectionString {
    /// Parses a URL or `key=value` pairs. The error is a message for the operator, such as "must have ports
    /// from 1 to 65535".
    pub fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let url = text.strip_prefix("postgres://").or_else(|| text.strip_prefix("postgresql://"));
        let mut parameters = url.map_or_else(|| pairs(text), url_parameters).ok_or(WANTED)?;
        let password = parameters.0.remove("password").filter(|password| !password.is_empty());
        Ok(Self {
            servers: servers(&mut parameters)?,
            tls: tls(&mut parameters)?,
            password: password.map(Secret::new),
            passfile: parameters.take("passfile").map(PathBuf::from),
            driver: driver(parameters)?,
        })
    }
}

/// Reads the setting `database.url` of `oncegate-events`. It may contain a password only if it comes from an
/// environment variable.
impl Read for ConnectionString {
    fn read(node: &Node<'_>) -> Option<Self> {
        match Self::parse(node.value.as_str().unwrap_or_default()) {
            Ok(parsed) if parsed.password.is_some() && !node.is_variable() => node
                .refuse("must not contain a password in a file: use ONCEGATE_DATABASE__PASSWORD"),
            Ok(parsed) => Some(parsed),
            Err(rule) => node.refuse(rule),
        }
    }

    fn form() -> Form {
        Form::text("PostgreSQL URL", "^postgres(ql)?://|=")
    }
}

/// Reads what follows the scheme of a URL.
fn url_parameters(mut rest: &str) -> Option<Parameters> {
    let mut parameters = Parameters::default();
    // `user:password` ends at an `@`, unless that `@` is in the query, as in `/shop?user=a@b`.
    let is_query = |login: &str| {
        let before_query = login.split_once('?').filter(|(_, query)| query.contains('='));
        before_query.is_some_and(|(before, _)| before.contains('/'))
    };
    if let Some((login, after)) = rest.split_once('@').filter(|(login, _)| !is_query(login)) {
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        parameters.set_encoded("user", user);
        parameters.set_encoded("password", password);
        rest = after;
    }
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (authority, database) = rest.split_once('/').unwrap_or((rest, ""));
    if authority.contains('@') {
        return None;
    }
    parameters.set_encoded("dbname", database);
    let mut hosts = Vec::new();
    let mut ports = Vec::new();
    for server in authority.split(',') {
        let (host, port) = match server.strip_prefix('[') {
            Some(bracketed) => match bracketed.split_once(']')? {
                (host, "") => (host, ""),
                (host, port) => (host, port.strip_prefix(':')?),
            },
            None => server.split_once(':').unwrap_or((server, "")),
        };
        hosts.push(host);
        ports.push(port);
    }
    parameters.set_encoded("host", &hosts.join(","));
    parameters.set_encoded("port", &ports.join(","));
    let mut lists = BTreeMap::<&str, Vec<&str>>::new();
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        match pair.split_once('=')? {
            // A repeated `host`, `hostaddr` or `port` adds a server. The driver and SQLAlchemy read it that
            // way, although libpq does not.
            (key @ ("host" | "hostaddr" | "port"), value) => {
                lists.entry(key).or_default().push(value)
            }
            (key, value) => {
                parameters.set_encoded(&percent_decode_str(key).decode_utf8().ok()?, value)
            }
        }
    }
    for (key, values) in lists {
        parameters.set_encoded(key, &values.join(","));
    }
    Some(parameters)
}

/// Reads `key=value key='a value'`. A backslash escapes the next character.
fn pairs(mut rest: &str) -> Option<Parameters> {
    let mut parameters = Parameters::default();
    loop {
        let (key, after) = rest.split_once('=')?;
        let after = after.trim_start();
        let is_quoted = after.starts_with('\'');
        let mut characters = after[usize::from(is_quoted)..].chars();
        let mut value = String::new();
        loop {
            match characters.next() {
                None if is_quoted => return None,
                None => break,
                Some('\'') if is_quoted => break,
                Some(space) if space.is_whitespace() && !is_quoted => break,
                Some('\\') => value.extend(characters.next()),
                Some(character) => value.push(character),
            }
        }
        parameters.set(Some(key.trim()).filter(|key| is_name(key))?, value);
        rest = characters.as_str().trim_start();
        if rest.is_empty() {
            return Some(parameters);
        }
    }
}

fn is_name(key: &str) -> bool {
    !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b'_')
}

fn servers(parameters: &mut Parameters) -> Result<Vec<Server>, String> {
    let [hosts, addresses, ports] = ["host", "hostaddr", "port"].map(|key| parameters.list(key));
    let count = hosts.len().max(addresses.len()).max(1);
    let fits = |list: &[String]| list.is_empty() || list.len() == count;
    if !(fits(&hosts) && fits(&addresses) && (fits(&ports) || ports.len() == 1)) {
        return Err("must have as many ports and `hostaddr`s as hosts".to_owned());
    }
    let given =
        |list: &[String], index: usize| list.get(index).filter(|item| !item.is_empty()).cloned();
    let server = |index: usize| {
        let address = given(&addresses, index);
        let host = given(&hosts, index).or(address.clone()).unwrap_or(DEFAULT_HOST.to_owned());
        let address = address.map(|address| address.parse()).transpose();
        let port = given(&ports, if ports.len() == 1 { 0 } else { index });
        let port = port.map_or(Ok(DEFAULT_PORT), |port| port.parse());
        Ok(Server {
            host,
            address: address.map_err(|_| "must have IP addresses in `hostaddr`")?,
            port: port.map_err(|_| "must have ports from 1 to 65535")?,
        })
    };
    (0..count).map(server).collect()
}

fn tls(parameters: &mut Parameters) -> Result<TlsParameters, String> {
    let ca = parameters.take("sslrootcert");
    let is_system = ca.as_deref() == Some("system");
    // `|` instead of `||`, so that both parameters are removed.
    let is_required = parameters.take("ssl").is_some_and(|value| value == "true")
        | parameters.take("requiressl").is_some_and(|value| value == "1");
    let named_mode = parameters.take("sslmode");
    let mode = match named_mode.as_deref() {
        None if is_system => TlsMode::VerifyFull,
        None if is_required => TlsMode::Require,
        None | Some("prefer") => TlsMode::Prefer,
        Some("disable") => TlsMode::Disable,
        Some("allow") => TlsMode::Allow,
        Some("require") => TlsMode::Require,
        Some("verify-ca") => TlsMode::VerifyCa,
        Some("verify-full") => TlsMode::VerifyFull,
        Some(_) => {
            let modes = "disable, allow, prefer, require, verify-ca or verify-full";
            return Err(format!("must have an `sslmode` of {modes}"));
        }
    };
    if parameters.take("gssencmode").is_some_and(|mode| mode == "require") {
        return Err("must not have `gssencmode=require`: GSSAPI is not supported".to_owned());
    }
    let version_min = parameters.take("ssl_min_protocol_version");
    Ok(TlsParameters {
        mode,
        names_mode: named_mode.is_some(),
        ca_file: ca.filter(|_| !is_system).map(PathBuf::from),
        crl_file: parameters.take("sslcrl").map(PathBuf::from),
        certificate_file: parameters.take("sslcert").map(PathBuf::from),
        key_file: parameters.take("sslkey").map(PathBuf::from),
        sends_name: parameters.take("sslsni").is_none_or(|value| value != "0"),
        needs_tls13: version_min.is_some_and(|version| version.eq_ignore_ascii_case("TLSv1.3")),
    })
}

/// The driver's configuration from the parameters that are left.
fn driver(mut parameters: Parameters) -> Result<Config, String> {
    let fallback = parameters.take("fallback_application_name");
    if let Some(name) = parameters.take("application_name").or(fallback) {
        parameters.set("application_name", name);
    }
    if let Some(count) = parameters.take("keepalives_count") {
        parameters.set("keepalives_retries", count);
    }
    let mut text = String::new();
    for (key, value) in &parameters.0 {
        if value.is_empty() || IGNORED.contains(&key.as_str()) {
            continue;
        }
        let value = match (key.as_str(), value.as_slice()) {
            ("target_session_attrs", b"primary") => "read-write".to_owned(),
            _ => String::from_utf8_lossy(value).replace('\\', "\\\\").replace('\'', "\\'"),
        };
        let pair = format!("{key}='{value}' ");
        if !is_name(key) {
            return Err(WANTED.to_owned());
        } else if pair.parse::<Config>().is_err() {
            return Err(format!("has `{key}`: this parameter, or its value, is not supported"));
        }
        text += &pair;
    }
    text.parse().map_err(|_| WANTED.to_owned())
}

#[cfg(test)]
mod tests;
