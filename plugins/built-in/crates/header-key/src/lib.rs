//! `builtin:header-key`: the key is the value of a header, by default `Idempotency-Key`.

use oncegate_client_key::{ClientKey, Syntax};
use oncegate_plugin_sdk::{
    Bounds, Config, Decision, Manifest, Part, Plugin, Problem, export, manifest, request, words,
};

struct HeaderKey {
    key: ClientKey,
    /// The settings `scope` and `retention_ms`.
    bounds: Bounds,
    /// Parts that divide the scope further if the request has them. A request may lack them.
    optional_scope: Vec<Part>,
    /// The parts that must be equal when the key is used again. If empty, the route's fingerprint applies.
    fingerprint: Vec<Part>,
    /// Whether printable text that the usual syntax refuses, such as `payout 13:00`, is accepted unchanged.
    any_text: bool,
}

impl Plugin for HeaderKey {
    fn configure(config: &str) -> Result<(Self, Manifest), Vec<Problem>> {
        let mut config = Config::read(config)?;
        let plugin = Self {
            key: ClientKey::read(&mut config),
            bounds: Bounds::read(&mut config),
            optional_scope: words::list(&mut config, "optional_scope"),
            fingerprint: words::list(&mut config, "fingerprint"),
            any_text: config.boolean("any_text").unwrap_or(false),
        };
        if plugin.any_text && plugin.key.syntax == Syntax::Strict {
            config.problem("/any_text", "must not be set with syntax = \"strict\"");
        }
        config.finish()?;
        let manifest = manifest("header-key", env!("CARGO_PKG_VERSION"));
        let manifest =
            words::needed(manifest, plugin.optional_scope.iter().chain(&plugin.fingerprint));
        let mut manifest = plugin.bounds.needed(manifest).asks_for(plugin.key.asked());
        // With these settings the decision is just the header's value. So the gateway may read ordinary keys
        // itself, without calling the plugin.
        if plugin.key.takes_plain_keys()
            && plugin.bounds == Bounds::default()
            && plugin.optional_scope.is_empty()
            && plugin.fingerprint.is_empty()
        {
            manifest = manifest.takes_key_from(&plugin.key.header);
        }
        if !plugin.key.required {
            manifest.attributes.push(("passes-without-header".into(), plugin.key.header.clone()));
        }
        Ok((plugin, manifest))
    }

    fn derive(&self) -> Result<Decision, String> {
        let lines = request::header_values(&self.key.header);
        let mut decision = match self.any_text {
            true => self.key.decide_any_text(&lines),
            false => self.key.decide(&lines),
        };
        if let Decision::Track(tracking) = &mut decision {
            let present = self.optional_scope.iter().filter(|part| !words::is_absent(part));
            tracking.scope.extend(present.cloned());
            tracking.fingerprint.clone_from(&self.fingerprint);
        }
        Ok(self.bounds.apply(decision, words::is_absent))
    }
}

export!(HeaderKey);
