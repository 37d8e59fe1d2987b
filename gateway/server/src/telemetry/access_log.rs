//! The access log: one line for each request on standard output, as JSON or text.
//!
//! A separate thread writes it, so that no request waits for the reader. If the queue is full, lines
//! are dropped and counted.

use std::io::{self, BufWriter, Write};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::{iter, thread};

use oncegate_policy::process::AccessLogFormat;
use prometheus_client::metrics::counter::Counter;
use tokio::sync::oneshot;

use super::decision::DecisionLine;

const QUEUE_MAX: usize = 8192;

pub(crate) struct AccessLog {
    format: AccessLogFormat,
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
        to: impl Write + Send + 'static,
        dropped: Counter,
    ) -> io::Result<Self> {
        let (queue, lines) = sync_channel(QUEUE_MAX);
        let name = "oncegate-access-log".to_owned();
        thread::Builder::new().name(name).spawn(move || write_all(&lines, to))?;
        Ok(Self { format, queue, dropped })
    }

    pub(crate) fn write(&self, line: &DecisionLine<'_>) {
        let text = match self.format {
            AccessLogFormat::Off => return,
            AccessLogFormat::Text => line.to_string(),
            AccessLogFormat::Json => serde_json::to_string(line).unwrap_or_default(),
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
