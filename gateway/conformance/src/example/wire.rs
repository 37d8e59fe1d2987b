//! A minimal HTTP/1.1 server side for the example service: reads a request and writes a response.

use std::io::{self, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::Value;

use crate::http1::{BODY_BYTES_MAX, HEADERS_MAX, read_chunks, read_head};

/// The documentation that refusals point to.
const EXPLAINED_AT: &str = "https://example.com/idempotency";

pub(super) struct ExampleRequest {
    pub(super) method: String,
    pub(super) target: String,
    /// Names as they were sent.
    pub(super) headers: Vec<(String, Vec<u8>)>,
    pub(super) body: Vec<u8>,
    /// Whether this request reserved its key before its body was read. Only the bug `cut-request` does that.
    pub(super) has_its_key: bool,
    reader: BufReader<TcpStream>,
}

impl ExampleRequest {
    pub(super) fn read_head(connection: TcpStream) -> io::Result<Self> {
        let mut reader = BufReader::new(connection);
        let head = read_head(&mut reader)?;
        let mut lines = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut parsed = httparse::Request::new(&mut lines);
        parsed.parse(&head).map_err(io::Error::other)?;
        let line = |line: &httparse::Header<'_>| (line.name.to_owned(), line.value.to_vec());
        Ok(Self {
            method: parsed.method.unwrap_or_default().to_owned(),
            target: parsed.path.unwrap_or_default().to_owned(),
            headers: parsed.headers.iter().map(line).collect(),
            body: Vec::new(),
            has_its_key: false,
            reader,
        })
    }

    pub(super) fn read_body(&mut self) -> io::Result<()> {
        if self.header("transfer-encoding").is_some() {
            return read_chunks(&mut self.reader, &mut self.body);
        }
        let length: u64 =
            self.header("content-length").and_then(|length| length.parse().ok()).unwrap_or(0);
        let read =
            (&mut self.reader).take(length.min(BODY_BYTES_MAX)).read_to_end(&mut self.body)?;
        if read as u64 == length { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        let mut lines =
            self.headers.iter().filter(|(sent_name, _)| sent_name.eq_ignore_ascii_case(name));
        lines.next().and_then(|(_, value)| str::from_utf8(value).ok())
    }

    pub(super) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    pub(super) fn delay(&self) -> Option<Duration> {
        self.json()["delay"].as_str().and_then(|text| humantime::parse_duration(text).ok())
    }

    pub(super) fn path(&self) -> &str {
        self.target.split('?').next().unwrap_or_default()
    }

    pub(super) fn query(&self, name: &str) -> Option<&str> {
        let (_, query) = self.target.split_once('?')?;
        let mut pairs = query.split('&').filter_map(|pair| pair.split_once('='));
        pairs.find(|(sent_name, _)| *sent_name == name).map(|(_, value)| value)
    }
}

#[derive(Clone, Debug)]
pub(super) struct Reply {
    pub(super) status: u16,
    pub(super) headers: Vec<(&'static str, String)>,
    pub(super) body: String,
}

impl Reply {
    pub(super) fn json(status: u16, body: &Value) -> Self {
        let headers = vec![("Content-Type", "application/json".to_owned())];
        Self { status, headers, body: body.to_string() }
    }

    pub(super) fn problem(status: u16, title: &str) -> Self {
        let body = serde_json::json!({ "type": EXPLAINED_AT, "title": title, "status": status });
        let headers = vec![("Content-Type", "application/problem+json".to_owned())];
        Self { headers, ..Self::json(status, &body) }
    }

    pub(super) fn write(&self, mut connection: &TcpStream) -> io::Result<()> {
        let mut text = format!("HTTP/1.1 {} -\r\n", self.status);
        for (name, value) in &self.headers {
            text.push_str(&format!("{name}: {value}\r\n"));
        }
        let length = self.body.len();
        text.push_str(&format!(
            "Content-Length: {length}\r\nConnection: close\r\n\r\n{}",
            self.body
        ));
        connection.write_all(text.as_bytes())
    }
}
