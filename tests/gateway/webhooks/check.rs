//! The warnings of `oncegate check` about webhook routes.

use oncegate_test_support::Route;

use super::{check_policy, example, webhook_policy};

/// A webhook route has the same defaults as any other route.
#[test]
fn check_warns_of_settings_that_lose_events() {
    let warned = |config: &str, change: fn(Route) -> Route| {
        let policy = webhook_policy("http://127.0.0.1:9", config, change).to_string();
        let output = check_policy(&policy, "webhooks.toml");
        let fields = ["on_unknown", "settle", "after_retention", "retention"];
        let is_named = |field: &&str| output.contains(&format!("route[0].{field}: "));
        fields.into_iter().filter(is_named).collect::<Vec<_>>()
    };
    let standard = "{ style = \"standard\" }";
    assert_eq!(warned(standard, |route| route), ["on_unknown", "settle"]);
    let chosen =
        |route: Route| route.set("on_unknown", "\"hold\"").set("settle", "{ store = [\"4xx\"] }");
    assert!(warned(standard, chosen).is_empty());
    // "Redeliver" in GitHub gets the stored response for the whole retention.
    assert_eq!(warned("{ style = \"github\" }", chosen), ["retention"]);
    let output = check_policy(&example(), "webhooks.yaml");
    assert!(!output.contains("route["), "{output}");
}

/// Senders take 410 to mean that the endpoint is gone for ever.
#[test]
fn check_warns_that_410_disables_the_endpoint() {
    let warned = |after: &str| {
        let change = |route: Route| route.set("after_retention", after);
        let policy =
            webhook_policy("http://127.0.0.1:9", "{ style = \"standard\" }", change).to_string();
        check_policy(&policy, "webhooks.toml")
            .contains("route[0].after_retention: responds to a late")
    };
    assert!(warned("{ refuse_for = \"7d\" }"));
    assert!(!warned("{ refuse_for = \"7d\", status = 409 }"));
}
