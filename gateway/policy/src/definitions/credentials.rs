//! The kinds of credential that an authenticator checks: JWTs, API keys and certificates.

use std::path::PathBuf;

use oncegate_config::form::Form;
use oncegate_config::reader::{Node, Read};
use oncegate_config::scalar::{choice, choices};

/// An asymmetric signature algorithm (RFC 7518, section 3.1; RFC 8037).
#[allow(missing_docs, reason = "the names are those of the registry")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JwtAlgorithm {
    Rs256,
    Rs384,
    Rs512,
    Ps256,
    Ps384,
    Ps512,
    Es256,
    Es384,
    EdDsa,
}

/// Authentication by API key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiKeys {
    /// The header that carries the key, in lower case.
    pub header: String,
    /// A watched file with one line for each key: its SHA-256 in hexadecimal, and its principal.
    pub file: PathBuf,
}

/// Which name of a certificate is the principal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateName {
    /// The distinguished name of its subject.
    Subject,
}

choices! {
    CertificateName { "subject" => Subject }
}

pub(crate) const ALGORITHMS: &[(&str, JwtAlgorithm)] = &[
    ("RS256", JwtAlgorithm::Rs256),
    ("RS384", JwtAlgorithm::Rs384),
    ("RS512", JwtAlgorithm::Rs512),
    ("PS256", JwtAlgorithm::Ps256),
    ("PS384", JwtAlgorithm::Ps384),
    ("PS512", JwtAlgorithm::Ps512),
    ("ES256", JwtAlgorithm::Es256),
    ("ES384", JwtAlgorithm::Es384),
    ("EdDSA", JwtAlgorithm::EdDsa),
];

impl Read for JwtAlgorithm {
    fn read(node: &Node<'_>) -> Option<Self> {
        if node.value.as_str().is_some_and(|text| text.starts_with("HS")) {
            let why = "must not be a shared secret: everybody who checks tokens could also make them. Let a `forward` authenticator ask your API, as `oncegate init --userinfo` does";
            return node.refuse(why);
        }
        choice(node, ALGORITHMS, "")
    }

    fn form() -> Form {
        Form::choice(&ALGORITHMS.iter().map(|(name, _)| *name).collect::<Vec<_>>())
    }
}
