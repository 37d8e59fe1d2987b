//! Validates `[upstream.NAME]`.

use std::collections::BTreeSet;
use std::sync::Arc;

use oncegate_config::bounded::{self, DOCUMENT_BYTES_MAX};
use oncegate_config::error::Place;
use oncegate_config::reader::{At, List, Report};

use super::references::{References, resolve_path};
use crate::definitions::authenticator::{AuthMethod, Authenticator, PrincipalSource};
use crate::definitions::endpoint::{CaFile, Endpoint, HealthCheck, UpstreamTls};
use crate::definitions::upstream::Upstream;
use crate::document::upstream::{HealthDocument, UpstreamDocument};

pub(super) fn check(
    name: &str,
    place: &Place,
    document: UpstreamDocument,
    report: &Report,
) -> Option<Arc<Upstream>> {
    let endpoints = document.endpoints.given()?;
    let allow_addresses = document.allow_addresses.value.items;
    check_endpoints(&endpoints, report);
    if allow_addresses.is_empty() {
        warn_of_private_name(&endpoints.value.items, report);
    }
    if !endpoints.value.items.iter().any(|endpoint| endpoint.value.tls) {
        for place in [document.ca_file.place(), document.server_name.place()].into_iter().flatten()
        {
            report.problem(place, "is for https:// endpoints only");
        }
    }
    Some(Arc::new(Upstream {
        name: name.to_owned(),
        endpoints: endpoints.value.items.into_iter().map(|at| at.value).collect(),
        balance: document.balance.value,
        protocol: document.protocol.value,
        trust_refused_stream: document.trust_refused_stream.value,
        timeout: document.timeout.value,
        connect_timeout: document.connect_timeout.value,
        idle_timeout: document.idle_timeout.value,
        keepalive_timeout: document.keepalive_timeout.value,
        host: document.host.value().map(|host| host.0),
        forwarded_headers: document.forwarded_headers.value,
        tries: document.tries.value,
        max_requests: document.max_requests.value,
        allow_addresses,
        tls: UpstreamTls {
            ca: document.ca_file.given().map(|at| read(&at, report)),
            server_name: document.server_name.value().map(|host| host.0),
        },
        eject_after: document.eject_after.value,
        eject_for: document.eject_for.value,
        health: document.health.value().and_then(health),
        declared_in: place.file().unwrap_or_default(),
    }))
}

/// An identity service learns from `X-Forwarded-*` which request it decides on. Without them it would
/// apply its rules for another path. An endpoint such as `userinfo` has no such rules.
pub(super) fn check_forward_auths(references: &References, report: &Report) {
    for (place, auth) in references.auths.values() {
        if let Some(Authenticator { proof: AuthMethod::Forward(forward), .. }) = auth
            && matches!(forward.principal, PrincipalSource::Header(_))
            && !forward.upstream.forwarded_headers
        {
            let rule = format!(
                "must not use upstream `{}`, which has forwarded_headers = false: the identity service needs `X-Forwarded-*` to know the request",
                forward.upstream.name
            );
            report.problem(place, rule);
        }
    }
}

fn check_endpoints(endpoints: &At<List<At<Endpoint>>>, report: &Report) {
    if endpoints.value.is_empty {
        report.problem(&endpoints.place, "must name at least one endpoint");
    }
    let mut seen = BTreeSet::new();
    for endpoint in &endpoints.value.items {
        if !seen.insert(&endpoint.value) {
            report.problem(&endpoint.place, format!("repeats {}", endpoint.value));
        }
    }
}

fn warn_of_private_name(endpoints: &[At<Endpoint>], report: &Report) {
    let private = endpoints.iter().find(|endpoint| endpoint.value.has_private_name());
    if let Some(endpoint) = private {
        report.warn(&endpoint.place, format!(
            "{} is a name of a private network, and the gateway connects to private addresses only if the upstream allows them: add `allow_addresses = [\"10.0.0.0/8\"]`, with the range of your network",
            endpoint.value
        ));
    }
}

fn health(document: HealthDocument) -> Option<HealthCheck> {
    Some(HealthCheck {
        path: document.path.value()?.0,
        interval: document.interval.value,
        timeout: document.timeout.value,
    })
}

/// Returns the path even if the file is unreadable, so that it is watched for a fix.
fn read(file: &At<String>, report: &Report) -> CaFile {
    let path = resolve_path(&file.place, file.value.as_ref());
    let pem = bounded::read(&path, DOCUMENT_BYTES_MAX).unwrap_or_else(|error| {
        report.problem(&file.place, format!("cannot be read: {error}"));
        Vec::new()
    });
    CaFile { path, pem }
}
