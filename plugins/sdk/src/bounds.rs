//! Two settings that any plugin can offer: the scope of a key, and its retention. The route's own
//! scope and retention limits still apply.

use alloc::string::String;
use alloc::vec::Vec;

use crate::{Config, Decision, Manifest, Part, Refusal, words};

/// The fields `scope` and `retention_ms` of a configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Bounds {
    /// Parts that divide the route's scope further. If empty, the route's scope applies unchanged.
    pub scope: Vec<Part>,
    /// How long the record should be kept. With `None`, the route's retention applies.
    pub retention_ms: Option<u64>,
}

impl Bounds {
    /// Reads these fields from the configuration, and records any errors in it.
    pub fn read(config: &mut Config) -> Self {
        let scope = words::list(config, "scope");
        let retention_ms = config.number("retention_ms");
        if retention_ms == Some(0) {
            config.problem("/retention_ms", "must be at least 1");
        }
        Self { scope, retention_ms }
    }

    /// Declares in the manifest that the plugin reads the body or the authenticated caller, if the scope does.
    #[must_use]
    pub fn needed(&self, manifest: Manifest) -> Manifest {
        words::needed(manifest, &self.scope)
    }

    /// Adds the scope and the retention to a decision that has a key, and returns any other decision unchanged.
    ///
    /// `is_absent` says whether the request lacks a part; pass `words::is_absent`. A request that lacks a part
    /// of the scope is refused, because all callers without that part would share their keys.
    pub fn apply(&self, decision: Decision, is_absent: impl Fn(&Part) -> bool) -> Decision {
        let Decision::Track(mut tracking) = decision else { return decision };
        if self.scope.iter().any(is_absent) {
            return no_scope("the value that identifies the caller is missing");
        }
        tracking.scope.extend(self.scope.iter().cloned());
        tracking.retention_ms = self.retention_ms;
        Decision::Track(tracking)
    }
}

/// Refuses the request with 401, because its caller cannot be identified.
pub fn no_scope(detail: impl Into<String>) -> Decision {
    Decision::Reject(Refusal {
        status: 401,
        code: "scope-missing".into(),
        detail: detail.into(),
        attributes: Vec::new(),
    })
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::{KeySource, track};

    #[test]
    fn a_key_gets_its_scope_and_retention() {
        let mut config = Config::read(r#"{"scope":["principal"],"retention_ms":5}"#).expect("ok");
        let bounds = Bounds::read(&mut config);
        assert_eq!(config.finish(), Ok(()));
        let key = || track(KeySource::Client("k".into()));
        let Decision::Track(tracking) = bounds.apply(key(), |_| false) else { panic!("no key") };
        assert_eq!((tracking.scope, tracking.retention_ms), (vec![Part::Principal], Some(5)));
        let refused = bounds.apply(key(), |part| *part == Part::Principal);
        assert!(matches!(refused, Decision::Reject(refusal) if refusal.status == 401));
        assert_eq!(bounds.apply(Decision::Pass, |_| true), Decision::Pass);
        assert_eq!(Bounds::default().apply(key(), |_| true), key());
    }
}
