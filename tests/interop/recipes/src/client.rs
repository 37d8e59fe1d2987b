//! A client program. It reads a line of JSON for each call, `{"id", "call", …}`, and prints
//! `{"id", "ok"}` or `{"id", "error"}`. Calls may overlap. `programs/common` does this for Python and Node.

use std::collections::HashMap;
use std::io::{self, BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use oncegate_test_support::process::{Process, Signal};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::oneshot;

/// What the client's user gets: a result, or an error.
pub(crate) type Outcome = Result<Value, String>;

/// The calls that wait for their line. `None` after the program has ended.
type Waiting = Arc<Mutex<Option<HashMap<u64, oneshot::Sender<Outcome>>>>>;

pub(crate) struct Client {
    process: Process,
    waiting: Waiting,
    calls: AtomicU64,
}

impl Client {
    pub(crate) fn start(command: &Command, log: Stdio) -> io::Result<Self> {
        // SIGTERM, so that it can end a browser or a proxy.
        let stdio = [Stdio::piped(), Stdio::piped(), log];
        let mut process = Process::spawn(command, Signal::SIGTERM, stdio)?;
        let output = BufReader::new(process.stdout.take().expect("stdout is a pipe"));
        let waiting: Waiting = Arc::new(Mutex::new(Some(HashMap::new())));
        let answered = Arc::clone(&waiting);
        thread::spawn(move || {
            for line in output.lines().map_while(Result::ok) {
                // Libraries print other lines.
                let Ok(line) = serde_json::from_str::<Value>(&line) else { continue };
                let mut calls = answered.lock();
                let call = line["id"].as_u64().and_then(|id| calls.as_mut()?.remove(&id));
                let outcome = match line["error"].as_str() {
                    Some(error) => Err(error.to_owned()),
                    None => Ok(line["ok"].clone()),
                };
                let _ = call.map(|call| call.send(outcome));
            }
            answered.lock().take();
        });
        Ok(Self { process, waiting, calls: AtomicU64::new(0) })
    }

    /// Calls a function of the program. Panics if the program ends, because that is no error of the API.
    pub(crate) async fn call(&self, function: &str, arguments: Value) -> Outcome {
        let id = self.calls.fetch_add(1, Ordering::Relaxed);
        let (sender, outcome) = oneshot::channel();
        let _ = self.waiting.lock().as_mut().map(|all| all.insert(id, sender));
        let line = serde_json::json!({ "id": id, "call": function, "arguments": arguments });
        let mut input = self.process.stdin.as_ref().expect("stdin is a pipe");
        let _ = input.write_all(format!("{line}\n").as_bytes());
        outcome.await.unwrap_or_else(|_| panic!("the client program has ended"))
    }

    pub(crate) fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }
}
