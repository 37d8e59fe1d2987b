//! What counts as a key of a write, and whether a key alone shows that two requests have one sender.

use http::HeaderName;

/// Key headers without `idempoten` in their name. The manual lists them.
///
/// A warning advises reading the key from such a header, so each must identify one operation. A trace or
/// request id, such as `X-Request-Id`, does not: a service passes it on to every call that it makes.
const OTHER_KEY_HEADERS: [&str; 12] = [
    "amz-sdk-invocation-id",
    "delivery-key",
    "repeatability-request-id",
    "shopify-webhook-id",
    "svix-id",
    "upstash-message-id",
    "webhook-id",
    "x-amz-sns-message-id",
    "x-cloudtasks-taskname",
    "x-github-delivery",
    "x-goog-pubsub-message-id",
    "x-shopify-webhook-id",
];

/// A shorter key never counts as random.
const RANDOM_BYTES_MIN: usize = 16;
/// How often digits and letters take turns in a random key, at least.
const RANDOM_TURNS_MIN: usize = 4;

pub(super) fn is_idempotency_header(name: &HeaderName) -> bool {
    const PART: &str = "idempoten";
    name.as_str().starts_with(PART) || name.as_str().contains(PART)
}

/// Such a header counts only in a request without another key.
pub(super) fn is_other_key_header(name: &HeaderName) -> bool {
    OTHER_KEY_HEADERS.contains(&name.as_str())
}

/// A header's value without its quotes, as a plugin reports the key.
pub(super) fn unquoted(value: &[u8]) -> &[u8] {
    match value {
        [b'"', key @ .., b'"'] | key => key,
    }
}

/// Whether two callers would hardly choose this key both, as they would `1` or `order-2027-000001`. A
/// derived key is equal for all callers, also one that an outer gateway has sent.
pub(super) fn is_random(key: &[u8]) -> bool {
    let is_uuid = |part: &[u8]| {
        let has_dashes =
            part[8] == b'-' && part[13] == b'-' && part[18] == b'-' && part[23] == b'-';
        has_dashes && part[..8].iter().all(u8::is_ascii_hexdigit)
    };
    let is_turn = |pair: &&[u8]| matches!(pair, [b'0'..=b'9', b'a'..=b'z' | b'A'..=b'Z'] | [b'a'..=b'z' | b'A'..=b'Z', b'0'..=b'9']);
    key.len() >= RANDOM_BYTES_MIN
        && !key.starts_with(b"derived:")
        && (key.windows(36).any(is_uuid)
            || key.windows(2).filter(is_turn).nth(RANDOM_TURNS_MIN - 1).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_ids_are_random_and_counters_and_dates_are_not() {
        for (key, expected) in [
            ("8e03978e-40d5-43e8-bc93-6894a57f9324", true),
            ("retry-00000000-0000-0000-0000-000000000001", true),
            ("01ARZ3NDEKTSV4RRFFQ69G5FAV", true),
            ("9f86d081884c7d659a2feaa0c55ad015", true),
            ("derived:9f86d081884c7d659a2feaa0c55ad015", false),
            ("1", false),
            ("a1b2c3", false),
            ("00000000000000000000000000000001", false),
            ("order-2027-000001", false),
            ("createOrderForCustomer17", false),
            ("payout-2027-01-05T09:00:00Z", false),
        ] {
            assert_eq!(is_random(key.as_bytes()), expected, "{key}");
        }
    }

    #[test]
    fn the_manual_lists_every_key_header() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/operations/ran-twice.md");
        let page = std::fs::read_to_string(path).expect("the page").to_lowercase();
        for name in OTHER_KEY_HEADERS {
            assert!(page.contains(&format!("`{name}`")), "{name}");
        }
    }
}
