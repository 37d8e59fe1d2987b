//! The HTTP client for all downloads and uploads of plugins. It enforces three rules: TLS is required unless a
//! server is listed in `plain_http`, credentials go to one origin only, and each response has a size limit.

use std::time::Duration;

use bytes::Bytes;
use oncegate_config::files::read_text;
use reqwest::header::{ACCEPT, CONTENT_LENGTH, CONTENT_TYPE, LOCATION};
use reqwest::redirect::Policy;
use reqwest::{Client, Method, Response, StatusCode, Url};

use crate::error::{Error, blocking};
use crate::options::Options;

const USER_AGENT: &str = concat!("oncegate/", env!("CARGO_PKG_VERSION"));
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const REDIRECTS_MAX: usize = 10;
const CA_FILE_BYTES_MAX: u64 = 4 << 20;

/// What a request sends in `Authorization`. No `Debug`: it holds secrets.
pub(crate) enum Login {
    Anonymous,
    /// User and password.
    Basic(String, String),
    Bearer(String),
}

/// A request that can be sent again, after a redirect or a login.
pub(crate) struct Outgoing<'a> {
    method: Method,
    url: Url,
    /// The type of the body. Without a body, the types that are accepted.
    media_type: &'a str,
    body: Option<Bytes>,
}

impl<'a> Outgoing<'a> {
    pub(crate) fn read(url: &Url, accept: &'a str) -> Self {
        Self { method: Method::GET, url: url.clone(), media_type: accept, body: None }
    }

    pub(crate) fn write(method: Method, url: Url, media_type: &'a str, body: Bytes) -> Self {
        Self { method, url, media_type, body: Some(body) }
    }
}

pub(crate) struct Transport {
    client: Client,
    options: Options,
}

impl Transport {
    /// Reads the trusted certificates anew.
    pub(crate) async fn new(options: &Options) -> Result<Self, Error> {
        let options = options.clone();
        blocking(move || {
            let ca = read_ca(&options)?;
            let tls = oncegate_tls::client_config_with_extra(ca.as_deref().map(str::as_bytes))
                .map_err(|rule| {
                    Error::temporary(format!("the server cannot be trusted: {rule}"))
                })?;
            let client = Client::builder()
                .tls_backend_preconfigured(tls)
                .user_agent(USER_AGENT)
                .connect_timeout(CONNECT_TIMEOUT)
                .redirect(Policy::none())
                .build()
                .map_err(|error| request_error(&error))?;
            Ok(Self { client, options })
        })
        .await?
    }

    /// Only the origin of `url` gets the credentials.
    pub(crate) async fn get(
        &self,
        url: &Url,
        accept: &str,
        login: &Login,
    ) -> Result<Response, Error> {
        self.send(&Outgoing::read(url, accept), url, login).await
    }

    /// Follows redirects. Only the origin of `home` gets the credentials.
    pub(crate) async fn send(
        &self,
        outgoing: &Outgoing<'_>,
        home: &Url,
        login: &Login,
    ) -> Result<Response, Error> {
        let mut url = outgoing.url.clone();
        for _ in 0..=REDIRECTS_MAX {
            let request = self.client.request(outgoing.method.clone(), url.clone());
            let request = match &outgoing.body {
                None => {
                    self.check_scheme(&url)?;
                    request.header(ACCEPT, outgoing.media_type)
                }
                Some(body) => {
                    check_upload_scheme(&url, home)?;
                    // Some registries want the length of an empty body too.
                    let request = request.header(CONTENT_LENGTH, body.len());
                    request.header(CONTENT_TYPE, outgoing.media_type).body(body.clone())
                }
            };
            let request = match (login, url.origin() == home.origin()) {
                (Login::Basic(user, password), true) => request.basic_auth(user, Some(password)),
                (Login::Bearer(token), true) => request.bearer_auth(token),
                (Login::Anonymous, true) | (_, false) => request,
            };
            let response = request.send().await.map_err(|error| request_error(&error))?;
            // Other redirects would turn a write into a read.
            let keeps_method = [StatusCode::TEMPORARY_REDIRECT, StatusCode::PERMANENT_REDIRECT]
                .contains(&response.status());
            if !(keeps_method || (response.status().is_redirection() && outgoing.body.is_none())) {
                return Ok(response);
            }
            url = location(&response).ok_or_else(|| {
                Error::temporary(format!("{} redirects without a valid address", server(&url)))
            })?;
        }
        Err(Error::temporary(format!("more than {REDIRECTS_MAX} redirects")))
    }

    /// Follows no redirect, because the form holds a credential.
    pub(crate) async fn post_form(&self, url: &Url, form: String) -> Result<Response, Error> {
        self.check_scheme(url)?;
        let request = self.client.post(url.clone());
        let request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded").body(form);
        request.send().await.map_err(|error| request_error(&error))
    }

    fn check_scheme(&self, url: &Url) -> Result<(), Error> {
        if url.scheme() == "https" || self.options.allows_plain(url) {
            return Ok(());
        }
        Err(Error::temporary(format!(
            "{} would be reached without TLS. To allow that, list it in \
             `plugin_downloads.plain_http`",
            server(url)
        )))
    }
}

/// A registry may direct an upload to another server. That upload may go without TLS only if the registry
/// itself is reached without TLS.
fn check_upload_scheme(url: &Url, registry: &Url) -> Result<(), Error> {
    if url.scheme() == "https" || url.scheme() == registry.scheme() {
        return Ok(());
    }
    Err(Error::temporary(format!(
        "the registry wants the upload at {} without TLS, so nothing was sent there. A proxy in front of \
         a registry must pass on the Host header, and set X-Forwarded-Proto: https",
        server(url)
    )))
}

/// The address in `Location`, which may be relative.
pub(crate) fn location(response: &Response) -> Option<Url> {
    response.url().join(response.headers().get(LOCATION)?.to_str().ok()?).ok()
}

/// The text of `ca_file`.
fn read_ca(options: &Options) -> Result<Option<String>, Error> {
    let Some(path) = &options.ca_file else { return Ok(None) };
    let text = read_text(path, CA_FILE_BYTES_MAX);
    text.map(Some)
        .map_err(|error| Error::temporary(format!("{} {}", path.display(), error.message)))
}

/// The body, or `None` as soon as it is known to be over the limit.
pub(crate) async fn body(
    mut response: Response,
    bytes_max: usize,
) -> Result<Option<Vec<u8>>, Error> {
    let announced = usize::try_from(response.content_length().unwrap_or(0)).unwrap_or(usize::MAX);
    if announced > bytes_max {
        return Ok(None);
    }
    let mut body = Vec::with_capacity(announced);
    while let Some(chunk) = response.chunk().await.map_err(|error| request_error(&error))? {
        if chunk.len() > bytes_max - body.len() {
            return Ok(None);
        }
        body.extend_from_slice(&chunk);
    }
    Ok(Some(body))
}

/// `HOST` or `HOST:PORT`. Messages name no more of a URL, because a redirect's may be signed.
pub(crate) fn server(url: &Url) -> String {
    let host = url.host_str().unwrap_or_default();
    url.port().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"))
}

/// Names the server and the innermost cause. reqwest's own text has the whole URL.
fn request_error(error: &reqwest::Error) -> Error {
    let causes = std::iter::successors(std::error::Error::source(error), |cause| cause.source());
    let cause = causes.last().map_or_else(|| "no response".to_owned(), |cause| cause.to_string());
    let hint = match cause.contains("UnknownIssuer") {
        true => {
            ". Name its CA in `plugin_downloads.ca_file`, or for `oncegate plugin` in SSL_CERT_FILE"
        }
        false => "",
    };
    let server = error.url().map_or_else(|| "the server".to_owned(), server);
    Error::temporary(format!("the request to {server} failed: {cause}{hint}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn other_schemes_are_refused_also_for_a_listed_server() {
        let mut options = Options::new(Duration::ZERO);
        options.plain_http = vec!["127.0.0.1:9".to_owned()];
        let transport = Transport::new(&options).await.expect("a client");
        for (url, is_allowed) in [
            ("https://127.0.0.1:10/", true),
            ("http://127.0.0.1:9/", true),
            ("http://127.0.0.1:10/", false),
            ("ftp://127.0.0.1:9/", false),
            ("file:///plugin.wasm", false),
        ] {
            let checked = transport.check_scheme(&url.parse().expect("a URL"));
            assert_eq!(checked.is_ok(), is_allowed, "{url}");
        }
    }
}
