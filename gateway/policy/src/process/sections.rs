//! The validated settings sections of a policy, such as `[listener]` and `[admin]`. `[store]` and `[recording]`
//! have files of their own. The fields and their defaults are declared in `document/settings.rs`.
//!
//! A change of any section but `[recording]` and `[plugin_downloads]` needs a restart. See
//! [`Settings::needs_restart`].

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use ipnet::IpNet;
use oncegate_config::form::{Absent, FieldForm, Form};
use oncegate_config::name::check_name;
use oncegate_config::reader::{Node, Read};
use oncegate_config::scalar::choices;
use oncegate_config::secret::{LongSecret, Secret, read_token_file};

use crate::responses::problem_form::ProblemForm;

/// The client listener and its limits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// The listen address, unless the service manager passes a socket.
    pub address: SocketAddr,
    /// Whether another process may listen there too (`SO_REUSEPORT`), to take over.
    pub reuse_port: bool,
    /// With `reuse_port`: whether this process gets all new connections instead of a share.
    pub take_over: bool,
    /// The number of threads that serve clients. With `None`, one for each usable CPU.
    pub threads: Option<usize>,
    /// Whether HTTP/2 is accepted without TLS.
    pub h2c: bool,
    /// The peers that must send a PROXY protocol header. Other peers must not send one.
    pub proxy_protocol_from: Vec<IpNet>,
    /// The peers whose `Forwarded` and `X-Forwarded-*` headers are trusted.
    pub trusted_proxies: Vec<IpNet>,
    /// From accepting a connection to its first byte.
    pub first_byte_timeout: Duration,
    /// From the first byte to the end of the TLS handshake.
    pub handshake_timeout: Duration,
    /// From a request's first byte to the end of its headers.
    pub header_timeout: Duration,
    /// From the end of the headers to the end of a guarded request's body. With `None`, the timeout
    /// grows with the size of the body.
    pub body_timeout: Option<Duration>,
    /// How long a connection without a running request stays open.
    pub idle_timeout: Duration,
    /// How long a write to the client may make no progress.
    pub write_timeout: Duration,
    /// The minimum rate of a request body while the gateway waits for it, in bytes per second.
    pub min_body_rate: usize,
    /// The limit of open connections. At the limit, no more are accepted.
    pub max_connections: usize,
    /// The limit for one IPv4 address or IPv6 /64 network. Further connections are closed.
    pub max_connections_per_address: usize,
    /// A connection is closed after this number of requests.
    pub max_requests: usize,
    /// The maximum size of a request target, in bytes.
    pub max_target: usize,
    /// The maximum number of header lines in a request.
    pub max_headers: usize,
    /// The maximum size of a request head, in bytes.
    pub max_header_size: usize,
    /// The maximum number of concurrent streams on an HTTP/2 connection.
    pub max_streams: usize,
    /// How many streams a client may reset on one HTTP/2 connection within a minute.
    pub max_resets: usize,
    /// The format of the access log on standard output.
    pub access_log: AccessLogFormat,
    /// Whether the access log also has the client's address, the host and the path.
    pub access_log_request: bool,
}

/// The format of the access log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessLogFormat {
    /// No access log.
    Off,
    /// One line of text for each request.
    Text,
    /// One JSON object for each request.
    Json,
}

/// Whether clients must present a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientCertificate {
    /// No certificate is requested.
    None,
    /// A certificate is optional. An invalid one is refused.
    Optional,
    /// A valid certificate is required.
    Required,
}

/// Limits for all requests together. A request over a limit is refused before it is reserved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Overload {
    /// The maximum number of concurrent guarded operations.
    pub max_running: usize,
    /// The maximum number of requests that wait for a free slot.
    pub max_waiting: usize,
    /// How long a request may wait for a slot.
    pub max_wait: Duration,
    /// The budget for all request bodies and responses, in bytes. With it, a response is read only when it fits
    /// `answer_memory`.
    pub memory: Option<usize>,
    /// The memory for buffered request bodies, in bytes.
    pub body_memory: usize,
    /// The memory for responses that clients have not received yet, in bytes.
    pub answer_memory: usize,
    /// The memory of the whole process, in bytes, to which the default limits were fitted.
    pub memory_limit: Option<usize>,
    /// The rate limit of new keys for each scope. 0 is unlimited.
    pub new_keys_per_second: usize,
    /// The limit of stored keys for each scope. 0 is unlimited.
    pub live_keys: usize,
}

/// The admin API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Admin {
    /// The listen address.
    pub address: SocketAddr,
    /// The bearer token. It is required unless the address is a loopback address.
    pub token: Option<Secret<String>>,
    /// The file with the bearer token, instead of `token`.
    pub token_file: Option<PathBuf>,
    /// The gateway's name in the fleet. With `None` it is the host name.
    pub name: Option<String>,
    /// The audit log file, relative to the working directory.
    pub audit_log: Option<PathBuf>,
    /// Whether the metric of step durations has the label `operation`.
    pub steps_by_operation: bool,
}

impl Admin {
    /// `token`, or what `token_file` holds now. The error is a message for the operator.
    pub fn current_token(&self) -> Result<Option<Secret<String>>, String> {
        let Some(path) = &self.token_file else { return Ok(self.token.clone()) };
        read_token_file(path).map(Some).map_err(|problem| format!("admin.token_file: {problem}"))
    }
}

/// Graceful shutdown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Drain {
    /// How long the gateway accepts connections after it starts to report that it is not ready.
    pub delay: Duration,
    /// How long running requests may take to finish.
    pub deadline: Duration,
}

/// `[secrets]`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Secrets {
    /// The HMAC key of fingerprints and derived keys. It prevents guessing a short body from its
    /// digest. With `None`, digests are unkeyed.
    pub fingerprint: Option<Secret<String>>,
    /// The previous value of `fingerprint`. While it is set, records that were made with it are
    /// still found and match.
    pub fingerprint_former: Option<FormerFingerprintSecret>,
    /// All other secrets, for plugins, probes and webhook signatures.
    pub named: BTreeMap<String, Secret<String>>,
}

/// The previous value of `secrets.fingerprint`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FormerFingerprintSecret {
    /// There was none: `"none"`.
    NoSecret,
    /// The previous secret.
    Secret(Secret<String>),
}

/// The disk cache of compiled plugins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PluginCache {
    /// The cache directory. Only the gateway should have write access.
    pub directory: PathBuf,
    /// The key that authenticates the cached files.
    pub secret: Secret<String>,
}

/// How plugins are downloaded and kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PluginDownloads {
    /// The timeout of one plugin's download.
    pub timeout: Duration,
    /// CA certificates that are trusted besides the machine's.
    pub ca_file: Option<PathBuf>,
    /// The servers that are reached without TLS, each as `HOST` or `HOST:PORT`.
    pub plain_http: Vec<String>,
    /// The cache directory, if it is not the default one.
    pub directory: Option<PathBuf>,
    /// The size of the cache, in bytes.
    pub cache_size: usize,
}

/// Encryption of stored responses and fingerprints.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sealing {
    /// All decryption keys, by name.
    pub keys: BTreeMap<String, Secret<[u8; 32]>>,
    /// The name of the encryption key. With `None`, new records are not encrypted.
    pub current: Option<String>,
    /// Whether `current` is used only when all running gateways have it.
    pub wait_for_fleet: bool,
    /// Whether unencrypted records are accepted.
    pub accept_unsealed: bool,
    /// Responses above this number of bytes are compressed before encryption.
    pub compress_above: Option<usize>,
}

/// The resource limits of plugins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PluginLimits {
    /// The linear memory of one call, in bytes.
    pub memory: usize,
    /// The CPU time of one call.
    pub wall_time: Duration,
    /// The time to compile one component.
    pub compile_time: Duration,
    /// The size of a component file, in bytes.
    pub component_size: usize,
    /// The stack of one call, in bytes.
    pub stack: usize,
    /// Elements of all tables together.
    pub table_elements: usize,
    /// Concurrent instances of all plugins together.
    pub instances: u32,
    /// One in this many decisions is repeated to detect non-determinism. 0 disables the check.
    pub recheck_one_in: u64,
}

/// `[problems]`: the gateway's own error responses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProblemSettings {
    /// Problem types become `{base_url}{code}`; `None` names them by URN.
    pub base_url: Option<String>,
    /// The format for requests whose route has no `problem_form`, or that match no route.
    pub form: ProblemForm,
}

choices! {
    ClientCertificate { "none" => None, "optional" => Optional, "required" => Required }
    AccessLogFormat { "off" => Off, "text" => Text, "json" => Json }
}

/// Reads the two secrets that the gateway itself uses, and any others by name.
impl Read for Secrets {
    fn read(node: &Node<'_>) -> Option<Self> {
        let mut secrets = Self::default();
        for (name, node) in node.members()? {
            if let Err(rule) = check_name(name) {
                node.refuse::<()>(rule);
            }
            match name {
                "fingerprint" => {
                    secrets.fingerprint = LongSecret::read(&node).map(|secret| secret.0)
                }
                "fingerprint_former" => {
                    secrets.fingerprint_former = FormerFingerprintSecret::read(&node)
                }
                _ => {
                    let secret = Secret::read(&node).map(|secret| (name.to_owned(), secret));
                    secrets.named.extend(secret);
                }
            }
        }
        Some(secrets)
    }

    fn form() -> Form {
        let field = |key, form, text: &str, see| FieldForm {
            key,
            form,
            text: text.to_owned(),
            see,
            absent: Absent::Means("none"),
            example: None,
        };
        let fields = vec![
            field(
                "fingerprint",
                LongSecret::form(),
                "The HMAC key of fingerprints and derived keys. Keep it out of policy files by \
                 using the environment variable `ONCEGATE_SECRETS__FINGERPRINT`.",
                None,
            ),
            field(
                "fingerprint_former",
                FormerFingerprintSecret::form(),
                "The earlier value of `fingerprint`, or `\"none\"` if there was none. As long as \
                 it is set, retries still find and match the records that were made with the \
                 earlier value.",
                Some("[Replacing the secret](../operations/changing.md#replacing-the-secret)"),
            ),
            field(
                FieldForm::ANY_NAME,
                Secret::form(),
                "A secret for plugins, probes and signatures of webhooks.",
                None,
            ),
        ];
        Form::table("Secrets", fields)
    }
}

/// `"none"` is unambiguous, because it is too short for a secret.
impl Read for FormerFingerprintSecret {
    fn read(node: &Node<'_>) -> Option<Self> {
        match node.value.as_str() {
            Some("none") => Some(Self::NoSecret),
            Some(_) | None => LongSecret::read(node).map(|secret| Self::Secret(secret.0)),
        }
    }

    fn form() -> Form {
        Form::choice(&["none"]).or(LongSecret::form())
    }
}
