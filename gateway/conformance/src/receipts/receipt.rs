//! Builds and reads the header `Idempotency-Receipt`.
//!
//! A request carries a list of receipts in it. The API *confirms* that it has stored one by returning it in the
//! same header of the response.

use crate::attempt::{Attempt, uuid};
use crate::http1::Response;

const HEADER: &str = "Idempotency-Receipt";
/// The length of an ID and of a digest, in hex digits.
const DIGITS: usize = 64;

/// A receipt, sent as `ID.DIGEST`. An API treats both parts as opaque, so the tests use random values.
#[derive(Clone)]
pub(super) struct Receipt {
    id: String,
    digest: String,
}

impl Receipt {
    pub(super) fn new() -> Self {
        Self { id: random_digits(), digest: random_digits() }
    }

    /// The same ID with the digest of another request.
    pub(super) fn with_other_digest(&self) -> Self {
        Self { id: self.id.clone(), digest: random_digits() }
    }

    /// The same ID with a digest of one repeated digit, which a constraint of the tested database refuses.
    pub(super) fn with_digest_of(&self, digit: char) -> Self {
        Self { id: self.id.clone(), digest: digit.to_string().repeat(DIGITS) }
    }
}

/// The same request with these receipts. Without any, it has no such header.
pub(super) fn with(attempt: &Attempt, receipts: &[&Receipt]) -> Attempt {
    let list: Vec<String> =
        receipts.iter().map(|Receipt { id, digest }| format!("{id}.{digest}")).collect();
    let keys = if list.is_empty() { Vec::new() } else { vec![list.join(", ").into_bytes()] };
    Attempt { header: HEADER.to_owned(), keys, ..attempt.clone() }
}

/// Whether the response confirms one of the request's receipts, with its digest.
pub(super) fn confirms(response: &Response, attempt: &Attempt) -> bool {
    let sent = String::from_utf8_lossy(&attempt.keys.concat()).into_owned();
    confirmed(response).any(|receipt| sent.split(", ").any(|sent_receipt| sent_receipt == receipt))
}

/// Whether the response confirms any receipt at all.
pub(super) fn has_header(response: &Response) -> bool {
    confirmed(response).next().is_some()
}

fn confirmed(response: &Response) -> impl Iterator<Item = &str> {
    let lines = response.headers.iter().filter(|(name, _)| name.eq_ignore_ascii_case(HEADER));
    lines.flat_map(|(_, list)| list.split(',')).map(str::trim).filter(|entry| !entry.is_empty())
}

fn random_digits() -> String {
    [uuid(), uuid()].concat().replace('-', "")
}
