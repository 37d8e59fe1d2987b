//! A lenient parser for one JSON Web Key (RFC 7517).
//!
//! RFC 7518 allows one encoding of each number. Issuers also pad their base64, use the standard
//! alphabet, add a sign byte, or drop the leading zeros of a coordinate. All these are accepted.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use jsonwebtoken::jwk::{Jwk, PublicKeyUse};
use jsonwebtoken::{Algorithm, DecodingKey};
use serde_json::{Map, Value};

/// The JSON fields of a key that are read. Other fields are ignored, even if they are invalid.
const MEMBERS: [&str; 10] = ["kty", "kid", "alg", "use", "crv", "n", "e", "x", "y", "k"];

/// A key that verifies signatures.
pub(super) struct PublicKey {
    jwk: Jwk,
    pub(super) key: DecodingKey,
}

impl PublicKey {
    /// `None` for a key that is for encryption or cannot be read. Such keys are ignored (RFC 7517, 5).
    pub(super) fn read(entry: &Value) -> Option<Self> {
        let member = |name: &str| {
            // Some issuers write null or "" for a member that a key does not have.
            let is_absent = |value: &Value| value.is_null() || (name != "kid" && value == "");
            let value = entry.get(name).filter(|value| !is_absent(value))?;
            Some((name.to_owned(), normalized(entry, name).unwrap_or_else(|| value.clone())))
        };
        let members: Map<String, Value> = MEMBERS.into_iter().filter_map(member).collect();
        let jwk: Jwk = serde_json::from_value(members.into()).ok()?;
        let signs = jwk.common.public_key_use != Some(PublicKeyUse::Encryption);
        let key = DecodingKey::from_jwk(&jwk).ok().filter(|_| signs)?;
        Some(Self { jwk, key })
    }

    /// Whether a token with this key id, or without one, and this algorithm can be from this key.
    pub(super) fn fits(&self, id: Option<&str>, algorithm: Algorithm) -> bool {
        let common = &self.jwk.common;
        self.key.family() == algorithm.family()
            && common.key_algorithm.is_none_or(|fixed| fixed == algorithm.into())
            && (id.is_none() || common.key_id.as_deref() == id)
    }

    /// Whether both verify the same signatures, whatever their ids.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.jwk.algorithm == other.jwk.algorithm
    }
}

/// A number or a point, re-encoded as RFC 7518 requires.
fn normalized(entry: &Value, name: &str) -> Option<Value> {
    let bytes = || {
        let text = entry[name].as_str()?.replace('+', "-").replace('/', "_");
        BASE64_URL_SAFE_NO_PAD.decode(text.replace(['=', '\r', '\n'], "")).ok()
    };
    let bytes = match (name, entry["crv"].as_str()) {
        ("n" | "e", _) => number(&bytes()?, 1),
        ("x" | "y", Some("P-256")) => number(&bytes()?, 32),
        ("x" | "y", Some("P-384")) => number(&bytes()?, 48),
        ("x" | "y", _) => bytes()?,
        _ => return None,
    };
    Some(BASE64_URL_SAFE_NO_PAD.encode(bytes).into())
}

/// A big-endian number with just enough leading zeros to have `bytes_min` bytes.
fn number(bytes: &[u8], bytes_min: usize) -> Vec<u8> {
    let digits = &bytes[bytes.iter().take_while(|byte| **byte == 0).count()..];
    [&vec![0; bytes_min.saturating_sub(digits.len())][..], digits].concat()
}

#[cfg(test)]
mod tests {
    use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE};
    use jsonwebtoken::DecodingKeyKind;
    use serde_json::json;

    use super::*;

    fn bytes_of(entry: &Value) -> Vec<u8> {
        match PublicKey::read(entry).unwrap_or_else(|| panic!("{entry}")).key.kind() {
            DecodingKeyKind::RsaModulusExponent { n, e } => [&n[..], &e[..]].concat(),
            DecodingKeyKind::SecretOrDer(point) => point.clone(),
        }
    }

    #[test]
    fn every_spelling_of_a_number_gives_the_same_key() {
        let modulus = [0xfb_u8; 256];
        let signed = [&[0][..], &modulus[..]].concat();
        for (n, e) in [
            (BASE64_URL_SAFE_NO_PAD.encode(modulus), "AQAB"),
            (BASE64_URL_SAFE_NO_PAD.encode(&signed), "AAEAAQ"),
            (BASE64_URL_SAFE.encode(modulus), "AAEAAQ=="),
            (BASE64_STANDARD.encode(&signed) + "\r\n", "AQAB"),
        ] {
            let read = bytes_of(&json!({ "kty": "RSA", "n": n, "e": e }));
            assert_eq!(read, [&modulus[..], &[1, 0, 1]].concat(), "{n} {e}");
        }
    }

    #[test]
    fn coordinates_get_the_length_of_their_curve() {
        for (curve, length) in [("P-256", 32), ("P-384", 48)] {
            let short = vec![7_u8; length - 1];
            let full = vec![0xfb_u8; length];
            let signed = [&[0][..], &full[..]].concat();
            let x = BASE64_STANDARD.encode(&short);
            let y = BASE64_STANDARD.encode(signed);
            let entry = json!({ "kty": "EC", "crv": curve, "x": x, "y": y });
            assert_eq!(bytes_of(&entry), [&[4, 0][..], &short[..], &full[..]].concat(), "{curve}");
        }
        // A point of Ed25519 is no big-endian number.
        let point = [&[0_u8; 2][..], &[9; 30]].concat();
        let entry = json!({ "kty": "OKP", "crv": "Ed25519", "x": BASE64_URL_SAFE.encode(&point) });
        assert_eq!(bytes_of(&entry), point);
    }
}
