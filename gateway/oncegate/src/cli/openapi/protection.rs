//! Collects what `oncegate openapi` adds to a document for one guarded route: the key header that clients send,
//! the gateway's response headers, and its *refusals* (its own error responses).
//!
//! The facts come from the policy, the manifests of the route's plugins, and sample refusals from the server.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderName, HeaderValue};
use oncegate_config::time::format_duration;
use oncegate_openapi::{Header, Protection, Refusal, RequestHeader};
use oncegate_plugin_host::Plugin;
use oncegate_policy::definitions::Component;
use oncegate_policy::process::Settings;
use oncegate_policy::routes::{Guard, MissingKey, Mode, PolicySet, Route};
use oncegate_server::refusals::{self, SampleRefusal};

const STATUS: (&str, &str) = (
    "Idempotency-Status",
    "What the gateway did, such as `fresh` (executed now), `replayed` (the response of an earlier \
     execution) or `unknown` (it may have run).",
);

const ON_RESPONSES: [(&str, &str); 4] = [
    STATUS,
    ("Idempotent-Replayed", "`true` on a stored response."),
    ("Idempotency-Completed", "On a replay: when the first execution finished, as an HTTP date."),
    ("Idempotency-Expires", "When the key's record expires, as an HTTP date."),
];

const ON_REFUSALS: [(&str, &str); 3] = [
    ("Idempotency-Retry", "How to retry: `same-key`, `new-key`, `after-resolution` or `never`."),
    ("Retry-After", "Seconds to wait before a retry."),
    ("Link", "The page that explains the error."),
];

pub(super) async fn of(
    route: &Route,
    guard: &Guard,
    policy: &PolicySet,
    plugins: &BTreeMap<&str, &Arc<Plugin>>,
    settings: &Settings,
) -> Protection {
    let request_headers = request_headers(route, guard, policy, plugins);
    if guard.mode == Mode::Shadow {
        return Protection { request_headers, ..Protection::default() };
    }
    let from_contract = contract_headers(route);
    let mut route_plugins = guard.plugins.iter().filter_map(|name| plugins.get(name.as_str()));
    // A protocol plugin writes refusals in its own form, which depends on the request.
    let samples = match route_plugins.any(|plugin| plugin.protocol_exports().refuse) {
        true => Vec::new(),
        false => refusals::of_route(route, settings).await,
    };
    Protection {
        request_headers,
        refusals: samples.into_iter().map(|sample| refusal(sample, &from_contract)).collect(),
        response_headers: ON_RESPONSES.into_iter().map(header).chain(from_contract).collect(),
    }
}

/// The request headers to document: the first header in which a plugin of the route looks for the key, and
/// `Repeatability-First-Sent` if the route's contract uses it.
fn request_headers(
    route: &Route,
    guard: &Guard,
    policy: &PolicySet,
    plugins: &BTreeMap<&str, &Arc<Plugin>>,
) -> Vec<RequestHeader> {
    let mut named = guard.plugins.iter().enumerate();
    let found = named
        .find_map(|(index, name)| Some((index, name, key_header(plugins.get(name.as_str())?)?)));
    let Some((position, plugin, name)) = found else { return Vec::new() };
    let built_in =
        policy.plugins.get(plugin).filter(|spec| matches!(spec.component, Component::Builtin(_)));
    let config: serde_json::Value =
        built_in.and_then(|spec| serde_json::from_str(&spec.config_json).ok()).unwrap_or_default();
    let is_only_source = guard.plugins.len() == 1 && guard.missing_key == MissingKey::Reject;
    let is_required = guard.mode == Mode::Enforce
        && (is_only_source || position == 0 && config["required"] == true);
    let mut description =
        "Send a new unique value, such as a UUID, for each operation, and the same value with each retry.".to_owned();
    if config["syntax"] == "strict" {
        description += " The value must be in double quotes.";
    }
    if let Some(bytes) = config["max_bytes"].as_u64() {
        description += &format!(" It has at most {bytes} bytes.");
    }
    if guard.mode == Mode::Enforce && config["retention_ms"].is_null() {
        let retention = format_duration(guard.retention);
        description += &format!(" A retry within {retention} gets the first response.");
    }
    let mut headers = vec![RequestHeader { header: Header { name, description }, is_required }];
    if route.contract.as_ref().is_some_and(|contract| contract.repeatability) {
        let first_sent = (
            "Repeatability-First-Sent",
            "The time of the first attempt, as an HTTP date. Send it with the key.",
        );
        headers.push(RequestHeader { header: header(first_sent), is_required });
    }
    headers
}

/// The header from which a plugin takes the key, according to its manifest: the attribute `key-header`, or else
/// an attribute `asks-for` of the form "the header NAME".
pub(super) fn key_header(plugin: &Plugin) -> Option<String> {
    let attribute = |wanted: &str| {
        let (_, value) = plugin.manifest().attributes.iter().find(|(name, _)| name == wanted)?;
        Some(value.as_str())
    };
    let name =
        attribute("key-header").or_else(|| attribute("asks-for")?.strip_prefix("the header "))?;
    let is_lower_case = !name.contains(char::is_uppercase);
    let parsed = HeaderName::try_from(name).ok()?;
    Some(if is_lower_case { capitalised(&parsed) } else { name.to_owned() })
}

/// The response headers that the route's `contract` setting adds.
fn contract_headers(route: &Route) -> Vec<Header> {
    let Some(contract) = &route.contract else { return Vec::new() };
    let named = |name: &HeaderName, description: &str| header((&capitalised(name), description));
    let echoed = contract.echo.iter().map(|name| named(name, "The value from the request."));
    let advice = contract
        .should_retry
        .iter()
        .map(|name| named(name, "Whether a retry can help: `true` or `false`."));
    let result =
        ("Repeatability-Result", "Whether the request was `accepted` or `rejected` as repeatable.");
    echoed.chain(advice).chain(contract.repeatability.then(|| header(result))).collect()
}

fn refusal(sample: SampleRefusal, from_contract: &[Header]) -> Refusal {
    let SampleRefusal { status, code, title, headers, body, .. } = sample;
    let names = headers.keys().filter(|name| *name != CONTENT_TYPE && *name != CACHE_CONTROL);
    let described = names.map(|name| {
        let known =
            ON_REFUSALS.into_iter().find(|(known, _)| known.eq_ignore_ascii_case(name.as_str()));
        known.map_or_else(|| header((&capitalised(name), "Set on some refusals.")), header)
    });
    let media_type = headers.get(CONTENT_TYPE).map(HeaderValue::to_str).and_then(Result::ok);
    Refusal {
        status,
        code,
        title: title.to_owned(),
        media_type: media_type.unwrap_or("application/json").to_owned(),
        body,
        headers: [header(STATUS)]
            .into_iter()
            .chain(from_contract.iter().cloned())
            .chain(described)
            .collect(),
    }
}

fn header((name, description): (&str, &str)) -> Header {
    Header { name: name.to_owned(), description: description.to_owned() }
}

/// `X-Request-Id` for `x-request-id`.
fn capitalised(name: &HeaderName) -> String {
    let word = |word: &str| {
        let (first, rest) = word.split_at(word.len().min(1));
        first.to_ascii_uppercase() + rest
    };
    name.as_str().split_inclusive('-').map(word).collect()
}
