//! For each recipe, the requests of its clients.

use std::fs;

use anyhow::{Result, ensure};
use oncegate_test_support::Request;
use oncegate_test_support::sources::repository;

use super::api::{GRPC, WRITE};

/// The usual header of a key.
pub(crate) const KEY_HEADER: &str = "Idempotency-Key";

const KEY: Header = (KEY_HEADER, "{id}");
pub(crate) const TOKEN: Header = ("Authorization", "Bearer token-of-{caller}");
pub(crate) const JSON: Header = ("Content-Type", "application/json");
pub(crate) const ORDER: &str = r#"{"order":"{id}","note":"{text}"}"#;
const BY_TOKEN: Option<&str> = Some("authorization");

pub(crate) type Header = (&'static str, &'static str);

pub(crate) struct Recipe {
    pub(crate) name: &'static str,
    /// `--caller` of `init`.
    pub(crate) caller: Option<&'static str>,
    /// Several, if the recipe finds keys in several places.
    pub(crate) clients: &'static [Client],
}

/// A POST, in which `{id}` stands for the UUID of a write, and `{caller}` for the number of the client. `{text}`
/// in the body is a value that the API acts on.
pub(crate) struct Client {
    pub(crate) path: &'static str,
    pub(crate) headers: &'static [Header],
    /// For gRPC, the only field of the message.
    pub(crate) body: &'static str,
}

pub(crate) const RECIPES: &[Recipe] = &[
    Recipe {
        name: "a2a",
        caller: BY_TOKEN,
        clients: &[Client {
            path: "/a2a",
            headers: &[JSON, TOKEN],
            body: r#"{"jsonrpc":"2.0","id":"{id}","method":"SendMessage",
                "params":{"message":{"messageId":"{id}","parts":[{"text":"{text}"}]}}}"#,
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
            body: r#"{"id":"{id}","detail-type":"order","detail":"{text}"}"#,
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
            body: "order={id}&note={text}",
        }],
    },
    Recipe {
        name: "graphql",
        caller: BY_TOKEN,
        clients: &[Client {
            path: "/graphql",
            headers: &[JSON, TOKEN],
            body: r#"{"query":"mutation Order { order(item: \"{id}\", note: \"{text}\") }"}"#,
        }],
    },
    Recipe {
        name: "grpc",
        caller: BY_TOKEN,
        clients: &[Client {
            path: "/shop.Shop/Order",
            headers: &[("Content-Type", GRPC), ("TE", "trailers"), TOKEN, KEY],
            body: "{id}{text}",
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
                body: r#"{"jsonrpc":"2.0","id":"{id}","method":"tools/call",
                    "params":{"name":"order","arguments":{"idempotency_key":"{id}","note":"{text}"}}}"#,
            },
            Client {
                path: "/mcp",
                headers: &[JSON, TOKEN, KEY],
                body: r#"{"jsonrpc":"2.0","id":"{id}","method":"tools/call",
                    "params":{"name":"order","arguments":{"item":"{id}","note":"{text}"}}}"#,
            },
            Client {
                path: "/mcp",
                headers: &[JSON, TOKEN],
                body: r#"{"jsonrpc":"2.0","id":"{id}","method":"tools/call",
                    "params":{"name":"book_room","arguments":{"room":"{id}","note":"{text}"}}}"#,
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
                body: r#"{"subscription":"orders","message":{"messageId":"{id}","data":"{text}"}}"#,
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
        clients: &[Client {
            path: "/webhooks",
            headers: &[JSON],
            body: r#"{"id":"{id}","note":"{text}"}"#,
        }],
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
    pub(crate) fn has_key_header(&self) -> bool {
        self.clients.iter().any(|client| client.headers.contains(&KEY))
    }
}

impl Client {
    pub(crate) fn content(&self, id: &str, text: &str) -> Vec<u8> {
        let content = self.body.replace("{id}", id).replace("{text}", text).into_bytes();
        if !self.headers.contains(&("Content-Type", GRPC)) {
            return content;
        }
        // Field 1, and its length as a varint.
        let (mut message, mut length) = (vec![0x0a], content.len());
        while length >= 0x80 {
            message.push(length.to_le_bytes()[0] | 0x80);
            length >>= 7;
        }
        message.push(length.to_le_bytes()[0]);
        message.extend(content);
        let length = u32::try_from(message.len()).expect("a small message");
        [&[0], &length.to_be_bytes()[..], &message].concat()
    }

    /// `key_header` is how the client spells [`KEY_HEADER`].
    pub(crate) fn request(&self, id: &str, caller: usize, key_header: &str) -> Request {
        let fill = |text: &str| text.replace("{id}", id).replace("{caller}", &caller.to_string());
        let request = Request::post(self.path).header(WRITE, id).body(self.content(id, "none"));
        self.headers.iter().fold(request, |request, &(name, value)| {
            request.header(if name == KEY_HEADER { key_header } else { name }, fill(value))
        })
    }
}

/// Fails if the repository has a recipe that [`RECIPES`] lacks.
pub(crate) fn check_complete() -> Result<()> {
    for entry in fs::read_dir(repository().join("policies/recipes"))? {
        if let Some(name) = entry?.file_name().to_string_lossy().strip_suffix(".toml") {
            let is_listed = RECIPES.iter().any(|recipe| recipe.name == name);
            ensure!(is_listed, "the recipe {name} has no case: add its client to {}", file!());
        }
    }
    Ok(())
}
