//! Builds the *view*: the request as plugins see it.

use bytes::Bytes;
use http::request::Parts;
use oncegate_http::headers::host_of;
use oncegate_http::hops::scheme_of;
use oncegate_plugin_host as plugin_host;

use crate::exchange::request::target::filed_path;

/// The request as plugins see it.
pub(crate) fn view_of(
    route: &str,
    parts: &Parts,
    params: Vec<(String, String)>,
    principal: Option<String>,
    body: Bytes,
) -> plugin_host::Request {
    let headers = parts.headers.clone();
    plugin_host::Request { headers, ..headless_view_of(route, parts, params, principal, body) }
}

/// As [`view_of`], without the headers.
pub(super) fn headless_view_of(
    route: &str,
    parts: &Parts,
    params: Vec<(String, String)>,
    principal: Option<String>,
    body: Bytes,
) -> plugin_host::Request {
    let authority = host_of(parts)
        .and_then(|host| host.to_str().map(str::to_ascii_lowercase).ok())
        .unwrap_or_default();
    plugin_host::Request {
        method: parts.method.as_str().to_owned(),
        route: route.to_owned(),
        scheme: scheme_of(&parts.headers).to_owned(),
        authority,
        path: filed_path(parts).to_owned(),
        path_params: params,
        query: parts.uri.query().map(str::to_owned),
        principal,
        body,
        ..plugin_host::Request::default()
    }
}

#[cfg(test)]
mod tests {
    use http::Request;
    use oncegate_http::{Peer, hops};

    use super::*;

    #[test]
    fn a_plugin_sees_the_scheme_of_the_client() {
        let address = "203.0.113.7:50000".parse().expect("an address");
        for (tls, expected) in [(true, "https"), (false, "http")] {
            let request = Request::post("/").header("host", "api.example").body(());
            let (mut parts, ()) = request.expect("a request").into_parts();
            hops::rewrite_forwarding(&mut parts, &Peer { tls, ..Peer::at(address) }, &[]);
            let view = view_of("pay", &parts, Vec::new(), None, Bytes::new());
            assert_eq!(view.scheme, expected);
        }
    }
}
