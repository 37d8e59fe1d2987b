//! Describes how a route tells callers apart, in a form in which two policies can be compared. A record is stored
//! under its caller's *scope*, so a retry misses its record if the scope changes.

use oncegate_policy::definitions::TenantField;
use oncegate_policy::routes::{Guard, KeyRule, ScopeFallback, ScopeSource};

/// The setting `scope` of a route or an overlap, with the setting `tenant` of its authenticator.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Scope {
    /// What identifies a caller.
    pub callers: Callers,
    /// The JSON pointers of `tenant`, sorted.
    pub tenant: Vec<String>,
}

/// What identifies a caller.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Callers {
    /// Nothing: all callers share their keys.
    Shared,
    /// The value of this header.
    Header(String),
    /// The value of a cookie, and that of a header if one is named.
    #[expect(missing_docs, reason = "the variant describes its fields")]
    Cookie { header: Option<String>, cookie: String },
    /// An authenticator, by the kind and the issuer of its principals. Its name does not count.
    Principal(String),
    /// A scope that a later release has stored.
    Unknown(String),
}

impl Scope {
    /// `tenant` is the setting of the scope's authenticator.
    pub fn new(source: &ScopeSource, tenant: &[TenantField]) -> Self {
        let tenant = tenant.iter().map(|field| field.pointer().to_owned()).collect();
        Self { callers: Callers::of(source), tenant }
    }

    /// Whether it differs from `earlier` only by further entries in `tenant`.
    pub fn extends(&self, earlier: &Self) -> bool {
        self.callers == earlier.callers
            && self.tenant.len() > earlier.tenant.len()
            && earlier.tenant.iter().all(|pointer| self.tenant.contains(pointer))
    }
}

impl Callers {
    /// What identifies a caller under this `scope`.
    pub fn of(source: &ScopeSource) -> Self {
        match source.clone() {
            ScopeSource::Shared => Self::Shared,
            ScopeSource::Header(name) => Self::Header(name),
            ScopeSource::Cookie { header, cookie } => Self::Cookie { header, cookie },
            ScopeSource::Principal { of, .. } => Self::Principal(of),
        }
    }

    /// Whether this entry of `scope_fallback` can stand in for the scope. An authenticator can have any entry, and a
    /// header only another header.
    pub(super) fn can_fall_back_to(&self, entry: &str) -> bool {
        match self {
            Self::Principal(_) | Self::Unknown(_) => true,
            Self::Header(header) | Self::Cookie { header: Some(header), .. } => {
                entry != header && !entry.starts_with(ScopeFallback::COOKIE_PREFIX)
            }
            Self::Cookie { header: None, .. } | Self::Shared => false,
        }
    }
}

/// The entries of `scope_fallback` in the epoch of `rule`, each as text. `rule` has the key settings of `guard`, or
/// those of one of its overlaps.
///
/// An overlap's list can have entries of its route that never apply to its own scope. Stored epochs have them too,
/// so they are left out only when the list is read.
pub(super) fn fallback_of(guard: &Guard, rule: KeyRule<'_>) -> Vec<String> {
    // An overlap without its own `scope_fallback` takes the route's, unless it has another authenticator than the
    // route.
    let inherits = rule.scope.auth().is_none() || *rule.scope == guard.scope;
    let sources = rule.fallback.or(inherits.then(|| guard.fallback_sources())).unwrap_or_default();
    sources.chunks(1).map(ScopeFallback::describe_entries).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scope(issuer: &str, tenant: &[&str]) -> Scope {
        let tenant = tenant.iter().map(|&pointer| pointer.to_owned()).collect();
        Scope { callers: Callers::Principal(issuer.to_owned()), tenant }
    }

    #[test]
    fn only_further_entries_of_tenant_extend_a_scope() {
        let own = scope("p", &["/a", "/b"]);
        assert!(own.extends(&scope("p", &[])) && own.extends(&scope("p", &["/b"])));
        for other in [own.clone(), scope("p", &["/c"]), scope("q", &[])] {
            assert!(!own.extends(&other), "{other:?}");
        }
    }
}
