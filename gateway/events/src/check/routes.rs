//! Looks up a job's routes in the gateway's policy.

use oncegate_policy::matching::canonical;
use oncegate_policy::routes::{Guard, Mode, PolicySet};

use super::findings::Findings;
use crate::retention::DedupWindow;
use crate::settings::{Destination, Gateway, Route};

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
    let mut may_change_scope = gateway.credential.is_some() && gateway.previous.is_none();
    let header = gateway.credential_header.as_str();
    let Some(policy) = policy else {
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
                // An expired key is refused for `refuse_for`, so nothing runs then either.
                let duration = guard.retention + guard.refuse_for;
                dedup_windows.push(DedupWindow {
                    name: format!("the route {operation}"),
                    field: "retention",
                    duration,
                });
            }
            Err(reason) if route.path.is_fixed() && route.method.is_fixed() => {
                findings.error(job, &reason)
            }
            // A placeholder may stand for a segment that the policy spells out.
            Err(reason) => findings
                .warn(job, &format!("{reason}, which was tried for the path {}", route.path)),
        }
    }
    dedup_windows
}

/// The name and the guard of the gateway's route for such requests.
fn guard<'a>(
    gateway: &Gateway,
    own: &Route,
    policy: &'a PolicySet,
) -> Result<(String, &'a Guard), String> {
    let host = gateway.url.0.host().unwrap_or_default().to_ascii_lowercase();
    let (method, target) = (own.method.sample("POST").to_ascii_uppercase(), own.path.sample("1"));
    let path = target.split('?').next().unwrap_or_default();
    let canonical = canonical(path).map_err(|error| format!("{path}: {error}"))?;
    let found = policy.route(&host, &method, &canonical);
    let route = found.ok_or(format!("the gateway has no route for {method} {path}"))?.route;
    let operation = route.operation.to_string();
    match route.guard_for(&method).filter(|guard| guard.mode == Mode::Enforce) {
        None => Err(format!("the route {operation} does not protect {method} {path}")),
        Some(guard) => Ok((operation, guard)),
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
        let folder = tempfile::tempdir().expect("a folder");
        let (policy, file) = (folder.path().join("policy.toml"), folder.path().join("events.toml"));
        fs::write(&policy, POLICY).expect("written");
        let text = format!(
            "[database]\nurl = \"postgres://events@127.0.0.1/shop\"\n[gateway]\n\
             url = \"http://127.0.0.1:8080\"\npolicy = {:?}\n{gateway}\n[relay.orders]\npath = {path:?}\n",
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
