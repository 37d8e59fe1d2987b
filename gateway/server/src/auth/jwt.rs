//! Verifies JWT bearer tokens (RFC 6750). As RFC 8725 requires, the policy sets algorithms, issuer and
//! audience; the token never does.

use std::collections::BTreeMap;
use std::sync::{Arc, Once};

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use http::{HeaderMap, HeaderValue, header};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, Validation, decode, decode_header};
use oncegate_http::upstream::UpstreamClient;
use oncegate_policy::definitions::{Jwt, JwtAlgorithm};
use serde_json::{Map, Value};
use sha2::{Digest, Sha256};

use super::identification::Unidentified;
use super::key_set::KeySet;
use super::request::only_value;
use super::signature;
use crate::base::problem::Problem;

/// The allowed clock skew between issuer and gateway.
const LEEWAY_SECONDS: u64 = 30;

/// RFC 7519, 4.1.3.
const AUDIENCE: &str = "aud";

/// The prefix of the principal (the caller's name) for a token that has no user. **It is hashed into the
/// identities of stored records, so it must not change.**
pub(crate) const MACHINE_PREFIX: &str = "machine-token:";

/// The claims that differ between two tokens of one machine. **The identities of stored records depend on this
/// list, so it must not change.**
const CHANGING_CLAIMS: [&str; 4] = ["exp", "iat", "jti", "nbf"];

/// The claims in which providers name the client that got a token.
const CLIENT_CLAIMS: [&str; 3] = ["client_id", "cid", "azp"];

/// Why a token is not valid.
struct Invalid {
    problem: Problem,
    /// Whether the issuer has signed it, or its keys are not available.
    may_be_signed: bool,
}

pub(super) struct Tokens {
    rule: Jwt,
    keys: KeySet,
    missing_audience_logged: Once,
}

impl Tokens {
    pub(super) async fn load(rule: &Jwt) -> Result<Self, String> {
        signature::install();
        let keys = KeySet::load(rule).await?;
        Ok(Self { rule: rule.clone(), keys, missing_audience_logged: Once::new() })
    }

    pub(super) fn inherit_cache(&mut self, earlier: &Self) {
        if let KeySet::Remote(keys) = &earlier.keys {
            self.keys = KeySet::Remote(Arc::clone(keys));
        }
    }

    /// Returns the principal, and all claims.
    pub(super) async fn verify(
        &self,
        headers: &HeaderMap,
        client: Option<&Arc<UpstreamClient>>,
    ) -> Result<(String, Value), Problem> {
        let claims =
            self.claims(bearer(headers)?, client).await.map_err(|invalid| invalid.problem)?;
        let principal = self.principal(&claims).ok_or_else(|| refused(NO_PRINCIPAL))?;
        Ok((principal, Value::Object(claims)))
    }

    /// As [`Self::verify`], for a route with `scope_fallback`. The token may follow any scheme, or none.
    pub(super) async fn identify(
        &self,
        headers: &HeaderMap,
        client: Option<&Arc<UpstreamClient>>,
    ) -> Result<(String, Value), Unidentified> {
        let Some(line) = only_value(headers, header::AUTHORIZATION) else {
            return Err(Unidentified::Refused(refused("The request has several tokens.").into()));
        };
        let token = line.to_str().unwrap_or_default().split_whitespace().last().unwrap_or_default();
        let claims = self.claims(token, client).await.map_err(|invalid| {
            // Using the unverified `iss` is safe, because it can only cause a refusal.
            match invalid.may_be_signed || names_issuer(token, &self.rule.issuer) {
                true => Unidentified::Refused(invalid.problem.into()),
                false => Unidentified::Nobody(invalid.problem.into()),
            }
        })?;
        let principal = match self.principal(&claims) {
            Some(user) => Some(user).filter(|user| !user.starts_with(MACHINE_PREFIX)),
            None => machine(&claims),
        };
        let principal =
            principal.ok_or_else(|| Unidentified::Nobody(refused(NO_PRINCIPAL).into()))?;
        Ok((principal, Value::Object(claims)))
    }

    /// The claims of a valid token.
    async fn claims(
        &self,
        token: &str,
        client: Option<&Arc<UpstreamClient>>,
    ) -> Result<Map<String, Value>, Invalid> {
        let unsigned = |why| Invalid { problem: refused(why), may_be_signed: false };
        let signed = |problem| Invalid { problem, may_be_signed: true };
        let head = decode_header(token).map_err(|_| unsigned(why_unreadable(token)))?;
        if !self.rule.algorithms.iter().any(|allowed| algorithm(*allowed) == head.alg) {
            return Err(unsigned("It is signed with an algorithm that is not accepted here."));
        }
        let keys = self.keys.find(head.kid.as_deref(), head.alg, client).await.map_err(signed)?;
        let validation = self.validation(head.alg);
        let mut failure = "The key that signed it is not known.";
        for key in &keys {
            match decode::<Map<String, Value>>(token, key, &validation) {
                Ok(token)
                    if self.rule.audience_claim == AUDIENCE
                        || self.is_for_audience(&token.claims) =>
                {
                    return Ok(token.claims);
                }
                Ok(_) => return Err(signed(refused(OTHER_AUDIENCE))),
                Err(error) if matches!(error.kind(), ErrorKind::InvalidSignature) => {
                    failure = reason(error.kind());
                }
                Err(error) => {
                    self.log_if_audience_is_missing(error.kind());
                    return Err(signed(refused(reason(error.kind()))));
                }
            }
        }
        Err(unsigned(failure))
    }

    /// The issuer has signed this token, so the cause is probably the policy, which only the operator can change.
    fn log_if_audience_is_missing(&self, error: &ErrorKind) {
        if matches!(error, ErrorKind::MissingRequiredClaim(claim) if claim == AUDIENCE) {
            self.missing_audience_logged.call_once(|| {
                tracing::warn!(
                    issuer = self.rule.issuer,
                    why = reason(error),
                    "a signed token was refused"
                );
            });
        }
    }

    fn principal(&self, claims: &Map<String, Value>) -> Option<String> {
        match claims.get(&self.rule.claim) {
            Some(Value::String(text)) if !text.is_empty() => Some(text.clone()),
            Some(Value::Number(number)) if number.is_u64() => Some(number.to_string()),
            Some(_) | None => None,
        }
    }

    fn validation(&self, algorithm: Algorithm) -> Validation {
        let mut validation = Validation::new(algorithm);
        validation.leeway = LEEWAY_SECONDS;
        validation.validate_nbf = true;
        validation.set_required_spec_claims(&["exp", "iss"]);
        validation.set_issuer(&[&self.rule.issuer]);
        if self.rule.audience_claim == AUDIENCE {
            validation.set_required_spec_claims(&["exp", "iss", AUDIENCE]);
            validation.set_audience(&self.rule.audience);
        } else {
            // `is_for_audience` checks another claim instead.
            validation.validate_aud = false;
        }
        validation
    }

    /// Some issuers set no `aud`, and name the client in another claim.
    fn is_for_audience(&self, claims: &Map<String, Value>) -> bool {
        let is_ours = |value: &Value| {
            value.as_str().is_some_and(|text| self.rule.audience.iter().any(|own| own == text))
        };
        match claims.get(&self.rule.audience_claim) {
            Some(Value::Array(values)) => values.iter().any(is_ours),
            Some(value) => is_ours(value),
            None => false,
        }
    }
}

const OTHER_AUDIENCE: &str = "The token is for another audience.";
const NO_PRINCIPAL: &str = "It does not identify the caller.";

/// The principal of a verified token of the client credentials grant, which has a client and no subject.
///
/// It is a digest of all lasting claims. `client_id` alone would not do: some providers name the user in a
/// claim of their own, and all users of an app would then be one caller.
fn machine(claims: &Map<String, Value>) -> Option<String> {
    if claims.contains_key("sub") || !claims.contains_key("client_id") {
        return None;
    }
    let lasting: BTreeMap<&String, &Value> =
        claims.iter().filter(|(name, _)| !CHANGING_CLAIMS.contains(&name.as_str())).collect();
    let digest = Sha256::digest(serde_json::to_vec(&lasting).ok()?);
    Some(format!("{MACHINE_PREFIX}{}", oncegate_core::hex(&digest)))
}

/// Whether the request's token is that of a machine, although it has `sub`. Ask only after it has been verified.
///
/// **This is part of identities.** A user must never count as a machine: the retry of a user whose cookie has
/// changed would run again.
pub(crate) fn is_machine_with_subject(headers: &HeaderMap) -> bool {
    let line = only_value(headers, header::AUTHORIZATION).and_then(|line| line.to_str().ok());
    let token = line.and_then(|line| line.split_whitespace().last());
    let Some(claims) = token.and_then(|token| unverified(token, 1)) else { return false };

    subject_is_client(&claims)
        || matches!(claims["gty"].as_str(), Some("client-credentials" | "client_credentials"))
        || is_keycloak_service_account(&claims)
        || is_entra_application(&claims)
}

/// Okta and Cognito repeat the client's id in `sub`. Auth0 appends `@clients` to it.
fn subject_is_client(claims: &Value) -> bool {
    let Some(subject) = claims["sub"].as_str() else { return false };
    let mut clients = CLIENT_CLAIMS.iter().filter_map(|name| claims[*name].as_str());
    clients.any(|client| subject == client || subject.strip_suffix("@clients") == Some(client))
}

/// Keycloak notes the client's id and address only in the client credentials grant. The name of the service
/// account is not enough, because a user could choose it. Older versions have `clientId` for `client_id`.
fn is_keycloak_service_account(claims: &Value) -> bool {
    let Some(client) = claims["client_id"].as_str().or(claims["clientId"].as_str()) else {
        return false;
    };
    let name = claims["preferred_username"].as_str().unwrap_or_default();
    let account = name.strip_prefix("service-account-");
    account.is_some_and(|account| account.eq_ignore_ascii_case(client))
        || (claims["clientHost"].is_string() && claims["clientAddress"].is_string())
}

/// Microsoft Entra has the optional claim `idtyp`. Without it, an application's `sub` equals its `oid`. That is
/// also true for a user of Azure AD B2C, whose token has delegated scopes (`scp`) or a user flow (`tfp` or `acr`).
fn is_entra_application(claims: &Value) -> bool {
    if let Some(kind) = claims["idtyp"].as_str() {
        return kind == "app";
    }
    let has_client = claims["azp"].is_string() || claims["appid"].is_string();
    let has_user = ["scp", "tfp", "acr"].iter().any(|name| claims.get(name).is_some());
    claims["sub"].is_string() && claims["sub"] == claims["oid"] && has_client && !has_user
}

/// The token in `Authorization`, after any scheme.
fn sent_token(headers: &HeaderMap) -> Option<&str> {
    only_value(headers, header::AUTHORIZATION)?.to_str().ok()?.split_whitespace().last()
}

/// The claims of the request's token, without any check.
pub(crate) fn unverified_claims(headers: &HeaderMap) -> Option<Value> {
    unverified(sent_token(headers)?, 1)
}

/// Whether the request's token claims to be from this issuer.
pub(super) fn has_token_of(headers: &HeaderMap, issuer: &str) -> bool {
    sent_token(headers).is_some_and(|token| names_issuer(token, issuer))
}

/// The header (0) or the claims (1) of a token, without any check.
fn unverified(token: &str, part: usize) -> Option<Value> {
    serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(token.split('.').nth(part)?).ok()?).ok()
}

fn names_issuer(token: &str, issuer: &str) -> bool {
    unverified(token, 1).is_some_and(|claims| match &claims["iss"] {
        Value::Array(all) => all.iter().any(|one| one == issuer),
        one @ (Value::Null
        | Value::Bool(_)
        | Value::Number(_)
        | Value::String(_)
        | Value::Object(_)) => one == issuer,
    })
}

fn why_unreadable(token: &str) -> &'static str {
    let is_unknown = |name: &str| name != "none" && name.parse::<Algorithm>().is_err();
    match unverified(token, 0).is_some_and(|head| head["alg"].as_str().is_some_and(is_unknown)) {
        true => {
            "It is signed with an algorithm that the gateway cannot verify, such as ES512. Let the \
             provider use one of `algorithms`, or use `oncegate init --userinfo`."
        }
        false => "It is not a signed JWT.",
    }
}

fn bearer(headers: &HeaderMap) -> Result<&str, Problem> {
    let missing =
        || Problem::Unauthenticated { why: "A bearer token is required.", challenges: Vec::new() };
    let credentials = only_value(headers, header::AUTHORIZATION).ok_or_else(missing)?;
    let (scheme, token) =
        credentials.to_str().ok().and_then(|text| text.split_once(' ')).ok_or_else(missing)?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token.trim()).ok_or_else(missing)
}

fn refused(why: &'static str) -> Problem {
    let challenge = HeaderValue::from_static("Bearer realm=\"api\", error=\"invalid_token\"");
    Problem::Unauthenticated { why, challenges: vec![challenge] }
}

/// The message for the caller. It quotes nothing from the token.
#[expect(clippy::wildcard_enum_match_arm, reason = "all other kinds say that it cannot be read")]
fn reason(kind: &ErrorKind) -> &'static str {
    match kind {
        ErrorKind::ExpiredSignature => "The token has expired.",
        ErrorKind::ImmatureSignature => "The token is not valid yet.",
        ErrorKind::InvalidIssuer => "The token's issuer is not accepted.",
        ErrorKind::InvalidAudience => OTHER_AUDIENCE,
        ErrorKind::MissingRequiredClaim(claim) if claim == AUDIENCE => {
            "The token has no `aud`. If its issuer names the application in another claim, such as `azp` \
             or `client_id`, the policy must set `audience_claim` to that claim."
        }
        ErrorKind::MissingRequiredClaim(_) => {
            "The token must have `exp`, `iss` and, unless the policy names another claim, `aud`."
        }
        ErrorKind::InvalidSignature => "The token's signature is invalid.",
        _ => "The token is malformed.",
    }
}

fn algorithm(allowed: JwtAlgorithm) -> Algorithm {
    match allowed {
        JwtAlgorithm::Rs256 => Algorithm::RS256,
        JwtAlgorithm::Rs384 => Algorithm::RS384,
        JwtAlgorithm::Rs512 => Algorithm::RS512,
        JwtAlgorithm::Ps256 => Algorithm::PS256,
        JwtAlgorithm::Ps384 => Algorithm::PS384,
        JwtAlgorithm::Ps512 => Algorithm::PS512,
        JwtAlgorithm::Es256 => Algorithm::ES256,
        JwtAlgorithm::Es384 => Algorithm::ES384,
        JwtAlgorithm::EdDsa => Algorithm::EdDSA,
    }
}

#[cfg(test)]
mod tests {
    use jsonwebtoken::DecodingKey;
    use jsonwebtoken::crypto::verify;

    use super::*;

    #[test]
    fn a_token_with_a_subject_is_a_machines_only_if_its_claims_say_so() {
        for (claims, expected) in [
            (r#"{"sub":"app@clients","azp":"app","gty":"client-credentials"}"#, true),
            (r#"{"sub":"app","cid":"app"}"#, true),
            (r#"{"sub":"app","client_id":"app"}"#, true),
            (r#"{"sub":"ana","client_id":"app","azp":"app","gty":"password"}"#, false),
            (r#"{"email":"ana@example.com"}"#, false),
            // Auth0's profile for RFC 9068.
            (r#"{"sub":"app@clients","client_id":"app"}"#, true),
            (r#"{"sub":"ana@clients","client_id":"app"}"#, false),
            // Keycloak.
            (r#"{"sub":"1","client_id":"App","preferred_username":"service-account-app"}"#, true),
            (r#"{"sub":"1","clientId":"app","clientHost":"::1","clientAddress":"::1"}"#, true),
            (r#"{"sub":"1","azp":"app","preferred_username":"service-account-app"}"#, false),
            (r#"{"sub":"1","client_id":"app","preferred_username":"ana"}"#, false),
            // Entra, and the users of Azure AD B2C.
            (r#"{"sub":"1","oid":"1","azp":"app","roles":["Order"]}"#, true),
            (r#"{"sub":"1","oid":"1","appid":"app"}"#, true),
            (r#"{"sub":"1","idtyp":"app"}"#, true),
            (r#"{"sub":"1","oid":"1","azp":"app","idtyp":"user"}"#, false),
            (r#"{"sub":"2","oid":"1","azp":"app"}"#, false),
            (r#"{"sub":"1","oid":"1","azp":"app","scp":"order"}"#, false),
            (r#"{"sub":"1","oid":"1","azp":"app","tfp":"B2C_1_in"}"#, false),
            (r#"{"sub":"1","oid":"1","azp":"app","acr":"b2c_1_in"}"#, false),
            (r#"{"sub":"1","oid":"1"}"#, false),
        ] {
            let line = format!("Bearer e30.{}.", BASE64_URL_SAFE_NO_PAD.encode(claims));
            let headers = HeaderMap::from_iter([(header::AUTHORIZATION, line.parse().unwrap())]);
            assert_eq!(is_machine_with_subject(&headers), expected, "{claims}");
        }
    }

    /// The examples of RFC 7515 (A.2, A.3) and RFC 8037 (A.4).
    #[test]
    fn rfc_signatures_verify_and_altered_messages_do_not() {
        signature::install();
        let rsa = DecodingKey::from_rsa_components(
            "ofgWCuLjybRlzo0tZWJjNiuSfb4p4fAkd_wWJcyQoTbji9k0l8W26mPddxHmfHQp-Vaw-4qPCJrcS2mJPMEzP1Pt0Bm4d4QlL-yRT-SFd2lZS-pCgNMsD1W_YpRPEwOWvG6b32690r2jZ47soMZo9wGzjb_7OMg0LOL-bSf63kpaSHSXndS5z5rexMdbBYUsLA9e-KXBdQOS-UTo7WTBEMa2R2CapHg665xsmtdVMTBQY4uDZlxvb3qCo5ZwKh9kG4LT6_I5IhlJH7aGhyxXFvUK-DWNmoudF8NAco9_h9iaGNj8q2ethFkMLs91kzk2PAcDTW9gb54h4FRWyuXpoQ",
            "AQAB",
        );
        let curve = DecodingKey::from_ec_components(
            "f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU",
            "x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0",
        );
        let edwards =
            DecodingKey::from_ed_components("11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo");
        let joe = "eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ";
        for (algorithm, key, message, signature) in [
            (
                Algorithm::RS256,
                rsa,
                format!("eyJhbGciOiJSUzI1NiJ9.{joe}"),
                "cC4hiUPoj9Eetdgtv3hF80EGrhuB__dzERat0XF9g2VtQgr9PJbu3XOiZj5RZmh7AAuHIm4Bh-0Qc_lF5YKt_O8W2Fp5jujGbds9uJdbF9CUAr7t1dnZcAcQjbKBYNX4BAynRFdiuB--f_nZLgrnbyTyWzO75vRK5h6xBArLIARNPvkSjtQBMHlb1L07Qe7K0GarZRmB_eSN9383LcOLn6_dO--xi12jzDwusC-eOkHWEsqtFZESc6BfI7noOPqvhJ1phCnvWh6IeYI2w9QOYEUipUTI8np6LbgGY9Fs98rqVt5AXLIhWkWywlVmtVrBp0igcN_IoypGlUPQGe77Rw",
            ),
            (
                Algorithm::ES256,
                curve,
                format!("eyJhbGciOiJFUzI1NiJ9.{joe}"),
                "DtEhU3ljbEg8L38VWAfUAqOyKAM6-Xx-F4GawxaepmXFCgfTjDxw5djxLa8ISlSApmWQxfKTUJqPP3-Kg6NU1Q",
            ),
            (
                Algorithm::EdDSA,
                edwards,
                "eyJhbGciOiJFZERTQSJ9.RXhhbXBsZSBvZiBFZDI1NTE5IHNpZ25pbmc".to_owned(),
                "hgyY0il_MGCjP0JzlnLWG1PPOt7-09PGcvMg3AIbQR6dWbhijcNR4ki4iylGjg5BhVsPt9g7sVvpAr_MuM0KAg",
            ),
        ] {
            let key = key.expect("a key");
            let holds = |message: &str| verify(signature, message.as_bytes(), &key, algorithm);
            assert!(holds(&message).expect("checked"), "{algorithm:?}");
            assert!(!holds(&format!("{message}A")).expect("checked"), "{algorithm:?}");
            assert!(verify(signature, message.as_bytes(), &key, Algorithm::HS256).is_err());
        }
    }
}
