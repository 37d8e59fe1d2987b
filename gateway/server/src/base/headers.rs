//! Defines the gateway's own HTTP headers, and helpers that edit header maps. `make reference` writes the table of
//! these headers into the manual.

use http::header::AsHeaderName;
use http::{HeaderMap, HeaderName, HeaderValue};
use oncegate_core::StoredResponse;
use oncegate_http::headers::remove_all;

/// Defines each header together with its row in the manual: direction and meaning.
macro_rules! headers {
    ($($constant:ident $name:literal $direction:literal $meaning:literal;)+) => {
        $(pub(crate) const $constant: HeaderName = HeaderName::from_static($name);)+
        #[cfg(test)]
        const ROWS: &[[&str; 3]] = &[$([$name, $direction, $meaning]),+];
    };
}

headers! {
    KEY "idempotency-key" "request" "The key, on most routes. Sent upstream too, unless `forward_as` changes that.";
    X_KEY "x-idempotency-key" "request" "Removed with `Idempotency-Key` if `forward_as = false`.";
    STATUS "idempotency-status" "response" "The [outcome](#outcomes). Also read from an upstream that is a gateway.";
    WANT_STATUS "want-idempotency-status" "request" "With any value: also a route that is not guarded, or is in shadow mode, sends `Idempotency-Status`, as `passed` or `pass-failed`. A client can then tell such a response from that of a proxy.";
    EXPIRES "idempotency-expires" "response" "When the record expires, as an HTTP date.";
    REPLAYED "idempotent-replayed" "response" "`true` on a stored response, also with the outcome \
                                               `unknown`.";
    COMPLETED "idempotency-completed" "response" "With `replayed`: when the first execution finished, as an HTTP date.";
    RETRY "idempotency-retry" "error" "How to retry: `same-key`, `new-key`, `after-resolution` or `never`.";
    HOP "idempotency-hop" "response" "`first`, with a release or a refusal: no other gateway had forwarded the request. See [Nested calls](statuses.md#nested-calls).";
    FENCE "idempotency-fence" "to upstream" "With `forward_fence`: a number that rises with each reservation of a key.";
    RECEIPT "idempotency-receipt" "to and from upstream"
        "With `receipts`: `ID.DIGEST`, which the upstream stores with its effect and repeats in \
         its response. See [Receipts](../guide/receipts.md).";
    KEEP "idempotency-keep" "from upstream" "`no`: deliver this response once, and store only a \
                                             tombstone.";
    REQUEST_ID "repeatability-request-id" "request" "The key of a [repeatable request](contracts.md#oasis-repeatable-requests).";
    FIRST_SENT "repeatability-first-sent" "request" "With `contract.repeatability`: the time of its first attempt.";
    REPEATABILITY_RESULT "repeatability-result" "response" "With `contract.repeatability`: `accepted` or `rejected`.";
    TRACE "idempotency-trace" "record only" "The `traceparent` of the execution.";
    REASON "idempotency-reason" "record only" "A non-standard reason phrase of the status line.";
}

/// Removed from requests of clients and from responses of upstreams.
const GATEWAY_ONLY: [HeaderName; 11] =
    [STATUS, EXPIRES, REPLAYED, COMPLETED, RETRY, HOP, FENCE, RECEIPT, KEEP, TRACE, REASON];

/// The `traceparent` that is stored with a response.
pub(crate) fn trace_of(response: &StoredResponse) -> Option<&str> {
    let (_, value) = response.headers.iter().find(|(name, _)| *name == TRACE.as_str())?;
    std::str::from_utf8(value).ok()
}

/// Whether this entry among the headers of a stored response is internal data, and not a header to replay.
/// Internal names have a colon, except for `TRACE` and `REASON`.
pub(crate) fn is_record_metadata(name: &str) -> bool {
    name.contains(':') || [TRACE.as_str(), REASON.as_str()].contains(&name)
}

/// Whether only a gateway may set this header. That includes `idempotency_receipt`: CGI and similar interfaces
/// treat `_` and `-` alike, so a client could otherwise send a receipt in that spelling.
pub(crate) fn is_gateway_only(name: &HeaderName) -> bool {
    name.as_str().starts_with("idempoten")
        && (GATEWAY_ONLY.contains(name) || name == "idempotency_receipt")
}

/// Removes the key that a client sent.
pub(crate) fn strip_keys(headers: &mut HeaderMap) {
    remove_all(headers, |name| [KEY, X_KEY].contains(name));
}

pub(crate) fn strip_gateway_only(headers: &mut HeaderMap) {
    remove_all(headers, is_gateway_only);
}

/// Adds a missing item to a list header, and joins its lines into one.
pub(crate) fn add_to_list(headers: &mut HeaderMap, name: HeaderName, item: &str) {
    let lines = headers.get_all(&name).iter().filter_map(|value| value.to_str().ok());
    let items = lines.flat_map(|line| line.split(',')).map(str::trim);
    let mut items: Vec<&str> = items.filter(|item| !item.is_empty()).collect();
    if items.iter().any(|known| known.eq_ignore_ascii_case(item)) {
        return;
    }
    items.push(item);
    if let Ok(list) = HeaderValue::from_str(&items.join(", ")) {
        headers.insert(name, list);
    }
}

/// The value of a header that has exactly one line.
pub(crate) fn sole_value(headers: &HeaderMap, name: impl AsHeaderName) -> Option<&HeaderValue> {
    let mut lines = headers.get_all(name).iter();
    lines.next().filter(|_| lines.next().is_none())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gateway_only_headers_are_stripped() {
        let mut headers = HeaderMap::new();
        headers.insert(REPLAYED, "true".parse().expect("value"));
        headers.insert(STATUS, "fresh".parse().expect("value"));
        strip_gateway_only(&mut headers);
        assert!(headers.is_empty());
    }
}

#[cfg(test)]
mod reference {
    /// Standard headers that the gateway reads or writes.
    const STANDARD: &str = "\
| `Retry-After` | error | Seconds to wait, if waiting helps. From an upstream, it is evidence for a 408 or 503. |
| `Cache-Control` | error | `no-store`. |
| `Link` | error | The error's page, with `problems.base_url`. |
| `Forwarded` | to upstream | The client's address, host and scheme. Believed only from `listener.trusted_proxies`. |
| `X-Forwarded-*` | to upstream | The same, in `-For`, `-Host` and `-Proto`. |
| `Via` | to upstream | The gateway adds itself. |
| `Traceparent` | to upstream | With tracing, the gateway's span. Otherwise unchanged, like `tracestate`. |
| `Proxy-Status` | from upstream | A proxy's error (RFC 9209) can prove that nothing was sent. |
";

    #[test]
    fn the_reference_lists_every_header() {
        let definitions = include_str!("headers.rs").matches(concat!("HeaderName", "::")).count();
        assert_eq!(definitions, 1, "define each header in `headers!`");

        let mut table = "| header | direction | meaning |\n|---|---|---|\n".to_owned();
        for [name, direction, meaning] in super::ROWS {
            let words = name.split('-').map(|word| word[..1].to_uppercase() + &word[1..]);
            let name = words.collect::<Vec<_>>().join("-");
            table += &format!("| `{name}` | {direction} | {meaning} |\n");
        }
        let path =
            concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/headers-and-errors.md");
        let begin = "<!-- begin: headers -->\n";
        let end = "<!-- end: headers -->";
        let page = std::fs::read_to_string(path).expect("the page");
        let (before, rest) = page.split_once(begin).expect("the first mark");
        let (_, after) = rest.split_once(end).expect("the second mark");
        let expected = [before, begin, &table, STANDARD, end, after].concat();
        if std::env::var_os("ONCEGATE_WRITE_REFERENCE").is_some() {
            std::fs::write(path, expected).expect("written");
        } else {
            assert!(page == expected, "{path} is out of date: run `make reference`");
        }
    }
}
