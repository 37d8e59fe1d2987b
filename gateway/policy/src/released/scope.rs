//! `ScopeSource` of the stable public API (see `released.rs`), and its conversion from and to the gateway's current
//! type in `own`.
//!
//! The *scope* of a key is the caller to whom it belongs. The released enum has no variant for a cookie, so it
//! encodes the cookie's name in the variant `Header`.

use crate::routes::key_rule as own;

/// The source of a route's scope.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScopeSource {
    /// The authenticated caller. An unauthenticated request is refused.
    Principal {
        /// The name of the authenticator.
        auth: String,
        /// The result of `AuthMethod::principal`. It is part of the identity. So equal names from
        /// two issuers are different callers, and renaming an authenticator changes no identity.
        of: String,
    },
    /// The value of this header (in lower case). Without the header the request is refused.
    ///
    /// A scope with a cookie is written `HEADER;COOKIE`, where the header may be empty. That is no valid
    /// header name. Read the names with [`ScopeSource::header`] and [`ScopeSource::cookie`].
    Header(String),
    /// All clients of the route share one set of keys.
    Shared,
}

impl ScopeSource {
    /// The scope by a cookie, and by a header if one is named.
    pub fn with_cookie(header: Option<&str>, cookie: &str) -> Self {
        Self::Header(format!("{};{cookie}", header.unwrap_or_default()))
    }

    /// The name of the header, in lower case, if the scope uses one.
    pub fn header(&self) -> Option<&str> {
        let Self::Header(names) = self else { return None };
        names.split(';').next().filter(|header| !header.is_empty())
    }

    /// The name of the cookie, if the scope uses one.
    pub fn cookie(&self) -> Option<&str> {
        let Self::Header(names) = self else { return None };
        names.split_once(';').map(|(_, cookie)| cookie)
    }

    /// Whether the scope's value is a caller's credential, which probes and recordings must not have.
    pub fn is_credential(&self) -> bool {
        self.cookie().is_some() || self.header() == Some("authorization")
    }

    /// The name of the authenticator, if the scope uses one.
    pub fn auth(&self) -> Option<&str> {
        match self {
            Self::Principal { auth, .. } => Some(auth),
            Self::Header(_) | Self::Shared => None,
        }
    }

    pub(super) fn of(scope: &own::ScopeSource) -> Self {
        match scope.clone() {
            own::ScopeSource::Principal { auth, of } => Self::Principal { auth, of },
            own::ScopeSource::Header(name) => Self::Header(name),
            own::ScopeSource::Cookie { header, cookie } => {
                Self::with_cookie(header.as_deref(), &cookie)
            }
            own::ScopeSource::Shared => Self::Shared,
        }
    }
}

impl From<&ScopeSource> for own::ScopeSource {
    fn from(scope: &ScopeSource) -> Self {
        match scope.clone() {
            ScopeSource::Principal { auth, of } => Self::Principal { auth, of },
            ScopeSource::Header(name) => match scope.cookie().map(str::to_owned) {
                Some(cookie) => Self::Cookie { header: scope.header().map(str::to_owned), cookie },
                None => Self::Header(name),
            },
            ScopeSource::Shared => Self::Shared,
        }
    }
}
