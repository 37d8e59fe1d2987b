//! The rows of the table of factors: each policy, a request as its clients send it, and its targets.

use super::policies::Policy;
use super::site::Store;

/// A request for `loadgen`, which replaces `{id}`, `{caller}` and `{body}`.
#[derive(Clone, Copy)]
pub(super) struct Request {
    pub(super) path: &'static str,
    pub(super) headers: &'static [&'static str],
    pub(super) envelope: &'static str,
    /// As `loadgen` calls it.
    pub(super) body: &'static str,
    /// The outcome that the gateway must count for each such request.
    pub(super) outcome: &'static str,
}

/// What a factor should be.
#[derive(Clone, Copy)]
pub(super) enum Target {
    /// It is only reported.
    Any,
    /// Above `limit` the target is missed. `aim` is what we work towards.
    AtMost { limit: f64, aim: f64 },
}

/// What a row's CPU time is divided by.
#[derive(Clone, Copy)]
pub(super) enum Base {
    /// The same path and body under the first policy, on the same kind of store.
    FirstPolicy,
    /// Another request to the same gateway.
    Request(Request),
}

pub(super) struct Row {
    /// The id of the row's target.
    pub(super) group: &'static str,
    /// Selects the row in `--only`.
    pub(super) name: &'static str,
    /// The text of the first column. `None` for the recipe's name.
    title: Option<&'static str>,
    pub(super) policy: Policy,
    pub(super) store: Store,
    pub(super) request: Request,
    pub(super) base: Base,
    /// The target of each column. A column without one is not measured.
    pub(super) small: Option<Target>,
    pub(super) large: Option<Target>,
    pub(super) one_caller: Option<Target>,
}

impl Row {
    pub(super) fn title(&self) -> String {
        self.title.map_or_else(|| format!("`{}`", self.name), str::to_owned)
    }
}

const API_KEY: &str = "X-Api-Key: {caller}";
const BEARER: &str = "Authorization: Bearer {caller}";
const KEY: &str = "Idempotency-Key: {id}";
/// The caller for the recipes that leave it to the operator.
const BY_API_KEY: Option<&str> = Some("header:X-Api-Key");

/// The README's policy.
pub(super) const FIRST_POLICY: Policy = Policy::Recipe { name: "json", caller: BY_API_KEY };

/// An order with a key, as the first policy expects it.
pub(super) const KEYED: Request = Request {
    path: "/orders",
    headers: &[API_KEY, KEY],
    envelope: "{body}",
    body: "order",
    outcome: "fresh",
};

/// A call of a language model.
const CHAT: Request = Request { headers: &[BEARER, KEY], body: "chat", ..KEYED };

/// A sender has no callers. Its keys belong to the URL, so each of 500 accounts gets its own.
const fn delivery(path: &'static str, headers: &'static [&'static str]) -> Request {
    Request { path, headers, ..KEYED }
}

/// A request whose key is in its body, or is derived from it.
const fn call(path: &'static str, envelope: &'static str) -> Request {
    Request { path, headers: &[API_KEY], envelope, ..KEYED }
}

const fn at_most(limit: f64, aim: f64) -> Option<Target> {
    Some(Target::AtMost { limit, aim })
}

/// A recipe as `oncegate init` writes it, with this `--caller`.
const fn recipe(name: &'static str, caller: Option<&'static str>, request: Request) -> Row {
    Row {
        group: "R1",
        name,
        title: None,
        policy: Policy::Recipe { name, caller },
        store: Store::Redis,
        request,
        base: Base::FirstPolicy,
        small: at_most(2.0, 1.5),
        large: at_most(6.0, 3.0),
        one_caller: at_most(1.8, 1.1),
    }
}

const fn embedded(name: &'static str, title: &'static str, row: Row) -> Row {
    Row { group: "R2", name, title: Some(title), store: Store::Embedded, ..row }
}

/// The first policy with an authenticator. Its cost does not depend on the size of the body.
const fn authenticator(name: &'static str, title: &'static str, policy: Policy) -> Row {
    let small = Some(Target::Any);
    Row {
        group: "R3",
        name,
        title: Some(title),
        policy,
        small,
        large: None,
        one_caller: None,
        ..JSON
    }
}

/// The first policy against itself. Its distance from 1 shows the noise of a run.
const JSON: Row = recipe("json", BY_API_KEY, KEYED);

const FORMS: Row = recipe(
    "forms",
    Some("cookie:csrftoken"),
    Request {
        headers: &["Cookie: theme=dark; csrftoken={caller}", "Sec-Fetch-Mode: navigate"],
        envelope: "{body}&basket={id}",
        body: "form",
        ..KEYED
    },
);

const MUTATION: &str = r#"{"query":"mutation PlaceOrder($input: OrderInput!, $basket: ID!) { placeOrder(input: $input, basket: $basket) { id status amount items { sku quantity } } }","variables":{"input":{body},"basket":"{id}"}}"#;
const GRAPHQL: Row =
    Row { small: at_most(2.3, 1.5), ..recipe("graphql", BY_API_KEY, call("/graphql", MUTATION)) };

/// The recipe derives a key for `book_room`, and for no other tool.
const TOOL_CALL: &str = r#"{"method":"tools/call","params":{"name":"book_room","arguments":{"booking":{body},"guest":"{id}"}},"jsonrpc":"2.0","id":7}"#;
const KEYED_TOOL_CALL: &str = r#"{"method":"tools/call","params":{"name":"place_order","arguments":{"input":{body},"idempotency_key":"{id}"}},"jsonrpc":"2.0","id":7}"#;
const MCP: Row = Row {
    title: Some("`mcp`, with a derived key"),
    small: at_most(2.8, 1.5),
    ..recipe("mcp", BY_API_KEY, call("/mcp", TOOL_CALL))
};

const A2A_MESSAGE: &str = r#"{"jsonrpc":"2.0","id":7,"method":"SendMessage","params":{"message":{"role":"ROLE_USER","parts":[{"data":{body}}],"messageId":"{id}"}}}"#;
const EVENT: &str =
    r#"{"version":"0","id":"{id}","detail-type":"Order Placed","source":"shop","detail":{body}}"#;
const PUBSUB_MESSAGE: &str = r#"{"message":{"data":"{body}","messageId":"{id}","publishTime":"2026-01-12T09:14:07Z"},"subscription":"projects/shop/subscriptions/orders"}"#;

const AWS_HEADERS: &[&str] = &[
    "Authorization: AWS4-HMAC-SHA256 Credential={caller}/20260112/eu-west-1/execute-api/aws4_request, \
     SignedHeaders=amz-sdk-invocation-id;host;x-amz-date, Signature={id}",
    "X-Amz-Date: 20260112T091407Z",
    "amz-sdk-invocation-id: {id}",
];
const TASK_HEADERS: &[&str] = &["X-CloudTasks-QueueName: orders", "X-CloudTasks-TaskName: {id}"];
const SNS_HEADERS: &[&str] = &[
    "X-Amz-Sns-Subscription-Arn: arn:aws:sns:eu-west-1:123456789012:orders:6b0e71bd",
    "X-Amz-Sns-Message-Id: {id}",
];
const GITHUB_HEADERS: &[&str] = &["X-GitHub-Hook-ID: 292430182", "X-GitHub-Delivery: {id}"];
const WEBHOOKS: &str = "/webhooks?account={caller}";

const KEYLESS: Request = Request { headers: &[API_KEY], outcome: "unprotected", ..KEYED };

#[rustfmt::skip]
pub(super) const ROWS: &[Row] = &[
    recipe("a2a", BY_API_KEY, call("/a2a", A2A_MESSAGE)),
    recipe("anthropic", None, Request { path: "/v1/messages", headers: KEYED.headers, ..CHAT }),
    recipe("aws", None, Request { headers: AWS_HEADERS, ..KEYED }),
    recipe("cloud-tasks", None, delivery("/tasks/ship?account={caller}", TASK_HEADERS)),
    recipe("eventbridge", None, Request { envelope: EVENT, ..delivery("/eventbridge?account={caller}", &[]) }),
    FORMS,
    GRAPHQL,
    recipe("grpc", BY_API_KEY, Request { path: "/shop.Orders/Place", body: "grpc-web", ..KEYED }),
    JSON,
    MCP,
    Row {
        name: "mcp-keyed",
        title: Some("`mcp`, with the client's key"),
        request: call("/mcp", KEYED_TOOL_CALL),
        ..MCP
    },
    recipe("openai", None, Request { path: "/v1/chat/completions", ..CHAT }),
    recipe("outbound", None, Request { headers: &[BEARER, KEY], ..KEYED }),
    recipe("proxy-retries", None, Request { headers: &[BEARER, "X-Request-Id: {id}"], ..KEYED }),
    recipe("pubsub", None, Request { envelope: PUBSUB_MESSAGE, body: "base64", ..delivery("/pubsub?account={caller}", &[]) }),
    recipe("qstash", None, delivery("/qstash/ship?account={caller}", &["Upstash-Message-Id: {id}"])),
    recipe("receipts", BY_API_KEY, KEYED),
    recipe("sns", None, delivery("/sns?account={caller}", SNS_HEADERS)),
    recipe("webhook-by-id", None, Request { envelope: EVENT, ..delivery(WEBHOOKS, &[]) }),
    recipe("webhooks", None, delivery(WEBHOOKS, &["webhook-id: {id}", "webhook-timestamp: 1768209247"])),
    recipe("webhooks-github", None, delivery(WEBHOOKS, GITHUB_HEADERS)),

    // The recipes that keep a list of each caller's writes.
    embedded("forms-embedded", "`forms` on the embedded store", FORMS),
    embedded("graphql-embedded", "`graphql` on the embedded store", GRAPHQL),
    embedded("mcp-embedded", "`mcp` on the embedded store", MCP),

    Row {
        request: Request { headers: &[BEARER, KEY], ..KEYED },
        small: at_most(1.45, 1.2),
        ..authenticator("jwt", "`json` with a JWT that was seen before", Policy::Jwt)
    },
    authenticator("api-key", "`json` with a file of API keys", Policy::ApiKeys),
    authenticator("client-certificate", "`json` with a client certificate, including TLS", Policy::ClientCertificate),
    authenticator("forward", "`json` with a forward authenticator", Policy::Forward),

    Row {
        group: "R4",
        name: "overlaps",
        title: Some("`json` with three overlaps"),
        policy: Policy::ThreeOverlaps,
        request: Request { headers: &[API_KEY, "X-Account: {caller}", "X-Customer: {caller}", KEY], ..KEYED },
        small: Some(Target::Any),
        large: at_most(1.7, 1.3),
        one_caller: None,
        ..JSON
    },
    Row {
        group: "R5",
        name: "no-key",
        title: Some("`json` without a key, divided by an unguarded route"),
        policy: Policy::WithUnguardedRoute,
        request: KEYLESS,
        base: Base::Request(Request { path: "/open", outcome: "passed", ..KEYLESS }),
        small: at_most(1.2, 1.2),
        large: at_most(1.2, 1.2),
        one_caller: None,
        ..JSON
    },
];

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn every_recipe_has_a_row() {
        let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../../policies/recipes");
        let files: Vec<_> = fs::read_dir(directory).expect("the recipes").flatten().collect();
        assert!(!files.is_empty());
        for file in files {
            let has_row = ROWS.iter().any(|row| file.file_name() == *format!("{}.toml", row.name));
            assert!(has_row, "{:?} has no row", file.file_name());
        }
    }
}
