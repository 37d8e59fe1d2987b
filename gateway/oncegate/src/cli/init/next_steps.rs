//! What `oncegate init` prints after it has written the file: how to start the gateway, and a `curl`
//! command that shows that it works.

use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use oncegate_config::shell_word;
use oncegate_config::terminal::print_stderr;
use oncegate_policy::definitions::{AuthMethod, KeyKind, TestRequest};
use oncegate_policy::init::{FirstPolicy, Setup, needs_caller};
use oncegate_policy::routes::{Guard, Mode, PolicySet, Route};
use oncegate_rules::review::overlap_command;
use oncegate_server::overlaps::Carried;

use crate::cli::{before_traffic, overlap, promise};

/// The last segment of the test request's path. No application serves it, so the test changes nothing. The
/// gateway stores its 404 like any other response.
const TEST_SEGMENT: &str = "oncegate-test";

/// `keys` has the overlaps that keep the keys of a replaced file valid, or the reason why none was added.
pub(super) fn print(
    out: &mut impl Write,
    file: &Path,
    setup: &Setup,
    policy: &FirstPolicy,
    keys: &Result<Carried, String>,
) -> io::Result<()> {
    let config = file.display().to_string();
    let config = shell_word(&if config.starts_with('-') { format!("./{config}") } else { config });
    writeln!(out, "Wrote {config}.")?;
    if !policy.kept.is_empty() {
        writeln!(out, "It has [{}] of the file that it replaced.", policy.kept.join("], ["))?;
    }
    match keys {
        Ok(carried) => {
            overlap::describe(out, carried)?;
            for operation in &carried.removed {
                print_stderr(format_args!(
                    "warning: the route `{operation}` is not in the new file, and no other route guards its requests."
                ));
            }
        }
        Err(why) => print_stderr(format_args!(
            "warning: the new file has no overlap: {why}.\n\
             If the replaced file has served, the gateway can refuse the new one. A copy of it was saved.\n\
             To keep the earlier keys, run: {}\n",
            overlap_command(file, &super::earlier_keys::copy_of(file).to_string_lossy())
        )),
    }
    let store = policy.store.as_deref().unwrap_or(
        "./data, in the directory from which you start the gateway, unless store.url or `serve --store` names another store.",
    );
    writeln!(out, "The records are kept in {store}")?;
    if policy.has_secret {
        writeln!(
            out,
            "The file holds secrets, such as an encryption key, so only you can read it."
        )?;
    }
    let mut guards = policy.loaded.policy.routes.iter().filter_map(|route| route.guard.as_ref());
    if needs_caller(&setup.api) && guards.any(|guard| guard.scope.header() == Some("authorization"))
    {
        writeln!(
            out,
            "If your tokens are refreshed, a retry with the new token gets 409 if that is a JWT, and otherwise runs again: use `--caller jwt`, or add `--userinfo`."
        )?;
    }
    if !policy.loaded.policy.auths.is_empty() {
        writeln!(
            out,
            "A key with a bad credential gets 401. Send sign-in and refresh without a key, or without the old token or cookies."
        )?;
    }
    if needs_caller(&setup.api) && has_content_keys_without_cookie(&policy.loaded.policy) {
        writeln!(
            out,
            "Visitors who all send your application's public key are one caller, and equal requests get the same response.\n\
             To keep them apart, give each guest a cookie, and add `cookie:NAME` to --caller."
        )?;
    }
    let credential_hint = match policy.loaded.policy.auths.is_empty() {
        true => {
            "If it says `released`, your application has refused the request. Try a real credential."
        }
        false => {
            "Replace CREDENTIAL by that of a signed-in user. A 401 says what is wrong with it; after a 503, the log does."
        }
    };
    for example in before_traffic::examples(file, &policy.text) {
        writeln!(out, "note: {example}")?;
    }
    let start = match setup.replaced {
        Some(_) => "A gateway that serves this file reloads it by itself. If none runs, start one",
        None => "Start the gateway",
    };
    writeln!(out, "\n{start}:\n\n  oncegate serve --config {config}\n")?;

    let listen = policy.loaded.settings.listener.address;
    let routes = &policy.loaded.policy;
    let address = match listen.ip().is_unspecified() {
        true => SocketAddr::from((Ipv4Addr::LOCALHOST, listen.port())),
        false => listen,
    };
    match routes.routes.iter().find_map(|route| test_request(routes, route, address)) {
        Some(command) => writeln!(
            out,
            "Send this twice from another terminal. It changes nothing in your application.\n\n  \
             {command}\n\n\
             The header Idempotency-Status says `fresh`, then `replayed`: only the first request was passed on.\n\
             {credential_hint}"
        )?,
        None => writeln!(
            out,
            "In another terminal, see that your application responds through the gateway. Then \
             watch how\n\
             guarded requests end: a first one is `fresh`, and its repeat is `replayed`.\n\n  curl \
             -i {}\n  oncegate keys tail --config {config}",
            shell_word(&format!("http://{address}/"))
        )?,
    }
    writeln!(out, "\nThen send your clients to {listen} instead of {}.", setup.upstream)?;
    if routes.routes.iter().any(|route| route.has_receipts()) {
        writeln!(out)?;
        for line in promise::summary(routes) {
            writeln!(out, "promise: {line}")?;
        }
        for line in promise::warnings(routes) {
            writeln!(out, "warning: {line}")?;
        }
    }
    let advice = if setup.operations.is_some() {
        "The routes are in shadow mode. After some traffic, run `oncegate shadow report`."
    } else if routes.routes.iter().any(|route| route.has_receipts()) {
        "For \"exactly once\", your application must keep receipts: docs/guide/receipts.md shows how."
    } else {
        "\nAfter a crash, a gateway cannot know whether a request ran. An application that keeps receipts\n\
         leaves no such doubt, and gets \"exactly once\": see `--receipts` and docs/guide/receipts.md."
    };
    writeln!(out, "{advice}")
}

/// Whether a route makes keys from content, and only a header tells its guests apart.
fn has_content_keys_without_cookie(policy: &PolicySet) -> bool {
    policy.routes.iter().filter_map(|route| route.guard.as_ref()).any(|guard| {
        let sources = || [&guard.scope].into_iter().chain(guard.fallback_sources());
        guard.plugins.iter().any(|name| policy.properties_of(name).derived_keys == KeyKind::Content)
            && sources().any(|source| source.header().is_some())
            && sources().all(|source| source.cookie().is_none())
    })
}

/// A `curl` command that this route guards and that has no effect, if there is such a request.
fn test_request(policy: &PolicySet, route: &Route, address: SocketAddr) -> Option<String> {
    let guard = route.guard.as_ref().filter(|guard| guard.mode != Mode::Shadow)?;
    let mut requests = guard.plugins.iter().map(|name| &policy.properties_of(name).test_request);
    // A route for forms may look for a client's key first, which browsers do not send.
    let form = requests.clone().flatten().find(|it| guard.only_forms && **it == TestRequest::Form);
    let request = form.or(requests.next()?.as_ref())?;
    let pattern = route.matcher.path.as_str();
    let unserved_path =
        pattern.strip_suffix("{*rest}").map(|prefix| format!("{prefix}{TEST_SEGMENT}"));
    let mut headers = caller_headers(policy, guard);
    let (path, body) = match request {
        TestRequest::KeyHeader(name) => {
            headers.push(format!("{name}: test-1"));
            headers.push("Content-Type: application/json".to_owned());
            (unserved_path?, "{}")
        }
        TestRequest::Form => (unserved_path.filter(|_| guard.only_forms)?, "test=1"),
        TestRequest::Mutation => {
            headers.push("Content-Type: application/json".to_owned());
            (pattern.to_owned(), r#"{"query": "mutation Test { __typename }"}"#)
        }
    };
    let reaches_route =
        policy.route(&address.to_string(), "POST", &path)?.route.operation == route.operation;
    let headers =
        headers.iter().map(|line| format!("-H {} ", shell_word(line))).collect::<String>();
    let url = shell_word(&format!("http://{address}{path}"));
    (reaches_route && !path.contains('{'))
        .then(|| format!("curl -i {url} {headers}-d {}", shell_word(body)))
}

/// The header that identifies a caller to this route, with a placeholder value.
fn caller_headers(policy: &PolicySet, guard: &Guard) -> Vec<String> {
    if let Some(auth) = guard.scope.auth().and_then(|name| policy.auths.get(name)) {
        if let AuthMethod::Forward(forward) = &auth.proof
            && let Some(name) = forward.headers.first().filter(|name| *name != "authorization")
        {
            return vec![format!("{name}: CREDENTIAL")];
        }
        return vec!["Authorization: Bearer CREDENTIAL".to_owned()];
    }
    match (guard.scope.header(), guard.scope.cookie()) {
        (Some("authorization"), _) => vec!["Authorization: Bearer test".to_owned()],
        (Some(name), _) => vec![format!("{name}: test")],
        (None, Some(name)) => vec![format!("Cookie: {name}=test")],
        (None, None) => Vec::new(),
    }
}
