//! A queue between the threads that log and the thread that writes, so that no request waits for a log's reader.
//!
//! A full disk is treated like a stalled reader: the thread waits, and continues at the same byte. Meanwhile
//! the queue fills, and further lines are dropped and counted. *Required* lines, which the audit log uses, are
//! queued even then.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};
use std::{iter, thread};

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use tokio::sync::oneshot;

/// The memory for ordinary lines. Required lines have as much again.
const QUEUE_BYTES_MAX: usize = 4 << 20;
/// A pipe takes this much in one piece, so the lines of two logs that share it do not mix.
const BATCH_BYTES_MAX: usize = 4096;
const RETRY_PAUSE: Duration = Duration::from_millis(10);
/// The errors after which a write is retried, because they end when there is room again. After any other error,
/// such as a closed pipe, waiting would not help.
const NO_ROOM: [ErrorKind; 4] = [
    ErrorKind::StorageFull,
    ErrorKind::QuotaExceeded,
    ErrorKind::FileTooLarge,
    ErrorKind::WouldBlock,
];

static LAST_DROP: Mutex<Option<Instant>> = Mutex::new(None);

pub(crate) struct LogQueue {
    sender: Sender<LogMessage>,
    backlog: Arc<Backlog>,
    pub(crate) dropped: Counter,
}

/// The memory of the queued messages.
#[derive(Default)]
struct Backlog {
    ordinary_bytes: AtomicUsize,
    required_bytes: AtomicUsize,
}

enum LogMessage {
    Ordinary(Vec<u8>),
    Required(Vec<u8>),
    /// Fires when all earlier lines are written.
    Flush(oneshot::Sender<()>),
}

impl LogQueue {
    /// Starts the thread for a standard stream. It uses its own descriptor, so it never holds the stream's lock.
    pub(crate) fn for_stream(name: &str, stream: impl AsFd, dropped: Counter) -> io::Result<Self> {
        Self::start(name, File::from(stream.as_fd().try_clone_to_owned()?), dropped)
    }

    fn start(name: &str, to: impl Write + Send + 'static, dropped: Counter) -> io::Result<Self> {
        let (sender, messages) = channel();
        let queue = Self { sender, backlog: Arc::default(), dropped: dropped.clone() };
        let writer = BatchWriter { to, batch: Vec::new(), dropped };
        let backlog = Arc::clone(&queue.backlog);
        thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || writer.run(&messages, &backlog))?;
        Ok(queue)
    }

    /// Queues a line that ends with a newline, or drops it if the queue is full.
    pub(crate) fn push(&self, line: Vec<u8>) {
        if self.backlog.ordinary_bytes.load(Ordering::Relaxed) < QUEUE_BYTES_MAX {
            self.send(LogMessage::Ordinary(line));
        } else {
            count_dropped(&self.dropped, 1);
        }
    }

    /// Queues a line even if the queue is full. Ask [`Self::has_room_for_required`] before the work that causes it.
    pub(crate) fn push_required(&self, line: Vec<u8>) {
        self.send(LogMessage::Required(line));
    }

    pub(crate) fn has_room_for_required(&self) -> bool {
        self.backlog.required_bytes.load(Ordering::Relaxed) < QUEUE_BYTES_MAX
    }

    /// Waits until all earlier lines have left the queue. Returns `false` after the timeout.
    pub(crate) async fn flush(&self, timeout: Duration) -> bool {
        let (done, written) = oneshot::channel();
        self.send(LogMessage::Flush(done));
        matches!(tokio::time::timeout(timeout, written).await, Ok(Ok(())))
    }

    fn send(&self, message: LogMessage) {
        let (total, bytes) = self.backlog.share_of(&message);
        total.fetch_add(bytes, Ordering::Relaxed);
        // The thread runs for as long as this sender exists.
        let _ = self.sender.send(message);
    }
}

impl Backlog {
    /// The total that this message counts towards, and its size.
    fn share_of(&self, message: &LogMessage) -> (&AtomicUsize, usize) {
        let (total, bytes) = match message {
            LogMessage::Ordinary(line) => (&self.ordinary_bytes, line.capacity()),
            LogMessage::Required(line) => (&self.required_bytes, line.capacity()),
            LogMessage::Flush(_) => (&self.required_bytes, 0),
        };
        (total, bytes + size_of::<LogMessage>())
    }
}

struct BatchWriter<W> {
    to: W,
    /// Whole lines.
    batch: Vec<u8>,
    dropped: Counter,
}

impl<W: Write> BatchWriter<W> {
    fn run(mut self, messages: &Receiver<LogMessage>, backlog: &Backlog) {
        for first in messages {
            for message in iter::once(first).chain(messages.try_iter()) {
                let (total, bytes) = backlog.share_of(&message);
                total.fetch_sub(bytes, Ordering::Relaxed);
                match message {
                    LogMessage::Ordinary(line) | LogMessage::Required(line) => {
                        if self.batch.len() + line.len() > BATCH_BYTES_MAX {
                            self.write_batch();
                        }
                        self.batch.extend_from_slice(&line);
                    }
                    LogMessage::Flush(done) => {
                        self.write_batch();
                        // The caller may have timed out.
                        let _ = done.send(());
                    }
                }
            }
            self.write_batch();
        }
    }

    fn write_batch(&mut self) {
        let mut rest = &self.batch[..];
        while !rest.is_empty() {
            match self.to.write(rest) {
                Ok(written @ 1..) => rest = &rest[written..],
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if NO_ROOM.contains(&error.kind()) => thread::sleep(RETRY_PAUSE),
                Ok(_) | Err(_) => {
                    let lines = rest.iter().filter(|byte| **byte == b'\n').count();
                    count_dropped(&self.dropped, lines as u64);
                    break;
                }
            }
        }
        self.batch.clear();
    }
}

/// When one of the logs of this process has last dropped a line.
pub(crate) fn last_drop() -> Option<Instant> {
    *LAST_DROP.lock()
}

fn count_dropped(counter: &Counter, lines: u64) {
    counter.inc_by(lines);
    *LAST_DROP.lock() = Some(Instant::now());
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(60);

    /// Each write waits for its result from the test. When the test sends no more, all writes succeed.
    struct Scripted(Receiver<io::Result<usize>>, Written);
    type Written = Arc<Mutex<Vec<u8>>>;

    impl Write for Scripted {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let count = self.0.recv().unwrap_or(Ok(bytes.len()))?;
            self.1.lock().extend_from_slice(&bytes[..count]);
            Ok(count)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn start() -> (LogQueue, Sender<io::Result<usize>>, Written) {
        let (script, results) = channel();
        let written = Written::default();
        let to = Scripted(results, Arc::clone(&written));
        (LogQueue::start("log", to, Counter::default()).expect("a thread"), script, written)
    }

    #[tokio::test]
    async fn a_full_log_queue_drops_and_counts_only_ordinary_lines() {
        let (queue, script, written) = start();
        let line = |letter: u8| [vec![letter; 1023], vec![b'\n']].concat();
        (0..5000).for_each(|_| queue.push(line(b'o')));
        assert!(queue.has_room_for_required());
        (0..5000).for_each(|_| queue.push_required(line(b'r')));
        assert!(!queue.has_room_for_required() && !queue.flush(Duration::ZERO).await);

        drop(script);
        assert!(queue.flush(PATIENCE).await && queue.has_room_for_required());
        let count = |letter| written.lock().chunks(1024).filter(|line| line[0] == letter).count();
        assert!(count(b'o') * 1024 <= QUEUE_BYTES_MAX);
        assert_eq!([count(b'o') + queue.dropped.get() as usize, count(b'r')], [5000, 5000]);
        queue.push(line(b'n'));
        assert!(queue.flush(PATIENCE).await);
        assert_eq!(count(b'n'), 1);
    }

    #[tokio::test]
    async fn a_log_continues_after_a_failed_write() {
        let (queue, script, written) = start();
        for result in [Err(ErrorKind::BrokenPipe), Ok(2), Err(ErrorKind::StorageFull)] {
            script.send(result.map_err(Into::into)).expect("sent");
        }
        drop(script);
        for line in ["no reader\n", "full disk\n", "afterwards\n"] {
            queue.push(line.into());
            assert!(queue.flush(PATIENCE).await);
        }
        assert_eq!(*written.lock(), b"full disk\nafterwards\n");
        assert_eq!(queue.dropped.get(), 1);
    }
}
