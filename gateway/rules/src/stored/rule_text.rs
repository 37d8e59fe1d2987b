//! The second half of a stored rule.
//!
//! A *rule* is the key settings of a route. The store keeps it in two halves. The *epoch* describes what
//! decides identities and fingerprints. `RuleText` has the rest that is needed to write the rule into a
//! later policy, such as its retention and the requests to which it applies.

use std::time::Duration;

use oncegate_policy::matching::{PathPattern, RequestFilter, RequestPattern};
use oncegate_policy::routes::{Retention, parse_match};
use serde::{Deserialize, Serialize};

use crate::rule::{Rule, Toml};

/// Times are in milliseconds.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct RuleText {
    plugins: Vec<String>,
    scope: String,
    fingerprint: String,
    /// Releases up to 0.5.0 neither write nor read this and the next fields.
    only_forms: Option<bool>,
    only_consecutive: Option<bool>,
    path: Option<String>,
    retention: Option<u64>,
    /// Releases up to 0.6.0 neither write nor read this and the next fields.
    retention_max: Option<u64>,
    refuse_for: Option<u64>,
    /// The text of a `match`, and its setting `variants`. Each entry of `except` has the same form.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    matching: Option<(String, bool)>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    except: Vec<(String, bool)>,
}

/// Defaults from the route, for a rule that an earlier release stored without these settings.
pub(super) struct Inherited<'a> {
    pub(super) path: &'a str,
    pub(super) retention_max: Duration,
    pub(super) refuse_for: Duration,
}

impl RuleText {
    /// `None` unless the rule is from a policy.
    pub(super) fn of(rule: &Rule) -> Option<Self> {
        let Toml { scope, fingerprint } = rule.toml.clone()?;
        let retention = rule.retention?;
        let millis = |time: Duration| u64::try_from(time.as_millis()).ok();
        let printed =
            |pattern: &RequestPattern| (pattern.matcher.to_string(), pattern.has_variants);
        Some(Self {
            plugins: rule.key.plugins.iter().map(|plugin| plugin.name.clone()).collect(),
            scope,
            fingerprint,
            only_forms: rule.only_forms,
            only_consecutive: rule.only_consecutive,
            path: rule.requests.path.as_ref().map(ToString::to_string),
            retention: millis(retention.usual),
            retention_max: millis(retention.max),
            refuse_for: millis(retention.refuse_for),
            matching: rule.requests.matching.as_ref().map(printed),
            except: rule.requests.except.iter().map(printed).collect(),
        })
    }

    /// Adds these settings to a rule that was read from its epoch.
    pub(super) fn complete(&self, rule: &mut Rule, route: &Inherited<'_>) {
        let pattern = |(text, has_variants): &(String, bool)| {
            Some(RequestPattern { matcher: parse_match(text)?, has_variants: *has_variants })
        };
        rule.requests = RequestFilter {
            path: PathPattern::parse(self.path.as_deref().unwrap_or(route.path)).ok(),
            matching: self.matching.as_ref().and_then(pattern),
            except: self.except.iter().filter_map(pattern).collect(),
        };
        rule.retention = self.retention.map(|usual| Retention {
            usual: Duration::from_millis(usual),
            max: self.retention_max.map_or(route.retention_max, Duration::from_millis),
            refuse_for: self.refuse_for.map_or(route.refuse_for, Duration::from_millis),
        });
        // Every release that stores `only_forms` also stores `scope_fallback` in the epoch. So here a
        // missing fallback means that there is none (an empty list), not that it is unknown (`None`).
        if self.only_forms.is_some() {
            rule.only_forms = self.only_forms;
            rule.fallback.get_or_insert_default();
        }
        rule.only_consecutive = self.only_consecutive;
        rule.toml = Some(Toml { scope: self.scope.clone(), fingerprint: self.fingerprint.clone() });
    }
}
