//! The bytes that are sent, made once. Only the key and the caller differ from request to request.

use std::fs;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;

use crate::{Arguments, bodies};

/// Digits of a key that change.
const DIGITS: usize = 16;
/// These bytes stand for the digits of a key, and for the caller, while the template is made.
const DIGIT_MARK: &str = "\x01";
const CALLER_MARK: &str = "\x02";
/// The caller of all requests with a key.
const TOKEN: &str = "c07d41e9b2a65f83d1c49e7a0b52f6d8";

/// How long the keys of `contested` stay the same.
const CONTEST_MS: u128 = 40;

/// Which idempotency keys are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Keys {
    /// None, except where `{id}` stands. That is new for each request.
    None,
    /// One that was never sent before.
    Fresh,
    /// The same few again and again, as `fresh` sends them first.
    Known,
    /// All send one key, another every 40 ms: where a response takes longer, all but one meet an
    /// operation that is still running.
    Contested,
}

/// See `bodies`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Body {
    /// A nested order as JSON.
    Order,
    /// The same bytes, under a media type that the gateway does not parse.
    Bytes,
    /// A call of a language model with its history.
    Chat,
    /// A URL-encoded form.
    Form,
    /// An order as the message of a gRPC-Web call.
    GrpcWeb,
    /// Text in Base64, for a JSON envelope.
    Base64,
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
    callers: Vec<String>,
    template: Template,
    start: Instant,
}

/// The bytes of a request, and the places that change.
#[derive(Default)]
struct Template {
    bytes: Vec<u8>,
    digits_at: Vec<usize>,
    caller_at: Vec<usize>,
}

impl Requests {
    pub(crate) fn new(arguments: &Arguments) -> Result<Self> {
        let callers: Vec<String> = match &arguments.callers {
            Some(file) => fs::read_to_string(file)?.lines().map(str::to_owned).collect(),
            None => vec!["caller".to_owned()],
        };
        let caller_bytes = callers.first().map_or(0, String::len);
        let are_alike = callers.iter().all(|caller| caller.len() == caller_bytes);
        ensure!(caller_bytes > 0 && are_alike, "--callers: needs lines of the same length");

        let template = match arguments.speech {
            Protocol::Http => http(arguments, caller_bytes)?,
            Protocol::Redis => Template { bytes: b"PING\r\n".to_vec(), ..Template::default() },
        };
        let Arguments { speech, keys, known, .. } = *arguments;
        Ok(Self { speech, keys, known, callers, template, start: Instant::now() })
    }

    pub(crate) fn template(&self) -> Vec<u8> {
        self.template.bytes.clone()
    }

    pub(crate) fn address(&self, request: &mut [u8], number: u64) {
        let key = match self.keys {
            Keys::None | Keys::Fresh => number,
            Keys::Known => number % self.known,
            Keys::Contested => (self.start.elapsed().as_millis() / CONTEST_MS) as u64,
        };
        for at in &self.template.digits_at {
            for (place, digit) in request[*at..][..DIGITS].iter_mut().rev().enumerate() {
                *digit = b"0123456789abcdef"[(key >> (4 * place)) as usize & 15];
            }
        }

        let caller = self.callers[key as usize % self.callers.len()].as_bytes();
        for at in &self.template.caller_at {
            request[*at..][..caller.len()].copy_from_slice(caller);
        }
    }
}

impl Template {
    /// Appends the text, and notes where its marks are. `marks` are those for the digits and for the caller.
    fn push_marked(&mut self, text: &str, marks: [&str; 2]) {
        for (places, mark) in [&mut self.digits_at, &mut self.caller_at].into_iter().zip(marks) {
            places.extend(text.match_indices(mark).map(|(at, _)| self.bytes.len() + at));
        }
        self.bytes.extend(text.as_bytes());
    }
}

fn http(arguments: &Arguments, caller_bytes: usize) -> Result<Template> {
    let Arguments { path, address, label, key_header, body_bytes, .. } = arguments;
    let digits = DIGIT_MARK.repeat(DIGITS);
    let caller = CALLER_MARK.repeat(caller_bytes);
    let id = format!("{label}-{digits}");

    let envelope = arguments.envelope.replace("{id}", &id).replace("{caller}", &caller);
    let (before, after) = envelope.split_once("{body}").context("--envelope: needs {body}")?;
    let room = body_bytes.checked_sub(before.len() + after.len());
    let room = room.context("--envelope: is longer than --body-bytes")?;
    let (media_type, body) = match arguments.body {
        Body::Order => ("application/json", bodies::order(room)),
        Body::Bytes => ("application/octet-stream", bodies::order(room)),
        Body::Chat => ("application/json", bodies::chat(room)),
        Body::Form => ("application/x-www-form-urlencoded", bodies::form(room)),
        Body::GrpcWeb => ("application/grpc-web+proto", bodies::grpc_web(room)),
        Body::Base64 => ("application/json", bodies::base64(room)),
    };

    let mut head = format!(
        "POST {path} HTTP/1.1\r\nHost: {address}\r\nContent-Type: {media_type}\r\n\
         Content-Length: {body_bytes}\r\n"
    );
    for line in &arguments.header {
        head.push_str(line);
        head.push_str("\r\n");
    }
    if arguments.keys != Keys::None {
        head.push_str(&format!("Authorization: Bearer {TOKEN}\r\n{key_header}: {id}\r\n"));
    }
    let head = head.replace("{id}", &id).replace("{caller}", &caller);

    let mut template = Template::default();
    template.push_marked(&format!("{head}\r\n{before}"), [&digits, &caller]);
    template.bytes.extend(body);
    template.push_marked(after, [&digits, &caller]);
    Ok(template)
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use serde_json::Value;

    use super::*;

    #[test]
    fn a_request_has_its_id_and_its_caller_in_every_place() {
        let callers = tempfile::NamedTempFile::new().expect("a file");
        fs::write(&callers, "ana\nben\n").expect("written");
        let options = r#"loadgen 127.0.0.1:1 --label run --path /{caller} --header Key:{id}
            --envelope {"to":"{caller}","order":{body},"id":"{id}"} --callers"#;
        let file = callers.path().to_str().expect("a plain path");
        let arguments = Arguments::parse_from(options.split_whitespace().chain([file]));
        let requests = Requests::new(&arguments).expect("valid");

        let mut request = requests.template();
        requests.address(&mut request, 0x1f);

        let text = String::from_utf8(request).expect("text");
        let (head, body) = text.split_once("\r\n\r\n").expect("a body");
        assert!(head.starts_with("POST /ben ") && head.ends_with("Key:run-000000000000001f"));
        assert_eq!(body.len(), arguments.body_bytes);
        let json: Value = serde_json::from_str(body).expect("JSON");
        assert_eq!([&json["to"], &json["id"]], ["ben", "run-000000000000001f"]);
    }
}
