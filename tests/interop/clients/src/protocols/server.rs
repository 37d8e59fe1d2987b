//! The program of a server. It asks for each piece of a response, so executions are counted and held here.
//! Every line is a JSON object.
//!
//! | line | |
//! |---|---|
//! | printed: `port` | once, when it listens on 127.0.0.1 |
//! | printed: `id`, `order`, `piece` | asks for the piece with this number; piece 0 is an execution |
//! | read: `id`, `text` | the piece, which the server now sends |

use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use oncegate_test_support::process::Process;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::process::ChildStdin;
use tokio::sync::{Mutex, watch};

use super::table::Server;
use crate::launch::{Launched, Output, launch};

/// A server's running program.
pub(super) struct Service {
    pub(super) server: &'static Server,
    pub(super) url: String,
    orders: Orders,
    _child: Process,
}

/// By name.
type Orders = watch::Sender<HashMap<String, Order>>;

#[derive(Default)]
struct Order {
    runs: usize,
    /// The number of the first piece that must wait.
    held_at: Option<usize>,
}

/// The text of a piece. It names its execution, so that a second one never looks like a replay.
pub(super) fn piece(order: &str, run: usize, number: usize) -> String {
    format!("{order} run {run}, piece {number}: 12,50 €")
}

impl Service {
    pub(super) async fn start(server: &'static Server) -> io::Result<Self> {
        let Launched { child, input, first_line, output } = launch(server.command, &[]).await?;
        let url =
            format!("http://127.0.0.1:{}", serde_json::from_str::<Value>(&first_line)?["port"]);
        let orders = Orders::default();
        tokio::spawn(listen(output, input, orders.clone()));
        Ok(Self { server, url, orders, _child: child })
    }

    /// Lets executions send the pieces before this one. With `None`, all.
    pub(super) fn hold_at(&self, order: &str, piece: Option<usize>) {
        self.orders.send_modify(|orders| orders.entry(order.into()).or_default().held_at = piece);
    }

    pub(super) fn runs(&self, order: &str) -> usize {
        self.orders.borrow().get(order).map_or(0, |order| order.runs)
    }
}

async fn listen(mut output: Output, input: ChildStdin, orders: Orders) {
    let input = Arc::new(Mutex::new(input));
    while let Ok(Some(printed)) = output.next_line().await {
        let line: Value = serde_json::from_str(&printed).unwrap_or_default();
        let (Some(name), Some(number)) = (line["order"].as_str(), line["piece"].as_u64()) else {
            eprintln!("a server program printed what is no question: {printed}");
            continue;
        };
        let (name, number) = (name.to_owned(), number as usize);
        orders.send_modify(|orders| {
            orders.entry(name.clone()).or_default().runs += usize::from(number == 0);
        });
        let text = piece(&name, orders.borrow()[&name].runs, number);
        let response = format!("{}\n", json!({ "id": line["id"], "text": text }));
        let (mut orders, input) = (orders.subscribe(), Arc::clone(&input));
        tokio::spawn(async move {
            let is_free = |order: &Order| order.held_at.is_none_or(|held| number < held);
            if orders.wait_for(|orders| is_free(&orders[&name])).await.is_ok() {
                // If the server has ended, its client reports that.
                let _ = input.lock().await.write_all(response.as_bytes()).await;
            }
        });
    }
}
