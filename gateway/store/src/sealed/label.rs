//! Encrypts (*seals*) and decrypts (*opens*) labels, which a store keeps beside records so that operators can trace
//! their requests.
//!
//! A label has two parts, its digests and its secret. Each is sealed like a [`message`], with the record's identity and
//! the part's role as associated data (the *binding*). The parts are sealed separately, because a store removes the
//! secret earlier than the digests. An empty part stays empty, so that the store knows whether there is something to
//! remove.

use oncegate_core::Identity;

use super::keyring::Keyring;
use super::message;
use crate::{Error, Label};

/// The first byte of each part's binding. Responses and messages use other bytes, so they cannot be opened as labels.
const DIGESTS: u8 = b'l';
const SECRET: u8 = b's';

fn binding(role: u8, id: &Identity) -> Vec<u8> {
    [&[role][..], &id.0].concat()
}

/// Without a current key, the label stays as it is.
pub(super) fn seal(ring: &Keyring, id: &Identity, label: Label) -> Result<Label, Error> {
    let Some(key) = ring.current() else { return Ok(label) };
    let seal = |role, part: Vec<u8>| match part.is_empty() {
        true => Ok(part),
        false => message::seal_bound(key, &binding(role, id), &part),
    };
    Ok(Label { digests: seal(DIGESTS, label.digests)?, secret: seal(SECRET, label.secret)? })
}

/// `None` if a part does not open.
pub(super) fn open(
    ring: &Keyring,
    accepts_unsealed: bool,
    id: &Identity,
    label: Label,
) -> Option<Label> {
    let open = |role, part: Vec<u8>| match part.is_empty() {
        true => Some(part),
        false => message::open(ring, accepts_unsealed, &binding(role, id), part).ok(),
    };
    Some(Label { digests: open(DIGESTS, label.digests)?, secret: open(SECRET, label.secret)? })
}
