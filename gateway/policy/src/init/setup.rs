//! Everything from which `oncegate init` makes a policy.

use std::collections::HashMap;
use std::net::SocketAddr;

use super::answers::{Api, Caller};
use super::authenticator::UserCheck;
use super::operations::Write;
use super::receipts::ReceiptHandler;
use crate::definitions::endpoint::Endpoint;
use crate::definitions::tenant::TenantField;

/// What the operator has said about the application, and what `oncegate init` has found beside the policy file.
///
/// It has no `Debug`, because `replaced` may contain secrets.
pub struct Setup {
    /// The application's address.
    pub upstream: Endpoint,
    /// The gateway's address, if not the default one.
    pub listen: Option<SocketAddr>,
    /// The kinds of API.
    pub api: Api,
    /// What identifies the caller of a request. With `None`, each recipe keeps its own scope.
    pub caller: Option<Caller>,
    /// How the gateway finds the user behind a credential. With `None`, a key belongs to the credential itself.
    pub user_check: Option<UserCheck>,
    /// The claims or fields that name the tenant, beside the usual claims of a JWT.
    pub tenant: Vec<TenantField>,
    /// The `style` of the webhooks.
    pub sender: &'static str,
    /// The header that clients send in place of `Idempotency-Key`.
    pub key_header: Option<String>,
    /// The writing operations of an OpenAPI document. Each gets a route in shadow mode, in place of the
    /// one route for a JSON API.
    pub operations: Option<Vec<Write>>,
    /// The key headers that an OpenAPI document declares, by the name of the operation.
    pub declared_key_headers: HashMap<String, String>,
    /// The handlers that keep receipts.
    pub receipts: Vec<ReceiptHandler>,
    /// The URL of the store. Without it the policy names none.
    pub store: Option<String>,
    /// The text of the file that the policy replaces.
    pub replaced: Option<String>,
}
