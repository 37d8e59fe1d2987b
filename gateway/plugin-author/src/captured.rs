//! Reads a captured request: a file with one raw HTTP/1.1 request, as it would be sent over a connection.

use std::path::Path;

use anyhow::Context as _;
use bytes::Bytes;
use http::{HeaderName, HeaderValue, Method, Request};
use oncegate_config::bounded::{self, DATA_BYTES_MAX};

/// Reads an HTTP/1.1 message. The body is everything after the empty line.
///
/// # Errors
/// The file cannot be read, or is not an HTTP/1.1 request.
pub fn read(path: &Path) -> anyhow::Result<Request<Bytes>> {
    let bytes = bounded::read(path, DATA_BYTES_MAX)
        .with_context(|| format!("{} cannot be read", path.display()))?;
    let mut lines = [httparse::EMPTY_HEADER; 128];
    let mut head = httparse::Request::new(&mut lines);
    let parsed = head
        .parse(&bytes)
        .with_context(|| format!("{}: not an HTTP/1.1 request", path.display()))?;
    let httparse::Status::Complete(head_bytes) = parsed else {
        anyhow::bail!("{}: the empty line that ends the head is missing", path.display());
    };
    let body = bytes.get(head_bytes..).unwrap_or_default().to_vec();
    let mut request = Request::new(Bytes::from(body));
    *request.method_mut() = Method::from_bytes(head.method.unwrap_or("GET").as_bytes())?;
    *request.uri_mut() = head.path.unwrap_or("/").parse()?;
    for line in head.headers.iter() {
        request
            .headers_mut()
            .append(line.name.parse::<HeaderName>()?, HeaderValue::from_bytes(line.value)?);
    }
    Ok(request)
}
