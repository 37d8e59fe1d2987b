//! The digests by which a write is recognised when it comes again. They hold no key and no credential.

use std::sync::{Arc, LazyLock};

use http::request::Parts;
use http::{HeaderName, header};
use oncegate_http::Peer;
use xxhash_rust::xxh3::{Xxh3Default, xxh3_64, xxh3_64_with_seed as hash};

use super::keys::{is_idempotency_header, is_other_key_header, is_random, unquoted};
use super::sender;

/// Further keys of one request are ignored.
const KEYS_MAX: usize = 3;
/// Bodies are compared by their length and by this many bytes, so that an upload costs no more than an order.
const BODY_BYTES_COMPARED: usize = 4096;

/// Random, so that a client cannot choose the slot of its request.
static SEED: LazyLock<u64> = LazyLock::new(rand::random);

pub(crate) fn digest_of(bytes: &[u8]) -> u64 {
    hash(bytes, *SEED)
}

/// The head of a write, before the gateway adds or removes a key.
#[derive(Clone, Copy)]
pub(crate) struct WriteHead<'a> {
    pub(crate) parts: &'a Parts,
    pub(crate) scope_header: Option<&'a str>,
    /// The key that a plugin has found.
    pub(crate) found_key: Option<&'a str>,
    pub(crate) is_protected: bool,
}

/// The keys of one write. There is at least one.
pub(crate) struct WriteKeys([Option<WriteKey>; KEYS_MAX]);

pub(super) struct WriteKey {
    /// Of the key alone.
    pub(super) value: u64,
    /// Of the key, the method and the URL. Also of the sender, unless the key is random.
    pub(super) request: u64,
    /// `None` for the key that a plugin has found.
    pub(super) header: Option<HeaderName>,
}

impl WriteKeys {
    /// `None` if the request has no key.
    pub(crate) fn of(head: WriteHead<'_>) -> Option<Self> {
        let mut keys = Self(Default::default());
        if let Some(key) = head.found_key {
            keys.add(head, key.as_bytes(), None);
        }
        keys.add_headers(head, is_idempotency_header);
        if keys.is_empty() && !head.is_protected {
            keys.add_headers(head, is_other_key_header);
        }
        (!keys.is_empty()).then_some(keys)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &WriteKey> {
        self.0.iter().map_while(Option::as_ref)
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        self.iter().any(|known| known.value == digest_of(key))
    }

    fn is_empty(&self) -> bool {
        self.0[0].is_none()
    }

    fn add_headers(&mut self, head: WriteHead<'_>, is_key: fn(&HeaderName) -> bool) {
        for (name, value) in head.parts.headers.iter().filter(|(name, _)| is_key(name)) {
            self.add(head, unquoted(value.as_bytes()), Some(name));
        }
    }

    fn add(&mut self, head: WriteHead<'_>, key: &[u8], header: Option<&HeaderName>) {
        if key.is_empty() || self.contains(key) {
            return;
        }
        let Some(free) = self.0.iter_mut().find(|slot| slot.is_none()) else { return };
        let Parts { method, uri, headers, extensions, .. } = head.parts;
        let host = uri.authority().map(|authority| authority.as_str().as_bytes());
        let host = host.or_else(|| Some(headers.get(header::HOST)?.as_bytes()));
        let target = uri.path_and_query().map_or("", |target| target.as_str());
        let value = digest_of(key);
        let mut request = value;
        for part in [method.as_str().as_bytes(), host.unwrap_or_default(), target.as_bytes()] {
            request = hash(part, request);
        }
        if !is_random(key) {
            let subject = extensions.get::<Arc<Peer>>().and_then(|peer| peer.subject.as_deref());
            let seed = digest_of(subject.unwrap_or_default().as_bytes());
            request ^= sender::digest(headers, head.scope_header, seed);
        }
        *free = Some(WriteKey { value, request, header: header.cloned() });
    }
}

pub(crate) fn body_digest(body: &[u8]) -> u64 {
    xxh3_64(&body[..body.len().min(BODY_BYTES_COMPARED)]) ^ body.len() as u64
}

/// [`body_digest`] for a body that comes in pieces.
#[derive(Default)]
pub(crate) struct BodyHasher {
    start: Xxh3Default,
    pub(crate) length: u64,
}

impl BodyHasher {
    pub(crate) fn add(&mut self, piece: &[u8]) {
        let room = (BODY_BYTES_COMPARED as u64).saturating_sub(self.length) as usize;
        self.start.update(&piece[..piece.len().min(room)]);
        self.length += piece.len() as u64;
    }

    pub(crate) fn digest(&self) -> u64 {
        self.start.digest() ^ self.length
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_has_one_digest_however_it_is_cut() {
        let bytes: Vec<u8> = (0..=250).cycle().take(10_000).collect();
        for body in [0, 1, 240, 4095, 4096, 4097, 10_000].map(|length| &bytes[..length]) {
            for size in [1, 7, 4096, 9000] {
                let mut hasher = BodyHasher::default();
                body.chunks(size).for_each(|piece| hasher.add(piece));
                assert_eq!(hasher.digest(), body_digest(body), "{} by {size}", body.len());
            }
        }
    }
}
