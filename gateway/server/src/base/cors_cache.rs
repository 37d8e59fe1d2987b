//! Caches which origins the upstream allows to read its responses (CORS). Such a permission is called a
//! *grant*. The gateway needs it for the responses that it makes itself, or a browser would hide them from the
//! page.
//!
//! The entries come from the upstream's responses, and from preflight requests that the gateway sends
//! (`present/cors.rs`). The cache key, `page`, consists of origin, method, host and path.

use std::hash::{BuildHasher, Hash, RandomState};
use std::time::{Duration, Instant};

use http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_ORIGIN, HeaderMap, HeaderName,
    HeaderValue, VARY,
};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{AcquireError, Semaphore, SemaphorePermit};

use crate::base::headers::{add_to_list, sole_value};

/// On a hash collision, the new entry replaces the old one.
const SLOTS: usize = 4096;
/// Browsers commonly cache a preflight this long.
const GRANT_TTL: Duration = Duration::from_secs(600);
/// How long a denial is cached. It is also the pause after a preflight that got no response.
const DENIAL_TTL: Duration = Duration::from_secs(10);
/// The limit of concurrent preflights.
const PREFLIGHTS_MAX: usize = 32;

const ANYONE: HeaderValue = HeaderValue::from_static("*");
const TIMING: HeaderName = HeaderName::from_static("timing-allow-origin");

/// Which origins may read a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CorsGrant {
    /// Any origin, for requests without browser credentials.
    Anyone,
    /// The origin of the request.
    Origin { with_credentials: bool },
}

impl CorsGrant {
    /// The grant for `origin` in these response headers.
    pub(crate) fn of(headers: &HeaderMap, origin: &HeaderValue) -> Option<Self> {
        // Browsers refuse a duplicate header.
        let only = sole_value(headers, ACCESS_CONTROL_ALLOW_ORIGIN)?;
        if *only == ANYONE {
            return Some(Self::Anyone);
        }
        let credentials = headers.get(ACCESS_CONTROL_ALLOW_CREDENTIALS);
        let with_credentials = credentials.is_some_and(|value| value == "true");
        (only == origin).then_some(Self::Origin { with_credentials })
    }

    pub(crate) fn write_headers(self, headers: &mut HeaderMap, origin: &HeaderValue) {
        let Self::Origin { with_credentials } = self else {
            headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, ANYONE);
            return;
        };
        headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
        if with_credentials {
            headers.insert(ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
        }
        add_to_list(headers, VARY, "Origin");
    }
}

/// Removes from a stored response the CORS headers that name another origin.
pub(crate) fn remove_foreign_grants(headers: &mut HeaderMap, origin: Option<&HeaderValue>) {
    let is_named = |value: &HeaderValue| *value != ANYONE;
    let is_other = |value: &HeaderValue| is_named(value) && Some(value) != origin;
    if headers.get_all(TIMING).iter().any(is_other) {
        headers.remove(TIMING);
    }
    let depends_on_origin = headers.get_all(ACCESS_CONTROL_ALLOW_ORIGIN).iter().any(is_named);
    if headers.get_all(ACCESS_CONTROL_ALLOW_ORIGIN).iter().any(is_other) {
        headers.remove(ACCESS_CONTROL_ALLOW_ORIGIN);
        headers.remove(ACCESS_CONTROL_ALLOW_CREDENTIALS);
    }
    if depends_on_origin {
        add_to_list(headers, VARY, "Origin");
    }
}

pub(crate) struct CorsCache {
    /// Randomly seeded, so that an attacker cannot force collisions.
    hasher: RandomState,
    slots: Box<[Mutex<Option<CacheEntry>>]>,
    preflights: Semaphore,
}

#[derive(Clone, Copy)]
struct CacheEntry {
    page: u64,
    grant: Option<CorsGrant>,
    until: Instant,
}

impl Default for CorsCache {
    fn default() -> Self {
        let slots = (0..SLOTS).map(|_| Mutex::new(None)).collect();
        Self { hasher: RandomState::new(), slots, preflights: Semaphore::new(PREFLIGHTS_MAX) }
    }
}

impl CorsCache {
    /// `None` on a cache miss, `Some(None)` for a cached denial.
    pub(crate) fn get(&self, page: impl Hash) -> Option<Option<CorsGrant>> {
        let page = self.hasher.hash_one(page);
        let entry = (*self.slot(page))?;
        (entry.page == page && Instant::now() < entry.until).then_some(entry.grant)
    }

    pub(crate) fn insert(&self, page: impl Hash, grant: Option<CorsGrant>) {
        let page = self.hasher.hash_one(page);
        let until = Instant::now() + if grant.is_some() { GRANT_TTL } else { DENIAL_TTL };
        *self.slot(page) = Some(CacheEntry { page, grant, until });
    }

    /// Extends the last entry for this page, because the API did not answer the preflight.
    pub(crate) fn keep_stale(&self, page: impl Hash) -> Option<CorsGrant> {
        let page = self.hasher.hash_one(page);
        let mut slot = self.slot(page);
        let grant = slot.filter(|entry| entry.page == page).and_then(|entry| entry.grant);
        *slot = Some(CacheEntry { page, grant, until: Instant::now() + DENIAL_TTL });
        grant
    }

    /// Waits for a permit to send a preflight.
    pub(crate) async fn acquire(&self) -> Result<SemaphorePermit<'_>, AcquireError> {
        self.preflights.acquire().await
    }

    fn slot(&self, page: u64) -> MutexGuard<'_, Option<CacheEntry>> {
        let slot = &self.slots[(page % SLOTS as u64) as usize];
        slot.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHOP: HeaderValue = HeaderValue::from_static("https://shop.example");

    fn headers(lines: &[(&'static str, &'static str)]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in lines {
            headers.append(*name, HeaderValue::from_static(value));
        }
        headers
    }

    #[test]
    fn a_response_grants_only_the_origin_that_it_names() {
        let allow = |value| ("access-control-allow-origin", value);
        let credentials = ("access-control-allow-credentials", "true");
        let origin = |with_credentials| Some(CorsGrant::Origin { with_credentials });
        for (lines, expected) in [
            (vec![], None),
            (vec![allow("*")], Some(CorsGrant::Anyone)),
            (vec![allow("https://shop.example")], origin(false)),
            (vec![allow("https://shop.example"), credentials], origin(true)),
            (vec![allow("https://other.example"), credentials], None),
            (vec![allow("https://shop.example"), allow("https://shop.example")], None),
        ] {
            assert_eq!(CorsGrant::of(&headers(&lines), &SHOP), expected, "{lines:?}");
        }
    }

    #[test]
    fn a_stored_response_loses_grants_for_other_origins() {
        let stored = || {
            headers(&[
                ("access-control-allow-origin", "https://shop.example"),
                ("access-control-allow-credentials", "true"),
                ("access-control-expose-headers", "x-total"),
                ("timing-allow-origin", "https://shop.example"),
                ("x-total", "7"),
            ])
        };
        let left = |stored: HeaderMap, origin| {
            let mut headers = stored;
            remove_foreign_grants(&mut headers, origin);
            let mut names: Vec<String> = headers.keys().map(ToString::to_string).collect();
            names.sort();
            names.join(" ")
        };
        let shop = SHOP;
        let other = HeaderValue::from_static("https://other.example");
        let without = "access-control-expose-headers vary x-total";
        assert_eq!(left(stored(), Some(&other)), without);
        assert_eq!(left(stored(), None), without);
        assert_eq!(left(stored(), Some(&shop)).split(' ').count(), 6);
        let open = headers(&[("access-control-allow-origin", "*")]);
        assert_eq!(left(open, Some(&other)), "access-control-allow-origin");
    }

    #[test]
    fn an_entry_applies_only_to_its_page() {
        let cors_cache = CorsCache::default();
        assert_eq!(cors_cache.get("a"), None);
        cors_cache.insert("a", Some(CorsGrant::Anyone));
        assert_eq!(cors_cache.get("a"), Some(Some(CorsGrant::Anyone)));
        assert_eq!(cors_cache.get("b"), None);
        assert_eq!(cors_cache.keep_stale("a"), Some(CorsGrant::Anyone));
        assert_eq!(cors_cache.keep_stale("b"), None);
        assert_eq!(cors_cache.get("b"), Some(None));
        cors_cache.insert("a", None);
        assert_eq!(cors_cache.get("a"), Some(None));
        assert_eq!(cors_cache.keep_stale("a"), None);
    }
}
