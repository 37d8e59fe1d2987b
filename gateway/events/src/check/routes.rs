//! The part of `oncegate-events check` that looks up the routes of a relay or consumer in the gateway's policy.
//!
//! Each route must be *guarded*, which means that it deduplicates by key, and must remember keys for as long as the
//! job retries. The route's *scope* identifies the caller. If it is the job's credential, a new credential makes
//! old keys look new.

use std::time::Duration;

use oncegate_config::time::format_duration;
use oncegate_policy::routes::PolicySet;

use super::findings::Findings;
use crate::gateway_client::routes::{guard, remembers_for};
use crate::retention::DedupWindow;
use crate::settings::Destination;

const NEW_CREDENTIAL: &str = "a new credential makes unfinished events new to the gateway. When you change \
                              it, set `gateway.previous_credential`";

/// The deduplication windows of a job's routes. An unguarded route is an error, because the job
/// would stop at its first response.
pub(super) fn dedup_windows(
    job: &str,
    destination: &Destination,
    policy: Option<&PolicySet>,
    findings: &mut Findings,
) -> Vec<DedupWindow> {
    let Destination::Routes { gateway, paths } = destination else { return Vec::new() };
    // This flag and `lacks_credential` are cleared after their warning, so that each is given only once.
    let mut may_change_scope = gateway.credential.is_some() && gateway.previous.is_none();
    let header = gateway.credential_header.as_str();
    let mut lacks_credential = gateway.credential.is_none();
    let no_credential = format!(
        "no credential is set for the header {header}, so the gateway may refuse every event with 401. Set \
         ONCEGATE_GATEWAY__CREDENTIAL or `gateway.credential_file`"
    );
    let Some(policy) = policy else {
        // The default header does not show that a credential is meant to be sent.
        if lacks_credential && gateway.credential_header != http::header::AUTHORIZATION {
            findings.warn(job, &no_credential);
        }
        if may_change_scope {
            let text = format!("if the route's scope is the header {header}, {NEW_CREDENTIAL}");
            findings.note(job, &text);
        }
        return Vec::new();
    };
    let mut dedup_windows = Vec::new();
    for route in paths.all() {
        match guard(gateway, route, policy) {
            Ok((operation, guard)) => {
                if may_change_scope && guard.scope.header() == Some(header) {
                    may_change_scope = false;
                    findings.warn(job, &format!("the scope of the route {operation} is the credential, so {NEW_CREDENTIAL}"));
                }
                if lacks_credential
                    && (guard.scope.header().is_some() || guard.scope.auth().is_some())
                {
                    lacks_credential = false;
                    findings.warn(job, &no_credential);
                }
                let duration = remembers_for(guard);
                dedup_windows.push(DedupWindow {
                    name: format!("the route {operation}"),
                    field: "retention",
                    duration,
                });
            }
            Err(reason) if route.path.is_fixed() && route.method.is_fixed() => {
                findings.error(job, &reason)
            }
            // The lookup used a sample for each placeholder, but real values may match a route. So only warn.
            Err(reason) => findings
                .warn(job, &format!("{reason}, which was tried for the path {}", route.path)),
        }
    }
    dedup_windows
}

/// Warns of each setting that lets a job retry for longer than a route remembers keys.
pub(super) fn compare_lifetimes(
    job: &str,
    settings: &[(&str, Duration)],
    routes: &[DedupWindow],
    findings: &mut Findings,
) {
    let Some(shortest) = routes.iter().min_by_key(|route| route.duration) else { return };
    for (field, time) in settings.iter().filter(|(_, time)| *time > shortest.duration) {
        let text = format!(
            "`{field}` is {}, but {} remembers events for {}. An event that may have run is set aside after \
             that time, and you must ask your API whether it has. Raise `retention`",
            format_duration(*time),
            shortest.name,
            format_duration(shortest.duration)
        );
        findings.warn(job, &text);
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use oncegate_config::layers::Environment;

    use crate::check::check;
    use crate::settings::load;

    /// The probe needs a secret that only the gateway has.
    const POLICY: &str = r#"
[upstream.shop]
endpoints = ["http://127.0.0.1:9001"]
[plugin.key]
component = "builtin:header-key"
[[route]]
operation = "charge"
match = { methods = ["POST"], path = "/v1/charges" }
upstream = "shop"
key = ["key"]
scope = { header = "X-Api-Key" }
retention = "48h"
[route.probe]
path = "/v1/charges/{key}"
headers = { Authorization = "Bearer {secret.probe_token}" }
completed = { status = [200] }
never_happened = { status = [404] }
[[route]]
operation = "watched"
match = { methods = ["POST"], path = "/v1/watched" }
upstream = "shop"
key = ["key"]
scope = { header = "X-Api-Key" }
mode = "shadow"
[[route]]
operation = "rest"
match = { path = "/v1/{*rest}" }
upstream = "shop"
"#;

    async fn found(path: &str, gateway: &str) -> super::Findings {
        found_with(path, gateway, "").await
    }

    async fn found_with(path: &str, gateway: &str, relay: &str) -> super::Findings {
        let folder = tempfile::tempdir().expect("a folder");
        let policy = folder.path().join("policy.toml");
        let file = folder.path().join("events.toml");
        fs::write(&policy, POLICY).expect("written");
        let text = format!(
            "[database]\nurl = \"postgres://events@127.0.0.1/shop\"\n[gateway]\n\
             url = \"http://127.0.0.1:8080\"\npolicy = {:?}\n{gateway}\n[relay.orders]\npath = {path:?}\n{relay}",
            policy.display().to_string()
        );
        fs::write(&file, text).expect("written");
        let settings = load(&file, &Environment::default()).expect("sound");
        check(settings, false).await.expect("nothing but files")
    }

    #[tokio::test]
    async fn a_route_is_looked_up_without_the_secrets_of_the_gateway() {
        assert_eq!(found("/v1/charges", "").await.errors, Vec::<String>::new());
        for (path, reason) in [
            ("/v1/watched", "the route watched does not protect POST /v1/watched"),
            ("/v1/other", "the route rest does not protect POST /v1/other"),
            ("PUT /v1/charges", "the route rest does not protect PUT /v1/charges"),
            ("/v2/charges", "the gateway has no route for POST /v2/charges"),
        ] {
            assert_eq!(found(path, "").await.errors, [format!("relay.orders: {reason}")]);
        }
    }

    #[tokio::test]
    async fn a_missing_credential_gets_a_warning() {
        let notes = found("/v1/charges", "").await.notes;
        assert!(notes[0].starts_with("warning: relay.orders: no credential is set"), "{notes:?}");
    }

    #[tokio::test]
    async fn retrying_for_longer_than_the_route_remembers_gets_a_warning() {
        let notes =
            found_with("/v1/charges", "credential = \"k\"", "park_after = \"3d\"").await.notes;
        let expected = "`park_after` is 3d, but the route charge remembers events for 2d";
        assert!(notes[0].contains(expected), "{notes:?}");
    }

    #[tokio::test]
    async fn a_credential_that_is_the_scope_gets_a_warning() {
        let notes = found("/v1/charges", "credential_header = \"x-api-key\"\ncredential = \"k\"")
            .await
            .notes;
        assert!(
            notes[0].starts_with("warning: relay.orders: the scope of the route charge"),
            "{notes:?}"
        );
        assert_eq!(found("/v1/charges", "credential = \"k\"").await.notes, Vec::<String>::new());
    }
}
