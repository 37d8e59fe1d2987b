//! Removes the first attempt's request ids from a replayed response, and echoes those of the retry instead.
//!
//! For example, if the upstream copies `X-Request-Id` from the request into its response, a replay has the retry's
//! `X-Request-Id`.
//!
//! Only ids are echoed. Another header that request and response have in common, such as an API version or an
//! account, describes the stored result. The retry's value would misreport it.

use http::{HeaderMap, HeaderName};
use oncegate_policy::values::ReplayDrop;

use crate::exchange::request::contract::ECHO_BYTES_MAX;

/// A header whose name has one of these suffixes identifies one request.
const ID_SUFFIXES: [&str; 7] = [
    "request-id",
    "requestid",
    "correlation-id",
    "correlationid",
    "interaction-id",
    "trace-id",
    "traceid",
];

/// The ids that the upstream has copied from the request into its response.
pub(crate) fn echoed_ids(
    request: &HeaderMap,
    response: &HeaderMap,
    drop: &ReplayDrop,
) -> Vec<HeaderName> {
    let is_kept = |name: &HeaderName| drop.keep.iter().any(|kept| kept == name.as_str());
    let ids = response.keys().filter(|name| is_id(name) && !is_kept(name));
    ids.filter(|name| request.get_all(*name) == response.get_all(*name)).cloned().collect()
}

/// Adapts the stored headers to a retry. `echoed` names the ids to copy from the retry.
///
/// The headers are filtered again, because an earlier release or policy may have stored more. Such a record does
/// not list its echoed ids, so each id that is dropped here is echoed too.
pub(crate) fn adapt(
    stored: &mut HeaderMap,
    mut echoed: Vec<HeaderName>,
    retry: &HeaderMap,
    drop: &ReplayDrop,
) {
    let dropped: Vec<HeaderName> =
        stored.keys().filter(|name| drop.drops(name.as_str())).cloned().collect();
    for name in dropped {
        stored.remove(&name);
        echoed.extend(is_id(&name).then_some(name));
    }
    for name in echoed {
        if let Some(id) = retry.get(&name).filter(|id| id.len() <= ECHO_BYTES_MAX) {
            stored.insert(name, id.clone());
        }
    }
}

fn is_id(name: &HeaderName) -> bool {
    ID_SUFFIXES.iter().any(|suffix| name.as_str().ends_with(suffix))
}
