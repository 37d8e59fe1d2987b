//! The small payments API behind `oncegate demo`.
//!
//! Charges and reports have no protection against duplicates, so only the gateway prevents a second
//! execution. Orders keep *receipts*: the API stores an id from the gateway with each order, and so
//! recognises a request that has already run. See `docs/guide/receipts.md`.

use std::collections::HashMap;
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Json, Router};
use futures::{StreamExt, stream};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, StatusCode};
use oncegate_http::listener::{self, ConnectionMetrics, Limits, Server, sockets};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// A report is a stream with one event for each page.
const REPORT_PAGES: u32 = 10;
const TIME_PER_PAGE: Duration = Duration::from_millis(400);

const RECEIPT: &str = "idempotency-receipt";
/// The orders are in memory, and are never removed.
const ORDERS_MAX: usize = 10_000;

#[derive(Default)]
struct Payments {
    charges: AtomicU64,
    reports: AtomicU64,
    /// The lock stands for the transaction of a database.
    orders: Mutex<Orders>,
}

#[derive(Default)]
struct Orders {
    requests: usize,
    placed: usize,
    by_receipt_id: HashMap<String, Order>,
}

#[derive(Clone)]
struct Order {
    /// The `Idempotency-Receipt` header of the first request.
    receipts: String,
    response: Value,
}

pub(super) fn start(
    address: &str,
    stop: CancellationToken,
) -> anyhow::Result<(SocketAddr, JoinHandle<()>)> {
    let address = address.parse().with_context(|| format!("not an address: {address}"))?;
    let tcp = sockets::listen("the payments service", address, false)?;
    let address = tcp.local_addr()?;
    let router = Router::new()
        .route("/v1/payments", post(charge).get(count))
        .route("/v1/reports", post(report))
        .route("/v1/orders", post(order).get(count_orders))
        .with_state(Arc::new(Payments::default()));
    let server = Server {
        runtimes: vec![Handle::current()],
        response: listener::router_handler(router),
        limits: Limits::for_demo(),
        tls: None,
        refuse: Box::new(|_| StatusCode::BAD_REQUEST.into_response()),
        counts: ConnectionMetrics::default(),
        closing: stop.clone(),
        stop,
    };
    Ok((address, tokio::spawn(listener::serve(tcp, server))))
}

async fn charge(
    State(payments): State<Arc<Payments>>,
    headers: HeaderMap,
    Json(request): Json<Value>,
) -> (StatusCode, Json<Value>) {
    let number = payments.charges.fetch_add(1, Ordering::Relaxed) + 1;
    tracing::info!(number, key = headers.contains_key("idempotency-key"), "charged");
    let response = json!({
        "id": format!("pay_{number}"),
        "amount": request.get("amount"),
        "currency": request.get("currency"),
        "charges_so_far": number,
    });
    (StatusCode::CREATED, Json(response))
}

/// A slow stream of server-sent events. Each event has the current number of executions, so a
/// second execution would also show in the first stream.
async fn report(State(payments): State<Arc<Payments>>) -> impl IntoResponse {
    let number = payments.reports.fetch_add(1, Ordering::Relaxed) + 1;
    tracing::info!(number, "report started");
    let events = stream::iter(1..=REPORT_PAGES).then(move |page| {
        let payments = Arc::clone(&payments);
        async move {
            tokio::time::sleep(TIME_PER_PAGE).await;
            let executions = payments.reports.load(Ordering::Relaxed);
            let data = json!({
                "page": format!("{page} of {REPORT_PAGES}"),
                "reports_so_far": executions,
            });
            Ok::<_, Infallible>(format!("id: {page}\ndata: {data}\n\n"))
        }
    });
    ([(CONTENT_TYPE, "text/event-stream")], Body::from_stream(events))
}

async fn count(State(payments): State<Arc<Payments>>) -> Json<Value> {
    Json(json!({ "charges_so_far": payments.charges.load(Ordering::Relaxed) }))
}

/// Stores an order with its receipt. With the header `X-Lose`, it then cuts the connection instead of responding.
/// The gateway sends the request again, and that attempt finds the receipt.
async fn order(
    State(payments): State<Arc<Payments>>,
    headers: HeaderMap,
    Json(request): Json<Value>,
) -> Response {
    let receipts = headers.get(RECEIPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let ids: Vec<&str> =
        receipts.split(',').filter_map(|receipt| Some(receipt.trim().split_once('.')?.0)).collect();
    if ids.is_empty() {
        let reason = "An order needs a gateway whose route has `receipts = true`.\n";
        return (StatusCode::BAD_REQUEST, reason).into_response();
    }
    let mut orders = payments.orders.lock();
    orders.requests += 1;
    if let Some(order) = ids.iter().find_map(|id| orders.by_receipt_id.get(*id)) {
        tracing::info!("the receipt is stored already: responding without a new order");
        let Order { receipts, response } = order.clone();
        return (StatusCode::CREATED, [(RECEIPT, receipts)], Json(response)).into_response();
    }
    if orders.placed >= ORDERS_MAX {
        let reason = format!("The demo keeps at most {ORDERS_MAX} orders. Start it again.\n");
        return (StatusCode::TOO_MANY_REQUESTS, reason).into_response();
    }
    orders.placed += 1;
    let response = json!({ "id": format!("order_{}", orders.placed), "item": request.get("item") });
    let order = Order { receipts: receipts.to_owned(), response };
    orders.by_receipt_id.extend(ids.iter().map(|id| ((*id).to_owned(), order.clone())));
    if !headers.contains_key("x-lose") {
        return (StatusCode::CREATED, [(RECEIPT, order.receipts)], Json(order.response))
            .into_response();
    }

    tracing::info!(number = orders.placed, "order and receipt are stored: cutting the connection");
    // The server closes the connection when a body fails.
    let cut = stream::iter([Err::<String, _>(io::Error::from(io::ErrorKind::ConnectionAborted))]);
    (StatusCode::CREATED, [(RECEIPT, order.receipts)], Body::from_stream(cut)).into_response()
}

async fn count_orders(State(payments): State<Arc<Payments>>) -> Json<Value> {
    let orders = payments.orders.lock();
    Json(json!({ "orders_so_far": orders.placed, "requests_so_far": orders.requests }))
}
