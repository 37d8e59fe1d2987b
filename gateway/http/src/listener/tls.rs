//! TLS 1.2 and 1.3 for the listener, without early data. Certificates are reloaded when their files
//! change. Open connections keep the old one.

use std::sync::Arc;

use anyhow::Context as _;
use arc_swap::ArcSwap;
use oncegate_config::bounded::{self, DOCUMENT_BYTES_MAX};
use oncegate_policy::loading::Watcher;
use oncegate_policy::process::{ClientCertificate, ListenerTls};
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ServerConfig, WebPkiClientVerifier};
use rustls::{RootCertStore, ServerConnection};
use tokio_util::sync::CancellationToken;
use x509_cert::der::Decode;

/// The ALPN protocols, in order of preference.
const PROTOCOLS: [&[u8]; 2] = [HTTP2, b"http/1.1"];
pub(super) const HTTP2: &[u8] = b"h2";

/// The current TLS configuration for new connections.
#[derive(Debug)]
pub struct Tls {
    config: ArcSwap<ServerConfig>,
}

impl Tls {
    /// Loads the files, and reloads them on every change until `stop` fires. An error at the start
    /// names the bad file. An error at a reload is logged, and the old configuration stays.
    pub fn start(files: ListenerTls, stop: CancellationToken) -> anyhow::Result<Arc<Self>> {
        let paths = [Some(&files.certificate), Some(&files.key), files.client_ca.as_ref()];
        let paths = paths.into_iter().flatten().cloned().collect();
        // Watch before reading, so that no change is missed.
        let (watcher, mut changed) =
            Watcher::start(paths).context("the certificate's files cannot be watched")?;
        let tls = Arc::new(Self { config: ArcSwap::new(config(&files)?) });
        let serving = Arc::clone(&tls);
        tokio::spawn(async move {
            let _watcher = watcher;
            while let Some(Some(())) = stop.run_until_cancelled(changed.recv()).await {
                match config(&files) {
                    Ok(config) => {
                        serving.config.store(config);
                        tracing::info!("TLS certificate reloaded");
                    }
                    Err(error) => tracing::error!(
                        error = format!("{error:#}"),
                        "the changed TLS certificate is invalid; the old one stays in use"
                    ),
                }
            }
        });
        Ok(tls)
    }

    pub(super) fn config(&self) -> Arc<ServerConfig> {
        self.config.load_full()
    }
}

fn config(files: &ListenerTls) -> anyhow::Result<Arc<ServerConfig>> {
    let chain = certificates("tls.certificate", &files.certificate)?;
    let key = bounded::read(&files.key, DOCUMENT_BYTES_MAX)
        .map_err(pem::Error::Io)
        .and_then(|text| PrivateKeyDer::from_pem_slice(&text))
        .with_context(|| format!("tls.key: no private key in {}", files.key.display()))?;
    let provider = oncegate_tls::provider();
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()?;
    let builder = match &files.client_ca {
        None => builder.with_no_client_auth(),
        Some(path) => {
            let mut roots = RootCertStore::empty();
            for root in certificates("tls.client_ca", path)? {
                roots.add(root).context("tls.client_ca")?;
            }
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
            let verifier = match files.client_certificate {
                ClientCertificate::Required => verifier,
                ClientCertificate::Optional | ClientCertificate::None => {
                    verifier.allow_unauthenticated()
                }
            };
            builder.with_client_cert_verifier(verifier.build().context("tls.client_ca")?)
        }
    };
    // This also fails if the key does not match the certificate.
    let mut config = builder.with_single_cert(chain, key).context("tls.certificate and tls.key")?;
    config.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).to_vec();
    Ok(Arc::new(config))
}

fn certificates(
    setting: &str,
    path: &std::path::Path,
) -> anyhow::Result<Vec<CertificateDer<'static>>> {
    let read = bounded::read(path, DOCUMENT_BYTES_MAX).map_err(pem::Error::Io);
    let read = read.and_then(|text| CertificateDer::pem_slice_iter(&text).collect());
    let read: Vec<_> = read.with_context(|| format!("{setting}: {}", path.display()))?;
    anyhow::ensure!(!read.is_empty(), "{setting}: no certificate in {}", path.display());
    Ok(read)
}

/// The subject of the verified client certificate, if there is one.
pub(super) fn subject(connection: &ServerConnection) -> Option<String> {
    let shown = connection.peer_certificates()?.first()?;
    let certificate = x509_cert::Certificate::from_der(shown).ok()?;
    Some(certificate.tbs_certificate().subject().to_string())
}
