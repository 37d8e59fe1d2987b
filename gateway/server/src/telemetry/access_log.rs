//! The access log: one line for each request on standard output, as JSON or text.
//!
//! A separate thread writes it, so that no request waits for the reader. If the queue is full, lines
//! are dropped and counted.

use std::io::{self, BufWriter, Write};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::{iter, thread};

use http::{Request, header};
use ipnet::IpNet;
use oncegate_http::Peer;
use oncegate_http::internal::client_address;
use oncegate_policy::process::AccessLogFormat;
use prometheus_client::metrics::counter::Counter;
use serde::Serialize;
use tokio::sync::oneshot;

use super::decision::DecisionLine;
use crate::base::percent::percent_encoded;

const QUEUE_MAX: usize = 8192;

/// A longer host or path is cut, so that a full queue stays small.
const HOST_BYTES_MAX: usize = 261;
const PATH_BYTES_MAX: usize = 1024;

/// Who has asked for what. Its texts have only visible ASCII.
#[derive(Serialize)]
pub(crate) struct LoggedRequest {
    client: Option<IpAddr>,
    host: Option<String>,
    path: String,
}

#[derive(Serialize)]
struct JsonLine<'a> {
    #[serde(flatten)]
    decision: &'a DecisionLine<'a>,
    #[serde(flatten)]
    request: &'a LoggedRequest,
}

pub(crate) struct AccessLog {
    format: AccessLogFormat,
    /// `listener.access_log_request`
    has_request: bool,
    queue: SyncSender<Message>,
    dropped: Counter,
}

enum Message {
    Line(String),
    /// Answered when all earlier lines are written.
    Flush(oneshot::Sender<()>),
}

impl AccessLog {
    /// Starts the writer thread. `dropped` counts dropped lines.
    pub(crate) fn start(
        format: AccessLogFormat,
        has_request: bool,
        to: impl Write + Send + 'static,
        dropped: Counter,
    ) -> io::Result<Self> {
        let (queue, lines) = sync_channel(QUEUE_MAX);
        let name = "oncegate-access-log".to_owned();
        thread::Builder::new().name(name).spawn(move || write_all(&lines, to))?;
        Ok(Self { format, has_request, queue, dropped })
    }

    /// What the log says about a request as it arrives, if the settings ask for that.
    pub(crate) fn describe<B>(
        &self,
        request: &Request<B>,
        trusted_proxies: &[IpNet],
    ) -> Option<Box<LoggedRequest>> {
        if !self.has_request {
            return None;
        }
        let shown = |bytes: &[u8], limit: usize| percent_encoded(&bytes[..bytes.len().min(limit)]);
        let (uri, headers) = (request.uri(), request.headers());
        let host = uri.authority().map(|authority| authority.as_str().as_bytes());
        let host = host.or_else(|| Some(headers.get(header::HOST)?.as_bytes()));
        // What comes before an `@` may be a password.
        let host = host.and_then(|host| host.rsplit(|byte| *byte == b'@').next());
        let peer = request.extensions().get::<Arc<Peer>>();
        Some(Box::new(LoggedRequest {
            client: peer.map(|peer| client_address(headers, peer, trusted_proxies)),
            host: host.map(|host| shown(host, HOST_BYTES_MAX)),
            path: shown(uri.path().as_bytes(), PATH_BYTES_MAX),
        }))
    }

    pub(crate) fn write(&self, line: &DecisionLine<'_>, request: Option<&LoggedRequest>) {
        let text = match (self.format, request) {
            (AccessLogFormat::Off, _) => return,
            (AccessLogFormat::Text, None) => line.to_string(),
            (AccessLogFormat::Text, Some(LoggedRequest { client, host, path })) => {
                let client = client.map_or_else(|| "-".to_owned(), |client| client.to_string());
                let host = host.as_deref().unwrap_or_default();
                format!("{line} client={client} host={host:?} path={path:?}")
            }
            (AccessLogFormat::Json, None) => serde_json::to_string(line).unwrap_or_default(),
            (AccessLogFormat::Json, Some(request)) => {
                serde_json::to_string(&JsonLine { decision: line, request }).unwrap_or_default()
            }
        };
        if self.queue.try_send(Message::Line(text)).is_err() {
            self.dropped.inc();
        }
    }

    /// Waits until all queued lines are written.
    pub(crate) async fn flush(&self) {
        let (done, written) = oneshot::channel();
        if self.queue.try_send(Message::Flush(done)).is_ok() {
            // An error means that the writer thread has ended.
            let _ = written.await;
        }
    }
}

/// Fails when the reader is gone. There is no other log for that error.
fn write_all(lines: &Receiver<Message>, to: impl Write) -> io::Result<()> {
    let mut to = BufWriter::new(to);
    for first in lines {
        let mut waiting = Vec::new();
        for message in iter::once(first).chain(lines.try_iter()) {
            match message {
                Message::Line(text) => writeln!(to, "{text}")?,
                Message::Flush(done) => waiting.push(done),
            }
        }
        to.flush()?;
        for done in waiting {
            // The caller may be gone.
            let _ = done.send(());
        }
    }
    Ok(())
}
