//! `[tls]`: the certificates that the gateway shows, and those that clients must show.

use std::path::PathBuf;

use crate::process::sections::ClientCertificate;

/// TLS between clients and the gateway. It has `default`, `directory` or both.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsSettings {
    /// `tls.certificate` and `tls.key`.
    pub default: Option<CertificateFiles>,
    /// A directory with one subdirectory for each further certificate.
    pub directory: Option<PathBuf>,
    /// The PEM file with the CAs of client certificates. Set unless `client_certificate` is `None`.
    pub client_ca: Option<PathBuf>,
    /// Whether clients must present a certificate.
    pub client_certificate: ClientCertificate,
}

/// The two PEM files of one certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFiles {
    /// The certificate, followed by its intermediates.
    pub certificate: PathBuf,
    /// The private key.
    pub key: PathBuf,
}
