//! The crypto provider for all TLS, and the trusted roots for TLS clients.

#[doc(hidden)]
pub mod internal;

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::{ClientConfig, RootCertStore};

use crate::internal::{given_roots, machine_roots, trusted_roots};

/// The crypto provider. It is explicit, because rustls's process-wide default depends on the
/// features of other crates. AWS-LC adds the post-quantum key exchange X25519MLKEM768.
pub fn provider() -> Arc<CryptoProvider> {
    #[cfg(feature = "aws-lc")]
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    #[cfg(not(feature = "aws-lc"))]
    #[allow(deprecated, reason = "ring has no post-quantum key exchange, but builds much sooner")]
    let provider = rustls::crypto::ring::default_provider();
    Arc::new(provider)
}

/// A client configuration that trusts the certificates in `ca_pem`, or else the system's. The error
/// continues a sentence that names the server.
pub fn client_config(ca_pem: Option<&[u8]>) -> Result<ClientConfig, String> {
    trusting(trusted_roots(ca_pem)?)
}

/// A client configuration for servers of several owners. It trusts the system's certificates, if there
/// are any, and those in `ca_pem`.
pub fn client_config_with_extra(ca_pem: Option<&[u8]>) -> Result<ClientConfig, String> {
    let mut roots = machine_roots().unwrap_or_else(|_| RootCertStore::empty());
    if let Some(pem) = ca_pem {
        roots.extend(given_roots(pem)?.roots);
    }
    trusting(roots)
}

fn trusting(roots: RootCertStore) -> Result<ClientConfig, String> {
    let config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| format!("TLS cannot be set up: {error}"))?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok(config)
}

#[cfg(test)]
mod tests {
    use rustls::NamedGroup;

    use super::*;

    #[test]
    fn packages_prefer_a_key_exchange_that_quantum_computers_cannot_undo() {
        let preferred = match cfg!(feature = "aws-lc") {
            true => NamedGroup::X25519MLKEM768,
            false => NamedGroup::secp384r1,
        };
        assert_eq!(provider().kx_groups[0].name(), preferred);
    }
}
