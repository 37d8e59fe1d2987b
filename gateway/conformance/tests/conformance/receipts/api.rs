//! An API that keeps receipts in memory, in the right form or in one wrong form.
//!
//! It has the constraints that the kit asks for. `make receipts` runs the kit on real databases.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use serde_json::Value;

/// How the API differs from the contract.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    Right,
    /// Right, but the database lacks the constraints.
    NoConstraints,
    /// Right, but no commit can be made to fail, as in MariaDB.
    NoTriggers,
    /// Right, but a twin gets a 500 and does not wait.
    TwinsAreBusy,
    UnderClientKey,
    /// A probe, a cut or an error marks the key as aborted, for all later attempts too.
    AbortedRow,
    ProbeOnlyReads,
    /// It looks for the receipt without a lock.
    ReadThenWrite,
    /// A found response repeats the request's header.
    NoStoredDigest,
    /// It stores nothing, and repeats the header.
    Echo,
    Unconfirmed,
    FirstOfList,
    EmptyId,
    /// Twins wait, but the effect is committed on another connection.
    EffectFirst,
    /// The same, and it succeeds although the receipt was not written.
    IgnoresReceiptError,
    /// The receipt is committed with its response before the effect.
    ReceiptFirst,
    /// The header is set before the commit, so an error has it too.
    ConfirmsErrors,
    /// The handler turns a failed effect into a 500, which is stored and confirmed.
    StoresErrors,
    StoresRefusals,
    /// A refusal has no receipt, but what the handler wrote before it is committed.
    CommitsRefusals,
    RespondsBeforeCommit,
    /// Two transactions stay open until both writes are done. That of the effect commits first.
    TwoDatabasesEffectFirst,
    TwoDatabasesReceiptFirst,
    /// A found response lacks this header.
    FoundWithout(&'static str),
    /// Receipts expire after a second.
    Forgets,
}

/// Where a request fails.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Failure {
    Refusal,
    Effect,
    Response,
    EffectCommit,
    ResponseCommit,
    Cut,
}

#[derive(Default)]
struct Tables {
    /// The stored response and its time, by ID.
    receipts: BTreeMap<String, (Reply, Instant)>,
    /// The highest void fence, by key.
    void_to: BTreeMap<String, u64>,
    /// Caller and reference.
    orders: Vec<(String, String)>,
}

#[derive(Clone)]
pub(super) struct Api {
    form: Form,
    address: SocketAddr,
    tables: Arc<Mutex<Tables>>,
    /// Held for a whole transaction, as in SQLite.
    writer: Arc<Mutex<()>>,
}

struct Asked {
    head: Vec<String>,
    body: Value,
}

#[derive(Clone, Default)]
struct Reply {
    status: u16,
    headers: Vec<(&'static str, String)>,
    body: String,
    confirmed: String,
}

impl Reply {
    fn empty(status: u16) -> Self {
        Self { status, ..Self::default() }
    }

    fn order(number: usize) -> Self {
        let headers = vec![
            ("Content-Type", "application/json".to_owned()),
            ("Location", format!("/orders/{number}")),
        ];
        Self { headers, body: format!(r#"{{"order": {number}}}"#), ..Self::empty(201) }
    }

    fn confirming(&self, receipts: &str) -> Self {
        Self { confirmed: receipts.to_owned(), ..self.clone() }
    }
}

impl Asked {
    fn header(&self, name: &str) -> &str {
        let mut lines = self.head.iter().filter_map(|line| line.split_once(": "));
        lines.find(|(own, _)| *own == name).map_or("", |(_, value)| value)
    }

    fn query(&self, name: &str) -> &str {
        let mut pairs = self.head[0].split([' ', '?', '&']).filter_map(|pair| pair.split_once('='));
        pairs.find(|(own, _)| *own == name).map_or("", |(_, value)| value)
    }
}

impl Api {
    pub(super) fn start(form: Form) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("an address");
        let api = Self { form, address, tables: Arc::default(), writer: Arc::default() };
        let serving = api.clone();
        thread::spawn(move || {
            for connection in listener.incoming().flatten() {
                let api = serving.clone();
                thread::spawn(move || api.serve(&connection));
            }
        });
        api
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    pub(super) fn effects(&self) -> usize {
        self.tables().orders.len()
    }

    fn tables(&self) -> MutexGuard<'_, Tables> {
        self.tables.lock()
    }

    fn serve(&self, mut connection: &TcpStream) -> io::Result<()> {
        let mut reader = BufReader::new(connection);
        let lines = reader.by_ref().lines().map_while(Result::ok);
        let head = lines.take_while(|line| !line.is_empty()).collect();
        let mut asked = Asked { head, body: Value::Null };
        let length = asked.header("Content-Length").parse().unwrap_or(0);
        asked.body = serde_json::from_reader(reader.take(length)).unwrap_or_default();
        let Reply { status, mut headers, body, confirmed } = if asked.head[0].starts_with("POST") {
            self.place(&asked, connection)
        } else if asked.head[0].starts_with("GET /probe") {
            self.probe(&asked)
        } else {
            let own = (asked.header("Authorization").into(), asked.query("reference").into());
            let count = self.tables().orders.iter().filter(|order| **order == own).count();
            Reply { body: count.to_string(), ..Reply::empty(200) }
        };
        if !confirmed.is_empty() && self.form != Form::Unconfirmed {
            headers.push(("Idempotency-Receipt", confirmed));
        }
        let header: String =
            headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
        let length = body.len();
        write!(connection, "HTTP/1.1 {status} -\r\n{header}Content-Length: {length}\r\n\r\n{body}")
    }

    fn probe(&self, asked: &Asked) -> Reply {
        let key = asked.query("key");
        let mut tables = self.tables();
        if self.form != Form::ProbeOnlyReads {
            let fence = asked.query("fence").parse().expect("a fence");
            let fence = if self.form == Form::AbortedRow { u64::MAX } else { fence };
            tables.void_to.insert(key.to_owned(), fence);
        }
        // The kit's keys are its references.
        let has_run = tables.orders.iter().any(|(_, reference)| reference == key);
        Reply::empty(if has_run { 200 } else { 404 })
    }

    /// The request's receipts, each with the ID that it is stored under.
    fn receipts<'a>(&self, asked: &'a Asked) -> Vec<(&'a str, &'a str)> {
        let header = asked.header("Idempotency-Receipt");
        let list = header.split(", ").filter(|one| !one.is_empty() || self.form == Form::EmptyId);
        let list = list.take(if self.form == Form::FirstOfList { 1 } else { usize::MAX });
        let id = |receipt: &'a str| match self.form == Form::UnderClientKey {
            true => asked.header("Idempotency-Key"),
            false => receipt.split('.').next().unwrap_or_default(),
        };
        list.filter(|_| self.form != Form::Echo).map(|receipt| (id(receipt), receipt)).collect()
    }

    fn place(&self, asked: &Asked, connection: &TcpStream) -> Reply {
        let is = |form| self.form == form;
        let header = asked.header("Idempotency-Receipt");
        let _transaction = if is(Form::TwinsAreBusy) {
            let Some(lock) = self.writer.try_lock() else { return Reply::empty(500) };
            Some(lock)
        } else {
            // Requests with different IDs do not wait for each other.
            let waits = !is(Form::ReadThenWrite) && !is(Form::FirstOfList);
            waits.then(|| self.writer.lock())
        };
        let receipts = self.receipts(asked);
        let found = receipts.iter().find_map(|(id, _)| self.tables().receipts.get(*id).cloned());
        let found = found.filter(|(_, at)| !is(Form::Forgets) || at.elapsed().as_secs() == 0);
        if let Some((mut stored, _)) = found {
            stored.headers.retain(|(name, _)| !is(Form::FoundWithout(name)));
            return if is(Form::NoStoredDigest) { stored.confirming(header) } else { stored };
        }
        let key = asked.header("Idempotency-Key").replace("fails-", "");
        let fence = asked.header("Idempotency-Fence").parse().unwrap_or(u64::MAX);
        if self.tables().void_to.get(&key).is_some_and(|void_to| fence <= *void_to) {
            return Reply::empty(409);
        }
        if asked.body["slow"] == true {
            thread::sleep(Duration::from_secs(1));
        }

        let reference = asked.body["reference"].as_str().expect("a reference");
        let failure = self.failure(asked, reference, connection);
        let mut tables = self.tables();
        let success = Reply::order(tables.orders.len());
        let error = Reply::empty(if failure == Some(Failure::Refusal) { 429 } else { 500 });
        let (has_effect, stored, sent) = match (self.form, failure) {
            (_, None) => (true, Some(&success), success.confirming(header)),
            (Form::EffectFirst, Some(Failure::Response | Failure::ResponseCommit))
            | (Form::TwoDatabasesEffectFirst, Some(Failure::ResponseCommit))
            | (Form::CommitsRefusals, Some(Failure::Refusal)) => (true, None, error.clone()),
            (Form::ReceiptFirst, Some(Failure::Effect | Failure::EffectCommit))
            | (Form::TwoDatabasesReceiptFirst, Some(Failure::EffectCommit)) => {
                (false, Some(&success), error.clone())
            }
            (Form::IgnoresReceiptError, Some(Failure::Response)) => {
                (true, None, success.confirming(header))
            }
            (Form::RespondsBeforeCommit, Some(Failure::EffectCommit | Failure::ResponseCommit)) => {
                (false, None, success.confirming(header))
            }
            (Form::StoresErrors, Some(Failure::Effect))
            | (Form::StoresRefusals, Some(Failure::Refusal)) => {
                (false, Some(&error), error.confirming(header))
            }
            (Form::ConfirmsErrors, Some(_)) => (false, None, error.confirming(header)),
            (_, Some(_)) => (false, None, error.clone()),
        };
        if has_effect {
            tables.orders.push((asked.header("Authorization").to_owned(), reference.to_owned()));
        }
        if let Some(stored) = stored {
            for (id, receipt) in receipts {
                tables.receipts.insert(id.to_owned(), (stored.confirming(receipt), Instant::now()));
            }
        }
        if is(Form::AbortedRow) && failure.is_some() {
            tables.void_to.insert(key, u64::MAX);
        }
        sent
    }

    fn failure(&self, asked: &Asked, reference: &str, connection: &TcpStream) -> Option<Failure> {
        let has_checks = self.form != Form::NoConstraints;
        let has_triggers = has_checks && self.form != Form::NoTriggers;
        let has_digest =
            |digit: &str| asked.header("Idempotency-Receipt").ends_with(&digit.repeat(64));
        let failures = [
            (Failure::Refusal, asked.body["refuse"] == true),
            (Failure::Effect, has_checks && reference.starts_with("conformance-fails-")),
            (Failure::Response, has_checks && has_digest("f")),
            (Failure::EffectCommit, has_triggers && reference.starts_with("conformance-commit-")),
            (Failure::ResponseCommit, has_triggers && has_digest("e")),
            (Failure::Cut, self.form == Form::AbortedRow && is_cut(connection)),
        ];
        failures.into_iter().find_map(|(failure, happens)| happens.then_some(failure))
    }
}

fn is_cut(connection: &TcpStream) -> bool {
    connection.set_nonblocking(true).expect("a socket");
    let is_cut = matches!(connection.peek(&mut [0]), Ok(0));
    connection.set_nonblocking(false).expect("a socket");
    is_cut
}
