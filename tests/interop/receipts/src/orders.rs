//! The policy of the shop's gateways, and the request that places an order.

use std::net::SocketAddr;

use oncegate_rig::order::Order;
use oncegate_test_support::Request;
use serde_json::{Value, json};

pub(crate) const RECEIPT: &str = "Idempotency-Receipt";

/// The short lease lets a killed gateway's orders go on soon. The route also covers paths without a handler. The
/// 302 of a maintenance page must not become an order's response.
pub(crate) fn policy(shop: SocketAddr, has_receipts: bool) -> String {
    format!(
        r#"[upstream.shop]
endpoints = ["http://{shop}"]

[plugin.client-key]
component = "builtin:header-key"

[[route]]
operation = "place-order"
match = {{ methods = ["POST"], path = "/orders/{{*rest}}" }}
upstream = "shop"
key = ["client-key"]
scope = {{ header = "Authorization" }}
stable_scope = true
missing_key = "reject"
lease = "2s"
settle = {{ unknown = [302] }}
receipts = {has_receipts}
"#
    )
}

pub(crate) fn request(handler: &str, caller: &str, key: &str, order: &Value) -> Request {
    Request::post(&format!("/orders/{handler}/"))
        .header("Authorization", caller)
        .key(key)
        .json(&order.to_string())
}

/// An order as a gateway forwards it. The receipt is made from the reference.
pub(crate) fn forwarded(handler: &str, caller: &str, reference: &str, amount: i32) -> Request {
    let id = receipt_id(reference);
    request(handler, caller, reference, &json!({ "reference": reference, "amount": amount }))
        .header(RECEIPT, format!("{id}.{id}"))
}

/// ID and digest for a reference of at most 32 bytes.
pub(crate) fn receipt_id(reference: &str) -> String {
    format!("{reference:32}").bytes().map(|byte| format!("{byte:02x}")).collect()
}

/// Two callers share each key. The delay keeps transactions open, so that faults meet them.
pub(crate) fn numbered(handlers: &[&str], number: usize, amount: u32) -> Order {
    let (caller, handler) = (["alice", "bob"][number % 2], handlers[number / 2 % handlers.len()]);
    let order =
        json!({ "reference": number.to_string(), "amount": amount, "delay_ms": number % 11 });
    Order { number, request: request(handler, caller, &format!("key-{}", number / 2), &order) }
}
