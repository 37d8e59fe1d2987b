//! Declares the fields of `[upstream.NAME]` in a policy file: a service to which the gateway forwards requests.
//!
//! `document.rs` explains the `table!` declarations. The validated form is in `definitions/upstream.rs`.

use std::time::Duration;

use ipnet::IpNet;
use oncegate_config::reader::{At, List};
use oncegate_config::table::table;

use crate::definitions::endpoint::{Balance, Endpoint, HealthPath, Protocol};
use crate::values::host::{Authority, Host};

table! {
    /// `[upstream.NAME]`
    UpstreamDocument {
        /// The servers of this upstream, any of which can handle any request. Write each as
        /// `http://host:port` or `https://host:port`, without a path or credentials.
        "endpoints" => endpoints: List<At<Endpoint>> {
            required "";
            example ["http://10.0.0.5:9001"];
        },
        /// Which endpoint gets a request: the next in turn (round robin), or the one with the
        /// fewest running requests.
        "balance" => balance: Balance { default "round-robin"; },
        /// HTTP/1.1 or HTTP/2. The version is not negotiated, so requests fail if the upstream
        /// supports only the other one. Without TLS, HTTP/2 is used with prior knowledge.
        "protocol" => protocol: Protocol { default "http1"; },
        /// Whether a request that is refused with REFUSED_STREAM is sent again. Otherwise its outcome is
        /// unknown. Do not set it for HAProxy.
        "trust_refused_stream" => trust_refused_stream: bool {
            default false;
            see "[Refused streams](proofs.md#refused-streams)";
        },
        /// How long a response may take. On a guarded route, the time runs until the response is
        /// complete. On other routes, it runs from the last progress of the upload until the
        /// response begins.
        "timeout" => timeout: Duration {
            default "30s";
            from "10ms" to "1h";
        },
        /// How long one attempt to connect may take, including the DNS lookup, the TLS handshake,
        /// and any wait that `max_requests` causes.
        "connect_timeout" => connect_timeout: Duration {
            default "2s";
            from "10ms" to "1m";
        },
        /// How long the connection may be idle in both directions, once the response of an
        /// unguarded route has begun, or in a WebSocket.
        "idle_timeout" => idle_timeout: Duration {
            default "5m";
            from "100ms" to "1d";
        },
        /// How long an idle keep-alive connection stays open for the next request. `0s` turns
        /// keep-alive off. Set it below the server's own idle timeout. If the server announces a
        /// shorter time (`Keep-Alive: timeout=…`), the gateway uses that time minus one second.
        "keepalive_timeout" => keepalive_timeout: Duration {
            default "4s";
            from "0s" to "1h";
            see "[Upstreams](routing.md#upstreams)";
        },
        /// The `Host` that the upstream gets, with a port if it needs one. It applies to requests,
        /// probes, health checks and authentication.
        "host" => host: Authority {
            absent "the client's; the endpoint's with `forwarded_headers = false`";
            example "api.example.com";
        },
        /// With `false`, the upstream gets no `Forwarded`, `X-Forwarded-*` or `Via`. Use it for calls to
        /// an outside provider.
        "forwarded_headers" => forwarded_headers: bool {
            default true;
            see "[Calls to a provider](headers-and-errors.md#calls-to-a-provider)";
        },
        /// How many times the gateway tries to send a request. It tries again only if no part of
        /// the request was sent. Each try goes to another endpoint if there is one. Key and fence
        /// stay the same.
        "tries" => tries: usize {
            default 3;
            from 1 to 10;
        },
        /// The maximum number of concurrent requests at one endpoint. Over HTTP/1.1 that is the
        /// number of its connections.
        "max_requests" => max_requests: usize {
            default 1_024;
            from 1 to 100_000;
        },
        /// Private addresses to which the host names in `endpoints` may resolve. Otherwise a name
        /// must resolve to a public address.
        "allow_addresses" => allow_addresses: List<IpNet> {
            default [];
            see "[Upstreams](routing.md#upstreams)";
            example ["10.0.0.0/8"];
        },
        /// PEM file with certificates to trust, relative to the file that names it. For `https://` only.
        "ca_file" => ca_file: String {
            absent "the machine's certificates";
            example "upstream-ca.pem";
        },
        /// The server name that the gateway sends (SNI) and expects in the certificate. For
        /// `https://` only.
        "server_name" => server_name: Host {
            absent "the endpoint's host";
            example "payments.internal";
        },
        /// How many failures in a row take an endpoint out of use. With 0, endpoints are never
        /// taken out of use. A failure means that the connection failed or that no response
        /// arrived. A response is not a failure, whatever its status.
        "eject_after" => eject_after: usize {
            default 5;
            from 0 to 1_000;
        },
        /// How long an endpoint is out of use after `eject_after` failures. If all endpoints are
        /// out of use, the gateway tries all of them.
        "eject_for" => eject_for: Duration {
            default "10s";
            from "100ms" to "1h";
        },
        /// A health check that is sent to each endpoint regularly.
        "health" => health: HealthDocument { example { "path": "/healthz" }; },
    }
}

table! {
    /// `health = { … }` of an upstream
    HealthDocument {
        /// The path to GET, on a connection of its own. 2xx and 3xx say that the endpoint is
        /// healthy. The state changes after two equal results in a row.
        "path" => path: HealthPath {
            required "";
            example "/healthz";
        },
        /// Time from one health check to the next.
        "interval" => interval: Duration {
            default "5s";
            from "100ms" to "1h";
        },
        /// The timeout of one health check, including the time to connect.
        "timeout" => timeout: Duration {
            default "1s";
            from "10ms" to "1m";
        },
    }
}
