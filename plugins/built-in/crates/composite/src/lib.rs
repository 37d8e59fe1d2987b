//! `builtin:composite`: makes the key, the scope and the fingerprint each from several parts of the request.
//!
//! It is for operations that no single value identifies, for example a tenant's header together with an order
//! number in the path. The plugin only lists the parts. The gateway looks up their values and hashes them.

use oncegate_plugin_sdk::{
    Config, Decision, EmptyValues, KeySource, Manifest, Part, Plugin, Problem, Tracking,
    bad_request, export, manifest, tracking, words,
};

/// The plugin's settings.
#[derive(Debug, PartialEq)]
struct Composite {
    /// The parts of the key. At least one of them must differ from request to request.
    key: Vec<Part>,
    /// Parts that divide the route's scope further. By default there are none.
    scope: Vec<Part>,
    /// The parts that must be equal when the key is used again. If empty, the route's fingerprint applies.
    fingerprint: Vec<Part>,
    /// Whether a request that lacks a part of the key or the scope is refused. By default it just has no key,
    /// and the route asks its next plugin.
    required: bool,
    /// The setting `empty_is_missing`.
    empty: EmptyValues,
    /// How long the record should be kept. With `None`, the route's retention applies.
    retention_ms: Option<u64>,
}

impl Composite {
    fn read(config: &str) -> Result<Self, Vec<Problem>> {
        let mut config = Config::read(config)?;
        let key = words::list(&mut config, "key");
        let scope = words::list(&mut config, "scope");
        let fingerprint = words::list(&mut config, "fingerprint");
        let required = config.boolean("required").unwrap_or(false);
        let empty = EmptyValues::read(&mut config);
        let retention_ms = config.number("retention_ms");
        let is_constant = |part: &Part| matches!(part, Part::Text(_) | Part::Method | Part::Route);
        if key.iter().all(is_constant) {
            config.problem(
                "/key",
                "needs a source that tells requests apart: a constant, the method and the route \
                 would give all requests the same key",
            );
        }
        if retention_ms == Some(0) {
            config.problem("/retention_ms", "must be at least 1");
        }
        config.finish()?;
        Ok(Self { key, scope, fingerprint, required, empty, retention_ms })
    }

    /// Decides about the current request. `is_absent` says whether it lacks a part. A request without a part of
    /// the scope gets no key either, because all such callers would share one scope.
    fn decide(&self, is_absent: impl Fn(&Part) -> bool) -> Decision {
        let lacks_part = self.key.iter().chain(&self.scope).any(is_absent);
        match (lacks_part, self.required) {
            (true, true) => {
                bad_request("key-missing", "a value that identifies this operation is missing")
            }
            (true, false) => Decision::Pass,
            (false, _) => Decision::Track(Tracking {
                scope: self.scope.clone(),
                fingerprint: self.fingerprint.clone(),
                retention_ms: self.retention_ms,
                ..tracking(KeySource::Derived(self.key.clone()))
            }),
        }
    }
}

impl Plugin for Composite {
    fn configure(config: &str) -> Result<(Self, Manifest), Vec<Problem>> {
        let settings = Self::read(config)?;
        let parts = settings.key.iter().chain(&settings.scope).chain(&settings.fingerprint);
        let manifest = manifest("composite", env!("CARGO_PKG_VERSION")).decodes_body();
        let manifest = words::needed(manifest, parts);
        let manifest = manifest.asks_for(words::asked(&settings.key));
        Ok((settings, manifest))
    }

    fn derive(&self) -> Result<Decision, String> {
        // If empty values leave the request without a key, treat all parts as absent.
        let is_empty = self.empty.leave_no_key(&self.key);
        Ok(self.decide(|part| is_empty || words::is_absent(part)))
    }
}

export!(Composite);

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = r#"{"key":["text:order","path-param:id"],"scope":["header:X-Tenant"],
        "fingerprint":["body-json"],"retention_ms":60000}"#;

    #[test]
    fn each_list_goes_where_it_belongs() {
        let settings = Composite::read(CONFIG).expect("settings");
        let Decision::Track(tracking) = settings.decide(|_| false) else { panic!("no key") };
        let key = vec![Part::Text("order".into()), Part::PathParam("id".into())];
        assert_eq!(tracking.key, KeySource::Derived(key));
        assert_eq!(tracking.scope, [Part::Header("x-tenant".into())]);
        assert_eq!(tracking.fingerprint, [Part::BodyJson]);
        assert_eq!(tracking.retention_ms, Some(60_000));
    }

    #[test]
    fn what_is_missing_of_key_or_scope_means_no_key() {
        for missing in [Part::PathParam("id".into()), Part::Header("x-tenant".into())] {
            let settings = Composite::read(CONFIG).expect("settings");
            assert_eq!(settings.decide(|part| *part == missing), Decision::Pass);
            let settings = Composite { required: true, ..settings };
            let decision = settings.decide(|part| *part == missing);
            assert!(
                matches!(&decision, Decision::Reject(refusal) if refusal.code == "key-missing")
            );
        }
    }

    #[test]
    fn mistakes_are_named() {
        for (config, expected) in [
            ("{}", &["/key"][..]),
            (r#"{"key":["text:a","method","route"]}"#, &["/key"]),
            (
                r#"{"key":["body","x"],"scope":["y"],"fingerprint":["json:a"]}"#,
                &["/key/1", "/scope/0", "/fingerprint/0"],
            ),
            (r#"{"key":["path"],"retention_ms":0,"parts":[]}"#, &["/retention_ms", "/parts"]),
        ] {
            let problems = Composite::read(config).expect_err(config);
            let places: Vec<&str> = problems.iter().map(|problem| problem.at.as_str()).collect();
            assert_eq!(places, expected, "{config}");
        }
    }
}
