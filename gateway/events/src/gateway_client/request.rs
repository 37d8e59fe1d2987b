//! Builds the HTTP request that delivers an event through the gateway, and its idempotency key.
//!
//! The request is the same for every attempt, because the gateway refuses a retry that differs.

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Uri, header};
use http_body_util::Full;
use oncegate_core::hex;
use percent_encoding::{AsciiSet, CONTROLS, percent_encode, utf8_percent_encode};
use sha2::{Digest as _, Sha256};

use crate::event::{Event, last_header};
use crate::outgoing::{Outgoing, TRACE_CONTEXT, is_reserved};
use crate::settings::{Gateway, Route};

const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
const WANT_STATUS: HeaderName = HeaderName::from_static("want-idempotency-status");
const EVENT_ID: HeaderName = HeaderName::from_static("event-id");
const EVENT_TYPE: HeaderName = HeaderName::from_static("event-type");
/// What the HTTP binding of CloudEvents escapes in an attribute.
const ATTRIBUTE_ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'%');

/// The request, or why this event cannot have one.
pub(super) fn request(
    gateway: &Gateway,
    event: &Event<'_>,
    route: &Route,
    outgoing: &Outgoing,
) -> Result<Request<Full<Bytes>>, String> {
    if event.id.is_empty() {
        return Err("its id is empty".to_owned());
    }
    let mut uri = gateway.url.0.clone().into_parts();
    uri.path_and_query = Some(route.path.path(event)?);
    let mut request = Request::new(Full::new(event.payload.cloned().unwrap_or_default()));
    *request.method_mut() = route.method.method(event)?;
    *request.uri_mut() = Uri::from_parts(uri).map_err(|error| error.to_string())?;
    let headers = request.headers_mut();
    let key = ["\"", &key(event.id, &outgoing.consumer), "\""].concat();
    let id = std::borrow::Cow::from(utf8_percent_encode(event.id, CONTROLS));
    insert(headers, IDEMPOTENCY_KEY, key.as_bytes())?;
    insert(headers, EVENT_ID, id.as_bytes())?;
    // Ask for `Idempotency-Status` even if the route no longer deduplicates. Without that header, an error of the
    // API would look like a proxy's, and would be retried.
    headers.insert(WANT_STATUS, HeaderValue::from_static("1"));
    headers.insert(header::CONTENT_TYPE, outgoing.content_type.clone());
    if !event.event_type.is_empty() {
        insert(headers, EVENT_TYPE, event.event_type.as_bytes())?;
    }
    if outgoing.is_cloudevents {
        add_cloudevent(headers, event)?;
    }
    if let Some(credential) = gateway.credential_for(event.created) {
        headers.append(&gateway.credential_header, credential.clone());
    }
    let is_credential = |name: &str| {
        name.replace('_', "-")
            .eq_ignore_ascii_case(&gateway.credential_header.as_str().replace('_', "-"))
    };
    let passed = outgoing.passed(event.headers);
    let passed = passed.filter(|(name, _)| !is_reserved(name) && !is_credential(name));
    for (name, value) in passed.chain(&outgoing.added(event)?) {
        let Some(value) = value else { continue };
        let invalid = |_| format!("HTTP does not allow the name of its header {name:?}");
        let name = HeaderName::try_from(name).map_err(invalid)?;
        // W3C Trace Context says to ignore an invalid value.
        let is_optional = TRACE_CONTEXT.contains(&name.as_str());
        insert(headers, name, value).or_else(|reason| is_optional.then_some(()).ok_or(reason))?;
    }
    Ok(request)
}

/// Converts a CloudEvent from its Kafka binding to its HTTP binding. It keeps the mode: binary if the attributes are
/// in `ce_` headers, and otherwise structured.
fn add_cloudevent(headers: &mut HeaderMap, event: &Event<'_>) -> Result<(), String> {
    if last_header(event.headers, "ce_id").is_none() {
        return insert(headers, header::CONTENT_TYPE, b"application/cloudevents+json");
    }
    if let Some(content_type) = last_header(event.headers, "content-type") {
        insert(headers, header::CONTENT_TYPE, content_type)?;
    }
    for (name, value) in event.headers {
        if let Some((attribute, value)) = name.strip_prefix("ce_").zip(value.as_deref()) {
            let invalid = |_| format!("HTTP does not allow the name of its header {name:?}");
            let name = HeaderName::try_from(format!("ce-{attribute}")).map_err(invalid)?;
            insert(headers, name, percent_encode(value, ATTRIBUTE_ESCAPED).to_string().as_bytes())?;
        }
    }
    Ok(())
}

/// Sets a header. Of repeated headers the last one counts.
fn insert(headers: &mut HeaderMap, name: HeaderName, value: &[u8]) -> Result<(), String> {
    let value = HeaderValue::from_bytes(value);
    let value = value.map_err(|_| format!("HTTP does not allow the value of its header {name}"))?;
    headers.try_insert(name, value).map(drop).map_err(|_| "it has too many headers".to_owned())
}

/// `{event id}:{consumer}`: the same for every attempt, and different for each consumer.
///
/// An id with characters that a key may not have is replaced by its digest. Such a key ends
/// differently, so that it cannot equal the key of another id.
pub(crate) fn key(id: &str, consumer: &str) -> String {
    if id.bytes().all(|byte| byte.is_ascii_graphic() && !matches!(byte, b'"' | b'\\')) {
        return [id, ":", consumer].concat();
    }
    let digest = hex(&Sha256::digest(id));
    format!("{digest}:{consumer}#sha256")
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;
    use crate::settings::Destination;
    use crate::settings::tests::read;

    /// The request of a relay with these fields in `[gateway]` and in its own table.
    fn built(
        gateway: &str,
        relay: &str,
        event: &Event<'_>,
    ) -> Result<Request<Full<Bytes>>, String> {
        let text = format!(
            "database.url = \"postgres://events@127.0.0.1/shop\"\n[gateway]\n\
             url = \"http://127.0.0.1:8080\"\ncredential_header = \"X-Api-Key\"\n{gateway}\n\
             [relay.billing]\npath = \"/a\"\n{relay}"
        );
        let settings = read("a.toml", &text, &[])?;
        let relay = &settings.relays[0];
        let Destination::Routes { gateway, paths } = &relay.destination else {
            panic!("{relay:?}")
        };
        request(gateway, event, paths.of(event.event_type).expect("a path"), &relay.outgoing)
    }

    #[test]
    fn a_key_is_the_event_and_the_consumer() {
        assert_eq!(key("e-1", "billing"), "e-1:billing");
        let digest = "c8687a08aa5d6ed2044328fa6a697ab8e96dc34291e8c2034ae8c38e6fcc6d65";
        assert_eq!(key("a b", "billing"), format!("{digest}:billing#sha256"));
        for id in ["a\"b", "é", "a\nb"] {
            assert!(built("", "", &Event { id, ..Event::default() }).is_ok(), "{id:?}");
        }
        assert!(built("", "", &Event::default()).is_err(), "an empty id");
    }

    #[test]
    fn a_request_has_the_method_the_path_and_the_headers_of_its_event() {
        let headers = [
            ("traceparent", "00-1-2-01"),
            ("tracestate", "a\nb"),
            ("x-tenant", "old"),
            ("X-Tenant", "new"),
            ("x-api-key", "another caller"),
            ("X_Api_Key", "another caller"),
            ("x-forwarded-for", "10.0.0.1"),
            ("other", "1"),
        ];
        let headers = headers.map(|(name, value)| (name.to_owned(), Some(value.into())));
        let event = Event {
            id: "1",
            event_type: "gone",
            key: Some(b"k 7"),
            headers: &headers,
            ..Event::default()
        };
        let relay = "paths.gone = \"DELETE /b/{key}\"\npass_headers = [\"x*\"]\nheaders.X-Order = \"o-{id}\"";
        let request = built("", relay, &event).expect("a request");
        assert_eq!((request.method().as_str(), request.uri().path()), ("DELETE", "/b/k%207"));
        let line = |(name, value): (&HeaderName, &HeaderValue)| {
            format!("{name}: {}", value.to_str().expect("text"))
        };
        assert_eq!(
            request.headers().iter().map(line).collect::<Vec<_>>(),
            [
                "idempotency-key: \"1:billing\"",
                "event-id: 1",
                "want-idempotency-status: 1",
                "content-type: application/json",
                "event-type: gone",
                "traceparent: 00-1-2-01",
                "x-tenant: new",
                "x-order: o-1"
            ]
        );
    }

    #[test]
    fn headers_that_the_program_sets_cannot_be_chosen() {
        for relay in ["pass_headers = [\"Idempotency-Key\"]", "headers.x-api-key = \"{key}\""] {
            let message = built("", relay, &Event::default()).expect_err("refused");
            assert!(message.contains("must not name"), "{message}");
        }
    }

    #[test]
    fn an_event_keeps_its_credential_when_the_credential_changes() {
        let gateway = "credential = \"new\"\nprevious_credential = \"old\"\n\
                       previous_until = \"1970-01-01T00:01:00Z\"";
        for (seconds, expected) in [(59, "old"), (60, "new")] {
            let created = Some(UNIX_EPOCH + Duration::from_secs(seconds));
            let request = built(gateway, "", &Event { id: "1", created, ..Event::default() });
            assert_eq!(request.expect("a request").headers()["x-api-key"], expected);
        }
    }
}
