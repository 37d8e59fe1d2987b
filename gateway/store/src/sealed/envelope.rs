//! Encrypts (*seals*) and decrypts (*opens*) a stored response. The encrypted form is called an *envelope*.
//!
//! In memory it is an [`StoredResponse`] with status 0, which no upstream can send, no headers, and the
//! envelope as its body. Stores give it its own encoding (see [`crate::record`]), so a release
//! without sealing treats it as unreadable.
//!
//! ```text
//! 0        1, the format
//! 1        length of the key's name
//! 2        the key's name
//! …  1     0, or 1: compressed (LZ4 block, after its plain length in 4 bytes)
//! …  24    nonce, random
//! …        XChaCha20-Poly1305 of the response's bytes, with its tag of 16 bytes
//! ```
//!
//! The associated data is a fixed label, everything before the nonce, the kind of the response, and
//! the record's identity. Random nonces of 192 bits do not repeat, so a key can seal any number of
//! responses.

use chacha20poly1305::aead::{Aead, Payload};
use chacha20poly1305::{KeyInit, XChaCha20Poly1305, XNonce};
use oncegate_core::{Identity, StoredResponse};

use super::compression::{compressed, decompressed};
use super::keyring::{Keyring, SealingKey};
use crate::record::{decode_response, encode_response};
use crate::{Certainty, Error, ErrorKind};

const FORMAT: u8 = 1;
const LABEL: &[u8] = b"oncegate sealed answer 1";
const NONCE_LEN: usize = 24;
/// How many different reasons for not opening are logged. It is limited because key names come from
/// the store.
pub(super) const CAUSES_MAX: usize = 64;

/// The kind of a sealed response. One kind never opens as the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ResponseKind {
    /// A response to replay.
    Finished,
    /// The response of an execution with an unknown outcome.
    Ambiguous,
}

impl ResponseKind {
    fn code(self) -> u8 {
        match self {
            Self::Finished => b'k',
            Self::Ambiguous => b'u',
        }
    }
}

/// Whether this is an envelope.
pub(super) fn is_sealed(response: &StoredResponse) -> bool {
    response.status == 0
}

/// The associated data that ties a response to its kind and its record. It cannot be opened with other values.
fn binding(kind: ResponseKind, id: &Identity) -> Vec<u8> {
    [&[kind.code()][..], &id.0].concat()
}

fn associated_data(head: &[u8], binding: &[u8]) -> Vec<u8> {
    [LABEL, head, binding].concat()
}

fn cipher(key: &SealingKey) -> XChaCha20Poly1305 {
    XChaCha20Poly1305::new(key.responses().into())
}

/// Seals a response for the record with this identity.
pub(super) fn seal(
    key: &SealingKey,
    id: &Identity,
    kind: ResponseKind,
    response: &StoredResponse,
    compress_above: Option<usize>,
) -> Result<StoredResponse, Error> {
    let mut plain = Vec::new();
    encode_response(response, &mut plain);
    let body = seal_bytes(key, &binding(kind, id), &plain, compress_above)?;
    Ok(StoredResponse { status: 0, headers: Vec::new(), body })
}

/// Makes an envelope that opens only with the same `binding`.
pub(super) fn seal_bytes(
    key: &SealingKey,
    binding: &[u8],
    plain: &[u8],
    compress_above: Option<usize>,
) -> Result<Vec<u8>, Error> {
    let smaller =
        compress_above.filter(|above| plain.len() > *above).and_then(|_| compressed(plain));
    let mut body = vec![FORMAT, key.name().len() as u8];
    body.extend_from_slice(key.name().as_bytes());
    body.push(u8::from(smaller.is_some()));
    let aad = associated_data(&body, binding);
    let mut nonce = [0; NONCE_LEN];
    getrandom::fill(&mut nonce).map_err(|error| {
        Error::unavailable("the system gives no random bytes to seal with").because(error)
    })?;
    let msg = smaller.as_deref().unwrap_or(plain);
    let sealed = cipher(key).encrypt(&XNonce::from(nonce), Payload { msg, aad: &aad });
    let sealed = sealed.map_err(|_| {
        Error::new(ErrorKind::Refused, Certainty::NotApplied, "the response is too large to seal")
    })?;
    body.extend_from_slice(&nonce);
    body.extend_from_slice(&sealed);
    Ok(body)
}

/// Opens an envelope. The error is a message for the operator.
pub(super) fn open(
    ring: &Keyring,
    id: &Identity,
    kind: ResponseKind,
    sealed: &StoredResponse,
) -> Result<StoredResponse, String> {
    let parts = Envelope::read(&sealed.body).ok_or("its sealed response is damaged")?;
    let Some(key) = ring.named(parts.name) else {
        let name = String::from_utf8_lossy(parts.name);
        return Err(format!("its response is sealed with {name:?}, a key that is not configured"));
    };
    let opened = parts.decrypt(key, &binding(kind, id)).ok_or_else(|| {
        let name = key.name();
        format!(
            "its response cannot be decrypted with the key {name:?}: it was changed, it belongs to \
             another record, or it was sealed with a different key of that name"
        )
    })?;
    let plain = if parts.compressed { decompressed(&opened) } else { Some(opened) };
    let response = plain.and_then(|plain| decode_response(&plain));
    response
        .filter(|response| !is_sealed(response))
        .ok_or_else(|| "its response was decrypted, but is malformed".to_owned())
}

/// The parts of an envelope.
pub(super) struct Envelope<'a> {
    head: &'a [u8],
    /// The name of the key.
    pub(super) name: &'a [u8],
    compressed: bool,
    nonce: [u8; NONCE_LEN],
    sealed: &'a [u8],
}

impl<'a> Envelope<'a> {
    /// `None` if the envelope was changed, or sealed with another key or binding.
    pub(super) fn decrypt(&self, key: &SealingKey, binding: &[u8]) -> Option<Vec<u8>> {
        let payload = Payload { msg: self.sealed, aad: &associated_data(self.head, binding) };
        cipher(key).decrypt(&XNonce::from(self.nonce), payload).ok()
    }

    pub(super) fn read(body: &'a [u8]) -> Option<Self> {
        let ([format, len], rest) = body.split_first_chunk()?;
        let (name, rest) = rest.split_at_checked(usize::from(*len))?;
        let ([flag], rest) = rest.split_first_chunk()?;
        let head = body.get(..body.len() - rest.len())?;
        let (nonce, sealed) = rest.split_first_chunk()?;
        let compressed = match (*format, *flag) {
            (FORMAT, 0) => false,
            (FORMAT, 1) => true,
            _ => return None,
        };
        Some(Self { head, name, compressed, nonce: *nonce, sealed })
    }
}

#[cfg(test)]
mod tests {
    use oncegate_core::{Fingerprint, State};

    use super::*;
    use crate::record::{StoredRecord, decode};

    const ID: Identity = Identity([1; 32]);

    fn key(name: &str, byte: u8) -> SealingKey {
        SealingKey::new(name, &[byte; 32]).expect("a key")
    }

    fn ring(keys: Vec<SealingKey>) -> Keyring {
        Keyring::new(keys, None).expect("a ring")
    }

    fn response(body: &[u8]) -> StoredResponse {
        let headers = vec![("content-type".to_owned(), b"text/plain".to_vec())];
        StoredResponse { status: 201, headers, body: body.to_vec() }
    }

    #[test]
    fn what_is_sealed_opens_for_its_own_record_and_kind_alone() {
        let plain = response(b"the body");
        let sealed = seal(&key("a", 1), &ID, ResponseKind::Finished, &plain, None).expect("sealed");
        assert!(is_sealed(&sealed) && sealed.headers.is_empty());
        assert!(!sealed.body.windows(8).any(|part| part == b"the body"));
        let ring = ring(vec![key("b", 2), key("a", 1)]);
        assert_eq!(open(&ring, &ID, ResponseKind::Finished, &sealed), Ok(plain.clone()));
        assert!(open(&ring, &ID, ResponseKind::Ambiguous, &sealed).is_err());
        assert!(open(&ring, &Identity([2; 32]), ResponseKind::Finished, &sealed).is_err());
        let again = seal(&key("a", 1), &ID, ResponseKind::Finished, &plain, None).expect("sealed");
        assert_ne!(again.body, sealed.body, "a nonce came twice");
    }

    /// Old envelopes must still open. Never change the golden lines; only add new ones.
    #[test]
    fn golden_envelopes_open() {
        let golden = include_str!("golden.txt");
        let ring = ring(vec![key("a", 1)]);
        let plain = response(&[b'x'; 200]);
        let lines: Vec<&str> = golden.lines().filter(|line| !line.starts_with('#')).collect();
        let [tag, sealed @ ..] = &lines[..] else { panic!("no lines") };
        assert_eq!(sealed.len(), 2);
        for line in sealed {
            let bytes = oncegate_core::unhex(line).expect("hexadecimal");
            let StoredRecord::Readable(record) = decode(&bytes) else { panic!("{line}") };
            let State::Completed { response, .. } = record.state else { panic!("{line}") };
            assert_eq!(open(&ring, &ID, ResponseKind::Finished, &response), Ok(plain.clone()));
        }
        let stored_fingerprint = Fingerprint { version: 1, digest: [7; 32] };
        let stored_fingerprint = key("a", 1).tag(&ID, &stored_fingerprint);
        assert_eq!(
            *tag,
            format!(
                "{:02x}{}",
                stored_fingerprint.version,
                oncegate_core::hex(&stored_fingerprint.digest)
            )
        );
    }

    #[test]
    fn another_key_of_the_same_name_does_not_open_it() {
        let sealed =
            seal(&key("a", 1), &ID, ResponseKind::Finished, &response(b"x"), None).expect("sealed");
        let why = open(&ring(vec![key("a", 2)]), &ID, ResponseKind::Finished, &sealed)
            .expect_err("closed");
        assert!(why.contains("\"a\""), "{why}");
        let why =
            open(&ring(Vec::new()), &ID, ResponseKind::Finished, &sealed).expect_err("closed");
        assert!(why.contains("not configured"), "{why}");
    }

    #[test]
    fn no_bit_and_no_length_can_be_changed() {
        let ring = ring(vec![key("a", 1)]);
        for above in [None, Some(0)] {
            let plain = response(&[b'x'; 200]);
            let sealed =
                seal(&key("a", 1), &ID, ResponseKind::Finished, &plain, above).expect("sealed");
            assert_eq!(open(&ring, &ID, ResponseKind::Finished, &sealed), Ok(plain));
            for at in 0..sealed.body.len() {
                for bit in 0..8 {
                    let mut changed = sealed.clone();
                    changed.body[at] ^= 1 << bit;
                    assert!(
                        open(&ring, &ID, ResponseKind::Finished, &changed).is_err(),
                        "{at}.{bit}"
                    );
                }
                let mut cut = sealed.clone();
                cut.body.truncate(at);
                assert!(open(&ring, &ID, ResponseKind::Finished, &cut).is_err(), "cut at {at}");
            }
        }
    }

    #[test]
    fn large_responses_are_compressed_where_that_helps() {
        let ring = ring(vec![key("a", 1)]);
        let mut noise = vec![0; 4096];
        getrandom::fill(&mut noise).expect("random bytes");
        for (body, above, smaller) in [
            (vec![b'x'; 4096], Some(1024), true),
            (vec![b'x'; 4096], Some(8192), false),
            (vec![b'x'; 4096], None, false),
            (noise, Some(1024), false),
        ] {
            let plain = response(&body);
            let sealed =
                seal(&key("a", 1), &ID, ResponseKind::Finished, &plain, above).expect("sealed");
            assert_eq!(sealed.body.len() < body.len(), smaller, "{above:?}");
            assert_eq!(open(&ring, &ID, ResponseKind::Finished, &sealed), Ok(plain));
        }
    }
}
