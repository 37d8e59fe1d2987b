//! The gauges of the listener's certificates. They are built for each scrape, so that a removed certificate
//! disappears.

use std::time::{SystemTime, UNIX_EPOCH};

use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::labelled::{Labelled, PREFIX, Registered};

/// The values for one file.
pub(crate) struct CertificateGauges {
    pub(crate) file: String,
    /// `notBefore` and `notAfter` of the certificate that is served, if there is one.
    pub(crate) validity: Option<(SystemTime, SystemTime)>,
    pub(crate) has_failed: bool,
}

pub(super) fn registry(certificates: &[CertificateGauges]) -> Registry {
    let mut registry = Registry::with_prefix(PREFIX);
    let mut gauge = |name, help| -> Labelled<Gauge, 1> {
        Registered::registered(&mut registry, name, help, ["file"])
    };
    let not_before = gauge(
        "certificate_not_before_timestamp_seconds",
        "When the certificate that is served became valid, by its file",
    );
    let not_after = gauge(
        "certificate_not_after_timestamp_seconds",
        "When the certificate that is served expires, by its file",
    );
    let failing = gauge(
        "certificate_renewal_failing",
        "Whether the file of a certificate has content that cannot be used",
    );
    let seconds = |at: SystemTime| {
        let since = at.duration_since(UNIX_EPOCH).unwrap_or_default();
        i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
    };
    for CertificateGauges { file, validity, has_failed } in certificates {
        // The encoder escapes nothing in a label.
        let file = file.replace(|letter: char| letter.is_control() || "\"\\".contains(letter), "_");
        if let Some((valid_from, valid_until)) = validity {
            not_before.of([&file]).set(seconds(*valid_from));
            not_after.of([&file]).set(seconds(*valid_until));
        }
        failing.of([&file]).set((*has_failed).into());
    }
    registry
}
