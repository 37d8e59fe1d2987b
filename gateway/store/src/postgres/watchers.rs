//! Wakes requests that wait for a record in PostgreSQL to change. It polls all watched rows with one statement.
//!
//! `LISTEN` would be faster, but `NOTIFY` makes all commits take one lock, and it does not work through a pooler in
//! transaction mode. Nothing is polled while nobody waits.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};
use tokio::time::sleep;

use super::connection::{Access, Failure};
use super::row::Key;
use super::statements::{Snapshot, Statements};
use crate::Watch;

const POLL_EVERY: Duration = Duration::from_millis(25);
/// If polls are slow, as with many watchers, the pause between them is this many times as long as a poll.
const PAUSE_FACTOR: u32 = 4;

#[derive(Default)]
pub(super) struct Watchers {
    watched: Mutex<HashMap<Key, Watched>>,
    added: Notify,
}

struct Watched {
    changes: watch::Sender<()>,
    /// `None` before the first poll, which always notifies: the row may have changed since the caller read it.
    version: Option<i64>,
}

impl Watchers {
    pub(super) fn watch(&self, key: Key) -> Watch {
        let new = || Watched { changes: watch::Sender::new(()), version: None };
        let changes = self.watched().entry(key).or_insert_with(new).changes.subscribe();
        self.added.notify_one();
        Watch::subscribed(changes, ())
    }

    /// Notifies all watchers for the last time.
    pub(super) fn close(&self) {
        self.watched().clear();
    }

    pub(super) async fn run(self: Arc<Self>, statements: Arc<Statements>) {
        let mut pause = POLL_EVERY;
        loop {
            sleep(pause).await;
            let keys: Vec<Key> = {
                let mut watched = self.watched();
                watched.retain(|_, watched| !watched.changes.is_closed());
                watched.keys().copied().collect()
            };
            if keys.is_empty() {
                self.added.notified().await;
                pause = POLL_EVERY;
                continue;
            }
            let began = Instant::now();
            // After a failure, the next poll finds what has changed meanwhile.
            if let Ok(snapshot) = poll(&statements, &keys).await {
                self.notify(&keys, &snapshot);
            }
            pause = (began.elapsed() * PAUSE_FACTOR).min(statements.pool.timeout).max(POLL_EVERY);
        }
    }

    fn notify(&self, keys: &[Key], snapshot: &Snapshot) {
        let mut watched_rows = self.watched();
        for key in keys {
            let version = snapshot.rows.get(key).map_or(0, |(row, _)| row.version);
            if let Some(watched) = watched_rows.get_mut(key)
                && watched.version.replace(version) != Some(version)
            {
                watched.changes.send_replace(());
            }
        }
    }

    fn watched(&self) -> MutexGuard<'_, HashMap<Key, Watched>> {
        self.watched.lock()
    }
}

async fn poll(statements: &Statements, keys: &[Key]) -> Result<Snapshot, Failure> {
    let lease = statements.pool.lease(Access::Read).await?;
    statements.read(lease, statements.pool.timeout, keys, 0).await
}
