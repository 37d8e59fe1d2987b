//! `builtin:jwt-subject`: reads the key from a header, and gives each authenticated caller separate keys.
//!
//! It is for routes whose callers refresh their tokens: the token changes, but its subject stays the same. The
//! subject (the *principal*) comes from the gateway, which has verified the token. This plugin never reads a
//! token, because the claims of an unverified token cannot be trusted. A request with a key but without an
//! authenticated caller is refused, because all such callers would share their keys.

use oncegate_client_key::ClientKey;
use oncegate_plugin_sdk::{
    Bounds, Config, Decision, Manifest, Part, Plugin, Problem, export, manifest, no_scope, request,
    words,
};

struct JwtSubject {
    key: ClientKey,
    /// The settings `scope` and `retention_ms`.
    bounds: Bounds,
}

impl JwtSubject {
    /// Adds the caller to the scope, if `decision` has a key. `is_absent` says whether the request lacks a
    /// part.
    fn decide(&self, decision: Decision, is_absent: impl Fn(&Part) -> bool) -> Decision {
        let Decision::Track(mut tracking) = decision else { return decision };
        if is_absent(&Part::Principal) {
            return no_scope("this operation needs an authenticated caller");
        }
        tracking.scope = vec![Part::Principal];
        self.bounds.apply(Decision::Track(tracking), is_absent)
    }
}

impl Plugin for JwtSubject {
    fn configure(config: &str) -> Result<(Self, Manifest), Vec<Problem>> {
        let mut config = Config::read(config)?;
        let plugin = Self { key: ClientKey::read(&mut config), bounds: Bounds::read(&mut config) };
        config.finish()?;
        let manifest = manifest("jwt-subject", env!("CARGO_PKG_VERSION")).reads_principal();
        let manifest = plugin.bounds.needed(manifest).asks_for(plugin.key.asked());
        Ok((plugin, manifest))
    }

    fn derive(&self) -> Result<Decision, String> {
        let decision = self.key.decide(&request::header_values(&self.key.header));
        Ok(self.decide(decision, words::is_absent))
    }
}

export!(JwtSubject);

#[cfg(test)]
mod tests {
    use oncegate_plugin_sdk::{KeySource, Needs, track};

    use super::*;

    #[test]
    fn a_key_is_the_subjects_own() {
        let config = r#"{"scope":["header:X-Device"],"retention_ms":5}"#;
        let (plugin, manifest) = JwtSubject::configure(config).expect("configured");
        assert_eq!(manifest.needs, Needs::PRINCIPAL);
        let key = || track(KeySource::Client("k".into()));
        let Decision::Track(tracking) = plugin.decide(key(), |_| false) else { panic!("no key") };
        assert_eq!(tracking.scope, [Part::Principal, Part::Header("x-device".into())]);
        assert_eq!(tracking.retention_ms, Some(5));
        let refused = plugin.decide(key(), |part| *part == Part::Principal);
        assert!(matches!(&refused, Decision::Reject(refusal) if refusal.status == 401));
        assert_eq!(plugin.decide(Decision::Pass, |_| true), Decision::Pass);
    }
}
