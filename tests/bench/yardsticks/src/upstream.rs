//! One upstream over kept HTTP/1.1 connections.

use bytes::Bytes;
use http::header::HOST;
use http::uri::{Authority, PathAndQuery, Scheme};
use http::{Request, Response, StatusCode, Uri};
use http_body_util::{Either, Full};
use hyper::body::Incoming;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};

/// A streamed or a buffered body.
pub type Body = Either<Incoming, Full<Bytes>>;

/// A buffered body.
pub fn whole(bytes: impl Into<Bytes>) -> Body {
    Either::Right(Full::new(bytes.into()))
}

/// An error response of the baseline server itself.
pub fn refuse(status: StatusCode) -> Response<Body> {
    let mut response = Response::new(whole(status.as_str().to_owned()));
    *response.status_mut() = status;
    response
}

/// Where requests go.
pub struct Upstream {
    client: Client<HttpConnector, Body>,
    authority: Authority,
}

impl Upstream {
    /// With no connection yet.
    pub fn new(authority: Authority) -> Self {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        let client =
            Client::builder(TokioExecutor::new()).pool_timer(TokioTimer::new()).build(connector);
        Self { client, authority }
    }

    /// The upstream's response, or 502.
    pub async fn send(&self, mut request: Request<Body>) -> Response<Body> {
        let mut to = std::mem::take(request.uri_mut()).into_parts();
        to.scheme = Some(Scheme::HTTP);
        to.authority = Some(self.authority.clone());
        to.path_and_query.get_or_insert(PathAndQuery::from_static("/"));
        let Ok(uri) = Uri::from_parts(to) else { return refuse(StatusCode::BAD_REQUEST) };
        *request.uri_mut() = uri;
        request.headers_mut().remove(HOST);
        match self.client.request(request).await {
            Ok(response) => response.map(Either::Left),
            Err(_) => refuse(StatusCode::BAD_GATEWAY),
        }
    }
}
