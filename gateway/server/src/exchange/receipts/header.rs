//! Writes the header `Idempotency-Receipt` of a request, and checks the copy that the upstream returns. A
//! *receipt* is `ID.DIGEST`. The upstream stores it with its effect, and recognises a retry by it.
//!
//! A key that is derived from the content may be sent again on purpose after its retention, while the upstream
//! still has the key's receipt. So each execution of such a key has a random *serial*, which gives it a second
//! receipt. A response that confirms only the key's receipt is from another execution. A deliberate repeat is then
//! sent again without the key's receipt.
//!
//! The key's receipt is sent too, because 0.4.0 and a gateway with a new store look for no other.

use http::{HeaderMap, HeaderValue};
use oncegate_core::hex;
use sha2::{Digest, Sha256};

use crate::base::headers;
use crate::exchange::execution::permit::Dispatched;
use crate::exchange::execution::stage::Keyed;
use crate::exchange::keys::lookup::Receipt;
use crate::records::label::Serial;

/// What a response says about the receipts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Confirmation {
    /// The response is the one that the upstream keeps for this request.
    Confirmed,
    /// The upstream has the id with another digest: the response is that of another request.
    OtherRequest,
    /// The response names the receipt of a key from the content, and not that of this execution.
    OtherExecution,
    /// As `OtherExecution`, but for a key that is an id, so the response is that of an earlier attempt. Such a
    /// request has a serial only during an overlap, or if it took over a record of 0.5.0, which mistook some ids
    /// for content.
    EarlierAttempt,
    /// The response names none of the ids.
    Missing,
}

/// The serial of a new execution, if its key needs one.
pub(crate) fn new_serial(keyed: &Keyed) -> Option<Serial> {
    keyed.plan.receipts.as_ref()?.has_content_key().then(rand::random)
}

/// Adds the header to the upstream request, if it has receipts.
pub(crate) fn attach(keyed: &mut Keyed, serials: &[Serial]) {
    let Some(receipts) = &keyed.plan.receipts else { return };
    let value = value_of(keyed, serials, &receipts.list);
    keyed.buffered.parts.headers.insert(headers::RECEIPT, value);
}

pub(super) fn is_confirmed(keyed: &Keyed, permit: &Dispatched, response: &HeaderMap) -> bool {
    confirmation(keyed, &permit.reservation().serials, response) == Confirmation::Confirmed
}

/// Compares the receipts in the response with the request's. Case is ignored, because databases may change the
/// case of hexadecimal digits.
pub(super) fn confirmation(
    keyed: &Keyed,
    serials: &[Serial],
    response: &HeaderMap,
) -> Confirmation {
    let Some(receipts) = &keyed.plan.receipts else { return Confirmation::Missing };
    let lines = response.get_all(headers::RECEIPT);
    let sent = keyed.buffered.parts.headers.get(headers::RECEIPT);
    if sent.is_some_and(|sent| lines.iter().eq([sent])) {
        return Confirmation::Confirmed;
    }
    let lines = lines.iter().filter_map(|line| line.to_str().ok());
    let mut found = Confirmation::Missing;
    for (id, digest) in lines.flat_map(|line| line.split(',')).filter_map(split) {
        if serials.iter().any(|serial| id_of(serial).eq_ignore_ascii_case(id)) {
            return Confirmation::Confirmed;
        }
        for matching in
            receipts.list.iter().filter(|receipt| hex(&receipt.id.0).eq_ignore_ascii_case(id))
        {
            found = match serials.is_empty() {
                true if hex(&matching.digest).eq_ignore_ascii_case(digest) => {
                    return Confirmation::Confirmed;
                }
                true => Confirmation::OtherRequest,
                false
                    if matching.content_retention.is_none()
                        || found == Confirmation::EarlierAttempt =>
                {
                    Confirmation::EarlierAttempt
                }
                false => Confirmation::OtherExecution,
            };
        }
    }
    found
}

fn value_of(keyed: &Keyed, serials: &[Serial], of_key: &[Receipt]) -> HeaderValue {
    // Each receipt has 64 digits, a dot, 64 digits and a separator of two bytes.
    let mut text = String::with_capacity(131 * (serials.len() + of_key.len()));
    let mut add = |id: &str, digest: &[u8]| {
        let separator = if text.is_empty() { "" } else { ", " };
        text.extend([separator, id, ".", &hex(digest)]);
    };
    for serial in serials {
        add(&id_of(serial), &keyed.plan.primary.fingerprint.digest);
    }
    for (n, Receipt { id, digest, .. }) in of_key.iter().enumerate() {
        if of_key[..n].iter().all(|earlier| earlier.id != *id) {
            add(&hex(&id.0), digest);
        }
    }
    HeaderValue::try_from(text).expect("digits, dots and commas are valid in a header")
}

fn id_of(serial: &Serial) -> String {
    hex(&Sha256::digest(serial)[..])
}

/// Splits a receipt into id and digest. `None` if the digest is malformed, as when a short database column has cut
/// it. It must not be mistaken for the digest of another request.
fn split(receipt: &str) -> Option<(&str, &str)> {
    let (id, digest) = receipt.trim().split_once('.')?;
    (digest.len() == 64 && digest.bytes().all(|digit| digit.is_ascii_hexdigit()))
        .then_some((id, digest))
}
