//! The HTTP client for the gateway and for an OAuth token endpoint.

use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use http_body_util::Full;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use oncegate_config::bounded::{self, DOCUMENT_BYTES_MAX};
use rustls::{ClientConfig, RootCertStore};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Shorter than the gateway's idle timeout, so that no request is sent on a connection that the gateway is closing.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) type HttpClient = Client<HttpsConnector<HttpConnector>, Full<Bytes>>;

/// A client with a pool of connections. Without `ca_file` it trusts the machine's certificates.
pub(crate) fn client(is_https: bool, ca_file: Option<&Path>) -> anyhow::Result<HttpClient> {
    let mut http = HttpConnector::new();
    http.enforce_http(false);
    http.set_nodelay(true);
    http.set_connect_timeout(Some(CONNECT_TIMEOUT));
    let https = HttpsConnectorBuilder::new()
        .with_tls_config(tls(is_https, ca_file)?)
        .https_or_http()
        .enable_http1()
        .wrap_connector(http);
    Ok(Client::builder(TokioExecutor::new())
        .pool_timer(TokioTimer::new())
        .pool_idle_timeout(IDLE_TIMEOUT)
        .build(https))
}

fn tls(is_https: bool, ca_file: Option<&Path>) -> anyhow::Result<ClientConfig> {
    if !is_https {
        // Never used. The empty store lets this work on a machine without CA certificates.
        return Ok(ClientConfig::builder_with_provider(oncegate_tls::provider())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(RootCertStore::empty())
            .with_no_client_auth());
    }
    let read = |path| bounded::read(path, DOCUMENT_BYTES_MAX);
    let ca = ca_file.map(read).transpose().context("`ca_file` cannot be read")?;
    oncegate_tls::client_config(ca.as_deref()).map_err(anyhow::Error::msg)
}
