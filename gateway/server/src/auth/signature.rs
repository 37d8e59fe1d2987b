//! Verifies JWT signatures with AWS-LC, which TLS uses too. Unlike the backends of `jsonwebtoken`, this one
//! has no code to sign, and none for shared secrets.
//!
//! A client sends one token with many requests, and the arithmetic of its signature takes longer than the rest of a
//! request. So valid signatures are remembered. That is no verdict on a token: for each request, the signing key must
//! still be in the issuer's key set, and the claims are checked against the clock and the present policy.

use std::sync::LazyLock;

use aws_lc_rs::signature::{self, RsaParameters, UnparsedPublicKey, VerificationAlgorithm};
use jsonwebtoken::crypto::{CryptoProvider, JwtSigner, JwtVerifier, KeyUtils};
use jsonwebtoken::errors::{ErrorKind, Result};
use jsonwebtoken::signature::{self as api, Verifier};
use jsonwebtoken::{Algorithm, DecodingKey, DecodingKeyKind, EncodingKey};
use oncegate_core::Framer;
use quick_cache::sync::Cache;
use sha2::{Digest, Sha256};

/// How many valid signatures are remembered. Each takes about 100 bytes.
const REMEMBERED_MAX: usize = 32_768;

/// The [digests](SignatureVerifier::digest) of valid signatures. No token can be recovered from them.
static VALID: LazyLock<Cache<[u8; 32], ()>> = LazyLock::new(|| Cache::new(REMEMBERED_MAX));

/// Must be called before the first token is verified. Idempotent.
pub(super) fn install() {
    static PROVIDER: CryptoProvider = CryptoProvider {
        signer_factory,
        verifier_factory,
        key_utils: KeyUtils::new_unimplemented(),
    };
    let _installed = PROVIDER.install_default();
}

/// The gateway signs no tokens.
fn signer_factory(_: &Algorithm, _: &EncodingKey) -> Result<Box<dyn JwtSigner>> {
    Err(ErrorKind::UnsupportedAlgorithm.into())
}

fn verifier_factory(algorithm: &Algorithm, key: &DecodingKey) -> Result<Box<dyn JwtVerifier>> {
    match algorithm.family() == key.family() {
        true => Ok(Box::new(SignatureVerifier { algorithm: *algorithm, key: key.clone() })),
        false => Err(ErrorKind::InvalidKeyFormat.into()),
    }
}

struct SignatureVerifier {
    algorithm: Algorithm,
    key: DecodingKey,
}

impl JwtVerifier for SignatureVerifier {
    fn algorithm(&self) -> Algorithm {
        self.algorithm
    }
}

impl Verifier<Vec<u8>> for SignatureVerifier {
    fn verify(&self, message: &[u8], signature: &Vec<u8>) -> std::result::Result<(), api::Error> {
        let digest = self.digest(message, signature);
        if VALID.get(&digest).is_none() {
            self.compute(message, signature)?;
            VALID.insert(digest, ());
        }
        Ok(())
    }
}

impl SignatureVerifier {
    /// A digest of everything that [`Self::compute`] depends on.
    fn digest(&self, message: &[u8], signature: &[u8]) -> [u8; 32] {
        let mut hasher = Sha256::new();
        let mut framer = Framer::new(|bytes| hasher.update(bytes));
        match self.key.kind() {
            DecodingKeyKind::RsaModulusExponent { n, e } => {
                framer.part("modulus", Some(n)).part("exponent", Some(e))
            }
            DecodingKeyKind::SecretOrDer(point) => framer.part("point", Some(point)),
        };
        framer
            .part("algorithm", Some(&[self.algorithm as u8]))
            .part("message", Some(message))
            .part("signature", Some(signature));
        hasher.finalize().into()
    }

    fn compute(&self, message: &[u8], signature: &[u8]) -> std::result::Result<(), api::Error> {
        let checked = match (self.key.kind(), rsa(self.algorithm), curve(self.algorithm)) {
            (DecodingKeyKind::RsaModulusExponent { n, e }, Some(rsa), _) => {
                signature::RsaPublicKeyComponents { n, e }.verify(rsa, message, signature)
            }
            (DecodingKeyKind::SecretOrDer(point), _, Some(curve)) => {
                UnparsedPublicKey::new(curve, point).verify(message, signature)
            }
            (
                DecodingKeyKind::RsaModulusExponent { .. } | DecodingKeyKind::SecretOrDer(_),
                _,
                _,
            ) => Err(aws_lc_rs::error::Unspecified),
        };
        checked.map_err(|_| api::Error::new())
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "algorithms that come later are not ours yet")]
fn rsa(algorithm: Algorithm) -> Option<&'static RsaParameters> {
    Some(match algorithm {
        Algorithm::RS256 => &signature::RSA_PKCS1_2048_8192_SHA256,
        Algorithm::RS384 => &signature::RSA_PKCS1_2048_8192_SHA384,
        Algorithm::RS512 => &signature::RSA_PKCS1_2048_8192_SHA512,
        Algorithm::PS256 => &signature::RSA_PSS_2048_8192_SHA256,
        Algorithm::PS384 => &signature::RSA_PSS_2048_8192_SHA384,
        Algorithm::PS512 => &signature::RSA_PSS_2048_8192_SHA512,
        _ => return None,
    })
}

#[expect(clippy::wildcard_enum_match_arm, reason = "as above")]
fn curve(algorithm: Algorithm) -> Option<&'static dyn VerificationAlgorithm> {
    Some(match algorithm {
        Algorithm::ES256 => &signature::ECDSA_P256_SHA256_FIXED,
        Algorithm::ES384 => &signature::ECDSA_P384_SHA384_FIXED,
        Algorithm::EdDSA => &signature::ED25519,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};

    use super::*;

    fn verifier(algorithm: Algorithm, pair: &Ed25519KeyPair) -> SignatureVerifier {
        SignatureVerifier { algorithm, key: DecodingKey::from_ed_der(pair.public_key().as_ref()) }
    }

    #[test]
    fn a_remembered_signature_holds_only_for_its_key_algorithm_and_message() {
        let [pair, other] = [(); 2].map(|()| Ed25519KeyPair::generate().expect("a key"));
        let signature = pair.sign(b"ana").as_ref().to_vec();
        let issuer = verifier(Algorithm::EdDSA, &pair);
        assert!(issuer.verify(b"ana", &signature).is_ok());
        assert!(VALID.get(&issuer.digest(b"ana", &signature)).is_some());
        assert!(issuer.verify(b"ana", &signature).is_ok());

        // The second round shows that a failure is not remembered as a success.
        for _ in 0..2 {
            assert!(issuer.verify(b"ben", &signature).is_err());
            assert!(issuer.verify(b"ana", &other.sign(b"ana").as_ref().to_vec()).is_err());
            assert!(verifier(Algorithm::EdDSA, &other).verify(b"ana", &signature).is_err());
            assert!(verifier(Algorithm::ES256, &pair).verify(b"ana", &signature).is_err());
        }
    }
}
