//! The requests that clients send at one point of a sequence.

use oncegate_test_support::Request;

use crate::misconfigure::recipes::{KEY_HEADER, Recipe};
use crate::misconfigure::site::uuid;

#[derive(Clone)]
pub(super) struct Clients {
    pub(super) recipe: &'static Recipe,
    /// It replaces the recipe's own header for the key.
    pub(super) key_header: Option<String>,
    /// It replaces an earlier one of its kind, so only one rule finds the caller.
    pub(super) caller_header: Option<String>,
}

impl Clients {
    pub(super) fn of(recipe: &'static Recipe) -> Self {
        Self { recipe, key_header: None, caller_header: None }
    }

    /// A write of each client. Each has its own caller, counted from `first_caller`, so that `only_consecutive` sees
    /// no write between a request and its retry.
    pub(super) fn new_writes(&self, first_caller: usize) -> Vec<Request> {
        let clients = self.recipe.clients.iter().zip(first_caller..);
        let writes = clients.map(|(client, caller)| {
            let (id, key_header) = (uuid(), self.key_header.as_deref());
            // Some recipes have the host in their keys, and the gateways have different ports.
            let mut write = client.request(&id, caller, key_header.unwrap_or(KEY_HEADER));
            if !self.is_grpc() {
                write = write.header("Host", "shop.example");
            }
            if let Some(name) = key_header.filter(|name| !write.headers().has(name)) {
                write = write.header(name, &id);
            }
            match &self.caller_header {
                Some(name) => write.header(name, format!("account-{caller}")),
                None => write,
            }
        });
        writes.collect()
    }

    pub(super) fn is_grpc(&self) -> bool {
        self.recipe.name == "grpc"
    }
}
