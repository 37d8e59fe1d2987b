//! Gets tokens for SASL OAUTHBEARER with the client credentials grant (RFC 6749, section 4.4).
//!
//! `librdkafka` asks for a token when four fifths of the previous token's lifetime have passed, and ten
//! seconds after a failure. It asks on the thread that polls, so this module waits only briefly for the
//! token endpoint.

use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use http::uri::Scheme;
use http::{HeaderValue, Request, header};
use http_body_util::{BodyExt as _, Full, Limited};
use parking_lot::Mutex;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use rdkafka::client::OAuthToken;

use crate::event::json_field;
use crate::https::{HttpClient, client};
use crate::settings::{Login, TokenEndpoint};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the polling thread waits if it has a token that is still valid.
const REFRESH_WAIT: Duration = Duration::from_millis(500);
/// How long it waits if it has no valid token. A token that arrives later is used by the next call.
const FIRST_WAIT: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: usize = 256 << 10;
/// The lifetime of a token that does not say when it expires.
const LIFE_DEFAULT: Duration = Duration::from_secs(300);
const LIFE_MAX: Duration = Duration::from_secs(86_400);

/// The tokens of one client.
pub(super) struct Tokens {
    client: HttpClient,
    endpoint: TokenEndpoint,
    client_id: String,
    authorization: HeaderValue,
    /// The latest token, and when it expires.
    latest: Mutex<Option<(String, SystemTime)>>,
}

impl Tokens {
    /// `None` if this login needs no tokens.
    pub(super) fn of(login: &Login) -> anyhow::Result<Option<Arc<Self>>> {
        let Some(endpoint) = login.token_endpoint.clone() else { return Ok(None) };
        let is_https = endpoint.url.scheme() == Some(&Scheme::HTTPS);
        let client = client(is_https, endpoint.ca_file.as_deref());
        // Like Kafka's own clients, this does not form-encode the id and the secret first, because many
        // endpoints do not decode them.
        let basic = STANDARD.encode(format!("{}:{}", login.username, login.password.expose()));
        let mut authorization = HeaderValue::try_from(format!("Basic {basic}"))?;
        authorization.set_sensitive(true);
        Ok(Some(Arc::new(Self {
            client: client.context("TLS towards the token endpoint")?,
            endpoint,
            client_id: login.username.clone(),
            authorization,
            latest: Mutex::default(),
        })))
    }

    /// A new token, or else the last one while it is valid. Blocks.
    pub(super) fn current(self: &Arc<Self>) -> Result<OAuthToken, String> {
        let (sender, receiver) = mpsc::channel();
        let wait = if self.valid().is_some() { REFRESH_WAIT } else { FIRST_WAIT };
        let tokens = Arc::clone(self);
        // The caller may be inside a runtime, where it cannot block on a future.
        thread::spawn(move || drop(sender.send(tokens.refresh())));
        let refreshed = receiver.recv_timeout(wait);
        self.valid().ok_or_else(|| match refreshed {
            Ok(Ok(())) => "the token endpoint gave a token that has expired".to_owned(),
            Ok(Err(error)) => format!("the token endpoint failed: {error:#}"),
            Err(_) => "the token endpoint did not respond in time".to_owned(),
        })
    }

    fn valid(&self) -> Option<OAuthToken> {
        let latest = self.latest.lock().clone();
        // The client asks again after four fifths of the remaining lifetime, so its calls come ever faster
        // as a token nears its end. The last second is therefore not used.
        let soon = SystemTime::now() + Duration::from_secs(1);
        let (token, expires) = latest.filter(|(_, expires)| *expires > soon)?;
        let lifetime_ms = expires.duration_since(UNIX_EPOCH).ok()?.as_millis().try_into().ok()?;
        Some(OAuthToken { token, principal_name: self.client_id.clone(), lifetime_ms })
    }

    fn refresh(&self) -> anyhow::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let token =
            runtime.block_on(async { tokio::time::timeout(REQUEST_TIMEOUT, self.fetch()).await });
        runtime.shutdown_background();
        let token = token.context("no response in time")??;
        *self.latest.lock() = Some(token);
        Ok(())
    }

    async fn fetch(&self) -> anyhow::Result<(String, SystemTime)> {
        let mut form = "grant_type=client_credentials".to_owned();
        for (name, value) in
            [("scope", &self.endpoint.scope), ("audience", &self.endpoint.audience)]
        {
            if let Some(value) = value {
                form += &format!("&{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC));
            }
        }
        let request = Request::post(&self.endpoint.url)
            .header(header::AUTHORIZATION, &self.authorization)
            .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
            .header(header::ACCEPT, "application/json")
            // The connection would not outlive this runtime.
            .header(header::CONNECTION, "close")
            .body(Full::from(form))?;
        let requested_at = SystemTime::now();
        let (head, body) = self.client.request(request).await?.into_parts();
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
        let body = body.map_err(|error| anyhow::anyhow!(error))?.to_bytes();
        if !head.status.is_success() {
            // Report only the error code, because a description could repeat the secret.
            let is_code = |code: &str| {
                code.len() < 40
                    && code.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_')
            };
            let code = json_field(&body, "error").filter(|code| is_code(code)).unwrap_or_default();
            anyhow::bail!("it responded with {} {code}", head.status.as_u16());
        }
        token_of(&body, requested_at).context("its response has no `access_token`")
    }
}

/// The token of a response. It expires by `expires_in` or by its claim `exp`, whichever is sooner.
fn token_of(body: &[u8], requested_at: SystemTime) -> Option<(String, SystemTime)> {
    let token = json_field(body, "access_token")?.into_owned();
    let after = |start: SystemTime, json: &[u8], field| {
        start.checked_add(Duration::try_from_secs_f64(json_field(json, field)?.parse().ok()?).ok()?)
    };
    let claims = token.split('.').nth(1).and_then(|claims| URL_SAFE_NO_PAD.decode(claims).ok());
    let expiries = [
        after(requested_at, body, "expires_in"),
        claims.and_then(|claims| after(UNIX_EPOCH, &claims, "exp")),
    ];
    let expires = expiries.into_iter().flatten().min().unwrap_or(requested_at + LIFE_DEFAULT);
    Some((token, expires.min(requested_at + LIFE_MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_expires_when_its_response_or_its_claims_say_so() {
        let life = |token: &str, more: &str| {
            let body = format!("{{\"access_token\": \"{token}\"{more}}}");
            let (_, expires) = token_of(body.as_bytes(), UNIX_EPOCH).expect("a token");
            expires.duration_since(UNIX_EPOCH).expect("later").as_secs()
        };
        let jwt = format!("e30.{}.", URL_SAFE_NO_PAD.encode("{\"exp\": 50}"));
        assert_eq!(life("opaque", ", \"expires_in\": 60"), 60);
        assert_eq!(life("opaque", ", \"expires_in\": \"60\""), 60);
        assert_eq!(life(&jwt, ", \"expires_in\": 60"), 50);
        assert_eq!(life("opaque", ", \"expires_in\": -1"), LIFE_DEFAULT.as_secs());
        assert_eq!(life("opaque", ", \"expires_in\": 1e15"), LIFE_MAX.as_secs());
        assert_eq!(token_of(b"<html>", UNIX_EPOCH), None);
    }
}
