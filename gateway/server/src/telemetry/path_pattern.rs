//! Shows the path of a request in a warning, without anything that may be an id, a token or a key.

use oncegate_policy::matching::Segment;

const SEGMENTS_MAX: usize = 12;
const SEGMENT_BYTES_MAX: usize = 48;

/// The path as the pattern of a route: `/orders/8f3a91/items` becomes `/orders/{id2}/items`.
///
/// `matched` is the pattern of the route that matched the request. Where that has a wildcard, a segment becomes
/// a parameter, unless it consists of words and is not a key of the request (`is_key`).
pub(crate) fn pattern_of(path: &str, matched: &[Segment], is_key: impl Fn(&str) -> bool) -> String {
    let segments = path.split('/').skip(1).take(SEGMENTS_MAX + 1).enumerate();
    let shown = segments.map(|(at, text)| match matched.get(at) {
        _ if at == SEGMENTS_MAX => "/{*rest}".to_owned(),
        Some(Segment::Literal(literal)) => format!("/{literal}"),
        Some(Segment::Param(name)) => format!("/{{{name}}}"),
        Some(Segment::Rest(_)) | None if is_name(text) && !is_key(text) => format!("/{text}"),
        Some(Segment::Rest(_)) | None => format!("/{{id{}}}", at + 1),
    });
    shown.collect()
}

/// Whether a segment consists of words and versions, as `payment_intents` and `shop.v1.OrderService` do.
fn is_name(segment: &str) -> bool {
    const WORD_BYTES_MAX: usize = 15;
    let is_version = |part: &str| matches!(part.as_bytes(), [b'v' | b'V', b'0'..=b'9']);
    let is_words = |part: &str| {
        let mut words = part.split(|letter: char| letter.is_ascii_uppercase()).enumerate();
        words.all(|(at, rest)| {
            // The letters after a capital need a vowel, or must be exactly two. Random tokens rarely pass that.
            let is_pronounced =
                at == 0 || rest.contains(['a', 'e', 'i', 'o', 'u', 'y']) || rest.len() == 2;
            is_pronounced
                && rest.len() <= WORD_BYTES_MAX
                && rest.bytes().all(|byte| byte.is_ascii_lowercase())
        })
    };
    segment.len() <= SEGMENT_BYTES_MAX
        && segment.split(['-', '_', '.']).all(|part| is_version(part) || is_words(part))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_example_shows_words_and_hides_what_may_be_an_id_or_a_token() {
        for shown in ["", "v2", "orders", "payment_intents", "shop.v1.OrderService", "AddItem"] {
            assert!(is_name(shown), "{shown}");
        }
        for hidden in ["17", "cus_9s6X", "XqKvBzRtYw", "qzkvbxrtywplmnhd", "a@shop.test", "a%20b"] {
            assert!(!is_name(hidden), "{hidden}");
        }
    }
}
