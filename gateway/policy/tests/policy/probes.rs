//! The `probe` of a route.

use std::time::Duration;

use oncegate_policy::routes::{ProbeResponse, ProbeSource};

use crate::support::{load_valid, policy_with, problems};

const PROBE: &str = r#"
[route.probe]
path = "/pay/{key}"
headers = { Authorization = "Bearer {secret.probe_token}", X-Api-Key = "{scope}" }
completed = { status = [200] }
"#;

#[test]
fn a_probe_has_defaults_and_takes_its_secret_from_the_environment() {
    let env = [("ONCEGATE_SECRETS__PROBE_TOKEN", "t0ken")];
    let loaded = load_valid(&[("a.toml", &policy_with(PROBE))], &env);
    assert_eq!(loaded.policy.warnings, []);
    let route = &loaded.policy.routes[0];
    let probe = route.guard.as_ref().and_then(|guard| guard.probe.as_ref()).expect("a probe");
    let ProbeSource::Route(rules) = &probe.asking else { panic!("{probe:?}") };
    assert_eq!(rules.method, "GET");
    assert_eq!(probe.after, route.upstream_timeout);
    assert_eq!((probe.tries, probe.pause), (8, Duration::from_secs(1)));
    assert_eq!(probe.response, ProbeResponse::Nothing);
    assert_eq!(rules.completed.len(), 1);
    assert_eq!(rules.never_happened, []);

    let undefined = problems(&[("a.toml", &policy_with(PROBE))], &[]);
    assert_eq!(
        undefined,
        "a.toml: route[0].probe.headers.Authorization: names an undefined secret \"probe_token\": none is defined"
    );
    let broken =
        problems(&[("a.toml", &policy_with(PROBE))], &[("ONCEGATE_SECRETS__PROBE_TOKEN", "t\nk")]);
    assert!(broken.contains("is not printable ASCII") && !broken.contains("t\nk"), "{broken}");
}

#[test]
fn a_probe_that_may_mislead_gets_a_warning() {
    let warned = |lines: &str| {
        let text = policy_with(&format!(
            "[route.probe]\npath = \"/pay/{{key}}\"\nnever_happened = {{ status = [404] }}\n{lines}"
        ));
        let loaded = load_valid(&[("a.toml", &text)], &[]);
        let warnings = loaded.policy.warnings.iter();
        warnings.map(|warning| format!("{}: {}", warning.field, warning.note)).collect::<Vec<_>>()
    };
    let scope = "does not contain {scope}: two callers may use the same key";
    let early = warned("after = \"1s\"");
    assert!(
        early[0].contains(scope) && early[1].contains("is 1s, shorter than the upstream's"),
        "{early:?}"
    );
    let credential =
        warned("headers = { Authorization = \"Bearer t0ken\", X-Api-Key = \"{scope}\" }");
    assert_eq!(credential.len(), 1, "{credential:?}");
    assert!(credential[0].contains("is a credential in a file"), "{credential:?}");
    assert!(!credential[0].contains("t0ken"), "{credential:?}");
}
