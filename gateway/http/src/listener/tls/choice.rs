//! Chooses the certificate for the name that a client asks for (SNI).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::SystemTime;

use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::certificate::Certificate;

#[derive(Debug)]
pub(super) struct Choice {
    /// For a client that asks for no name, or for an unknown one.
    default: Option<Arc<Certificate>>,
    /// The certificates for each name. A wildcard name is stored literally, such as `*.example.com`.
    by_name: HashMap<String, Vec<Arc<Certificate>>>,
}

impl Choice {
    /// The first certificate is the default.
    pub(super) fn new(certificates: Vec<Arc<Certificate>>) -> Self {
        let mut by_name: HashMap<String, Vec<_>> = HashMap::new();
        for certificate in &certificates {
            for name in &certificate.names {
                by_name.entry(name.clone()).or_default().push(Arc::clone(certificate));
            }
        }
        Self { default: certificates.into_iter().next(), by_name }
    }

    /// The best certificate for `name`. In order of priority: the client supports its kind of key, it is
    /// valid now, it has the exact name instead of a wildcard, and it expires last.
    fn for_name(&self, name: &str, hello: &ClientHello<'_>) -> Option<&Arc<Certificate>> {
        let name = name.trim_end_matches('.').to_ascii_lowercase();
        let now = SystemTime::now();
        // A wildcard stands for exactly one label (RFC 9525, 6.3).
        let wildcard = name.split_once('.').map(|(_, parent)| format!("*.{parent}"));
        let candidates =
            [(Some(name), true), (wildcard, false)].into_iter().flat_map(|(name, is_exact)| {
                let certificates =
                    name.and_then(|name| self.by_name.get(&name)).into_iter().flatten();
                certificates.map(move |certificate| (certificate, is_exact))
            });
        let best = candidates.max_by_key(|(certificate, is_exact)| {
            let can_sign = certificate.key.key.choose_scheme(hello.signature_schemes()).is_some();
            let end = certificate.validity.map(|(_, last)| last);
            (can_sign, certificate.is_valid_at(now), *is_exact, end)
        });
        best.map(|(certificate, _)| certificate)
    }
}

impl ResolvesServerCert for Choice {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let named = hello.server_name().and_then(|name| self.for_name(name, &hello));
        named.or(self.default.as_ref()).map(|certificate| Arc::clone(&certificate.key))
    }
}
