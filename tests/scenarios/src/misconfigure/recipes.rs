//! For each recipe, the requests of its clients.

use std::fs;

use anyhow::{Result, ensure};
use oncegate_test_support::Request;
use oncegate_test_support::sources::repository;

use super::api::{GRPC, WRITE};

/// The usual header of a key.
pub(super) const KEY_HEADER: &str = "Idempotency-Key";

const KEY: Header = (KEY_HEADER, "{id}");
const TOKEN: Header = ("Authorization", "Bearer token-of-{caller}");
const JSON: Header = ("Content-Type", "application/json");
const ORDER: &str = r#"{"order":"{id}"}"#;
const BY_TOKEN: Option<&str> = Some("authorization");

type Header = (&'static str, &'static str);

pub(super) struct Recipe {
    pub(super) name: &'static str,
    /// `--caller` of `init`.
    pub(super) caller: Option<&'static str>,
    /// Several, if the recipe finds keys in several places.
    pub(super) clients: &'static [Client],
}

/// A POST, in which `{id}` stands for the UUID of a write, and `{caller}` for the number of the client.
pub(super) struct Client {
    path: &'static str,
    headers: &'static [Header],
    body: &'static str,
}

pub(super) const RECIPES: &[Recipe] = &[
    Recipe {
        name: "a2a",
        caller: BY_TOKEN,
        clients: &[Client {
            path: "/a2a",
            headers: &[JSON, TOKEN],
            body: r#"{"jsonrpc":"2.0","id":1,"method":"SendMessage",
                "params":{"message":{"messageId":"{id}"}}}"#,
        }],
    },
    Recipe {
        name: "anthropic",
        caller: BY_TOKEN,
        clients: &[Client { path: "/v1/messages", headers: &[JSON, TOKEN, KEY], body: ORDER }],
    },
    Recipe {
        name: "aws",
        caller: BY_TOKEN,
        clients: &[Client {
            path: "/shop/orders",
            headers: &[
                JSON,
                TOKEN,
                ("amz-sdk-invocation-id", "{id}"),
                ("X-Amz-Target", "Shop.Order"),
            ],
            body: ORDER,
        }],
    },
    Recipe {
        name: "cloud-tasks",
        caller: None,
        clients: &[Client {
            path: "/tasks/shop/orders",
            headers: &[
                JSON,
                ("X-CloudTasks-QueueName", "orders"),
                ("X-CloudTasks-TaskName", "{id}"),
            ],
            body: ORDER,
        }],
    },
    Recipe {
        name: "eventbridge",
        caller: None,
        clients: &[Client {
            path: "/eventbridge",
            headers: &[JSON],
            body: r#"{"id":"{id}","detail-type":"order"}"#,
        }],
    },
    Recipe {
        name: "forms",
        caller: Some("cookie:csrftoken"),
        clients: &[Client {
            path: "/shop/orders",
            headers: &[
                ("Content-Type", "application/x-www-form-urlencoded"),
                ("Cookie", "csrftoken=cookie-of-{caller}"),
                ("Accept", "text/html"),
                ("Sec-Fetch-Mode", "navigate"),
            ],
            body: "order={id}",
        }],
    },
    Recipe {
        name: "graphql",
        caller: BY_TOKEN,
        clients: &[Client {
            path: "/graphql",
            headers: &[JSON, TOKEN],
            body: r#"{"query":"mutation Order { order(item: \"{id}\") }"}"#,
        }],
    },
    Recipe {
        name: "grpc",
        caller: BY_TOKEN,
        clients: &[Client {
            path: "/shop.Shop/Order",
            headers: &[("Content-Type", GRPC), ("TE", "trailers"), TOKEN, KEY],
            // A message of 38 bytes, whose field 1 has 36.
            body: "\0\0\0\0\x26\x0a\x24{id}",
        }],
    },
    Recipe {
        name: "json",
        caller: BY_TOKEN,
        clients: &[Client { path: "/shop/orders", headers: &[JSON, TOKEN, KEY], body: ORDER }],
    },
    Recipe {
        name: "mcp",
        caller: BY_TOKEN,
        clients: &[
            Client {
                path: "/mcp",
                headers: &[JSON, TOKEN],
                body: r#"{"jsonrpc":"2.0","id":1,"method":"tools/call",
                    "params":{"name":"order","arguments":{"idempotency_key":"{id}"}}}"#,
            },
            Client {
                path: "/mcp",
                headers: &[JSON, TOKEN, KEY],
                body: r#"{"jsonrpc":"2.0","id":1,"method":"tools/call",
                    "params":{"name":"order","arguments":{"item":"{id}"}}}"#,
            },
            Client {
                path: "/mcp",
                headers: &[JSON, TOKEN],
                body: r#"{"jsonrpc":"2.0","id":1,"method":"tools/call",
                    "params":{"name":"book_room","arguments":{"room":"{id}"}}}"#,
            },
        ],
    },
    Recipe {
        name: "openai",
        caller: BY_TOKEN,
        clients: &[Client {
            path: "/v1/chat/completions",
            headers: &[JSON, TOKEN, KEY],
            body: ORDER,
        }],
    },
    Recipe {
        name: "outbound",
        caller: BY_TOKEN,
        clients: &[Client { path: "/v1/charges", headers: &[JSON, TOKEN, KEY], body: ORDER }],
    },
    Recipe {
        name: "proxy-retries",
        caller: None,
        clients: &[Client {
            path: "/shop/orders",
            headers: &[JSON, ("X-Request-Id", "{id}")],
            body: ORDER,
        }],
    },
    Recipe {
        name: "pubsub",
        caller: None,
        clients: &[
            Client {
                path: "/pubsub",
                headers: &[JSON],
                body: r#"{"subscription":"orders","message":{"messageId":"{id}"}}"#,
            },
            Client {
                path: "/pubsub",
                headers: &[
                    JSON,
                    ("X-Goog-Pubsub-Subscription-Name", "orders"),
                    ("X-Goog-Pubsub-Message-Id", "{id}"),
                ],
                body: ORDER,
            },
        ],
    },
    Recipe {
        name: "qstash",
        caller: None,
        clients: &[Client {
            path: "/qstash/shop/orders",
            headers: &[JSON, ("Upstash-Message-Id", "{id}")],
            body: ORDER,
        }],
    },
    Recipe {
        name: "receipts",
        caller: BY_TOKEN,
        clients: &[Client { path: "/shop/orders", headers: &[JSON, TOKEN, KEY], body: ORDER }],
    },
    Recipe {
        name: "sns",
        caller: None,
        clients: &[Client {
            path: "/sns",
            headers: &[
                JSON,
                ("X-Amz-Sns-Subscription-Arn", "orders"),
                ("X-Amz-Sns-Message-Id", "{id}"),
            ],
            body: ORDER,
        }],
    },
    Recipe {
        name: "webhook-by-id",
        caller: None,
        clients: &[Client { path: "/webhooks", headers: &[JSON], body: r#"{"id":"{id}"}"# }],
    },
    Recipe {
        name: "webhooks",
        caller: None,
        clients: &[Client {
            path: "/webhooks",
            headers: &[JSON, ("Webhook-Id", "{id}")],
            body: ORDER,
        }],
    },
    Recipe {
        name: "webhooks-github",
        caller: None,
        clients: &[Client {
            path: "/webhooks",
            headers: &[JSON, ("X-GitHub-Delivery", "{id}")],
            body: ORDER,
        }],
    },
];

impl Recipe {
    pub(super) fn has_key_header(&self) -> bool {
        self.clients.iter().any(|client| client.headers.contains(&KEY))
    }
}

impl Client {
    /// `key_header` is how the client spells [`KEY_HEADER`].
    pub(super) fn request(&self, id: &str, caller: usize, key_header: &str) -> Request {
        let fill = |text: &str| text.replace("{id}", id).replace("{caller}", &caller.to_string());
        let request = Request::post(self.path).header(WRITE, id).body(fill(self.body));
        self.headers.iter().fold(request, |request, &(name, value)| {
            request.header(if name == KEY_HEADER { key_header } else { name }, fill(value))
        })
    }
}

/// Fails if the repository has a recipe that [`RECIPES`] lacks.
pub(super) fn check_complete() -> Result<()> {
    for entry in fs::read_dir(repository().join("policies/recipes"))? {
        if let Some(name) = entry?.file_name().to_string_lossy().strip_suffix(".toml") {
            let is_listed = RECIPES.iter().any(|recipe| recipe.name == name);
            ensure!(is_listed, "the recipe {name} has no case: add its client to {}", file!());
        }
    }
    Ok(())
}
