//! Heuristics for the misuse detector, which warns about retries that the policy fails to protect.
//!
//! They recognise the headers that usually carry an idempotency key, a message id or a webhook signature. They
//! also judge whether a key is so random that two requests with it must come from one sender.

use http::HeaderName;

use crate::base::headers::WANT_STATUS;

// Options of `oncegate init` that write a policy for a sender of webhooks. Warnings quote them.
const STANDARD: &str = "--api webhooks";
const GITHUB: &str = "--api webhooks --sender github";
const SHOPIFY: &str = "--api webhooks --sender shopify";

/// The headers by which a client asks for protection, beside those with `idempoten` in their name.
const CLIENT_KEYS: [&str; 2] = ["click-key", "repeatability-request-id"];

/// The ids that a sender or an SDK adds by itself, each with the options of `init` for its recipe. A service may pass
/// one on to the calls that it makes, so only a second attempt is evidence.
///
/// A trace or request id, such as `X-Request-Id`, is not listed, because several different writes have the same one.
const MESSAGE_IDS: [(&str, Option<&str>); 11] = [
    ("amz-sdk-invocation-id", None),
    ("delivery-key", None),
    ("shopify-webhook-id", Some(SHOPIFY)),
    ("svix-id", Some(STANDARD)),
    ("upstash-message-id", Some("--api qstash")),
    ("webhook-id", Some(STANDARD)),
    ("x-amz-sns-message-id", Some("--api sns")),
    ("x-cloudtasks-taskname", Some("--api cloud-tasks")),
    ("x-github-delivery", Some(GITHUB)),
    ("x-goog-pubsub-message-id", Some("--api pubsub")),
    ("x-shopify-webhook-id", Some(SHOPIFY)),
];

/// The signatures of webhooks. Only the sender adds one, and it delivers again after a failure.
const SIGNATURES: [(&str, &str); 10] = [
    ("paypal-transmission-sig", "--api webhooks --sender paypal"),
    ("shopify-hmac-sha256", SHOPIFY),
    ("stripe-signature", "--api webhooks --sender stripe"),
    ("svix-signature", STANDARD),
    ("upstash-signature", "--api qstash"),
    ("webhook-signature", STANDARD),
    ("x-hub-signature-256", GITHUB),
    ("x-shopify-hmac-sha256", SHOPIFY),
    ("x-slack-signature", "--api webhooks --sender slack"),
    ("x-square-hmacsha256-signature", "--api webhooks --sender square"),
];

/// A shorter key never counts as random.
const RANDOM_BYTES_MIN: usize = 16;
/// A key is random if it changes between digits and letters at least this often.
const RANDOM_TURNS_MIN: usize = 4;
/// A key with so many digits other than 0 is random too. A counter or a time has fewer.
const RANDOM_DIGITS_MIN: usize = 24;

pub(crate) fn is_client_key(name: &HeaderName) -> bool {
    (name.as_str().contains("idempoten") && name != WANT_STATUS)
        || CLIENT_KEYS.contains(&name.as_str())
}

pub(super) fn is_message_id(name: &HeaderName) -> bool {
    MESSAGE_IDS.iter().any(|(known, _)| *known == name.as_str())
}

pub(super) fn is_signature(name: &HeaderName) -> bool {
    SIGNATURES.iter().any(|(known, _)| *known == name.as_str())
}

/// The options of `init` for the sender that adds this header.
pub(super) fn recipe_for(name: &HeaderName) -> Option<&'static str> {
    let mut all =
        MESSAGE_IDS.into_iter().chain(SIGNATURES.map(|(name, sender)| (name, Some(sender))));
    all.find(|(known, _)| *known == name.as_str())?.1
}

/// A header's value without its quotes, as a plugin reports the key.
pub(super) fn unquoted(value: &[u8]) -> &[u8] {
    match value {
        [b'"', key @ .., b'"'] | key => key,
    }
}

/// Whether two callers are unlikely to both choose this key. They might both choose `1` or `order-2027-000001`.
/// A derived key, such as one that an outer gateway has sent, never counts: it is equal for all callers.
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
            || key.iter().filter(|byte| matches!(byte, b'1'..=b'9')).count() >= RANDOM_DIGITS_MIN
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
            ("3141592653-2718281828-1618033988-1414213562", true),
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
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/internals/heuristics.md");
        let page = std::fs::read_to_string(path).expect("the page").to_lowercase();
        let ids = MESSAGE_IDS.map(|(name, _)| name).into_iter();
        for name in ids.chain(CLIENT_KEYS).chain(SIGNATURES.map(|(name, _)| name)) {
            assert!(page.contains(&format!("`{name}`")), "{name}");
        }
    }
}
