//! Reads the files of sample requests for the `oncegate plugin` commands. A file that ends in `.http` has one
//! HTTP/1.1 request. Any other has JSON Lines.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use http::header::{HOST, HeaderName};
use oncegate_config::bounded::{self, DATA_BYTES_MAX};
use oncegate_plugin_host::Request;

use crate::captured;
use crate::failure::Failure;
use crate::samples::jsonl;
use crate::samples::recorded::{RecordedRequest, UNNAMED_ROUTE};

const PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");

pub(crate) fn read_all(paths: &[PathBuf]) -> Result<Vec<RecordedRequest>, Failure> {
    let mut requests = Vec::new();
    for path in paths {
        requests.extend(read_requests(path)?);
    }
    Ok(requests)
}

pub(crate) fn read_requests(path: &Path) -> Result<Vec<RecordedRequest>, Failure> {
    if path.extension().is_some_and(|end| end == "http") {
        let captured = captured::read(path);
        let captured = captured.map_err(|error| Failure::Invalid(format!("{error:#}")))?;
        return Ok(vec![RecordedRequest::new(path.to_string_lossy(), plugin_request(captured))]);
    }
    let bytes = match path.as_os_str() == "-" {
        true => bounded::read_from(std::io::stdin(), DATA_BYTES_MAX),
        false => bounded::read(path, DATA_BYTES_MAX),
    };
    let text = bytes.and_then(bounded::text).map_err(|error| {
        Failure::Invalid(format!("{}: cannot be read: {error}", path.display()))
    })?;
    let mut requests = jsonl::read(&text).map_err(|problems| {
        let named = problems.iter().map(|problem| format!("{}: {problem}", path.display()));
        Failure::Invalid(named.collect::<Vec<_>>().join("\n"))
    })?;
    requests.iter_mut().for_each(|recorded| recorded.file = path.display().to_string());
    Ok(requests)
}

/// A captured request as the gateway shows it to plugins.
fn plugin_request(captured: http::Request<Bytes>) -> Request {
    let (head, body) = captured.into_parts();
    let authority = match head.uri.authority() {
        Some(authority) => Some(authority.as_str()),
        None => head.headers.get(HOST).and_then(|host| host.to_str().ok()),
    };
    let proto = head.headers.get(PROTO).and_then(|proto| proto.to_str().ok()).unwrap_or_default();
    let scheme = if proto.trim().eq_ignore_ascii_case("https") { "https" } else { "http" };
    Request {
        method: head.method.as_str().to_owned(),
        route: UNNAMED_ROUTE.to_owned(),
        scheme: scheme.to_owned(),
        authority: authority.unwrap_or_default().to_ascii_lowercase(),
        path: head.uri.path().to_owned(),
        query: head.uri.query().map(str::to_owned),
        headers: head.headers,
        body,
        ..Request::default()
    }
}
