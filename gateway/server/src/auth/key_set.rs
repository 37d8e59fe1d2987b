//! The public keys of a token issuer (RFC 7517): read from a file, or fetched and cached.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header};
use jsonwebtoken::{Algorithm, DecodingKey};
use oncegate_config::bounded::{self, DOCUMENT_BYTES_MAX};
use oncegate_http::upstream::UpstreamClient;
use oncegate_policy::definitions::{Jwt, JwtKeys, Upstream};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::OwnedMutexGuard;
use tokio::task::JoinHandle;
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
/// The time limit for fetching the metadata and the key set together.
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
        let text = bounded::text(text.to_vec()).map_err(|error| error.to_string())?;
        let set: Document = serde_json::from_str(&text)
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
    /// The path of the key set, or of a discovery document.
    path: String,
    issuer: String,
    last: Mutex<CachedKeys>,
    /// Held during a fetch.
    fetch_lock: Arc<tokio::sync::Mutex<()>>,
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
                fetch_lock: Arc::default(),
            }))),
        }
    }

    /// Empty if there is no such key. An error if the key set is unavailable.
    pub(super) async fn find(
        &self,
        id: Option<&str>,
        algorithm: Algorithm,
        client: Option<&Arc<UpstreamClient>>,
    ) -> Result<Vec<DecodingKey>, Problem> {
        match self {
            Self::Fixed(keys) => Ok(keys.find(id, algorithm)),
            Self::Remote(remote) => remote.find(id, algorithm, client).await,
        }
    }
}

impl RemoteKeys {
    /// Waits for the issuer only if no known key fits.
    async fn find(
        self: &Arc<Self>,
        id: Option<&str>,
        algorithm: Algorithm,
        client: Option<&Arc<UpstreamClient>>,
    ) -> Result<Vec<DecodingKey>, Problem> {
        let within = |age| {
            let (since, keys) = self.last().keys?;
            (since.elapsed() < age).then_some(keys)
        };
        let known = |age| Some(within(age)?.find(id, algorithm)).filter(|keys| !keys.is_empty());
        if let Some(keys) = known(REFRESH) {
            return Ok(keys);
        }
        let client = client.ok_or(Problem::AuthUnavailable);
        let lock = Arc::clone(&self.fetch_lock);
        if let Some(keys) = known(STALE) {
            if let (Ok(client), Ok(guard)) = (client, lock.try_lock_owned()) {
                self.start_fetch(client, guard);
            }
            return Ok(keys);
        }
        let client = client?;
        if let Some(fetch) = self.start_fetch(client, lock.lock_owned().await) {
            fetch.await.map_err(|_| Problem::AuthUnavailable)?;
        }
        let keys = within(STALE).ok_or(Problem::AuthUnavailable)?.find(id, algorithm);
        // The key may be new, and missing only because the fetch failed. So report an outage: after a 401, the
        // client would give up a valid token.
        match keys.is_empty() && self.last().has_failed {
            true => Err(Problem::AuthUnavailable),
            false => Ok(keys),
        }
    }

    /// Fetches the keys, unless that was just done. The task continues if the request's client leaves.
    fn start_fetch(
        self: &Arc<Self>,
        client: &Arc<UpstreamClient>,
        guard: OwnedMutexGuard<()>,
    ) -> Option<JoinHandle<()>> {
        if self.last().fetched_at.is_some_and(|at| at.elapsed() < FETCH_INTERVAL_MIN) {
            return None;
        }
        let keys = Arc::clone(self);
        let client = Arc::clone(client);
        Some(tokio::spawn(async move {
            keys.fetch(&client).await;
            drop(guard);
        }))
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
        let keys = get(client, &upstream, path, deadline).await.and_then(|response| match response
            .status()
            .is_success()
        {
            true => Keys::parse(response.body()),
            false => Err(format!("responded with {}", response.status())),
        });
        keys.map_err(|cause| format!("its `jwks_uri`: {cause}"))
    }

    /// The document at `keys.path`, or else at another place where an issuer may have its metadata.
    async fn first_document(
        &self,
        client: &UpstreamClient,
        deadline: Instant,
    ) -> Result<Bytes, String> {
        let response = get(client, &self.upstream, &self.path, deadline).await?;
        let status = response.status();
        // A site may answer with its home page, or with a redirect to it, where it has no document.
        if status.is_success() && !response.body().trim_ascii_start().starts_with(b"<") {
            return Ok(response.into_body());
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

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use oncegate_config::layers::Environment;
    use oncegate_policy::loading::{Source, load};
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
    use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

    use super::*;

    const POLICY: &str = "upstream.id.endpoints = ['http://127.0.0.1:9']
        route = [{ operation = 'all', match.path = '/', upstream = 'id' }]";

    /// An issuer in memory, which responds only when it is told to.
    struct Issuer {
        keys: Arc<RemoteKeys>,
        client: Arc<UpstreamClient>,
        connections: UnboundedReceiver<DuplexStream>,
    }

    impl Issuer {
        fn new() -> Self {
            let directory = tempfile::tempdir().expect("a directory");
            let path = directory.path().join("policy.toml");
            std::fs::write(&path, POLICY).expect("written");
            let loaded = load(&Source { path, env: Environment::default() }).expect("a policy");
            let keys = Arc::new(RemoteKeys {
                upstream: Arc::clone(&loaded.policy.routes[0].upstream),
                path: "/keys".to_owned(),
                issuer: String::new(),
                last: Mutex::default(),
                fetch_lock: Arc::default(),
            });
            let (opened, connections) = unbounded_channel();
            let client = Arc::new(UpstreamClient::with_dial(Arc::new(move || {
                let (ours, theirs) = tokio::io::duplex(1 << 12);
                opened.send(theirs).map(|()| ours).map_err(std::io::Error::other)
            })));
            Self { keys, client, connections }
        }

        /// How many keys a request finds at once. If it would have to wait, its client leaves.
        fn found_at_once(&self, id: &str) -> Option<usize> {
            let found = self.keys.find(Some(id), Algorithm::EdDSA, Some(&self.client));
            found.now_or_never().map(|keys| keys.expect("a key set").len())
        }

        /// Ends the running fetch with a set of one key.
        async fn publish(&mut self, id: &str) {
            let connection = tokio::time::timeout(FETCH_TIMEOUT, self.connections.recv()).await;
            let mut connection = connection.ok().flatten().expect("a fetch");
            connection.read_u8().await.expect("a request");
            let key = serde_json::json!({ "kty": "OKP", "crv": "Ed25519", "kid": id, "x": "A".repeat(43) });
            let response =
                format!("HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{{\"keys\":[{key}]}}");
            connection.write_all(response.as_bytes()).await.expect("written");
            connection.shutdown().await.expect("closed");
            drop(self.keys.fetch_lock.lock().await);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_fetch_outlives_its_request_and_known_keys_serve_meanwhile() {
        let mut issuer = Issuer::new();
        assert_eq!(issuer.found_at_once("old"), None);
        issuer.publish("old").await;
        assert_eq!(issuer.found_at_once("old"), Some(1));

        tokio::time::advance(REFRESH).await;
        assert_eq!(
            ["old", "old", "new"].map(|id| issuer.found_at_once(id)),
            [Some(1), Some(1), None]
        );
        issuer.publish("new").await;
        assert_eq!(["old", "new"].map(|id| issuer.found_at_once(id)), [Some(0), Some(1)]);

        tokio::time::advance(STALE).await;
        assert_eq!(issuer.found_at_once("new"), None, "the key is too old");
    }
}
