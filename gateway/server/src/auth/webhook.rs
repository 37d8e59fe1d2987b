//! Verifies the signature of a webhook.
//!
//! Every sender here signs with HMAC-SHA256 over a prefix and the body as it was sent. They differ in
//! the prefix, in the headers, and in how secret and signature are encoded.

use std::time::{Duration, SystemTime};

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use hmac::{Hmac, KeyInit, Mac};
use http::HeaderMap;
use oncegate_core::unhex;
use oncegate_policy::definitions::{SignatureScheme, Verify};
use oncegate_policy::process::Secrets;
use sha2::Sha256;

use super::challenge;
use crate::base::clock::since_1970;
use crate::base::problem::Problem;

/// The most signatures of one request that are compared. A sender has one for each of its active secrets.
const SIGNATURES_MAX: usize = 32;

const MISSING: &str = "The webhook lacks a header of its signature, or has one more than once.";
const MALFORMED: &str =
    "The signature of the webhook does not have the form that this sender uses.";
const MISMATCH: &str = "The signature of the webhook does not match: it was signed with a \
                        different secret, or the request was changed.";
const STALE: &str =
    "The signature of the webhook is valid, but its timestamp is too far from the gateway's clock.";

/// The `verify` of a plugin, with its secrets.
pub(crate) struct Verifier {
    scheme: SignatureScheme,
    keys: Vec<Hmac<Sha256>>,
    tolerance: Duration,
}

struct SignatureHeaders {
    /// What was signed before the body.
    prefix: String,
    /// Seconds since 1970, if the prefix has them.
    timestamp: Option<u64>,
    signatures: Vec<Vec<u8>>,
}

impl Verifier {
    /// The error has the position of a secret in the list, and the rule that it breaks. It does not
    /// repeat the name, because somebody may have written the secret itself there.
    pub(crate) fn load(verify: &Verify, secrets: &Secrets) -> Result<Self, (usize, &'static str)> {
        let load_key = |name: &String| {
            let secret = secrets.named.get(name).ok_or(
                "is not the name of a secret. For the name \"abc\", set ONCEGATE_SECRETS__ABC. A running gateway needs a restart to read a new secret",
            )?;
            key(&verify.scheme, secret.expose())
        };
        let keys = verify.secrets.iter().enumerate();
        let keys = keys.map(|(index, name)| load_key(name).map_err(|rule| (index, rule)));
        let keys = keys.collect::<Result<_, _>>()?;
        Ok(Self { scheme: verify.scheme.clone(), keys, tolerance: verify.tolerance })
    }

    /// Accepts a request that is signed with one of the secrets.
    pub(crate) fn verify(
        &self,
        headers: &HeaderMap,
        body: &[u8],
        now: SystemTime,
    ) -> Result<(), Problem> {
        self.check(headers, body, now).map_err(|why| {
            let challenges = vec![challenge::by_header(signature_header(&self.scheme, headers))];
            Problem::Unauthenticated { why, challenges }
        })
    }

    /// Whether the request has the header in which this sender puts its signature.
    pub(crate) fn has_signature(&self, headers: &HeaderMap) -> bool {
        headers.contains_key(signature_header(&self.scheme, headers))
    }

    fn check(&self, headers: &HeaderMap, body: &[u8], now: SystemTime) -> Result<(), &'static str> {
        let SignatureHeaders { prefix, timestamp, signatures } =
            SignatureHeaders::read(&self.scheme, headers)?;
        let matches = |key: &Hmac<Sha256>| {
            let mac = key.clone().chain_update(&prefix).chain_update(body);
            // `verify_slice` compares in constant time, and refuses any other length.
            signatures.iter().any(|signature| mac.clone().verify_slice(signature).is_ok())
        };
        if !self.keys.iter().any(matches) {
            return Err(MISMATCH);
        }
        let now = since_1970(now).as_secs();
        match timestamp {
            Some(signed) if signed.abs_diff(now) > self.tolerance.as_secs() => Err(STALE),
            Some(_) | None => Ok(()),
        }
    }
}

/// Makes the HMAC key from a secret. In Standard Webhooks, the secret is `whsec_` followed by the key in
/// base64. All other senders use the secret's text itself as the key. Stripe's secrets begin with `whsec_` too,
/// but there the prefix is part of the key, and nothing is decoded.
fn key(scheme: &SignatureScheme, secret: &str) -> Result<Hmac<Sha256>, &'static str> {
    const NOT_STANDARD: &str =
        "names a secret that is not of the style `standard`: it must be `whsec_` and base64";
    if secret.contains(char::is_control) {
        return Err("names a secret with a line break or another control character");
    }
    let bytes = match scheme == &SignatureScheme::Standard {
        true => {
            let encoded = secret.strip_prefix("whsec_").unwrap_or(secret).trim_end_matches('=');
            let decoded = STANDARD_NO_PAD.decode(encoded).ok();
            decoded.filter(|bytes| !bytes.is_empty()).ok_or(NOT_STANDARD)?
        }
        false => secret.as_bytes().to_vec(),
    };
    Ok(Hmac::new_from_slice(&bytes).expect("HMAC takes a secret of any length"))
}

/// The headers with id, timestamp and signature. `builtin:webhook-id` prefers `webhook-id` in the
/// same way, so the id that is verified is always the one that becomes the key.
fn standard_headers(headers: &HeaderMap) -> [&'static str; 3] {
    match headers.contains_key("svix-id") && !headers.contains_key("webhook-id") {
        true => ["svix-id", "svix-timestamp", "svix-signature"],
        false => ["webhook-id", "webhook-timestamp", "webhook-signature"],
    }
}

/// The headers of Shopify's Events have no `X-`. Both kinds of delivery are signed alike.
fn shopify_header(headers: &HeaderMap) -> &'static str {
    let of_webhooks = "x-shopify-hmac-sha256";
    let of_events = "shopify-hmac-sha256";
    match headers.contains_key(of_events) && !headers.contains_key(of_webhooks) {
        true => of_events,
        false => of_webhooks,
    }
}

fn signature_header(scheme: &SignatureScheme, headers: &HeaderMap) -> &'static str {
    match scheme {
        SignatureScheme::Standard => standard_headers(headers)[2],
        SignatureScheme::Stripe => "stripe-signature",
        SignatureScheme::GitHub => "x-hub-signature-256",
        SignatureScheme::Shopify => shopify_header(headers),
        SignatureScheme::Slack => "x-slack-signature",
        SignatureScheme::Square { .. } => "x-square-hmacsha256-signature",
    }
}

impl SignatureHeaders {
    fn read(scheme: &SignatureScheme, headers: &HeaderMap) -> Result<Self, &'static str> {
        let line = one_line(headers, signature_header(scheme, headers))?;
        let base64 = |text: &str| STANDARD.decode(text).ok();
        let (prefix, timestamp, signatures) = match scheme {
            SignatureScheme::Standard => {
                let [id, timestamp, _] = standard_headers(headers);
                let id = one_line(headers, id)?;
                let timestamp = one_line(headers, timestamp)?;
                let signatures = tagged(line.split(' '), "v1,", base64);
                (format!("{id}.{timestamp}."), Some(timestamp), signatures)
            }
            SignatureScheme::Stripe => {
                let timestamp = line.split(',').find_map(|item| item.strip_prefix("t="));
                let timestamp = timestamp.ok_or(MALFORMED)?;
                (format!("{timestamp}."), Some(timestamp), tagged(line.split(','), "v1=", unhex))
            }
            SignatureScheme::Slack => {
                let timestamp = one_line(headers, "x-slack-request-timestamp")?;
                (format!("v0:{timestamp}:"), Some(timestamp), tagged([line], "v0=", unhex))
            }
            SignatureScheme::GitHub => (String::new(), None, tagged([line], "sha256=", unhex)),
            SignatureScheme::Shopify => (String::new(), None, tagged([line], "", base64)),
            SignatureScheme::Square { url } => (url.clone(), None, tagged([line], "", base64)),
        };
        if signatures.is_empty() {
            return Err(MALFORMED);
        }
        let timestamp = timestamp.map(str::parse).transpose().map_err(|_| MALFORMED)?;
        Ok(Self { prefix, timestamp, signatures })
    }
}

/// The signatures that begin with this tag. Those of other versions are ignored.
fn tagged<'a>(
    items: impl IntoIterator<Item = &'a str>,
    tag: &str,
    decode: impl Fn(&str) -> Option<Vec<u8>>,
) -> Vec<Vec<u8>> {
    let encoded = items.into_iter().filter_map(|item| item.strip_prefix(tag));
    encoded.take(SIGNATURES_MAX).filter_map(decode).collect()
}

/// The value of a header that must occur exactly once. If it occurred twice, the gateway and the receiver might
/// read different values.
fn one_line<'a>(headers: &'a HeaderMap, name: &str) -> Result<&'a str, &'static str> {
    let mut lines = headers.get_all(name).iter();
    match (lines.next(), lines.next()) {
        (Some(line), None) => line.to_str().map_err(|_| MALFORMED),
        (None, _) | (_, Some(_)) => Err(MISSING),
    }
}

#[cfg(test)]
mod tests;
