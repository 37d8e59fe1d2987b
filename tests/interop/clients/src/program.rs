//! A client program: sends requests with one HTTP library, and prints what that library returned.
//!
//! It begins with a line that names it. Then it reads a line for each request, sends them at the same
//! time, and prints a line for each response. The parts of a line are separated by tabs.
//!
//! | read | |
//! |---|---|
//! | id | of the request |
//! | URL | where to POST |
//! | key | the `Idempotency-Key` |
//! | amount | the body is `{"amount":…}`, or whatever the library makes of an amount |
//! | size | how many bytes the body has at least |
//! | framing | `plain`, or `chunked` for a body that does not say how long it is |
//!
//! | printed | |
//! |---|---|
//! | id | of the request |
//! | status | that the library gave to its user, or 0 if there was no response |
//! | outcome | its `Idempotency-Status`, if any |
//! | text | its body, or the error |

use std::collections::HashMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use oncegate_test_support::process::Process;
use oncegate_test_support::wait::until;
use parking_lot::Mutex;
use tokio::io::AsyncWriteExt;
use tokio::process::ChildStdin;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::launch::{Launched, Output, launch};
use crate::response::{self, Returned};

/// How long a program may take to end by itself.
const ENDS_WITHIN: Duration = Duration::from_secs(5);

/// The variables that name the trusted CA: for curl; for Python, Go and Java; for Node.
const TRUST: [&str; 3] = ["CURL_CA_BUNDLE", "SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS"];

#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) url: String,
    pub(crate) key: String,
    pub(crate) amount: u32,
    pub(crate) size: usize,
    pub(crate) is_chunked: bool,
}

type Waiting = Arc<Mutex<HashMap<usize, oneshot::Sender<Returned>>>>;

pub(crate) struct Program {
    /// With the versions of what it uses.
    pub(crate) name: String,
    input: tokio::sync::Mutex<ChildStdin>,
    waiting: Waiting,
    sent: AtomicUsize,
    child: Process,
}

impl Program {
    /// Starts it. `trusted` is the file of the authority that signs for the gateway.
    pub(crate) async fn start(command: &[&str], trusted: &Path) -> io::Result<Self> {
        let Launched { child, input, first_line: name, output: lines } =
            launch(command, &TRUST.map(|name| (name, trusted))).await?;
        let waiting = Waiting::default();
        tokio::spawn(listen(lines, Arc::clone(&waiting)));
        Ok(Self { name, input: input.into(), waiting, sent: AtomicUsize::new(0), child })
    }

    /// Sends a request through the program, and returns its result.
    pub(crate) async fn send(&self, request: &Request) -> Returned {
        let id = self.sent.fetch_add(1, Ordering::Relaxed);
        let (response, told) = oneshot::channel();
        locked(&self.waiting).insert(id, response);
        let Request { url, key, amount, size, is_chunked } = request;
        let framing = if *is_chunked { "chunked" } else { "plain" };
        let line = format!("{id}\t{url}\t{key}\t{amount}\t{size}\t{framing}\n");
        if let Err(error) = self.input.lock().await.write_all(line.as_bytes()).await {
            return Returned::Nothing(format!("the client program has ended: {error}"));
        }
        told.await.unwrap_or_else(|_| Returned::Nothing("the client program has ended".to_owned()))
    }

    pub(crate) async fn end(self) {
        let Self { input, mut child, .. } = self;
        // The program exits at the end of its input.
        drop(input);
        let exit = until("the client to exit", async || child.has_exited().then_some(()));
        let _ = timeout(ENDS_WITHIN, exit).await;
    }
}

/// Reads results until the program exits. Remaining waiters then get nothing.
async fn listen(mut lines: Output, waiting: Waiting) {
    while let Ok(Some(line)) = lines.next_line().await {
        match response::parse(&line) {
            Some((id, told)) => {
                if let Some(caller) = locked(&waiting).remove(&id) {
                    // The caller may have given up.
                    let _ = caller.send(told);
                }
            }
            None => eprintln!("a client program printed what is no answer: {line}"),
        }
    }
    locked(&waiting).clear();
}

fn locked(
    waiting: &Waiting,
) -> parking_lot::MutexGuard<'_, HashMap<usize, oneshot::Sender<Returned>>> {
    waiting.lock()
}
