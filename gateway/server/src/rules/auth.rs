//! Authentication of callers.
//!
//! A guarded request is authenticated before its body is read. So a revoked credential never gets a
//! stored answer, and an unknown caller costs no store command. If a credential cannot be checked, a
//! request with a key is refused.

mod api_keys;
pub(crate) mod challenge;
mod discovery;
mod forward;
mod jwk;
mod jwt;
mod key_set;
mod request;
mod signature;
mod userinfo;
pub(crate) mod webhook;

use std::sync::Arc;

use http::HeaderValue;
use http::request::Parts;
use oncegate_http::Peer;
use oncegate_http::upstream::UpstreamClient;
use oncegate_policy::auth::CertificateName;
use oncegate_policy::internal::{self as policy, AuthMethod};

use crate::base::problem::Problem;

pub(crate) struct Authenticator {
    rule: policy::Authenticator,
    check: Check,
}

enum Check {
    Jwt(jwt::Tokens),
    ApiKey(api_keys::ApiKeys),
    ClientCertificate,
    Forward(policy::ForwardAuth),
}

impl Authenticator {
    /// Reads its files. The error completes a sentence that begins with the authenticator's name.
    pub(crate) async fn load(rule: &policy::Authenticator) -> Result<Self, String> {
        let check = match &rule.proof {
            AuthMethod::Jwt(jwt) => Check::Jwt(jwt::Tokens::load(jwt).await?),
            AuthMethod::ApiKey(keys) => Check::ApiKey(api_keys::ApiKeys::load(keys).await?),
            AuthMethod::ClientCertificate(CertificateName::Subject) => Check::ClientCertificate,
            AuthMethod::Forward(forward) => Check::Forward(forward.clone()),
        };
        Ok(Self { rule: rule.clone(), check })
    }

    /// Takes over the key set that the previous generation fetched, so that a reload does not depend on
    /// the issuer.
    pub(crate) fn inherit_cache(&mut self, earlier: &Self) {
        if let (Check::Jwt(tokens), Check::Jwt(before)) = (&mut self.check, &earlier.check)
            && self.rule.proof == earlier.rule.proof
        {
            tokens.inherit_cache(before);
        }
    }

    /// The value of `WWW-Authenticate`.
    pub(crate) fn challenge(&self) -> HeaderValue {
        match &self.rule.proof {
            AuthMethod::Jwt(_) => challenge::by_header("authorization"),
            AuthMethod::ApiKey(keys) => challenge::by_header(&keys.header),
            AuthMethod::ClientCertificate(_) => challenge::CERTIFICATE,
            AuthMethod::Forward(forward) => {
                let first = forward.headers.first().map_or("authorization", String::as_str);
                challenge::by_header(first)
            }
        }
    }

    /// Whether the request has no credential at all. One of an unknown kind counts, because the API may
    /// accept it.
    pub(crate) fn is_anonymous(&self, parts: &Parts) -> bool {
        let lacks = |name: &str| parts.headers.get_all(name).iter().all(HeaderValue::is_empty);
        match &self.rule.proof {
            AuthMethod::Jwt(_) => lacks("authorization"),
            AuthMethod::ApiKey(keys) => lacks(&keys.header),
            AuthMethod::ClientCertificate(_) => subject(parts).is_err(),
            // Without headers, the credential is in the URL.
            AuthMethod::Forward(forward) => {
                !forward.headers.is_empty() && forward.headers.iter().all(|name| lacks(name))
            }
        }
    }

    /// Authenticates the caller. Without a `client`, as in `explain`, a check that needs another
    /// service fails with [`Problem::AuthUnavailable`].
    pub(crate) async fn principal(
        &self,
        parts: &Parts,
        client: Option<&UpstreamClient>,
    ) -> Result<String, Problem> {
        match &self.check {
            Check::Jwt(tokens) => tokens.principal(&parts.headers, client).await,
            Check::ApiKey(keys) => keys.principal(&parts.headers),
            Check::ClientCertificate => subject(parts),
            Check::Forward(forward) => forward::principal(forward, parts, client).await,
        }
    }
}

/// The listener has verified the certificate.
fn subject(parts: &Parts) -> Result<String, Problem> {
    let peer = parts.extensions.get::<Arc<Peer>>();
    peer.and_then(|peer| peer.subject.clone()).ok_or(Problem::Unauthenticated {
        why: "A client certificate is required.",
        challenges: Vec::new(),
    })
}
