//! How the example service reads and validates the header `Idempotency-Key`.
//!
//! Each `self.mistakes("…")` enables a deliberate bug, which the test case of that name must detect.

use super::Service;
use super::wire::{ExampleRequest, Reply};
use crate::attempt::uuid;

/// The longest key that is accepted.
const KEY_BYTES_MAX: usize = 255;

impl Service {
    pub(super) fn key(&self, request: &ExampleRequest) -> Result<Vec<u8>, Reply> {
        let is_key = |name: &str| {
            let exact = self.mistakes("key-header-case");
            if exact {
                name == "Idempotency-Key"
            } else {
                name.eq_ignore_ascii_case("Idempotency-Key")
            }
        };
        let lines = request.headers.iter().filter(|(name, _)| is_key(name));
        let lines: Vec<&[u8]> = lines.map(|(_, value)| value.as_slice()).collect();
        match lines.as_slice() {
            [] if self.mistakes("draft-missing-key") => ignored(),
            [] => Err(refused("Idempotency-Key is missing")),
            [line] => self.value(line),
            [one, other, ..] if one == other && self.mistakes("key-sent-twice") => {
                Ok([one, &b", "[..], other].concat())
            }
            [one, other, ..] if one != other && self.mistakes("key-two-values") => self.value(one),
            _ => Err(refused("Idempotency-Key was sent more than once")),
        }
    }

    fn value(&self, line: &[u8]) -> Result<Vec<u8>, Reply> {
        let unquoted = line.strip_prefix(b"\"").and_then(|rest| rest.strip_suffix(b"\""));
        if unquoted.is_some() && self.mistakes("draft-quoted-key") {
            return Err(refused("Idempotency-Key must be a UUID"));
        }
        let mut key = unquoted.unwrap_or(line).to_vec();
        if self.mistakes("key-letter-case") {
            key.make_ascii_lowercase();
        }
        if key.len() > KEY_BYTES_MAX && self.mistakes("key-long") {
            key.truncate(KEY_BYTES_MAX);
        }
        match key.as_slice() {
            [] if self.mistakes("key-empty") => ignored(),
            [] => Err(refused("Idempotency-Key is empty")),
            key if !key.is_ascii() && self.mistakes("key-not-ascii") => ignored(),
            key if !key.is_ascii() => Err(refused("Idempotency-Key must be ASCII")),
            key if key.len() > KEY_BYTES_MAX => Err(refused("Idempotency-Key is too long")),
            key => Ok(key.to_vec()),
        }
    }
}

/// The bug of ignoring a key. A random key has the same effect: no retry finds the record.
fn ignored() -> Result<Vec<u8>, Reply> {
    Ok(uuid().into_bytes())
}

fn refused(why: &str) -> Reply {
    Reply::problem(400, why)
}
