//! What a relay or a consumer sends with each event, apart from its payload: the consumer name that is part
//! of the idempotency key, and headers.

use http::HeaderValue;

use crate::event::{Event, Header};
use crate::template::Template;

/// W3C Trace Context. It is always passed on.
pub(crate) const TRACE_CONTEXT: [&str; 2] = ["traceparent", "tracestate"];

/// Headers that decide how a request is framed, routed, authenticated or deduplicated. A producer never
/// chooses them. A final `*` matches any suffix.
const RESERVED: [&str; 21] = [
    "authorization",
    "connection",
    "content-*",
    "cookie",
    "event-id",
    "event-type",
    "expect",
    "forwarded",
    "host",
    "idempotency-*",
    "idempotent-*",
    "keep-alive",
    "proxy-*",
    "repeatability-*",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
    "x-forwarded-*",
    "x-http-method*",
    "x-idempotency-*",
];

/// The settings that relays and consumers share.
#[derive(Clone, Debug)]
pub(crate) struct Outgoing {
    /// The second part of each idempotency key.
    pub(crate) consumer: String,
    pub(crate) content_type: HeaderValue,
    /// Which of the event's own headers are passed on. A final `*` matches any suffix.
    pub(crate) pass_headers: Vec<String>,
    /// Further headers. They replace the event's own.
    pub(crate) headers: Vec<(String, Template)>,
    /// Whether the events are CloudEvents, and are sent as CloudEvents in requests too.
    pub(crate) is_cloudevents: bool,
}

impl Outgoing {
    /// The event's own headers that are passed on, in order.
    pub(crate) fn passed<'a>(&'a self, headers: &'a [Header]) -> impl Iterator<Item = &'a Header> {
        headers.iter().filter(|(name, _)| {
            let mut chosen = self.pass_headers.iter().map(String::as_str);
            let is_replaced =
                self.headers.iter().any(|(added, _)| added.eq_ignore_ascii_case(name));
            !is_replaced
                && (TRACE_CONTEXT.iter().any(|pattern| matches(pattern, name))
                    || chosen.any(|pattern| matches(pattern, name)))
        })
    }

    /// The configured `headers`, with their placeholders filled from the event.
    pub(crate) fn added(&self, event: &Event<'_>) -> Result<Vec<Header>, String> {
        let render =
            |(name, value): &(String, Template)| Ok((name.clone(), Some(value.bytes(event)?)));
        self.headers.iter().map(render).collect()
    }

    /// The passed and the added headers.
    pub(crate) fn headers(&self, event: &Event<'_>) -> Result<Vec<Header>, String> {
        Ok(self.passed(event.headers).cloned().chain(self.added(event)?).collect())
    }
}

/// Whether a request never gets this header from an event.
pub(crate) fn is_reserved(name: &str) -> bool {
    // Some servers read `_` in a name as `-`.
    let name = name.replace('_', "-");
    RESERVED.iter().any(|pattern| matches(pattern, &name))
}

fn matches(pattern: &str, name: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(start) => {
            name.get(..start.len()).is_some_and(|prefix| prefix.eq_ignore_ascii_case(start))
        }
        None => name.eq_ignore_ascii_case(pattern),
    }
}
