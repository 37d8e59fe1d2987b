//! The requests of one download or upload: they share a deadline, and log in when the server asks for it.

use std::time::Duration;

use reqwest::header::{HeaderValue, WWW_AUTHENTICATE};
use reqwest::{Response, StatusCode, Url};
use serde_json::Value;
use tokio::time::{Instant, timeout_at};

use crate::credentials::{self, Credentials};
use crate::error::{Error, quoted};
use crate::options::Options;
use crate::transport::{Login, Outgoing, Transport, body, server};

const TOKEN_RESPONSE_BYTES_MAX: usize = 1 << 20;
const ERROR_RESPONSE_BYTES_MAX: usize = 64 << 10;

/// What a session needs access to.
pub(crate) struct Access {
    /// The repository, or the path of a URL. It selects the credentials.
    pub(crate) path: String,
    /// The scope of a token. With `None`, the server's challenge gives it.
    pub(crate) scope: Option<String>,
}

pub(crate) struct Session {
    transport: Transport,
    access: Access,
    login: Login,
    /// Whether credentials were found for the server, for error messages. `None` until the server asks for a
    /// login.
    has_credentials: Option<bool>,
    timeout: Duration,
    deadline: Instant,
}

impl Session {
    pub(crate) async fn open(options: &Options, access: Access) -> Result<Self, Error> {
        Ok(Self {
            transport: Transport::new(options).await?,
            access,
            login: Login::Anonymous,
            has_credentials: None,
            timeout: options.timeout,
            deadline: Instant::now() + options.timeout,
        })
    }

    /// The body of a successful GET, or `None` if it is over the limit.
    pub(crate) async fn get(
        &mut self,
        url: &Url,
        accept: &str,
        bytes_max: usize,
    ) -> Result<Option<Vec<u8>>, Error> {
        let deadline = self.deadline;
        let timeout = self.timeout;
        let getting = async {
            let response = self.send(&Outgoing::read(url, accept), url, StatusCode::OK).await?;
            body(response, bytes_max).await
        };
        timeout_at(deadline, getting).await.map_err(|_| timed_out(timeout))?
    }

    /// Sends a request, and fails unless the response has the status `expected`. `home` is a URL of the only
    /// origin that may get credentials.
    ///
    /// If that origin responds with 401, this logs in and sends the request again. That can happen at any
    /// request: a registry may challenge only writes, and a token may expire during a slow upload.
    pub(crate) async fn send(
        &mut self,
        outgoing: &Outgoing<'_>,
        home: &Url,
        expected: StatusCode,
    ) -> Result<Response, Error> {
        let mut response = self.transport.send(outgoing, home, &self.login).await?;
        if response.status() == StatusCode::UNAUTHORIZED {
            self.log_in(home, &response).await?;
            response = self.transport.send(outgoing, home, &self.login).await?;
        }
        let is_home = response.url().origin() == home.origin();
        require(response, expected, self.has_credentials.filter(|_| is_home)).await
    }

    /// Logs in if the registry asks for that at `root`, the URL of its API. Some do so nowhere else.
    pub(crate) async fn log_in_at(&mut self, root: &Url) -> Result<(), Error> {
        let response = self.transport.get(root, "*/*", &Login::Anonymous).await?;
        self.log_in(root, &response).await
    }

    /// Answers the challenge in a response. The challenge of another origin, after a redirect, is
    /// ignored: it could send the credentials anywhere.
    async fn log_in(&mut self, url: &Url, response: &Response) -> Result<(), Error> {
        let headers = response.headers().get_all(WWW_AUTHENTICATE);
        if response.url().origin() != url.origin() || headers.iter().next().is_none() {
            return Ok(());
        }
        let challenge = headers.iter().find_map(Challenge::of_bearer);
        let credentials = credentials::find(&server(url), &self.access.path).await?;
        self.has_credentials = Some(credentials.is_some());
        self.login = match (credentials, challenge) {
            (Some(Credentials::RegistryToken(token)), _) => bearer(token)?,
            (credentials, Some(challenge)) => bearer(self.token(challenge, credentials).await?)?,
            (Some(Credentials::Password { user, password }), None) => Login::Basic(user, password),
            (Some(Credentials::IdentityToken(_)) | None, None) => Login::Anonymous,
        };
        Ok(())
    }

    /// Gets an access token from the token service. Public repositories need one too.
    async fn token(
        &self,
        challenge: Challenge,
        credentials: Option<Credentials>,
    ) -> Result<String, Error> {
        let Challenge { realm, service, scope } = challenge;
        let fields = [("service", service), ("scope", self.access.scope.clone().or(scope))];
        let fields = fields.into_iter().filter_map(|(name, value)| Some((name, value?)));
        let mut url = realm.clone();
        url.query_pairs_mut().extend_pairs(fields);
        let response = match credentials {
            Some(Credentials::IdentityToken(token)) => {
                url.query_pairs_mut()
                    .append_pair("grant_type", "refresh_token")
                    .append_pair("client_id", "oncegate")
                    .append_pair("refresh_token", &token);
                self.transport.post_form(&realm, url.query().unwrap_or_default().to_owned()).await?
            }
            Some(Credentials::Password { user, password }) => {
                self.transport.get(&url, "*/*", &Login::Basic(user, password)).await?
            }
            Some(Credentials::RegistryToken(_)) | None => {
                self.transport.get(&url, "*/*", &Login::Anonymous).await?
            }
        };
        let response = require(response, StatusCode::OK, self.has_credentials).await?;
        let bytes = body(response, TOKEN_RESPONSE_BYTES_MAX).await?;
        let json: Value = serde_json::from_slice(&bytes.unwrap_or_default()).unwrap_or_default();
        let tokens = ["token", "access_token"].map(|name| json[name].as_str());
        let token = tokens.into_iter().flatten().find(|token| !token.is_empty());
        token.map(str::to_owned).ok_or_else(|| {
            Error::temporary(format!("the token service {} sent no token", server(&realm)))
        })
    }
}

/// Returns the response if it has the expected status, and otherwise an error with advice. `has_credentials` is
/// `None` if no credentials were looked up for the server that has responded.
async fn require(
    response: Response,
    expected: StatusCode,
    has_credentials: Option<bool>,
) -> Result<Response, Error> {
    let status = response.status();
    let server = server(response.url());
    if status == expected {
        return Ok(response);
    }
    // docker-registry answers 500 when it is asked for a layer as a manifest.
    let lacks_manifest = response.url().path().contains("/manifests/sha256:")
        && [StatusCode::NOT_FOUND, StatusCode::INTERNAL_SERVER_ERROR].contains(&status);
    let text = body(response, ERROR_RESPONSE_BYTES_MAX).await.ok().flatten();
    let refusal = refusal(&server, status, &text.unwrap_or_default(), has_credentials);
    Err(match lacks_manifest {
        true => Error::temporary(format!(
            "{refusal}. Check that the digest is that of the manifest, not of the .wasm file"
        )),
        false => refusal,
    })
}

/// The error for an unexpected status. It quotes only the error code of the body, because the rest may echo the
/// request's credentials.
fn refusal(server: &str, status: StatusCode, body: &[u8], has_credentials: Option<bool>) -> Error {
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    let is_code = |code: &&str| code.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_');
    let code = body["errors"][0]["code"].as_str().filter(is_code);
    let code = code.map(|code| format!(" ({})", quoted(code))).unwrap_or_default();
    let is_denied = [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN].contains(&status);
    let hint = match (is_denied, has_credentials) {
        (true, Some(true)) => ". It refuses the credentials from the Docker configuration",
        (true, Some(false)) => {
            ". No credentials for it are in config.json in DOCKER_CONFIG or ~/.docker"
        }
        (true, None) => {
            ". It got no credentials: only the server in the address gets them, if it asks"
        }
        (false, _) => "",
    };
    Error::temporary(format!("{server} responded with {status}{code}{hint}"))
}

pub(crate) fn timed_out(timeout: Duration) -> Error {
    Error::temporary(format!("timed out after {}", humantime::format_duration(timeout)))
}

fn bearer(token: String) -> Result<Login, Error> {
    match HeaderValue::from_str(&token) {
        Ok(_) => Ok(Login::Bearer(token)),
        Err(_) => Err(Error::temporary("the access token has control characters")),
    }
}

/// `WWW-Authenticate: Bearer realm="…",service="…",scope="…"`
struct Challenge {
    realm: Url,
    service: Option<String>,
    scope: Option<String>,
}

impl Challenge {
    fn of_bearer(header: &HeaderValue) -> Option<Self> {
        let challenges = http_auth::parse_challenges(header.to_str().ok()?).ok()?;
        let bearer =
            challenges.iter().find(|challenge| challenge.scheme.eq_ignore_ascii_case("bearer"))?;
        let parameter = |name: &str| {
            let found = bearer.params.iter().find(|(key, _)| key.eq_ignore_ascii_case(name));
            found.map(|(_, value)| value.to_unescaped())
        };
        let realm = parameter("realm")?.parse().ok()?;
        Some(Self { realm, service: parameter("service"), scope: parameter("scope") })
    }
}
