//! Addresses a request to an endpoint: URI and `Host` for HTTP/1.1, or the authority for HTTP/2.

use http::request::Parts;
use http::uri::{Authority, PathAndQuery, Scheme};
use http::{HeaderValue, Request, Uri, Version, header};
use oncegate_policy::definitions::{Endpoint, Protocol, Upstream};

use crate::hops::remove_forwarding;
use crate::interim::Interim;

pub(super) struct Address {
    protocol: Protocol,
    is_tls: bool,
    /// The `Host` from the policy, which overrides the client's.
    host: Option<HeaderValue>,
    /// The `Host` for a request without one.
    default_host: HeaderValue,
    forwarded_headers: bool,
}

impl Address {
    pub(super) fn new(upstream: &Upstream, endpoint: &Endpoint) -> Result<Self, String> {
        let value = |host: &str| HeaderValue::from_str(host).map_err(|error| error.to_string());
        Ok(Self {
            protocol: upstream.protocol,
            is_tls: endpoint.tls,
            host: upstream.host.as_deref().map(value).transpose()?,
            default_host: value(&endpoint.host_header())?,
            forwarded_headers: upstream.forwarded_headers,
        })
    }

    /// Builds the request head for the endpoint's protocol. The authority is the policy's, or else
    /// the client's, or else the endpoint's own. The path is unchanged.
    pub(super) fn request_head(&self, parts: &Parts) -> Result<Request<()>, http::Error> {
        let mut request = Request::new(());
        *request.method_mut() = parts.method.clone();
        *request.headers_mut() = parts.headers.clone();
        // This is done here because every request to an upstream passes here, including probes and
        // preflights.
        if !self.forwarded_headers {
            remove_forwarding(request.headers_mut());
            request.headers_mut().remove(header::HOST);
        }
        let interim_sender = parts.extensions.get::<Interim>().cloned();
        let path = parts.uri.path_and_query().cloned();
        let path = path.unwrap_or_else(|| PathAndQuery::from_static("/"));
        let chosen_host = self.host.as_ref().or_else(|| request.headers().get(header::HOST));
        let host = chosen_host.unwrap_or(&self.default_host).clone();
        match self.protocol {
            Protocol::Http1 => {
                *request.uri_mut() = Uri::from(path);
                request.headers_mut().insert(header::HOST, host);
                if let Some(interim_sender) = interim_sender {
                    hyper::ext::on_informational(&mut request, move |interim| {
                        interim_sender.send(interim.status(), interim.headers());
                    });
                }
            }
            Protocol::Http2 => {
                let scheme = if self.is_tls { Scheme::HTTPS } else { Scheme::HTTP };
                let authority = Authority::try_from(host.as_bytes())?;
                let uri = Uri::builder().scheme(scheme).authority(authority).path_and_query(path);
                *request.uri_mut() = uri.build()?;
                *request.version_mut() = Version::HTTP_2;
                request.headers_mut().remove(header::HOST);
                if let Some(interim_sender) = interim_sender {
                    request.extensions_mut().insert(interim_sender);
                }
            }
        }
        Ok(request)
    }
}
