//! Splits the URL of an identity provider's document, such as its key set, into the server and the path.

use http::uri::PathAndQuery;

use crate::definitions::endpoint::{Endpoint, parse_endpoint};

/// The server of a URL, and its path with the query. `None` if the URL is invalid or has a fragment.
pub fn split_url(url: &str) -> Option<(Endpoint, &str)> {
    let (_, rest) = url.split_once("://")?;
    let target = rest.find('/').and_then(|at| rest.get(at..)).unwrap_or_default();
    let endpoint = parse_endpoint(url.strip_suffix(target)?).ok()?;
    let target = if target.is_empty() { "/" } else { target };
    // The parser silently drops a fragment, so compare its result with the input.
    (PathAndQuery::try_from(target).ok()?.as_str() == target).then_some((endpoint, target))
}
