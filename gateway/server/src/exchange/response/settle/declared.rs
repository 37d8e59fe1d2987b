//! Reads `Idempotency-Status` in an upstream's response, and decides whether it is about this request.
//!
//! With this header, the API, a proxy or a second gateway behind this one (an *inner* gateway) declares whether
//! the request was executed.
//!
//! An API may call a service behind another gateway, and copy the headers of that call's error into its
//! own response, as Express does. "Released" is then about the nested call, while the API has run.
//!
//! The key cannot tell a nested call from a forwarded request, because an API should pass its key on. `Via` can: a
//! gateway adds itself to `Via` when it forwards a request, and a call that an API makes has no such entry. So if
//! a request has no such entry, a gateway adds `Idempotency-Hop: first` to a release or a refusal. A gateway that
//! receives this header knows that the status was meant for somebody else, and does not believe it.

use http::{HeaderMap, HeaderValue, header};

use super::proxies;
use crate::base::headers;
use crate::base::outcome::Outcome;
use crate::exchange::request::reply::Reply;

/// How a gateway's entry in `Via` ends.
const VIA_NAME: &[u8] = b" oncegate";

/// What the API, a proxy or an inner gateway says about the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Declared {
    /// It was not executed.
    Released,
    /// An inner gateway has refused it, or still runs it, and guards a retry with the same key.
    Refused,
    /// It was executed, now or earlier.
    Executed,
    Unknown,
    /// `Released` or `Refused`, but copied from a nested call that the API made.
    Copied,
}

impl Declared {
    pub(super) fn of(headers: &HeaderMap) -> Option<Self> {
        Some(match Self::stated(headers)? {
            Self::Released | Self::Refused if headers.contains_key(headers::HOP) => Self::Copied,
            // Any proxy can declare a release. If a proxy has retried the request, that describes only the last
            // try.
            Self::Released if proxies::shows_retry(headers) => Self::Unknown,
            stated @ (Self::Released
            | Self::Refused
            | Self::Executed
            | Self::Unknown
            | Self::Copied) => stated,
        })
    }

    /// Whether it says that a retry is safe.
    pub(super) fn allows_retry(self) -> bool {
        matches!(self, Self::Released | Self::Refused)
    }

    /// What the header says, without checking which request it is about.
    fn stated(headers: &HeaderMap) -> Option<Self> {
        match Outcome::parse(headers.get(headers::STATUS)?.to_str().ok()?)? {
            Outcome::Released => Some(Self::Released),
            Outcome::InProgress
            | Outcome::StillRunning
            | Outcome::Unconfirmed
            | Outcome::StoreError
            | Outcome::PluginError
            | Outcome::AuthError
            | Outcome::Invalid
            | Outcome::Mismatch
            | Outcome::Refused
            | Outcome::Overloaded => Some(Self::Refused),
            Outcome::Fresh
            | Outcome::Replayed
            | Outcome::Tombstone
            | Outcome::Expired
            | Outcome::NotStored => Some(Self::Executed),
            Outcome::Unknown => Some(Self::Unknown),
            Outcome::Unprotected
            | Outcome::ClientGone
            | Outcome::Passed
            | Outcome::PassFailed
            | Outcome::NoRoute
            | Outcome::Internal => None,
        }
    }
}

/// Whether this gateway is the first one that a request passes.
#[derive(Clone, Copy)]
pub(crate) struct Hop {
    is_first: bool,
}

impl Hop {
    /// `request` has the headers as they have arrived.
    pub(crate) fn of(request: &HeaderMap) -> Self {
        let lines = request.get_all(header::VIA).iter();
        let mut entries = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
        Self { is_first: !entries.any(|entry| entry.trim_ascii().ends_with(VIA_NAME)) }
    }

    /// Adds `Idempotency-Hop: first` to a reply that would free a key at an outer gateway, unless a gateway has
    /// forwarded the request.
    pub(crate) fn mark(self, reply: &mut Reply) {
        let headers = reply.response.headers_mut();
        if self.is_first
            && !reply.is_shadow
            && Declared::stated(headers).is_some_and(Declared::allows_retry)
        {
            headers.insert(headers::HOP, HeaderValue::from_static("first"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gateway_is_found_in_any_entry_of_via() {
        for (via, is_first) in [
            ("1.1 oncegate", false),
            ("1.0 cache, 2 oncegate , 1.1 google", false),
            ("1.1 varnish", true),
            ("1.1 not-oncegate", true),
        ] {
            let request = HeaderMap::from_iter([(header::VIA, HeaderValue::from_static(via))]);
            assert_eq!(Hop::of(&request).is_first, is_first, "{via}");
        }
    }
}
