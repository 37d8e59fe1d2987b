//! Validates `[listener]`, `[tls]` and `[overload]`.

use oncegate_config::error::Place;
use oncegate_config::reader::Report;

use super::memory::Fitted;
use super::references::path_in;
use crate::document::settings::{ListenerDocument, OverloadDocument, TlsDocument};
use crate::process::sections::{ClientCertificate, Listener, Overload};
use crate::process::tls::{CertificateFiles, TlsSettings};

pub(super) fn listener(document: ListenerDocument) -> Listener {
    Listener {
        address: document.address.value,
        reuse_port: document.reuse_port.value,
        take_over: document.take_over.value,
        threads: document.threads.value(),
        h2c: document.h2c.value,
        proxy_protocol_from: document.proxy_protocol_from.value.items,
        trusted_proxies: document.trusted_proxies.value.items,
        first_byte_timeout: document.first_byte_timeout.value,
        handshake_timeout: document.handshake_timeout.value,
        header_timeout: document.header_timeout.value,
        body_timeout: document.body_timeout.value(),
        idle_timeout: document.idle_timeout.value,
        write_timeout: document.write_timeout.value,
        min_body_rate: document.min_body_rate.value.0,
        max_connections: document.max_connections.value,
        max_connections_per_address: document.max_connections_per_address.value,
        max_requests: document.max_requests.value,
        max_target: document.max_target.value.0,
        max_headers: document.max_headers.value,
        max_header_size: document.max_header_size.value.0,
        max_streams: document.max_streams.value,
        max_resets: document.max_resets.value,
        access_log: document.access_log.value,
        access_log_request: document.access_log_request.value,
    }
}

/// `None` without TLS.
pub(super) fn tls(document: TlsDocument, report: &Report) -> Option<TlsSettings> {
    let client_certificate = document.client_certificate.value;
    let requests_certificate = client_certificate != ClientCertificate::None;
    // `certificate` and `key` may be left out only together, and only if `directory` is set.
    let needs_pair = document.directory.is_absent()
        || !document.certificate.is_absent()
        || !document.key.is_absent();
    // The name of each field, its value, and whether it is required.
    let keys = [
        ("certificate", &document.certificate, needs_pair),
        ("key", &document.key, needs_pair),
        ("directory", &document.directory, false),
        ("client_ca", &document.client_ca, requests_certificate),
    ];
    // The place of the first field that turns TLS on. Without such a field, there is no TLS.
    let configured = keys.iter().find_map(|(_, field, _)| field.place());
    let configured =
        configured.or(document.client_certificate.place().filter(|_| requests_certificate))?;
    for (name, _, _) in keys.iter().filter(|(_, field, needed)| *needed && field.is_absent()) {
        let place = Place { origin: configured.origin.clone(), path: format!("tls.{name}") };
        report.problem(&place, "is required when other fields of [tls] are set");
    }
    if let (Some(place), false) = (document.client_ca.place(), requests_certificate) {
        let rule = "needs `client_certificate` to be \"optional\" or \"required\"";
        report.problem(place, rule);
    }
    let pair = path_in(document.certificate).zip(path_in(document.key));
    let default = pair.map(|(certificate, key)| CertificateFiles { certificate, key });
    let directory = path_in(document.directory);
    (default.is_some() || directory.is_some()).then_some(TlsSettings {
        default,
        directory,
        client_ca: path_in(document.client_ca),
        client_certificate,
    })
}

pub(super) fn overload(document: OverloadDocument, fitted: Fitted) -> Overload {
    Overload {
        max_running: document.max_running.value,
        max_waiting: document.max_waiting.value,
        max_wait: document.max_wait.value,
        body_memory: document.body_memory.value.0,
        answer_memory: document.answer_memory.value.0,
        memory: fitted.budget,
        memory_limit: fitted.limit,
        new_keys_per_second: document.new_keys_per_second.value,
        live_keys: document.live_keys.value,
    }
}
