//! Declares the sections of a policy file that configure the whole process, such as `[listener]` and `[store]`.
//!
//! `document.rs` explains the `table!` declarations, whose doc comments become the reference manual. The validated
//! forms are in `process`.

use std::net::SocketAddr;
use std::time::Duration;

use ipnet::IpNet;
use oncegate_config::form::Form;
use oncegate_config::name::Namespace;
use oncegate_config::reader::{List, Named, Node, Read};
use oncegate_config::scalar::parsed;
use oncegate_config::secret::{LongSecret, Secret};
use oncegate_config::size::Size;
use oncegate_config::table::table;

use crate::process::recording::{Confidential, Recordable};
use crate::process::sections::{AccessLogFormat, ClientCertificate};
use crate::process::store_url::StoreAddress;
use crate::responses::problem_form::ProblemForm;

table! {
    /// `[listener]`
    ListenerDocument {
        /// The address to which clients connect. If the service manager passes a socket
        /// (`LISTEN_FDS`), the gateway uses that socket instead.
        "address" => address: SocketAddr { default "127.0.0.1:8080"; },
        /// Whether another gateway may listen on the same address, and on the same `admin.address`,
        /// to take over (`SO_REUSEPORT`). The gateway that started last gets all new connections,
        /// unless `take_over` is `false`.
        "reuse_port" => reuse_port: bool {
            default false;
            see "[Replacing a running gateway](../operations/upgrading.md#replacing-a-running-gateway)";
        },
        /// With `reuse_port`: whether this gateway takes all new connections when it starts. With
        /// `false` the system divides them among the gateways on the address. The setting of the
        /// gateway that started last applies to all of them.
        "take_over" => take_over: bool { default true; },
        /// The number of threads that serve clients.
        "threads" => threads: usize {
            absent "one for each CPU, within the limit of the control group";
            from 1 to 1_024;
            see "[CPUs and memory](../operations/resources.md#cpus-and-memory)";
            example 4;
        },
        /// Accept HTTP/2 without TLS, by prior knowledge. With TLS the client chooses the version.
        "h2c" => h2c: bool { default false; },
        /// The addresses of load balancers that send a PROXY header (version 1 or 2). They must
        /// send the header. From any other address, the header is an error.
        "proxy_protocol_from" => proxy_protocol_from: List<IpNet> {
            default [];
            example ["10.0.0.0/24"];
        },
        /// Proxies in front of the gateway whose `Forwarded` and `X-Forwarded-*` headers are
        /// trusted.
        "trusted_proxies" => trusted_proxies: List<IpNet> {
            default [];
            example ["10.0.0.0/24"];
        },
        /// The time limit from the connection to its first byte.
        "first_byte_timeout" => first_byte_timeout: Duration {
            default "5s";
            from "100ms" to "1h";
        },
        /// The time limit from the first byte to the end of the TLS handshake.
        "handshake_timeout" => handshake_timeout: Duration {
            default "5s";
            from "100ms" to "1h";
        },
        /// The time limit from the first byte of a request to the end of its headers. A slower
        /// client gets 408.
        "header_timeout" => header_timeout: Duration {
            default "10s";
            from "100ms" to "1h";
        },
        /// The time limit from the end of the headers to the end of a guarded request's body,
        /// whatever its size. A slower client gets 408.
        "body_timeout" => body_timeout: Duration {
            absent "30s, and one more second for each 32KiB that has arrived";
            from "100ms" to "1h";
            example "30s";
        },
        /// How long an idle keep-alive connection stays open. While three quarters of
        /// `max_connections` or `max_connections_per_address` are in use, it is at most 60s. The
        /// default is longer than load balancers keep their connections.
        "idle_timeout" => idle_timeout: Duration {
            default "65m";
            from "100ms" to "1d";
            see "[Idle connections](../operations/edge.md#idle-connections)";
        },
        /// How long a client may go without reading any of its response. After that, the connection
        /// is closed.
        "write_timeout" => write_timeout: Duration {
            default "60s";
            from "100ms" to "1h";
        },
        /// How much of a body must arrive in a second while the gateway waits for it. This applies
        /// after a grace period of 5s. Bytes that arrive faster earn a pause of up to 30s.
        /// A slower client gets 408.
        "min_body_rate" => min_body_rate: Size {
            default "1KiB";
            from "1B" to "1GiB";
        },
        /// The maximum number of concurrent connections. Further clients wait until one ends.
        "max_connections" => max_connections: usize {
            default 4096;
            from 1 to 1_000_000;
        },
        /// The maximum number of concurrent connections from one IPv4 address or one IPv6 /64
        /// network. Further ones are closed.
        "max_connections_per_address" => max_connections_per_address: usize {
            default 1024;
            from 1 to 1_000_000;
        },
        /// The maximum number of requests on one connection. The last response announces that the
        /// connection will be closed.
        "max_requests" => max_requests: usize {
            default 1000;
            from 1 to 1_000_000;
        },
        /// The maximum length of path and query together. A longer one gets 414.
        "max_target" => max_target: Size {
            default "8KiB";
            from "256B" to "64KiB";
        },
        /// The maximum number of header lines in one request. A request with more gets 431. Over
        /// HTTP/2 all cookies count as one line.
        "max_headers" => max_headers: usize {
            default 64;
            from 1 to 1_000;
        },
        /// The maximum size of the request line and all headers together. A larger one gets 431.
        "max_header_size" => max_header_size: Size {
            default "32KiB";
            from "1KiB" to "1MiB";
        },
        /// The maximum number of concurrent requests on one HTTP/2 connection.
        "max_streams" => max_streams: usize {
            default 100;
            from 1 to 10_000;
        },
        /// How many requests a client may cancel on one HTTP/2 connection within a minute. Above
        /// that, the connection is closed.
        "max_resets" => max_resets: usize {
            default 500;
            from 1 to 1_000_000;
        },
        /// Write one line for each request to standard output, as `text` or as `json`.
        "access_log" => access_log: AccessLogFormat {
            default "off";
            see "[Logs and traces](../operations/deployment.md#logs-and-traces)";
        },
        /// Add the client's address, the host and the path without its query to each line of the access
        /// log. A path can hold a secret, such as the token of a webhook.
        "access_log_request" => access_log_request: bool { default false; },
    }
}

table! {
    /// `[tls]`
    TlsDocument {
        /// PEM file with the gateway's certificate and the intermediate certificates. With it, clients
        /// connect by TLS 1.2 or 1.3 only. The paths in this section are relative to the file that
        /// names them. The files are read again when they change.
        "certificate" => certificate: String { example "tls/gateway.pem"; },
        /// PEM file with the private key of the certificate.
        "key" => key: String { example "tls/gateway.key"; },
        /// A directory with one subdirectory for each certificate. Each subdirectory contains
        /// `fullchain.pem` and `privkey.pem`, or `tls.crt` and `tls.key`. A client gets the
        /// certificate for the name that it asks for, or else `certificate`. A new subdirectory
        /// needs no restart.
        "directory" => directory: String {
            see "[Certificates](../operations/edge.md#certificates)";
            example "/etc/oncegate/tls";
        },
        /// PEM file with the authorities that sign client certificates.
        "client_ca" => client_ca: String { example "tls/clients.pem"; },
        /// Whether clients present a certificate. An invalid certificate is refused even if
        /// certificates are optional.
        "client_certificate" => client_certificate: ClientCertificate { default "none"; },
    }
}

table! {
    /// `[overload]`
    OverloadDocument {
        /// The maximum number of guarded operations that run concurrently.
        "max_running" => max_running: usize {
            default 1024;
            from 1 to 1_000_000;
        },
        /// How many requests may wait for a running operation to end. More are refused at once (503
        /// `overloaded`).
        "max_waiting" => max_waiting: usize {
            default 1024;
            from 0 to 1_000_000;
        },
        /// How long a request may wait for its turn when `max_running` operations are already
        /// running.
        "max_wait" => max_wait: Duration {
            default "1s";
            from "0s" to "1m";
        },
        /// Memory for the bodies, responses and streams of all guarded requests together. A quarter
        /// of it is the default of `body_memory`, and the rest is the default of `answer_memory`.
        /// The gateway reads a response from the upstream only when there is room for it.
        "memory" => memory: Size {
            absent "with a memory limit or `fit_memory`, what fits, up to 1GiB; otherwise \
                    responses are read without a bound";
            from "8MiB" to "1024GiB";
            see "[CPUs and memory](../operations/resources.md#cpus-and-memory)";
            example "512MiB";
        },
        /// Memory for the bodies of all guarded requests together. Requests that do not fit are
        /// refused (503 `overloaded`).
        "body_memory" => body_memory: Size {
            default "256MiB";
            from "1MiB" to "1024GiB";
        },
        /// Memory for responses of guarded requests that their clients have not received yet. While
        /// it is full, guarded requests are refused (503 `overloaded`). A replay that does not fit
        /// is refused, too, and the client may retry.
        "answer_memory" => answer_memory: Size {
            default "256MiB";
            from "1MiB" to "1024GiB";
        },
        /// The memory that the whole gateway may use. It lowers the defaults of `memory`,
        /// `max_running`, `listener.max_connections` and `plugin_limits.instances`, so that they
        /// fit. Values that you set explicitly are not changed.
        "memory_limit" => memory_limit: Size {
            absent "with `fit_memory`, the limit of the control group";
            from "64MiB" to "65536GiB";
            see "[CPUs and memory](../operations/resources.md#cpus-and-memory)";
            example "2GiB";
        },
        /// Takes `memory_limit` from the control group, if that has a limit, and gives `memory` a default.
        "fit_memory" => fit_memory: bool { default true; },
        /// How many new keys one scope may use in a second, counted by each gateway. More are
        /// refused (429 `too-many-keys`). 0 is no limit.
        "new_keys_per_second" => new_keys_per_second: usize { default 0; },
        /// The maximum number of stored keys that one gateway may have reserved for one scope. 0 is
        /// no limit.
        "live_keys" => live_keys: usize { default 0; },
    }
}

table! {
    /// `[admin]`
    AdminDocument {
        /// The address of the admin API. It must not be the listener's address.
        "address" => address: SocketAddr { default "127.0.0.1:9900"; },
        /// The token that requests to the admin API must send. Keep it out of policy files by using
        /// the environment variable `ONCEGATE_ADMIN__TOKEN`.
        "token" => token: LongSecret { absent "a random token, in a file that only the gateway's user can read. This or `token_file` is required unless `address` is a loopback address"; },
        /// A file with the token, instead of `token`, relative to the file that names it. It is read again
        /// when it changes.
        "token_file" => token_file: String {
            see "[Credentials that change](../operations/deployment.md#credentials-that-change)";
            example "/run/secrets/admin-token";
        },
        /// The name of this gateway in the list of all gateways on its store.
        "name" => name: Namespace {
            absent "the host name";
            see "[The fleet](../operations/fleet.md)";
            example "gateway-1";
        },
        /// A file for the audit log, relative to the working directory. It gets one JSON line for
        /// each change by the admin API and for each key that a probe resolves. The line is on disk
        /// before the change takes effect.
        "audit_log" => audit_log: String { example "audit.jsonl"; },
        /// Whether `oncegate_step_duration_seconds` has the label `operation`. It adds 100 lines to
        /// `/metrics` for each operation.
        "steps_by_operation" => steps_by_operation: bool { default false; },
    }
}

table! {
    /// `[store]`
    StoreDocument {
        /// Where the records are kept: `embedded:DIRECTORY` (relative to the working directory),
        /// `postgres://USER@HOST:PORT,…/DB`, `redis://HOST:PORT/DB`,
        /// `redis+sentinel://HOST:PORT,…/PRIMARY/DB` or `redis+cluster://HOST:PORT,…`. Write `rediss` for TLS to
        /// Redis. Credentials have fields of their own.
        "url" => url: StoreAddress {
            default "embedded:./data";
            example "redis://127.0.0.1:6379";
        },
        /// A name that separates the records of different deployments in one store. It is part of
        /// the identity under which each record is stored.
        "namespace" => namespace: Namespace { default "oncegate"; },
        /// The timeout of one command to the store.
        "timeout" => timeout: Duration {
            default "1s";
            from "10ms" to "30s";
        },
        /// Whether responses above 1 KiB are stored compressed. This applies with and without
        /// encryption.
        "compress" => compress: bool {
            default true;
            see "[How much space](../operations/resources.md#how-much-space)";
        },
        /// The user to log in as, at Redis or PostgreSQL.
        "username" => username: String { example "oncegate"; },
        /// The password for Redis or PostgreSQL. Keep it out of policy files by using the
        /// environment variable `ONCEGATE_STORE__PASSWORD`.
        "password" => password: Secret<String> {},
        /// A file with the password, instead of `password`, relative to the file that names it. It is read
        /// again when it changes.
        "password_file" => password_file: String {
            see "[Credentials that change](../operations/deployment.md#credentials-that-change)";
            example "/run/secrets/redis-password";
        },
        /// The user to log in as at the sentinels, which have users of their own. For
        /// `redis+sentinel://` only.
        "sentinel_username" => sentinel_username: String { example "oncegate"; },
        /// The password for the sentinels. For `redis+sentinel://` only.
        "sentinel_password" => sentinel_password: Secret<String> {},
        /// A file with the password for the sentinels, instead of `sentinel_password`.
        "sentinel_password_file" => sentinel_password_file: String {
            example "/run/secrets/sentinel-password";
        },
        /// PEM file with certificates to trust, relative to the file that names it. For `rediss://` and
        /// PostgreSQL.
        "ca_file" => ca_file: String {
            absent "the machine's certificates";
            example "redis-ca.pem";
        },
        /// PEM file with the client certificate for Redis and its sentinels, relative to the file that names it.
        /// It is read for each new connection. For `rediss://` only: PostgreSQL has `sslcert` in its URL.
        "cert_file" => cert_file: String {
            see "[Client certificates](../operations/redis.md#client-certificates)";
            example "redis-client.pem";
        },
        /// PEM file with the private key of that certificate, relative to the file that names it.
        "key_file" => key_file: String {
            absent "the key in `cert_file`";
            example "redis-client.key";
        },
        /// Start even if Redis may evict records that are still needed.
        "allow_eviction" => allow_eviction: bool { default false; },
        /// Accept a store that can lose acknowledged writes: a Redis that does not sync each write to its
        /// disk, a PostgreSQL that confirms a commit before it is on its disk or on one of its standbys,
        /// or an embedded store in Oncegate's container without a volume.
        "allow_volatile" => allow_volatile: bool { default false; },
        /// Declares that this managed service keeps every acknowledged write: a Redis without an append-only file,
        /// or a PostgreSQL without `fsync` or a synchronous standby. The gateway cannot check that.
        "durable" => durable: bool {
            default false;
            see "[Managed services](../operations/redis.md#managed-services)";
        },
        /// How many replicas must confirm a write before the upstream is called, before a response
        /// counts as stored, and before an operator's command succeeds. With 0, nothing waits, and a
        /// failover can run an operation twice. For Redis only.
        "wait_replicas" => wait_replicas: usize {
            absent "1 while Redis has a replica, and otherwise 0";
            from 0 to 16;
            see "[Redis](../operations/redis.md)";
        },
        /// How long the replicas may take to confirm a write. At most half of `timeout`: the default
        /// shrinks to fit.
        "wait_timeout" => wait_timeout: Duration {
            default "200ms";
            from "1ms" to "15s";
        },
    }
}

table! {
    /// `[drain]`
    DrainDocument {
        /// How long the gateway accepts connections after SIGTERM. During this time it reports that
        /// it is not ready, so that load balancers can notice.
        "delay" => delay: Duration {
            default "0s";
            from "0s" to "1h";
        },
        /// How long running requests may take once `drain.delay` has passed.
        "deadline" => deadline: Duration {
            default "30s";
            from "0s" to "1d";
        },
    }
}

table! {
    /// `[sealing]`
    SealingDocument {
        /// The name of the key in `[sealing_keys]` that encrypts responses and fingerprints in the
        /// store. Without it nothing is encrypted.
        "current" => current: String {
            see "[Sealed records](../operations/security.md#encrypt-stored-responses)";
            example "key-2027";
        },
        /// Whether `current` is used only when every running gateway on the store has that key. Until then
        /// the gateway encrypts with a key that all of them have, or not at all.
        "wait_for_fleet" => wait_for_fleet: bool {
            default true;
            see "[Sealed records](../operations/security.md#encrypt-stored-responses)";
        },
        /// Whether records that are not encrypted are accepted. With `false` they are treated as
        /// unknown outcomes, so that someone who has no sealing key cannot forge a record.
        "accept_unsealed" => accept_unsealed: bool { default true; },
        /// Compress responses that are larger than this before they are encrypted. Without
        /// `current` it has no effect: see `store.compress`.
        "compress_above" => compress_above: Size { example "4KiB"; },
    }
}

/// `[sealing_keys]`: keys under any name.
pub(crate) type SealingKeysDocument = Named<Secret<String>>;

table! {
    /// `[plugin_limits]`
    PluginLimitsDocument {
        /// The memory limit of one plugin call, including its garbage-collected heap.
        "memory" => memory: Size {
            default "64MiB";
            from "1MiB" to "1GiB";
        },
        /// The time limit of one plugin call. Only the CPU time of the call counts, so a busy machine
        /// does not make a plugin exceed it.
        "wall_time" => wall_time: Duration {
            default "100ms";
            from "1ms" to "10s";
        },
        /// The time limit for compiling one component when it is loaded.
        "compile_time" => compile_time: Duration {
            default "60s";
            from "100ms" to "10m";
        },
        /// The maximum size of one component file.
        "component_size" => component_size: Size {
            default "32MiB";
            from "64KiB" to "256MiB";
        },
        /// The stack size of one plugin call.
        "stack" => stack: Size {
            default "512KiB";
            from "64KiB" to "8MiB";
        },
        /// The maximum number of elements in all tables of a plugin together.
        "table_elements" => table_elements: usize {
            default 20_000;
            from 100 to 1_000_000;
        },
        /// How many instances of all plugins together may exist at the same time. Further calls
        /// wait for up to `wall_time`. Each instance reserves about 12 GiB of virtual address
        /// space, which does not use physical memory.
        "instances" => instances: usize {
            default 32;
            from 2 to 1_024;
        },
        /// Repeat one in this many calls of a plugin in a fresh instance. If the two decisions
        /// differ, the request fails with reason `non-deterministic`, which is logged and counted.
        /// 0 turns this check off.
        "recheck_one_in" => recheck_one_in: usize { default 1_000; },
    }
}

table! {
    /// `[plugin_cache]`
    PluginCacheDocument {
        /// Where compiled plugins are kept between restarts, relative to the file that names it.
        /// You must also set `secret`. Only the gateway's user should be able to write there. You
        /// may empty the directory at any time. The gateway does not remove the compiled code
        /// of old components and configurations itself. In the subdirectory `components`, it keeps
        /// the `.wasm` files that it has served, for `oncegate overlap`.
        "directory" => directory: String {
            absent "`~/.cache/oncegate`, which needs no `secret`";
            example "/var/cache/oncegate";
        },
        /// The secret that authenticates the files in `directory`. A file that was not written
        /// under this secret is reported in the log, ignored and replaced. The secret must have at
        /// least 16 bytes. Keep it out of policy files by using the environment variable
        /// `ONCEGATE_PLUGIN_CACHE__SECRET`.
        "secret" => secret: LongSecret { absent "`secrets.fingerprint`"; },
    }
}

table! {
    /// `[plugin_downloads]`
    PluginDownloadsDocument {
        /// How long the download of one plugin may take, with login and redirects.
        "timeout" => timeout: Duration {
            default "1m";
            from "100ms" to "1h";
            see "[Plugins from a registry](../guide/registries.md)";
        },
        /// PEM file with certificates to trust in addition to the system's, relative to the file
        /// that names it.
        "ca_file" => ca_file: String { example "registry-ca.pem"; },
        /// Servers that are reached without TLS. Digests are still verified, but credentials travel
        /// unencrypted.
        "plain_http" => plain_http: List<Server> {
            default [];
            example ["registry.internal:5000"];
        },
        /// Where downloads are kept, so that a restart does not need to download them again. The
        /// path is relative to the policy file. Several gateways may share the directory.
        "directory" => directory: String {
            absent "`downloads` in `plugin_cache.directory`, or else in the user's cache";
            example "/var/cache/oncegate/downloads";
        },
        /// The largest size of `directory`. Above this size, the least recently used files are
        /// removed. Files that a gateway is using are never removed.
        "cache_size" => cache_size: Size {
            default "256MiB";
            from "0B" to "1024GiB";
        },
    }
}

/// `HOST` or `HOST:PORT`.
#[derive(Clone, Debug)]
pub(crate) struct Server(pub(crate) String);

impl Read for Server {
    fn read(node: &Node<'_>) -> Option<Self> {
        parsed(node, "HOST or HOST:PORT", |text| {
            let plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte);
            match text.bytes().all(plain) && text.parse::<http::uri::Authority>().is_ok() {
                true => Ok(Self(text.to_owned())),
                false => Err(format!("must be HOST or HOST:PORT, not {text:?}")),
            }
        })
    }

    fn form() -> Form {
        Form::text("`HOST` or `HOST:PORT`", r"^[A-Za-z0-9._:\[\]-]+$")
            .plural("`HOST` or `HOST:PORT`")
    }
}

table! {
    /// `[problems]`
    ProblemsDocument {
        /// The URL of your own pages about the gateway's errors: a problem's `type` is this URL
        /// followed by the error code. Without it a `type` is a URN.
        "base_url" => base_url: BaseUrl { example "https://api.example.com/problems/"; },
        /// How the gateway's own errors are written: as problem details, with a field `error` as
        /// many SDKs expect it, or by a template of your own. It also applies when no route
        /// matches.
        "form" => form: ProblemForm {
            default "problem";
            see "[Errors](headers-and-errors.md#errors)";
            example "error";
        },
    }
}

table! {
    /// `[recording]`
    RecordingDocument {
        /// What `oncegate record` may record: nothing, the heads of requests and responses, or also
        /// their bodies. A hot reload is enough to change it.
        "allow" => allow: Recordable {
            default "off";
            see "[Recording requests](plugin-tools.md#recording-requests)";
        },
        /// Additional values that are replaced by placeholders in a recording. Credentials, cookies
        /// and keys are always replaced. Give the name of a header, parameter, form field or JSON
        /// field, or a JSON pointer to one place in the body.
        "confidential" => confidential: List<Confidential> {
            default [];
            example ["X-Customer", "email", "/card/number"];
        },
    }
}

/// The URL prefix of problem types.
#[derive(Clone, Debug)]
pub(crate) struct BaseUrl(pub(crate) String);

impl Read for BaseUrl {
    fn read(node: &Node<'_>) -> Option<Self> {
        parsed(node, "a URL", |text| {
            let host = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"));
            let plain = |byte: u8| byte.is_ascii_graphic() && !b"\"<>\\^`{|}#?".contains(&byte);
            match host.is_some_and(|host| !host.is_empty()) && text.bytes().all(plain) {
                true => Ok(Self(text.to_owned())),
                false => Err(format!(
                    "must be an http:// or https:// URL without query or fragment, not {text:?}"
                )),
            }
        })
    }

    fn form() -> Form {
        Form::text("URL", "^https?://[^?#\\s]+$")
    }
}
