//! Authenticates callers by a JWT, an API key, a client certificate, or a call to another service.
//!
//! A guarded request is authenticated before its body is read. So a revoked credential never gets a stored
//! response, and an unknown caller costs no store command. If a credential cannot be checked, a request with a
//! key is refused.
//!
//! The user that is found is the *principal*. On a route with `scope_fallback`, a credential in which no user
//! is found (*nobody's*) is not refused, but itself counts as the caller: see `identification`.

mod api_keys;
pub(crate) mod challenge;
mod discovery;
mod failures;
mod forward;
pub(crate) mod identification;
mod jwk;
mod jwt;
mod key_set;
mod request;
mod signature;
mod tenant;
mod userinfo;
pub(crate) mod webhook;

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Once};
use std::time::Instant;

use http::HeaderValue;
use http::request::Parts;
use oncegate_http::Peer;
use oncegate_http::upstream::UpstreamClient;
use oncegate_policy::definitions::{self, AuthMethod, CertificateName};
use oncegate_policy::routes::ScopeSource;
use serde_json::Value;

use self::failures::FailingCredentials;
use self::identification::Unidentified;
pub(crate) use self::jwt::{MACHINE_PREFIX, is_machine_with_subject, unverified_claims};
pub(crate) use self::tenant::Tenant;
use crate::base::problem::Problem;

/// After this many credentials in a row without a user, `oncegate status` lists the authenticator as a problem.
const NOBODIES_REPORTED: u32 = 20;

/// The user and the tenant that an authenticator has found.
#[derive(Clone, Debug)]
pub(crate) struct Authenticated {
    pub(crate) principal: String,
    pub(crate) tenant: Tenant,
}

pub(crate) struct Authenticator {
    rule: definitions::Authenticator,
    check: CallerCheck,
    /// Logs the first credential that becomes its own caller.
    first_nobody: Once,
    /// How many credentials have become their own caller since the last user, up to [`NOBODIES_REPORTED`].
    nobodies: AtomicU32,
    failing: FailingCredentials,
}

enum CallerCheck {
    Jwt(jwt::Tokens),
    ApiKey(api_keys::ApiKeys),
    ClientCertificate,
    Forward(definitions::ForwardAuth),
}

impl Authenticator {
    /// Reads its files. The error completes a sentence that begins with the authenticator's name.
    pub(crate) async fn load(rule: &definitions::Authenticator) -> Result<Self, String> {
        let check = match &rule.proof {
            AuthMethod::Jwt(jwt) => CallerCheck::Jwt(jwt::Tokens::load(jwt).await?),
            AuthMethod::ApiKey(keys) => CallerCheck::ApiKey(api_keys::ApiKeys::load(keys).await?),
            AuthMethod::ClientCertificate(CertificateName::Subject) => {
                CallerCheck::ClientCertificate
            }
            AuthMethod::Forward(forward) => CallerCheck::Forward(forward.clone()),
        };
        Ok(Self {
            rule: rule.clone(),
            check,
            first_nobody: Once::new(),
            nobodies: AtomicU32::new(0),
            failing: FailingCredentials::default(),
        })
    }

    /// Takes over the key set that the previous generation fetched, so that a reload does not depend on
    /// the issuer.
    pub(crate) fn inherit_cache(&mut self, earlier: &Self) {
        if let (CallerCheck::Jwt(tokens), CallerCheck::Jwt(before)) =
            (&mut self.check, &earlier.check)
            && self.rule.proof == earlier.rule.proof
        {
            tokens.inherit_cache(before);
        }
    }

    /// A notice if it has found no user in many credentials in a row, which `scope_fallback` has made the callers.
    pub(crate) fn finds_no_user(&self) -> Option<String> {
        (self.nobodies.load(Ordering::Relaxed) >= NOBODIES_REPORTED).then(|| {
            format!(
                "`[auth.{}]` has found no user in its last {NOBODIES_REPORTED} credentials, so each credential is \
                 its own caller. That is normal for partners and guests. If they belong to users, correct the \
                 authenticator, because a retry with a refreshed credential runs again.",
                self.rule.name
            )
        })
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

    /// Whether the request has a credential that this authenticator might accept.
    pub(crate) fn may_accept(&self, parts: &Parts) -> bool {
        match &self.rule.proof {
            AuthMethod::Jwt(rule) => jwt::has_token_of(&parts.headers, &rule.issuer),
            AuthMethod::ApiKey(_) | AuthMethod::ClientCertificate(_) | AuthMethod::Forward(_) => {
                !self.is_anonymous(parts)
            }
        }
    }

    /// Authenticates the caller. Without a `client`, as in `explain`, a check that needs another
    /// service fails with [`Problem::AuthUnavailable`].
    pub(crate) async fn authenticate(
        &self,
        parts: &Parts,
        client: Option<&Arc<UpstreamClient>>,
    ) -> Result<Authenticated, Problem> {
        let (principal, document) = match &self.check {
            CallerCheck::Jwt(tokens) => tokens.verify(&parts.headers, client).await?,
            CallerCheck::ApiKey(keys) => (keys.principal(&parts.headers)?, Value::Null),
            CallerCheck::ClientCertificate => (subject(parts)?, Value::Null),
            CallerCheck::Forward(rule) => {
                let response = forward::call(rule, parts, client.map(Arc::as_ref)).await;
                let found = response.and_then(|response| forward::read(rule, &response));
                self.note_result(rule, parts, found.as_ref().err());
                found?
            }
        };
        Ok(self.user(principal, &document))
    }

    /// As [`Self::authenticate`], for a route whose `scope_fallback` has these entries.
    pub(crate) async fn identify(
        &self,
        parts: &Parts,
        client: Option<&Arc<UpstreamClient>>,
        fallback: &[ScopeSource],
    ) -> Result<Authenticated, Unidentified> {
        let nobody = |problem: Problem| Unidentified::Nobody(problem.into());
        if self.is_anonymous(parts) {
            let why = "The request has no credential.";
            return Err(nobody(Problem::Unauthenticated { why, challenges: Vec::new() }));
        }
        let without_document = |principal| (principal, Value::Null);
        let found = match &self.check {
            CallerCheck::Jwt(tokens) => tokens.identify(&parts.headers, client).await,
            CallerCheck::ApiKey(keys) => {
                keys.principal(&parts.headers).map(without_document).map_err(nobody)
            }
            CallerCheck::ClientCertificate => subject(parts).map(without_document).map_err(nobody),
            CallerCheck::Forward(rule) => {
                let found =
                    identification::ask(rule, parts, client.map(Arc::as_ref), fallback).await;
                let problem = found.as_ref().err().map(|error| match error {
                    Unidentified::Nobody(denial) | Unidentified::Refused(denial) => &denial.problem,
                });
                self.note_result(rule, parts, problem);
                found
            }
        };
        // The count is rarely written, so the cores do not compete for it.
        let nobodies = self.nobodies.load(Ordering::Relaxed);
        match found {
            Ok((principal, document)) => {
                if nobodies > 0 {
                    self.nobodies.store(0, Ordering::Relaxed);
                }
                Ok(self.user(principal, &document))
            }
            Err(Unidentified::Nobody(refusal))
                if !identification::has_unlisted(&self.rule.proof, &parts.headers, fallback) =>
            {
                if nobodies < NOBODIES_REPORTED {
                    self.nobodies.fetch_add(1, Ordering::Relaxed);
                }
                self.first_nobody.call_once(|| {
                    tracing::info!(
                        auth = self.rule.name,
                        cause = refusal.problem.message(),
                        "the authenticator finds no user in a credential, so the API decides about it; if it was a user's, correct the authenticator, or retries after a refresh run again"
                    );
                });
                Err(Unidentified::Nobody(refusal))
            }
            Err(Unidentified::Nobody(refusal) | Unidentified::Refused(refusal)) => {
                Err(Unidentified::Refused(refusal))
            }
        }
    }

    /// Whether a credential that identified a user can later count as nobody's, as a revoked API key does. A
    /// JWT that names the issuer never does: it is refused instead.
    pub(crate) fn can_forget_a_user(&self) -> bool {
        match self.check {
            CallerCheck::ApiKey(_) | CallerCheck::Forward(_) => true,
            CallerCheck::Jwt(_) | CallerCheck::ClientCertificate => false,
        }
    }

    /// Whether each check is a call to another service.
    pub(crate) fn calls_a_service(&self) -> bool {
        matches!(self.check, CallerCheck::Forward(_))
    }

    /// Whether its service keeps failing for this request's credential while it works for others.
    pub(crate) fn fails_only_for(&self, parts: &Parts) -> bool {
        let CallerCheck::Forward(rule) = &self.check else { return false };
        let credential = self.failing.credential(&rule.headers, &parts.headers);
        self.failing.fails_alone(credential, Instant::now())
    }

    /// Notes whether the service has worked for this request's credential. A refusal counts as neither, because
    /// a service can refuse a credential while its database is down.
    fn note_result(
        &self,
        rule: &definitions::ForwardAuth,
        parts: &Parts,
        problem: Option<&Problem>,
    ) {
        let credential = self.failing.credential(&rule.headers, &parts.headers);
        match problem {
            None => self.failing.worked(credential, Instant::now()),
            Some(Problem::AuthUnavailable) => self.failing.failed(credential),
            Some(_) => {}
        }
    }

    fn user(&self, principal: String, document: &Value) -> Authenticated {
        let tenant = Tenant::read(self.rule.tenant_fields(), document);
        Authenticated { principal, tenant }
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
