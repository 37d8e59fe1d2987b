//! The public keys of a token issuer (RFC 7517): read from a file, or fetched and cached.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header};
use jsonwebtoken::{Algorithm, DecodingKey};
use oncegate_config::bounded::DOCUMENT_BYTES_MAX;
use oncegate_http::upstream::UpstreamClient;
use oncegate_policy::definitions::{Jwt, JwtKeys, Upstream};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::Value;
use tokio::time::Instant;

use super::discovery::{self, Discovery};
use super::jwk::PublicKey;
use super::request::fetch;
use crate::base::problem::Problem;

/// The age at which keys are fetched again, so that a withdrawn key stops working.
const REFRESH: Duration = Duration::from_secs(300);
/// How long cached keys stay valid while the issuer is unreachable.
const STALE: Duration = Duration::from_secs(3_600);
/// The minimum time between fetches, so that invented key ids cannot flood the issuer.
const FETCH_INTERVAL_MIN: Duration = Duration::from_secs(10);
/// For the metadata and the key set together.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
const KEYS_TRIED_MAX: usize = 8;

const ACCEPTED_TYPES: &str = "application/json, application/jwk-set+json, */*;q=0.1";
const PATH_ADVICE: &str =
    "Set `keys.path` of the authenticator to the path of the provider's metadata or key set";

pub(super) struct Keys(Vec<PublicKey>);

#[derive(Deserialize)]
struct Document {
    keys: Vec<Value>,
}

impl Keys {
    /// Parses a key set, and skips keys that are not for signatures.
    pub(super) fn parse(text: &[u8]) -> Result<Self, String> {
        let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text);
        let set: Document = serde_json::from_slice(text)
            .map_err(|error| format!("is not a JSON Web Key Set: {error}"))?;
        let keys: Vec<PublicKey> = set.keys.iter().filter_map(PublicKey::read).collect();
        match keys.is_empty() {
            true => Err("has no public key that can verify a token".to_owned()),
            false => Ok(Self(keys)),
        }
    }

    /// The distinct keys that may have signed a token. There are several if the token has no key id, or
    /// if the issuer uses one id for its old and its new key.
    fn find(&self, id: Option<&str>, algorithm: Algorithm) -> Vec<DecodingKey> {
        let mut found: Vec<&PublicKey> = Vec::new();
        for key in self.0.iter().filter(|key| key.fits(id, algorithm)) {
            if found.len() < KEYS_TRIED_MAX && !found.iter().any(|earlier| earlier.is_same(key)) {
                found.push(key);
            }
        }
        found.into_iter().map(|found| found.key.clone()).collect()
    }
}

pub(super) enum KeySet {
    /// Read with the policy. The file is watched.
    Fixed(Keys),
    Remote(Arc<RemoteKeys>),
}

pub(super) struct RemoteKeys {
    upstream: Arc<Upstream>,
    /// Of the key set, or of a discovery document.
    path: String,
    issuer: String,
    last: Mutex<CachedKeys>,
    /// Held during a fetch.
    fetch_lock: tokio::sync::Mutex<()>,
}

#[derive(Clone, Default)]
struct CachedKeys {
    keys: Option<(Instant, Arc<Keys>)>,
    fetched_at: Option<Instant>,
    has_failed: bool,
}

impl KeySet {
    pub(super) async fn load(rule: &Jwt) -> Result<Self, String> {
        match &rule.keys {
            JwtKeys::File(path) => {
                let text = crate::base::blocking_pool::read_file(path, DOCUMENT_BYTES_MAX).await;
                let text =
                    text.map_err(|error| format!("{} cannot be read: {error}", path.display()))?;
                let keys = Keys::parse(&text);
                Ok(Self::Fixed(keys.map_err(|rule| format!("{} {rule}", path.display()))?))
            }
            JwtKeys::Upstream { upstream, path } => Ok(Self::Remote(Arc::new(RemoteKeys {
                upstream: Arc::clone(upstream),
                path: path.clone(),
                issuer: rule.issuer.clone(),
                last: Mutex::default(),
                fetch_lock: tokio::sync::Mutex::default(),
            }))),
        }
    }

    /// Empty if there is no such key. An error if the key set is unavailable.
    pub(super) async fn find(
        &self,
        id: Option<&str>,
        algorithm: Algorithm,
        client: Option<&UpstreamClient>,
    ) -> Result<Vec<DecodingKey>, Problem> {
        match self {
            Self::Fixed(keys) => Ok(keys.find(id, algorithm)),
            Self::Remote(remote) => remote.find(id, algorithm, client).await,
        }
    }
}

impl RemoteKeys {
    async fn find(
        &self,
        id: Option<&str>,
        algorithm: Algorithm,
        client: Option<&UpstreamClient>,
    ) -> Result<Vec<DecodingKey>, Problem> {
        let within = |age| {
            let (since, keys) = self.last().keys?;
            (since.elapsed() < age).then_some(keys)
        };
        let fresh = || Some(within(REFRESH)?.find(id, algorithm)).filter(|keys| !keys.is_empty());
        if let Some(keys) = fresh() {
            return Ok(keys);
        }
        let _guard = match self.fetch_lock.try_lock() {
            Ok(guard) => guard,
            // While another request waits for a slow issuer, the known keys are good enough.
            Err(_) => match within(STALE).map(|keys| keys.find(id, algorithm)) {
                Some(keys) if !keys.is_empty() => return Ok(keys),
                Some(_) | None => self.fetch_lock.lock().await,
            },
        };
        // The previous holder of the lock may have fetched the key.
        if let Some(keys) = fresh() {
            return Ok(keys);
        }
        if self
            .last()
            .fetched_at
            .is_none_or(|fetched_at| fetched_at.elapsed() >= FETCH_INTERVAL_MIN)
        {
            self.fetch(client.ok_or(Problem::AuthUnavailable)?).await;
        }
        let keys = within(STALE).ok_or(Problem::AuthUnavailable)?.find(id, algorithm);
        // The key may be new. After a 401, the client would give up a valid token.
        match keys.is_empty() && self.last().has_failed {
            true => Err(Problem::AuthUnavailable),
            false => Ok(keys),
        }
    }

    async fn fetch(&self, client: &UpstreamClient) {
        let keys = self.download(client).await;
        let now = Instant::now();
        let mut last = self.last.lock();
        last.fetched_at = Some(now);
        last.has_failed = keys.is_err();
        match keys {
            Ok(keys) => last.keys = Some((now, Arc::new(keys))),
            Err(cause) => {
                tracing::error!(upstream = %self.upstream.name, path = self.path, cause, "authentication failed: the key set of the token issuer could not be fetched");
            }
        }
    }

    async fn download(&self, client: &UpstreamClient) -> Result<Keys, String> {
        let deadline = Instant::now() + FETCH_TIMEOUT;
        let document = self.first_document(client, deadline).await?;
        let keys = Keys::parse(&document);
        let (Err(_), Ok(discovery)) = (&keys, serde_json::from_slice::<Discovery>(&document))
        else {
            return keys.map_err(|cause| format!("{cause}. {PATH_ADVICE}"));
        };
        let (upstream, path) = discovery.key_set(&self.issuer, &self.upstream)?;
        let keys = get(client, &upstream, path, deadline).await.and_then(|answer| {
            match answer.status().is_success() {
                true => Keys::parse(answer.body()),
                false => Err(format!("responded with {}", answer.status())),
            }
        });
        keys.map_err(|cause| format!("its `jwks_uri`: {cause}"))
    }

    /// The document at `keys.path`, or else at another place where an issuer may have its metadata.
    async fn first_document(
        &self,
        client: &UpstreamClient,
        deadline: Instant,
    ) -> Result<Bytes, String> {
        let answer = get(client, &self.upstream, &self.path, deadline).await?;
        let status = answer.status();
        // A site may answer with its home page, or with a redirect to it, where it has no document.
        if status.is_success() && !answer.body().trim_ascii_start().starts_with(b"<") {
            return Ok(answer.into_body());
        }
        if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS {
            return Err(format!("responded with {status}"));
        }
        for path in discovery::other_paths(&self.path) {
            let other = get(client, &self.upstream, &path, deadline).await?;
            if other.status().is_success()
                && serde_json::from_slice::<Discovery>(other.body()).is_ok()
            {
                return Ok(other.into_body());
            }
        }
        Err(format!("responded with {status}, without keys or metadata. {PATH_ADVICE}"))
    }

    fn last(&self) -> CachedKeys {
        self.last.lock().clone()
    }
}

async fn get(
    client: &UpstreamClient,
    upstream: &Arc<Upstream>,
    path: &str,
    deadline: Instant,
) -> Result<Response<Bytes>, String> {
    let accept = (header::ACCEPT, HeaderValue::from_static(ACCEPTED_TYPES));
    fetch(client, upstream, path, [accept], deadline.saturating_duration_since(Instant::now()))
        .await
}
