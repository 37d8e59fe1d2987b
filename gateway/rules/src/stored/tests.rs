//! Pins the stored texts. The files in `pinned/` have what 0.7.0 writes for the policy beside them. If one of these tests
//! fails, gateways of two releases would no longer agree: change the code, and not the file.

use serde_json::{Value, json};

use super::{Epoch, RuleSet};
use crate::example::Example;
use crate::policy::{KeySettings, SecretMarks};
use crate::route::RouteRules;
use crate::rule::Form;

const RULE_SET: &str = include_str!("pinned/rule-set.json");
const EPOCHS: &str = include_str!("pinned/epochs.json");

fn example() -> Example {
    let mut example = Example::of(include_str!("pinned/policy.toml"));
    let marks = [("other", "0b0b"), ("sender", "0c0c")];
    example.settings = KeySettings {
        namespace: "shop".to_owned(),
        secrets: SecretMarks { current: "fingerprint 0a0a".to_owned(), former: None },
        plugin_secrets: marks.map(|(name, mark)| (name.to_owned(), mark.to_owned())).into(),
    };
    example
}

fn routes_of(example: &Example, form: Form) -> Vec<RouteRules> {
    let policy = example.policy();
    policy.set.routes.iter().filter_map(|route| RouteRules::of(policy, route, form)).collect()
}

#[test]
fn a_rule_set_has_the_bytes_of_earlier_releases() {
    let (_, bytes) = RuleSet::of(example().policy()).text();
    assert_eq!(String::from_utf8_lossy(&bytes), RULE_SET.trim_end());
    assert!(!RULE_SET.contains("never stored"), "the config of a plugin may be secret");
}

#[test]
fn a_status_has_the_epochs_of_earlier_releases() {
    let routes = routes_of(&example(), Form::Status);
    let epochs = routes.iter().flat_map(RouteRules::all).map(Epoch::of);
    let shown: Value = epochs.map(|epoch| json!([epoch.digest(), epoch])).collect();
    assert_eq!(shown, serde_json::from_str::<Value>(EPOCHS).expect("JSON"));
}

#[test]
fn a_stored_rule_is_read_back_as_it_was() {
    let stored: RuleSet = serde_json::from_str(RULE_SET).expect("a rule set");
    let read: Vec<_> = stored.routes().filter_map(|route| route.rules(false)).collect();
    let written = routes_of(&example(), Form::Stored);
    let [read, written] =
        [&read, &written].map(|routes| routes.iter().flat_map(RouteRules::all).collect::<Vec<_>>());
    assert_eq!([read.len(), written.len()], [4, 4]);
    for (read, written) in read.into_iter().zip(written) {
        assert_eq!(json!(Epoch::of(read)), json!(Epoch::of(written)));
        assert_eq!(read.key.plugins, written.key.plugins);
        assert_eq!((&read.scope, &read.fallback), (&written.scope, &written.fallback));
        assert_eq!((&read.requests, read.retention), (&written.requests, written.retention));
    }
}
