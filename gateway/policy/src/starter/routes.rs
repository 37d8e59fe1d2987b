//! The plugin and the route that `oncegate init` writes for each kind of API, with their comments.

use oncegate_config::format::quoted;

use super::answers::{Caller, Kind};
use crate::matcher::RouteMatch;

pub(super) const EVERYTHING_ELSE: &str = r#"
# All other requests pass unchanged.
[[route]]
operation = "everything-else"
match = { path = "/{*rest}" }
upstream = "app"
"#;

const CLIENT_KEY: &str = r#"
# A write with the header Idempotency-Key runs once. A retry within 24 hours gets the first answer.
[plugin.client-key]
component = "builtin:header-key"
"#;

const UPLOADS: &str =
    "fingerprint.mode = \"multipart\"  # the retry of an upload may have another boundary\n";

const SAME_FORM: &str = r#"
# A form that a caller sends again within `retention` runs once, as after a double click.
[plugin.same-form]
component = "builtin:fingerprint"
config = { parts = ["method", "path", "query", "form"] }
"#;

const MUTATION: &str = r#"
# Equal mutations of a caller within `retention` run once. Queries pass. If clients send persisted
# mutations, list them: config = { mutations = ["NAME"] }
[plugin.mutation]
component = "builtin:graphql"
"#;

const GRAPHQL_ERRORS: &str = r#"problem_form = { template = '{"errors": [{"message": "{title}. {detail}", "extensions": {"code": {code}, "retry": {retry}}}]}' }
"#;

const CALL_KEY: &str = r#"
# A call with the metadata idempotency-key runs once. For a key in the message, add its number to
# `config`: field = 3
[plugin.call-key]
component = "builtin:grpc"
config = { header = "idempotency-key" }
"#;

const TOOL_KEY: &str = r#"
# A tool call with a key in `_meta` or in the header runs once. For clients that send no key, name
# each tool that has an effect: send_email = { derive = true }
[plugin.tool-key]
component = "builtin:mcp"

[plugin.tool-key.config.tools]
"*" = { meta = "idempotency-key", header = "Idempotency-Key" }
"#;

/// `path` is where the kind is served.
pub(super) fn of_kind(kind: Kind, path: &str, caller: &Caller, sender: &str) -> String {
    let below = format!("{}/{{*rest}}", path.trim_end_matches('/'));
    let (any, post) = (matching(None, &below), matching(Some("POST"), &below));
    let endpoint = matching(Some("POST"), path);
    let (plugin, route, rest) = match kind {
        Kind::Json => (CLIENT_KEY, route("write", &any, "client-key"), UPLOADS),
        Kind::Graphql => (
            MUTATION,
            route("graphql", &endpoint, "mutation") + "retention = \"1m\"\n",
            GRAPHQL_ERRORS,
        ),
        Kind::Grpc => (CALL_KEY, route("call", &any, "call-key"), ""),
        Kind::Mcp => (TOOL_KEY, route("call-tool", &endpoint, "tool-key"), ""),
        Kind::Forms => return forms(&post, caller),
        Kind::Webhooks => return webhooks(&endpoint, sender),
    };
    [plugin, &route, &scope(caller, true), "max_body = \"16MiB\"  # of a guarded request\n", rest]
        .concat()
}

fn forms(matching: &str, caller: &Caller) -> String {
    // With a cookie, only browsers are guarded. A program that repeats a form may mean it.
    let browser = Caller {
        header: caller.header.clone().filter(|_| caller.cookie.is_none()),
        ..caller.clone()
    };
    let cookies = match caller.cookie {
        Some(_) => {
            "replay_keep = [\"Set-Cookie\"]  # a double click on \"Log in\" ends signed in\n"
        }
        None => "",
    };
    let rest = "only_forms = true  # a script may repeat a call on purpose\nretention = \"10s\"\nmax_body = \"64MiB\"  # of a form, with its files\nambiguous_paths = \"allow\"  # such as %2F\n";
    [SAME_FORM, &route("submit-form", matching, "same-form"), &scope(&browser, true), rest, cookies]
        .concat()
}

fn webhooks(matching: &str, sender: &str) -> String {
    let retention = match sender {
        "github" => "\"1m\"  # GitHub delivers again only when a person asks for it",
        _ => "\"7d\"  # longer than the sender retries",
    };
    let verify = match sender {
        "paypal" => "# Your receiver must check the signature.",
        "square" => {
            "# To check signatures here, set ONCEGATE_SECRETS__WEBHOOKS and enable this line:\n# verify = { secrets = [\"webhooks\"], url = \"NOTIFICATION URL\" }"
        }
        _ => {
            "# To check signatures here, set ONCEGATE_SECRETS__WEBHOOKS and enable this line:\n# verify = { secrets = [\"webhooks\"] }"
        }
    };
    let (route, style) = (route("receive-webhook", matching, "event-id"), quoted(sender));
    format!(
        r#"
# An event is passed on until your receiver has answered 2xx. Later deliveries get that answer.
[plugin.event-id]
component = "builtin:webhook-id"
config = {{ style = {style}, required = false }}
{verify}
{route}scope = "shared"  # there is one sender
missing_key = "forward"  # a request without an event id passes
settle = {{ release = ["4xx", "5xx"], unknown = ["3xx"] }}
on_unknown = "retry"  # after a failure or a timeout, the next delivery runs
in_flight = {{ wait = "10s" }}
in_flight_status = 429  # some senders drop an event after any other 4xx
retention = {retention}
max_body = "25MiB"
forward_as = false  # the receiver gets only the sender's headers
"#
    )
}

/// A route in shadow mode for each name and its requests.
pub(super) fn in_shadow_mode(routes: &[(String, RouteMatch)], caller: &Caller) -> String {
    let mut text = CLIENT_KEY.to_owned();
    text += "\n# These routes only watch. When `oncegate shadow report` approves one, remove its line `mode`.\n";
    for (n, (name, RouteMatch { methods, path, .. })) in routes.iter().enumerate() {
        text += &route(
            name,
            &matching(methods.first().map(String::as_str), path.as_str()),
            "client-key",
        );
        text += &scope(caller, n == 0);
        text += "mode = \"shadow\"\n";
    }
    text
}

fn matching(method: Option<&str>, path: &str) -> String {
    let methods =
        method.map(|method| format!("methods = [{}], ", quoted(method))).unwrap_or_default();
    let variants = if path == "/{*rest}" { "" } else { ", variants = true" };
    format!("{{ {methods}path = {}{variants} }}", quoted(path))
}

fn route(name: &str, matching: &str, plugin: &str) -> String {
    let name = quoted(name);
    format!(
        "\n[[route]]\noperation = {name}\nmatch = {matching}\nupstream = \"app\"\nkey = [\"{plugin}\"]\n"
    )
}

/// Whose key it is, and what happens without a key or a caller.
fn scope(caller: &Caller, has_comments: bool) -> String {
    let field =
        |field: &str, name: &Option<String>| Some(format!("{field} = {}", quoted(name.as_ref()?)));
    let fields: Vec<String> = [field("header", &caller.header), field("cookie", &caller.cookie)]
        .into_iter()
        .flatten()
        .collect();
    let mut lines = vec![match fields.is_empty() {
        true => ("scope = \"shared\"".to_owned(), "all callers share their keys and answers"),
        false => (format!("scope = {{ {} }}", fields.join(", ")), "whose key it is"),
    }];
    if caller.header.as_ref().is_some_and(|name| name.eq_ignore_ascii_case("authorization")) {
        lines.push((
            "stable_scope = true".to_owned(),
            "a retry has the same token; if tokens are refreshed, use scope.auth",
        ));
    }
    lines.push(("missing_key = \"forward\"".to_owned(), "a request without a key passes"));
    // With a cookie, `missing_key` covers this.
    if caller.header.is_some() && caller.cookie.is_none() {
        lines.push((
            "missing_scope = \"forward\"".to_owned(),
            "so does one without a caller, such as a sign-in",
        ));
    }
    let line = |(setting, comment): (String, &str)| match has_comments {
        true => format!("{setting}  # {comment}\n"),
        false => setting + "\n",
    };
    lines.into_iter().map(line).collect()
}
