//! One application for all recipes and examples, and requests that each of them guards.

use oncegate_test_support::issuer::Issuer;
use oncegate_test_support::sender::{self, SECRET};
use oncegate_test_support::{Reply, Request, Upstream};
use serde_json::json;

/// The audience of the example with JWTs.
pub(super) const AUDIENCE: &str = "gift-cards";
/// Ends the name of a recipe that gets `--caller jwt`.
pub(super) const WITH_JWT: &str = "-with-jwt";
const ID: &str = "0b1f5c52-7c1e-4d0a-9a57-3f6f2f6d8e41";
/// The headers in which a policy looks for a key or a caller.
const HEADERS: [&str; 9] = [
    "Idempotency-Key",
    "X-Request-Id",
    "X-Api-Key",
    "amz-sdk-invocation-id",
    "X-CloudTasks-QueueName",
    "X-CloudTasks-TaskName",
    "Upstash-Message-Id",
    "X-Amz-Sns-Subscription-Arn",
    "X-Amz-Sns-Message-Id",
];
const ACCOUNTS: [&str; 3] = ["Stripe-Account", "OpenAI-Project", "Anthropic-Workspace-Id"];
/// Every path below this one has the key set.
const KEY_SET: &str = "/.well-known/";
const RECEIPT: &str = "Idempotency-Receipt";

pub(super) struct Application {
    upstream: Upstream,
    token: String,
}

impl Application {
    pub(super) async fn start() -> Self {
        let (upstream, issuer) = (Upstream::start().await, Issuer::new("shipped"));
        let keys = Issuer::key_set(&[&issuer]);
        upstream.always(move |call| {
            // A success in JSON-RPC and in GraphQL.
            let success = r#"{"jsonrpc":"2.0","id":1,"result":{"content":[]},"data":{"pay":1}}"#;
            let reply = Reply::status(200).json(if call.path().starts_with(KEY_SET) {
                &keys
            } else {
                success
            });
            match call.headers.one(RECEIPT) {
                Some(receipt) => reply.header(RECEIPT, receipt),
                None => reply,
            }
        });
        Self {
            upstream,
            token: issuer.token_with("ana", json!({ "aud": AUDIENCE, "org_id": "acme" })),
        }
    }

    pub(super) fn runs(&self) -> usize {
        self.upstream.executions().iter().filter(|call| !call.path().starts_with(KEY_SET)).count()
    }

    /// Points a policy to this application, which speaks HTTP/1, and lets its records outlive a slow restart.
    /// None of that decides how a record is found.
    pub(super) fn fit(&self, policy: &str) -> String {
        let line = |line: &str| match line.split_once("[\"http") {
            Some((field, _)) => format!("{field}[{:?}]\n", self.upstream.url()),
            None if line.starts_with("protocol = ") => String::new(),
            None if line.trim_start().starts_with("retention") => {
                line.replace("10s", "5m").replace("1m", "5m") + "\n"
            }
            None => format!("{line}\n"),
        };
        policy.lines().map(line).collect()
    }

    /// The requests for a recipe, or for the file of an example.
    pub(super) fn requests(&self, name: &str) -> Vec<Request> {
        let call = |method: &str| {
            let params = json!({ "name": "pay", "arguments": {}, "message": { "messageId": ID } });
            json!({ "jsonrpc": "2.0", "id": 1, "method": method, "params": params }).to_string()
        };
        let event = json!({ "id": ID, "detail-type": "paid", "subscription": "s", "message": { "messageId": ID } });
        let paths: &[&str] = match name.trim_end_matches(WITH_JWT) {
            "a2a" | "json-rpc.toml" => return vec![self.post("/a2a", &call("message/send"))],
            "mcp" | "mcp.toml" => return vec![self.post("/mcp", &call("tools/call"))],
            "graphql" => return vec![self.post("/graphql", r#"{"query":"mutation Pay { pay }"}"#)],
            "grpc" => {
                let connect = self.post("/shop.Orders/Pay", "{}");
                return vec![connect.header("Connect-Protocol-Version", "1")];
            }
            "forms" => {
                let form = of_caller("/pay").body("amount=5");
                return vec![form.header("Content-Type", "application/x-www-form-urlencoded")];
            }
            "orders.toml" => {
                let without_key = of_caller("/shops/1/orders").json("{}");
                let keyed = ["/shops/1/orders", "/shops/1/orders/2/invoice"];
                return keyed
                    .iter()
                    .map(|path| self.post(path, "{}"))
                    .chain([without_key])
                    .collect();
            }
            "anthropic" | "openai" | "outbound" => {
                let plain = self.post("/v1/messages", "{}");
                let mut for_account = of_caller("/v1/messages").key("of-an-account").json("{}");
                if name.ends_with(WITH_JWT) {
                    let token = format!("Bearer {}", self.token);
                    for_account = for_account.header("Authorization", token);
                }
                let for_account =
                    ACCOUNTS.iter().fold(for_account, |call, name| call.header(name, "one"));
                return vec![plain, for_account];
            }
            "cloud-tasks" => &["/tasks/pay"],
            "eventbridge" => &["/eventbridge"],
            "pubsub" => &["/pubsub"],
            "qstash" => &["/qstash/pay"],
            "sns" => &["/sns"],
            "webhook-by-id" | "webhooks" | "webhooks-github" => &["/webhooks"],
            "gift-cards.toml" => &["/v1/gift-cards"],
            "overlap.toml" => &["/v1/refunds"],
            "payments.toml" => &["/v1/payments", "/v1/payments/1/refunds"],
            "transfers.toml" => &["/v1/transfers"],
            "webhooks.yaml" => &["/webhooks/billing"],
            _ => &["/v1/payments"],
        };
        paths.iter().map(|path| self.post(path, &event.to_string())).collect()
    }

    /// A write that is not among the [`Self::requests`].
    pub(super) fn later_request(&self) -> Request {
        of_caller("/v1/payments")
            .key("later")
            .header("Authorization", format!("Bearer {}", self.token))
            .json("{}")
    }

    /// With every kind of key, caller and signature.
    fn post(&self, path: &str, body: &str) -> Request {
        let headers = (HEADERS.iter().map(|name| ((*name).to_owned(), ID.to_owned())))
            .chain(sender::standard(SECRET, "webhook", ID, body))
            .chain(sender::github(SECRET, ID, body));
        let request = of_caller(path).header("Authorization", format!("Bearer {}", self.token));
        headers.fold(request.json(body), |request, (name, value)| request.header(&name, value))
    }
}

fn of_caller(path: &str) -> Request {
    Request::post(path).header("Host", "api.example.com").header("X-Account", "ana")
}
