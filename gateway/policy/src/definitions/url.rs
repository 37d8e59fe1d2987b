//! Reads the URL of a document at an identity provider.

use http::uri::PathAndQuery;

use crate::definitions::endpoint::{Endpoint, parse_endpoint};

/// The server of a URL, and its path with the query.
pub fn split_url(url: &str) -> Option<(Endpoint, &str)> {
    let (_, rest) = url.split_once("://")?;
    let target = rest.find('/').and_then(|at| rest.get(at..)).unwrap_or_default();
    let endpoint = parse_endpoint(url.strip_suffix(target)?).ok()?;
    let target = if target.is_empty() { "/" } else { target };
    // The parser drops a fragment.
    (PathAndQuery::try_from(target).ok()?.as_str() == target).then_some((endpoint, target))
}
