//! How the example service deduplicates requests: it reserves a key, stores the response and replays it.
//!
//! Each `self.mistakes("…")` enables a deliberate bug, which the test case of that name must detect. To see the
//! correct behaviour, read each of these calls as `false`.

use std::collections::hash_map::Entry;
use std::net::TcpStream;
use std::time::Duration;

use serde_json::{Value, json};

use super::Service;
use super::state::{Created, Name, Record, State};
use super::wire::{ExampleRequest, Reply};

/// The retention with the bug `time-kept`, which forgets responses too early.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(1);
/// How long it may take until a closed connection is noticed.
const NOTICED_WITHIN: Duration = Duration::from_secs(2);

impl Service {
    /// Serves a GET: lists what this client has created at this path. The query `reference` filters the list.
    pub(super) fn list(&self, request: &ExampleRequest) -> Reply {
        let client = self.client(request).unwrap_or_default();
        let key = request.header("idempotency-key").unwrap_or_default().as_bytes().to_vec();
        let mut state = self.state();
        let is_asked_for = |item: &&Created| {
            item.path == request.path()
                && item.client == client
                && request.query("reference").is_none_or(|reference| reference == item.reference)
        };
        let found = state.created.iter().filter(is_asked_for).map(|item| json!(item.reference));
        let reply = Reply::json(200, &Value::Array(found.collect()));
        if key.is_empty() || !self.mistakes("key-on-reads") {
            return reply;
        }
        state.reads.entry(key).or_insert(reply).clone()
    }

    fn client(&self, request: &ExampleRequest) -> Option<String> {
        let client = if self.settings.protects { request.header("x-api-key")? } else { "" };
        Some(client.to_owned())
    }

    pub(super) fn post(&self, request: &ExampleRequest, connection: &TcpStream) -> Reply {
        if !self.settings.protects {
            return self.execute(request, "");
        }
        let key = match self.key(request) {
            Ok(key) => key,
            Err(refusal) => return self.finish(refusal),
        };
        let Some(client) = self.client(request) else {
            let leaks = self.mistakes("tenants-no-credentials");
            let stored = if leaks { self.stored_for_anybody(&key) } else { None };
            return stored.unwrap_or_else(|| Reply::problem(401, "Send your X-Api-Key"));
        };
        match self.reserve((client.clone(), request.path().to_owned(), key), request) {
            Err(reply) => self.finish(reply),
            Ok(name) => {
                let reply = self.execute(request, &client);
                self.complete(&name, &reply, request, connection);
                reply
            }
        }
    }

    /// Applies the bug `draft-explained`: an error is sent as plain text, and not as problem details.
    fn finish(&self, mut reply: Reply) -> Reply {
        if reply.status >= 400 && self.mistakes("draft-explained") {
            reply.headers = vec![("Content-Type", "text/plain".to_owned())];
        }
        reply
    }

    fn stored_for_anybody(&self, key: &[u8]) -> Option<Reply> {
        let state = self.state();
        let mut records = state.records.iter().filter(|((_, _, stored_key), _)| stored_key == key);
        records.find_map(|(_, record)| record.reply.clone())
    }

    /// The bug `cut-request`: reserves the key before the body has arrived.
    pub(super) fn take_early(&self, request: &mut ExampleRequest) {
        let (Some(client), Ok(key)) = (self.client(request), self.key(request)) else { return };
        let mut state = self.state();
        let now = self.now(&state);
        let entry = state.records.entry((client, request.path().to_owned(), key));
        request.has_its_key = matches!(entry, Entry::Vacant(_));
        entry.or_insert(Record::new(None, now));
    }

    /// Reserves the key, and returns the name of its record. If the request must not run, the error is its response.
    fn reserve(&self, mut name: Name, request: &ExampleRequest) -> Result<Name, Reply> {
        let mut state = self.state();
        state.arrived += 1;
        self.changed.notify_all();
        self.mistake_name(&state, &mut name, request);
        if self.is_over(&state, &name) {
            if self.mistakes("time-over") {
                return Err(Reply::problem(500, "A stored response could not be read"));
            }
            state.records.remove(&name);
        }
        if let Some(record) = state.records.get_mut(&name)
            && !request.has_its_key
            && !self.runs_again(record, request)
        {
            return Err(self.reply_from(record, request));
        }
        let record = Record::new(Some(request.body.clone()), self.now(&state));
        state.records.insert(name.clone(), record);
        Ok(name)
    }

    /// Applies the bugs that mistake one operation for another, by changing `name` to that of an existing record.
    fn mistake_name(&self, state: &State, name: &mut Name, request: &ExampleRequest) {
        let (client, path, key) = name.clone();
        let alike = |((its_client, its_path, its_key), record): &(&Name, &Record)| {
            let is_same_client = *its_client == client;
            let is_same_body = record.is_for(request);
            let has_key = *its_key == key;
            (self.mistakes("draft-new-key") && is_same_client && *its_path == path && is_same_body)
                || (self.mistakes("body-other-path") && is_same_client && has_key && is_same_body)
                || (self.mistakes("tenants-same-request")
                    && !is_same_client
                    && has_key
                    && is_same_body)
                || (self.mistakes("tenants-other-request")
                    && !is_same_client
                    && has_key
                    && !is_same_body)
        };
        if !state.records.contains_key(name)
            && let Some((other_name, _)) = state.records.iter().find(alike)
        {
            *name = other_name.clone();
        }
    }

    /// Whether the record is finished and its retention has ended.
    fn is_over(&self, state: &State, name: &Name) -> bool {
        let early = self.mistakes("time-kept");
        let retention = if early { FORGOTTEN_AFTER } else { self.settings.retention };
        let now = self.now(state);
        let is_over = |record: &Record| record.reply.is_some() && now >= record.made + retention;
        state.records.get(name).is_some_and(is_over)
    }

    /// Whether a bug runs the operation again, although it has a record.
    fn runs_again(&self, record: &Record, request: &ExampleRequest) -> bool {
        let is_running = record.reply.is_none();
        (is_running && !record.is_for(request) && self.mistakes("body-in-progress"))
            || (is_running && record.refused > 0 && self.mistakes("together-once"))
            || (record.replayed > 0 && self.mistakes("draft-retry"))
    }

    fn reply_from(&self, record: &mut Record, request: &ExampleRequest) -> Reply {
        let is_compared = record.reply.is_none() || !self.mistakes("body-refused");
        if is_compared && !record.is_for(request) {
            if self.mistakes("body-keeps-answer") {
                record.body = Some(request.body.clone());
            }
            let status = if self.mistakes("draft-other-request") { 409 } else { 422 };
            return Reply::problem(status, "Idempotency-Key was used for another request");
        }
        let Some(stored) = &record.reply else {
            record.refused += 1;
            let crowded = record.refused > 1 && self.mistakes("together-answers");
            let other = if self.mistakes("draft-in-progress") { 425 } else { 409 };
            let status = if crowded { 500 } else { other };
            return Reply::problem(status, "A request with this Idempotency-Key is running");
        };
        if record.refused > 1 && self.mistakes("together-afterwards") {
            return Reply::problem(409, "A request with this Idempotency-Key is running");
        }
        record.replayed += 1;
        self.replay(stored.clone())
    }

    fn replay(&self, mut reply: Reply) -> Reply {
        if reply.status == 201 && self.mistakes("replay-status") {
            reply.status = 200;
        }
        if self.mistakes("replay-body") {
            reply.body = reply.body.replace('{', "{\"replayed\":true,");
        }
        if self.mistakes("replay-headers") {
            reply.headers.retain(|(name, _)| *name != "Location");
        }
        reply
    }

    fn complete(
        &self,
        name: &Name,
        reply: &Reply,
        request: &ExampleRequest,
        connection: &TcpStream,
    ) {
        // Check only slow operations, because `has_left` blocks for a while if the client is still connected.
        let has_left =
            self.mistakes("cut-answer") && request.delay().is_some() && has_left(connection);
        if reply.status >= 400 && self.mistakes("draft-error") {
            return;
        }
        let mut state = self.state();
        let made = self.now(&state);
        if has_left {
            state.records.remove(name);
        } else if let Some(record) = state.records.get_mut(name) {
            (record.reply, record.made) = (Some(reply.clone()), made);
        }
    }
}

/// Whether the client has closed its connection before it got a response.
fn has_left(connection: &TcpStream) -> bool {
    let _ = connection.set_read_timeout(Some(NOTICED_WITHIN));
    matches!(connection.peek(&mut [0]), Ok(0))
}
