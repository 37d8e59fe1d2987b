//! The bytes that are sent, made once; only the key differs from request to request.

use std::time::Instant;

use clap::ValueEnum;

use crate::Arguments;

/// Digits of a key that change.
const DIGITS: usize = 16;
const UNSET: &str = "0000000000000000";
/// The caller of all requests with a key.
const TOKEN: &str = "c07d41e9b2a65f83d1c49e7a0b52f6d8";

/// How long the keys of `contested` stay the same.
const CONTEST_MS: u128 = 40;

/// Which idempotency keys are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Keys {
    /// None at all.
    None,
    /// One that was never sent before.
    Fresh,
    /// The same few again and again, as `fresh` sends them first.
    Known,
    /// All send one key, another every 40 ms: where an answer takes longer, all but one meet an
    /// operation that is still running.
    Contested,
}

/// What the server speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Protocol {
    Http,
    /// `PING` to a Redis: what one trip costs.
    Redis,
}

/// Builds the request for each sequence number.
pub(crate) struct Requests {
    pub(crate) speech: Protocol,
    keys: Keys,
    known: u64,
    template: Vec<u8>,
    /// Where the digits of the key are.
    digits: usize,
    start: Instant,
}

impl Requests {
    pub(crate) fn new(arguments: &Arguments) -> Self {
        let (template, digits) = match arguments.speech {
            Protocol::Http => http(arguments),
            Protocol::Redis => (b"PING\r\n".to_vec(), 0),
        };
        let Arguments { speech, keys, known, .. } = *arguments;
        Self { speech, keys, known, template, digits, start: Instant::now() }
    }

    pub(crate) fn template(&self) -> Vec<u8> {
        self.template.clone()
    }

    pub(crate) fn address(&self, request: &mut [u8], number: u64) {
        let key = match self.keys {
            Keys::None => return,
            Keys::Fresh => number,
            Keys::Known => number % self.known,
            Keys::Contested => (self.start.elapsed().as_millis() / CONTEST_MS) as u64,
        };
        for (place, digit) in request[self.digits..][..DIGITS].iter_mut().rev().enumerate() {
            *digit = b"0123456789abcdef"[(key >> (4 * place)) as usize & 15];
        }
    }
}

fn http(arguments: &Arguments) -> (Vec<u8>, usize) {
    let Arguments { path, address, label, .. } = arguments;
    let mut head = format!(
        "POST {path} HTTP/1.1\r\nHost: {address}\r\nContent-Type: application/json\r\n\
         Content-Length: {}\r\n",
        arguments.body_bytes
    );
    for line in &arguments.header {
        head.push_str(line);
        head.push_str("\r\n");
    }
    let mut digits = 0;
    if arguments.keys != Keys::None {
        head.push_str(&format!("Authorization: Bearer {TOKEN}\r\nIdempotency-Key: {label}-"));
        digits = head.len();
        head.push_str(&format!("{UNSET}\r\n"));
    }
    head.push_str("\r\n");
    let mut template = head.into_bytes();
    let body = if arguments.many_values { lines } else { order };
    template.extend(body(arguments.body_bytes));
    (template, digits)
}

/// A list of as many order lines as fit into so many bytes, and spaces after it.
fn lines(bytes: usize) -> Vec<u8> {
    const LINE: &str = r#"{"sku":"A-1047","quantity":2,"price":19.99}"#;
    let count = bytes.saturating_sub(1) / (LINE.len() + 1);
    let mut list = format!("[{}]", vec![LINE; count].join(",")).into_bytes();
    list.resize(bytes, b' ');
    list
}

/// An order of so many bytes; of fewer than it takes, something that is no JSON.
fn order(bytes: usize) -> Vec<u8> {
    const BEGIN: &[u8] =
        br#"{"item":"A-1047","quantity":2,"currency":"EUR","amount":4999,"note":""#;
    const END: &[u8] = br#""}"#;
    let Some(padding) = bytes.checked_sub(BEGIN.len() + END.len()) else {
        return vec![b' '; bytes];
    };
    let note = b"leave it with the neighbours, please. ".iter().copied().cycle().take(padding);
    BEGIN.iter().copied().chain(note).chain(END.iter().copied()).collect()
}
