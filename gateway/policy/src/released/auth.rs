//! The authenticator types of the stable public API (see `released.rs`), and their conversion from (`of`) and to
//! (`to_own`) the gateway's current types.
//!
//! They differ from the current types in three ways: they hold the released `Upstream`, they have no `tenant`, and
//! they cannot read the caller's name (the *principal*) from a JSON field.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

pub use super::deprecated::Proof;
use super::upstream::Upstream;
use crate::definitions::authenticator::{
    self as own, Authenticator as OwnAuthenticator, ForwardAuth as OwnForwardAuth, Jwt as OwnJwt,
    PrincipalSource,
};
pub use crate::definitions::credentials::{ApiKeys, CertificateName, JwtAlgorithm};
use crate::definitions::upstream::Upstream as OwnUpstream;

/// A named authenticator, `[auth.NAME]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authenticator {
    /// Its name in the policy, by which a route's `scope` refers to it.
    pub name: String,
    /// The authentication method.
    pub proof: AuthMethod,
    /// The policy file that defines it.
    pub declared_in: PathBuf,
}

/// An authentication method.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthMethod {
    /// A signed token in `Authorization: Bearer` (RFC 7519).
    Jwt(Jwt),
    /// An API key in a header.
    ApiKey(ApiKeys),
    /// A TLS client certificate that the listener has verified.
    ClientCertificate(CertificateName),
    /// A call to the operator's authentication service.
    Forward(ForwardAuth),
}

/// The rules for accepting a JWT.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Jwt {
    /// The source of the public keys.
    pub keys: JwtKeys,
    /// The `iss` a token must have.
    pub issuer: String,
    /// The token must have one of these audiences.
    pub audience: Vec<String>,
    /// The claim that contains the audience.
    pub audience_claim: String,
    /// The allowed signature algorithms. All are asymmetric.
    pub algorithms: Vec<JwtAlgorithm>,
    /// The claim that contains the principal.
    pub claim: String,
}

/// The source of a JSON Web Key Set (RFC 7517).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JwtKeys {
    /// A file, which is watched for changes.
    File(PathBuf),
    /// An upstream that serves the set, or an OpenID discovery document that names it. The set is fetched
    /// again when a token names an unknown key.
    Upstream {
        /// The upstream that serves the key set.
        upstream: Arc<Upstream>,
        /// The path of the request.
        path: String,
    },
}

/// Authentication by a call to the operator's service, before each guarded request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForwardAuth {
    /// The authentication service.
    pub upstream: Arc<Upstream>,
    /// The path of the GET request.
    pub path: String,
    /// The request headers that are copied to the call, in lower case.
    pub headers: Vec<String>,
    /// The response header that contains the principal, in lower case.
    pub principal: String,
    /// Whether the service gets the path in the client's bytes, and not in the canonical form.
    pub raw_path: bool,
    /// The timeout of the call.
    pub timeout: Duration,
}

common_fields! {
    authenticator:
    name, declared_in
}

common_fields! {
    jwt:
    issuer, audience, audience_claim, algorithms, claim
}

common_fields! {
    forward:
    path, headers, raw_path, timeout
}

impl Authenticator {
    /// Converts from the current type; `convert` does that for an upstream. `None` if the principal is a JSON
    /// field.
    pub(super) fn of(
        auth: &OwnAuthenticator,
        convert: impl Fn(&OwnUpstream) -> Arc<Upstream>,
    ) -> Option<Self> {
        Some(authenticator!(auth => Self { proof: AuthMethod::of(&auth.proof, convert)? }))
    }

    /// Converts to the current type. `loaded` is the authenticator as it was loaded, which supplies `tenant`.
    pub(super) fn to_own(
        &self,
        loaded: Option<&OwnAuthenticator>,
        convert: impl Fn(&Upstream) -> Arc<OwnUpstream>,
    ) -> OwnAuthenticator {
        let tenant = loaded.and_then(|loaded| loaded.tenant.clone());
        authenticator!(self => OwnAuthenticator { proof: self.proof.to_own(convert), tenant })
    }
}

impl AuthMethod {
    /// Describes where the principal comes from. The text is part of the identity, so it must not
    /// change.
    pub fn principal(&self) -> String {
        self.to_own(|upstream| upstream.to_own(None)).principal()
    }

    fn of(
        method: &own::AuthMethod,
        convert: impl Fn(&OwnUpstream) -> Arc<Upstream>,
    ) -> Option<Self> {
        Some(match method {
            own::AuthMethod::Jwt(jwt) => {
                let keys = match jwt.keys.clone() {
                    own::JwtKeys::File(path) => JwtKeys::File(path),
                    own::JwtKeys::Upstream { upstream, path } => {
                        JwtKeys::Upstream { upstream: convert(&upstream), path }
                    }
                };
                Self::Jwt(jwt!(jwt => Jwt { keys }))
            }
            own::AuthMethod::ApiKey(keys) => Self::ApiKey(keys.clone()),
            own::AuthMethod::ClientCertificate(name) => Self::ClientCertificate(*name),
            own::AuthMethod::Forward(forward) => {
                let principal = match &forward.principal {
                    PrincipalSource::Header(name) => name.clone(),
                    PrincipalSource::Json(_) => return None,
                };
                let upstream = convert(&forward.upstream);
                Self::Forward(forward!(forward => ForwardAuth { upstream, principal }))
            }
        })
    }

    fn to_own(&self, convert: impl Fn(&Upstream) -> Arc<OwnUpstream>) -> own::AuthMethod {
        match self {
            Self::Jwt(jwt) => {
                let keys = match jwt.keys.clone() {
                    JwtKeys::File(path) => own::JwtKeys::File(path),
                    JwtKeys::Upstream { upstream, path } => {
                        own::JwtKeys::Upstream { upstream: convert(&upstream), path }
                    }
                };
                own::AuthMethod::Jwt(jwt!(jwt => OwnJwt { keys }))
            }
            Self::ApiKey(keys) => own::AuthMethod::ApiKey(keys.clone()),
            Self::ClientCertificate(name) => own::AuthMethod::ClientCertificate(*name),
            Self::Forward(forward) => {
                own::AuthMethod::Forward(forward!(forward => OwnForwardAuth {
                    upstream: convert(&forward.upstream),
                    principal: PrincipalSource::Header(forward.principal.clone()),
                }))
            }
        }
    }
}
