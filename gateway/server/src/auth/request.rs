//! Reads credential headers, and calls authentication services.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderName, HeaderValue, Response, header};
use http_body_util::{BodyExt, Limited};
use oncegate_http::errors::chain;
use oncegate_http::upstream::{CallError, UpstreamClient};
use oncegate_policy::definitions::Upstream;
use tokio::time::{Instant, sleep_until};

const RESPONSE_BYTES_MAX: usize = 256 << 10;

/// The firewalls of some providers refuse a request without this header.
const USER_AGENT: HeaderValue =
    HeaderValue::from_static(concat!("oncegate/", env!("CARGO_PKG_VERSION")));

/// The value of a header that occurs exactly once. Duplicate credentials are ambiguous.
pub(super) fn only_value(
    headers: &http::HeaderMap,
    name: impl http::header::AsHeaderName,
) -> Option<&HeaderValue> {
    crate::base::headers::sole_value(headers, name).filter(|value| !value.is_empty())
}

/// Sends a GET to an upstream. The error is for the log.
pub(super) async fn fetch(
    client: &UpstreamClient,
    upstream: &Arc<Upstream>,
    path: &str,
    headers: impl IntoIterator<Item = (HeaderName, HeaderValue)>,
    within: Duration,
) -> Result<Response<Bytes>, String> {
    let mut request = http::Request::get(path).body(()).map_err(|error| error.to_string())?;
    request.headers_mut().extend(headers);
    request.headers_mut().entry(header::USER_AGENT).or_insert(USER_AGENT);
    let (parts, ()) = request.into_parts();
    let deadline = Instant::now() + within;
    let timeout = pin!(sleep_until(deadline));
    let sent = client.send_buffered(upstream, &parts, &Bytes::new(), timeout, None).await;
    let (head, body) = match sent {
        Ok(response) => response.into_parts(),
        Err(CallError::NeverSent(_, cause) | CallError::Ambiguous(_, cause)) => return Err(cause),
        Err(CallError::LeaseRanOut) => return Err("no time was left".to_owned()),
    };
    let body = Limited::new(body, RESPONSE_BYTES_MAX).collect();
    match tokio::time::timeout_at(deadline, body).await {
        Ok(Ok(body)) => Ok(Response::from_parts(head, body.to_bytes())),
        Ok(Err(error)) => Err(chain(error.as_ref())),
        Err(_elapsed) => Err("no whole response in time".to_owned()),
    }
}
