//! The program of a client library. It makes the calls that it reads, at the same time, and prints what
//! the library gave to its user. Every line is a JSON object.
//!
//! | read | |
//! |---|---|
//! | `id` | of the call |
//! | `url`, `mode`, `method` | where, how and what to call; see `table.rs` |
//! | `order`, `amount` | the content of the request |
//! | `header_key`, `message_key` | the key in either place, or empty |
//! | `attempt` | the number of earlier calls for this order |
//! | `deadline_ms` | the client's deadline, or 0 |
//! | `hedge_url` | a second address if the library shall hedge, or empty |
//!
//! | printed | |
//! |---|---|
//! | `name` | once, when it is ready: the library and its version |
//! | `id`, `piece` | a piece of the response, as soon as it arrives |
//! | `id`, `outcome` | the call succeeded; its `Idempotency-Status`, if the library shows headers |
//! | `id`, `code`, `message` | the call failed |

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use oncegate_test_support::process::Process;
use oncegate_test_support::wait::patiently;
use parking_lot::{Mutex, MutexGuard};
use serde_json::Value;
use tokio::io::AsyncWriteExt;
use tokio::process::ChildStdin;
use tokio::sync::watch;

use super::table::Library;
use crate::launch::{Launched, Output, launch};

/// A library's running program.
pub(super) struct Caller {
    pub(super) library: &'static Library,
    pub(super) version: String,
    input: tokio::sync::Mutex<ChildStdin>,
    running: Running,
    sent: AtomicU64,
    _child: Process,
}

type Running = Arc<Mutex<HashMap<u64, watch::Sender<Seen>>>>;

/// One call, with the library's own retries.
pub(super) struct Attempt(watch::Receiver<Seen>);

/// What the library has given to its user so far.
#[derive(Clone, Debug, Default)]
pub(super) struct Seen {
    pub(super) pieces: Vec<String>,
    pub(super) end: Option<End>,
}

#[derive(Clone, Debug)]
pub(super) enum End {
    Success { outcome: String },
    Error { code: String, message: String },
}

impl Caller {
    pub(super) async fn start(library: &'static Library) -> io::Result<Self> {
        let Launched { child, input, first_line, output } = launch(library.command, &[]).await?;
        let running = Running::default();
        tokio::spawn(listen(output, Arc::clone(&running)));
        Ok(Self {
            library,
            version: text(&serde_json::from_str::<Value>(&first_line)?["name"]),
            input: input.into(),
            running,
            sent: AtomicU64::new(0),
            _child: child,
        })
    }

    /// `call` has all members but `id`.
    pub(super) async fn call(&self, mut call: Value) -> Attempt {
        let id = self.sent.fetch_add(1, Ordering::Relaxed);
        call["id"] = id.into();
        let (seen, attempt) = watch::channel(Seen::default());
        locked(&self.running).insert(id, seen);
        let written = self.input.lock().await.write_all(format!("{call}\n").as_bytes()).await;
        written.expect("the client program runs");
        Attempt(attempt)
    }
}

impl Attempt {
    pub(super) fn has_ended(&self) -> bool {
        self.0.borrow().end.is_some()
    }

    /// Waits for this many pieces, or for the end.
    pub(super) async fn until_pieces(&self, count: usize) -> Seen {
        let what = format!("piece {count} at the client");
        self.until(&what, |seen| seen.pieces.len() >= count || seen.end.is_some()).await
    }

    pub(super) async fn end(&self) -> Seen {
        self.until("the call to end", |seen| seen.end.is_some()).await
    }

    async fn until(&self, what: &str, holds: impl FnMut(&Seen) -> bool) -> Seen {
        let mut seen = self.0.clone();
        patiently(what, seen.wait_for(holds)).await.expect("the client program runs").clone()
    }
}

async fn listen(mut output: Output, running: Running) {
    while let Ok(Some(printed)) = output.next_line().await {
        let line: Value = serde_json::from_str(&printed).unwrap_or_default();
        let mut running = locked(&running);
        let Some(id) = line["id"].as_u64().filter(|id| running.contains_key(id)) else {
            eprintln!("a client program printed what belongs to no call: {printed}");
            continue;
        };
        let end = match (line.get("piece"), line.get("code")) {
            (Some(piece), _) => {
                running[&id].send_modify(|seen| seen.pieces.push(text(piece)));
                continue;
            }
            (None, Some(code)) => End::Error { code: text(code), message: text(&line["message"]) },
            (None, None) => End::Success { outcome: text(&line["outcome"]) },
        };
        running[&id].send_modify(|seen| seen.end = Some(end));
        running.remove(&id);
    }
    locked(&running).clear();
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn locked(running: &Running) -> MutexGuard<'_, HashMap<u64, watch::Sender<Seen>>> {
    running.lock()
}
