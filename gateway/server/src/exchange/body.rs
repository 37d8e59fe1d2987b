//! Step 2: read the whole body, up to the route's limit, before anything is reserved.

mod call;
mod reader;

use bytes::Bytes;
use http::request::Parts;
use oncegate_http::headers::host_of;
use oncegate_http::hops::scheme_of;
use oncegate_plugin_host as plugin_host;

pub(super) use self::reader::{BodyReader, Stop, prepend};
use super::authenticate::Caller;
use super::context::Context;
use super::stage::{Buffered, Exit, Routed, Unguarded};

/// Reads the body. Above the limit the answer is 413, with or without `Content-Length`.
pub(crate) async fn buffer(routed: Routed, caller: Caller) -> Result<Buffered, Exit> {
    let Routed { context, mut parts, params, body } = routed;
    let mut reader = BodyReader::new(&context, &parts, body);
    let body = match read(&context, &parts, &params, &caller, &mut reader).await {
        Ok(()) => reader.into_bytes(),
        Err(Stop::Refused(problem)) => return Err(context.problem(&problem).into()),
        Err(Stop::Unprotected(why)) => {
            let request = Unguarded { context, parts, body: reader.into_body() };
            return Err(Exit::Streamed(Box::new(request), why));
        }
    };
    let Caller { principal, former } = caller;
    let mut view = headless_view_of(context.operation().as_str(), &parts, params, principal, body);
    // The headers stay in the view until the request is sent. See `Buffered::take_headers`.
    view.headers = std::mem::take(&mut parts.headers);
    let view = context.adopt(view);
    let capture = context.start_capture(&view);
    Ok(Buffered { view, context, parts, former, capture })
}

/// Reads to the end of the body.
pub(super) async fn read(
    context: &Context,
    parts: &Parts,
    params: &[(String, String)],
    caller: &Caller,
    reader: &mut BodyReader,
) -> Result<(), Stop> {
    if let Some(envelope) = context.protocol().envelope() {
        let operation = context.operation().as_str();
        let view_with =
            |body| view_of(operation, parts, params.to_vec(), caller.principal.clone(), body);
        return Box::pin(call::read(context, envelope, reader, view_with)).await;
    }
    while !reader.advance().await? {}
    Ok(())
}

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
fn headless_view_of(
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
        path: parts.uri.path().to_owned(),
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
