//! The section `[gateway]` of the configuration of `oncegate-events`: the gateway's URL, and the credential
//! that is sent with each event.

use std::path::PathBuf;
use std::time::SystemTime;

use http::{HeaderName, HeaderValue};
use oncegate_config::reader::{Field, Report};
use oncegate_config::secret::Secret;
use oncegate_config::table::table;
use oncegate_config::time::UtcTime;

use super::secret_file::secret;
use super::values::{GatewayUrl, HeaderText};

table! {
    /// `[gateway]`
    GatewayDocument {
        /// Where the gateway listens.
        "url" => url: GatewayUrl { example "http://127.0.0.1:8080"; },
        /// The header that identifies the caller, as the route's `scope` or `auth` expects it.
        "credential_header" => credential_header: HeaderText { default "Authorization"; },
        /// The value of the header that identifies the caller. Keep it out of this file by using
        /// the environment variable `ONCEGATE_GATEWAY__CREDENTIAL`.
        "credential" => credential: Secret<String> { absent "the header is not sent"; },
        /// A file that contains the credential. It is read at startup.
        "credential_file" => credential_file: String { example "/run/secrets/gateway"; },
        /// The credential for events that were written before `previous_until`. If the credential
        /// is the route's scope, this lets retries of those events find their records after the
        /// credential has changed.
        "previous_credential" => previous_credential: Secret<String> {},
        /// A file that contains the previous credential.
        "previous_credential_file" => previous_credential_file: String { example "/run/secrets/gateway-old"; },
        /// Events from this time on get `credential`. Choose a time at which all processes have these settings.
        "previous_until" => previous_until: UtcTime { example "2027-01-31T00:00:00Z"; },
        /// PEM file with certificates to trust, relative to the working directory. For `https` only.
        "ca_file" => ca_file: String {
            absent "the machine's certificates";
            example "gateway-ca.pem";
        },
        /// The gateway's policy file, or the directory of them, relative to the working directory.
        /// With it, `check` verifies that the routes are guarded and remember keys for long enough.
        /// `run` uses it to determine how long it is safe to retry an event whose outcome is
        /// unknown.
        "policy" => policy: String { absent "routes are not checked"; example "policies"; },
    }
}

/// The gateway, and the credential for it.
#[derive(Clone, Debug)]
pub(crate) struct Gateway {
    pub(crate) url: GatewayUrl,
    pub(crate) credential_header: HeaderName,
    pub(crate) credential: Option<HeaderValue>,
    /// The credential of events that were written before this time.
    pub(crate) previous: Option<(HeaderValue, SystemTime)>,
    pub(crate) ca_file: Option<PathBuf>,
    /// Its policy files, if they are on this machine.
    pub(crate) policy: Option<PathBuf>,
}

impl Gateway {
    /// The credential for an event. It depends on the event and not on the clock, so that all attempts have
    /// the same scope (caller) and the gateway recognises a retry. An event without a time counts as old.
    pub(crate) fn credential_for(&self, created: Option<SystemTime>) -> Option<&HeaderValue> {
        let previous = self.previous.as_ref();
        let previous = previous.filter(|(_, until)| created.is_none_or(|created| created < *until));
        previous.map(|(credential, _)| credential).or(self.credential.as_ref())
    }
}

pub(super) fn gateway(document: GatewayDocument, report: &Report) -> Option<Gateway> {
    let name = document.credential_header;
    let header = HeaderName::try_from(name.value.0.as_str()).ok();
    if let (None, Some(place)) = (&header, name.place()) {
        report.problem(place, "must be the name of a header");
    }
    let previous = document.previous_credential;
    let file = document.previous_credential_file;
    match (previous.place().or(file.place()), document.previous_until.place()) {
        (Some(place), None) if document.previous_until.is_absent() => {
            report.problem(place, "needs `previous_until`");
        }
        (None, Some(place)) => report.problem(place, "needs `previous_credential`"),
        (Some(_), _) | (None, None) => {}
    }
    let until = document.previous_until.value().map(|time| time.0);
    Some(Gateway {
        credential: credential(document.credential, document.credential_file, report),
        previous: credential(previous, file, report).zip(until),
        url: document.url.value()?,
        credential_header: header?,
        ca_file: document.ca_file.value().map(PathBuf::from),
        policy: document.policy.value().map(PathBuf::from),
    })
}

fn credential(
    value: Field<Secret<String>>,
    file: Field<String>,
    report: &Report,
) -> Option<HeaderValue> {
    let place = value.place().or(file.place())?.clone();
    let Ok(mut value) = HeaderValue::from_str(secret(value, file, report)?.expose()) else {
        report.problem(&place, "must be text that a header may hold");
        return None;
    };
    value.set_sensitive(true);
    Some(value)
}
