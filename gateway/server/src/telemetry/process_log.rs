//! The log of a serving gateway on standard error. Lines go through a queue, so that no request waits for a
//! slow reader of the log. Other commands do not start the queue: they write directly, and lose no line.

use std::fmt::Display;
use std::io;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use oncegate_config::terminal::print_stderr;
use prometheus_client::metrics::counter::Counter;

use super::log_queue::LogQueue;

/// How long startup, exit and an operator's action wait for the log's reader.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);

static QUEUE: OnceLock<LogQueue> = OnceLock::new();
static KEEPS_AUDIT_LINES: AtomicBool = AtomicBool::new(false);

/// Starts the queue. Call it before anything is logged.
pub fn start() -> io::Result<()> {
    let queue = LogQueue::for_stream("oncegate-log", io::stderr(), Counter::default())?;
    QUEUE.get_or_init(|| queue);
    Ok(())
}

/// Queues a line, or drops it if the queue is full.
pub fn push(line: &[u8]) {
    if let Some(queue) = QUEUE.get() {
        queue.push(line.to_vec());
    }
}

/// Queues a line even if the queue is full.
pub fn push_audit(line: &[u8]) {
    if let Some(queue) = QUEUE.get() {
        queue.push_required(line.to_vec());
    }
}

/// From now on, `RUST_LOG` does not apply to audit lines. Call it if this log has their only copy.
pub(crate) fn keep_audit_lines() {
    KEEPS_AUDIT_LINES.store(true, Ordering::Relaxed);
}

/// Whether audit lines must pass every filter.
pub fn keeps_audit_lines() -> bool {
    KEEPS_AUDIT_LINES.load(Ordering::Relaxed)
}

/// Whether this process logs through the queue.
pub fn is_queued() -> bool {
    QUEUE.get().is_some()
}

/// Writes a plain line to standard error, after all that has been logged.
pub fn print(text: impl Display) {
    match QUEUE.get() {
        Some(queue) => queue.push(format!("{text}\n").into_bytes()),
        None => print_stderr(text),
    }
}

/// Waits until all that has been logged is written. Returns `false` if that takes too long.
pub async fn flush() -> bool {
    match QUEUE.get() {
        Some(queue) => queue.flush(FLUSH_TIMEOUT).await,
        None => true,
    }
}

pub(crate) fn has_room_for_audit_lines() -> bool {
    QUEUE.get().is_none_or(LogQueue::has_room_for_required)
}

pub(crate) fn dropped_lines() -> u64 {
    QUEUE.get().map_or(0, |queue| queue.dropped.get())
}
