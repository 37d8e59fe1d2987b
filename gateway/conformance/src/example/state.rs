//! What the example service remembers: the things that it has created, and its records.

use std::collections::HashMap;
use std::time::Duration;

use serde_json::{Value, json};

use super::wire::{ExampleRequest, Reply};

/// What a record is stored under: client, path and idempotency key.
pub(super) type Name = (String, String, Vec<u8>);

#[derive(Default)]
pub(super) struct State {
    pub(super) created: Vec<Created>,
    pub(super) records: HashMap<Name, Record>,
    /// Responses to GETs by key. Only the bug `key-on-reads` stores them.
    pub(super) reads: HashMap<Vec<u8>, Reply>,
    /// The elapsed time of the frozen clock.
    pub(super) passed: Duration,
    /// Connections that are being served.
    pub(super) busy: usize,
    /// How many concurrent requests a test has announced. `arrived` counts those that have come.
    pub(super) expected: usize,
    pub(super) arrived: usize,
}

pub(super) struct Created {
    pub(super) path: String,
    pub(super) client: String,
    pub(super) reference: String,
}

pub(super) struct Record {
    /// The body of the first request. `None` if the key was reserved before the body was read.
    pub(super) body: Option<Vec<u8>>,
    /// None while the operation runs.
    pub(super) reply: Option<Reply>,
    /// When the key was reserved, and later when the response was stored. The retention starts then.
    pub(super) made: Duration,
    /// The number of retries that came while the operation ran.
    pub(super) refused: usize,
    /// The number of retries that got the stored response.
    pub(super) replayed: usize,
}

impl Record {
    pub(super) fn new(body: Option<Vec<u8>>, made: Duration) -> Self {
        Self { body, reply: None, made, refused: 0, replayed: 0 }
    }

    pub(super) fn is_for(&self, request: &ExampleRequest) -> bool {
        self.body.as_ref().is_none_or(|body| *body == request.body)
    }
}

impl State {
    pub(super) fn create(
        &mut self,
        path: &str,
        client: &str,
        reference: &str,
        amount: &Value,
    ) -> Reply {
        let created = Created {
            path: path.to_owned(),
            client: client.to_owned(),
            reference: reference.to_owned(),
        };
        self.created.push(created);
        let id = self.created.len();
        let body = json!({ "id": id, "reference": reference, "amount": amount });
        let mut reply = Reply::json(201, &body);
        reply.headers.push(("Location", format!("{path}/{id}")));
        reply
    }
}
