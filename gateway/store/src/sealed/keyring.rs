//! The keys that encrypt (*seal*) records, and the keyed *tags* that are stored in place of request fingerprints.
//!
//! HKDF-SHA-256 (RFC 5869) derives three values from each key of 32 bytes: a hint, a key for
//! responses, and a key for fingerprints. A tag has this format:
//!
//! ```text
//! version  the fingerprint's version + 128
//! digest   hint of the key (8 bytes) ‖ HMAC-SHA-256 over identity, version, digest (24 bytes)
//! ```
//!
//! The hint identifies the key without revealing it. So a tag of an unknown key is not mistaken for
//! a different request. The 192 bits of the HMAC are enough against collisions.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use hkdf::Hkdf;
use hmac::{Hmac, KeyInit, Mac};
use oncegate_core::{Fingerprint, Identity, hex};
use sha2::Sha256;
use zeroize::Zeroizing;

/// Set in a fingerprint's version where its digest is a tag.
const TAGGED: u8 = 0x80;
const HINT_LEN: usize = 8;
/// The longest key name. Every sealed response contains the name.
const NAME_MAX: usize = 64;

/// One key of a [`Keyring`], with its derived keys.
pub struct SealingKey {
    name: String,
    hint: [u8; HINT_LEN],
    responses: Zeroizing<[u8; 32]>,
    fingerprints: Zeroizing<[u8; 64]>,
}

impl SealingKey {
    /// Derives a key from 32 secret bytes. Its name (1 to 64 bytes) is stored in every response that
    /// it seals.
    pub fn new(name: &str, secret: &[u8; 32]) -> Result<Self, KeyringError> {
        if !(1..=NAME_MAX).contains(&name.len()) {
            return Err(KeyringError::Name);
        }
        let kdf = Hkdf::<Sha256>::new(Some(b"oncegate sealing 1"), secret);
        let derive = |purpose: &str, out: &mut [u8]| {
            // Cannot fail: HKDF gives up to 255 × 32 bytes.
            kdf.expand(purpose.as_bytes(), out).map_err(|_| KeyringError::Name)
        };
        let mut key = Self {
            name: name.to_owned(),
            hint: [0; HINT_LEN],
            responses: Zeroizing::default(),
            fingerprints: Zeroizing::new([0; 64]),
        };
        derive("hint", &mut key.hint)?;
        derive("answers", &mut *key.responses)?;
        derive("fingerprints", &mut *key.fingerprints)?;
        Ok(key)
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// The key of the cipher.
    pub(super) fn responses(&self) -> &[u8; 32] {
        &self.responses
    }

    /// A fingerprint as it is stored under this key.
    pub(super) fn tag(&self, id: &Identity, plain: &Fingerprint) -> Fingerprint {
        let mut mac = <Hmac<Sha256> as KeyInit>::new((&*self.fingerprints).into());
        mac.update(&id.0);
        mac.update(&[plain.version]);
        mac.update(&plain.digest);
        let tag = mac.finalize().into_bytes();
        let mut digest = [0; 32];
        let (hint, rest) = digest.split_at_mut(HINT_LEN);
        hint.copy_from_slice(&self.hint);
        rest.copy_from_slice(&tag[..32 - HINT_LEN]);
        Fingerprint { version: plain.version | TAGGED, digest }
    }
}

impl fmt::Debug for SealingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SealingKey").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Why a key or a keyring is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyringError {
    /// A name is empty or too long.
    Name,
    /// Two keys have the same name or the same secret.
    Twice,
    /// The current key is not in the keyring.
    Current,
}

impl fmt::Display for KeyringError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Name => "the name of a sealing key must have 1 to 64 bytes",
            Self::Twice => "two sealing keys have the same name or the same bytes",
            Self::Current => "the current sealing key is none of those that are there",
        })
    }
}

impl std::error::Error for KeyringError {}

/// All keys that open, and the one that seals.
#[derive(Debug, Default)]
pub struct Keyring {
    keys: Vec<SealingKey>,
    /// The position of the key that seals, counted from 1. With 0, none does.
    current: Arc<AtomicUsize>,
}

/// Changes which key of a [`Keyring`] seals, while a store uses it.
///
/// A key is named by its *id*, `NAME:HINT`. Keys with the same id open each other's records. An id
/// reveals nothing that a sealed record does not.
#[derive(Clone, Debug, Default)]
pub struct SealingSwitch {
    ids: Vec<String>,
    current: Arc<AtomicUsize>,
}

impl SealingSwitch {
    /// The ids of all keys.
    pub fn ids(&self) -> &[String] {
        &self.ids
    }

    /// The id of the key that seals.
    pub fn current(&self) -> Option<&String> {
        self.ids.get(self.current.load(Ordering::Relaxed).checked_sub(1)?)
    }

    /// Seals with this key from now on. With `None`, or an id of another keyring, nothing is sealed.
    pub fn select(&self, id: Option<&String>) {
        let position = self.ids.iter().position(|known| Some(known) == id);
        self.current.store(position.map_or(0, |at| at + 1), Ordering::Relaxed);
    }
}

/// The form in which a fingerprint is stored.
pub(super) enum StoredFingerprint<'a> {
    /// The fingerprint itself.
    Plain,
    /// A tag under this key.
    Tagged(&'a SealingKey),
    /// A tag under a key that is not in the keyring.
    Foreign,
}

impl Keyring {
    /// `current` names the key that seals; without it nothing new is sealed.
    pub fn new(keys: Vec<SealingKey>, current: Option<&str>) -> Result<Self, KeyringError> {
        for (at, key) in keys.iter().enumerate() {
            let mut earlier = keys.iter().take(at);
            if earlier.any(|other| other.name == key.name || other.hint == key.hint) {
                return Err(KeyringError::Twice);
            }
        }
        let position = |name| keys.iter().position(|key| key.name == name);
        let current = match current {
            Some(name) => position(name).ok_or(KeyringError::Current)? + 1,
            None => 0,
        };
        Ok(Self { keys, current: Arc::new(AtomicUsize::new(current)) })
    }

    /// A handle that changes the current key later.
    pub fn switch(&self) -> SealingSwitch {
        let ids = self.keys.iter().map(|key| format!("{}:{}", key.name, hex(&key.hint)));
        SealingSwitch { ids: ids.collect(), current: Arc::clone(&self.current) }
    }

    pub(super) fn current(&self) -> Option<&SealingKey> {
        self.keys.get(self.current.load(Ordering::Relaxed).checked_sub(1)?)
    }

    pub(super) fn named(&self, name: &[u8]) -> Option<&SealingKey> {
        self.keys.iter().find(|key| key.name.as_bytes() == name)
    }

    /// The fingerprint to store: a tag under the current key, or `plain` without one.
    pub(super) fn seal_fingerprint(&self, id: &Identity, plain: &Fingerprint) -> Fingerprint {
        self.current().map_or(*plain, |key| key.tag(id, plain))
    }

    /// Classifies a stored fingerprint.
    pub(super) fn read(&self, stored_fingerprint: &Fingerprint) -> StoredFingerprint<'_> {
        if stored_fingerprint.version & TAGGED == 0 {
            return StoredFingerprint::Plain;
        }
        let known = self.keys.iter().find(|key| stored_fingerprint.digest.starts_with(&key.hint));
        known.map_or(StoredFingerprint::Foreign, StoredFingerprint::Tagged)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &str, byte: u8) -> SealingKey {
        SealingKey::new(name, &[byte; 32]).expect("a key")
    }

    #[test]
    fn a_tag_depends_on_key_identity_version_and_digest() {
        let plain = Fingerprint { version: 1, digest: [7; 32] };
        let id = Identity([1; 32]);
        let tag = key("a", 1).tag(&id, &plain);
        assert_eq!(tag, key("another name", 1).tag(&id, &plain));
        assert_eq!(tag.version, 0x81);
        for other in [
            key("a", 2).tag(&id, &plain),
            key("a", 1).tag(&Identity([2; 32]), &plain),
            key("a", 1).tag(&id, &Fingerprint { version: 2, ..plain }),
            key("a", 1).tag(&id, &Fingerprint { digest: [8; 32], ..plain }),
        ] {
            assert_ne!(tag, other);
            assert_ne!(tag.digest[HINT_LEN..], other.digest[HINT_LEN..]);
        }
    }

    #[test]
    fn a_keyring_tells_its_own_tags_from_foreign_ones() {
        let id = Identity([1; 32]);
        let plain = Fingerprint { version: 1, digest: [7; 32] };
        let ring = Keyring::new(vec![key("a", 1), key("b", 2)], Some("b")).expect("a ring");
        assert!(matches!(ring.read(&plain), StoredFingerprint::Plain));
        let mine = ring.seal_fingerprint(&id, &plain);
        assert!(matches!(ring.read(&mine), StoredFingerprint::Tagged(key) if key.name == "b"));
        let older = key("a", 1).tag(&id, &plain);
        assert!(matches!(ring.read(&older), StoredFingerprint::Tagged(key) if key.name == "a"));
        assert!(matches!(ring.read(&key("c", 3).tag(&id, &plain)), StoredFingerprint::Foreign));
        assert_eq!(Keyring::default().seal_fingerprint(&id, &plain), plain);
    }

    #[test]
    fn invalid_keyrings_are_refused() {
        let ring = |keys, current| Keyring::new(keys, current).expect_err("no ring");
        assert_eq!(ring(vec![key("a", 1), key("a", 2)], None), KeyringError::Twice);
        assert_eq!(ring(vec![key("a", 1), key("b", 1)], None), KeyringError::Twice);
        assert_eq!(ring(vec![key("a", 1)], Some("b")), KeyringError::Current);
        assert_eq!(SealingKey::new("", &[1; 32]).expect_err("no name"), KeyringError::Name);
    }

    #[test]
    fn keys_do_not_print_themselves() {
        let ring = Keyring::new(vec![key("a", 0xab)], Some("a")).expect("a ring");
        assert_eq!(format!("{:?}", ring.current()), "Some(SealingKey { name: \"a\", .. })");
    }
}
