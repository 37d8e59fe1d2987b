//! The threads that read single values and records for requests.
//!
//! The runtime's own blocking pool would start a thread for each concurrent read, up to 512. Listings and backups do
//! stay on that pool, so that a request never waits behind one.

use std::sync::Arc;

use tokio::runtime::{Builder, Runtime};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use crate::Error;

/// Most reads come from memory. Several threads let the others wait for the disk at the same time.
const THREADS: usize = 4;
/// How many reads may wait or run. Further ones are refused at once, so that a hanging disk cannot fill the memory.
const QUEUE_MAX: usize = 16_384;

pub(super) struct Readers {
    /// Only its blocking pool is used. `None` while this value is dropped.
    pool: Option<Runtime>,
    /// One permit for each read that may wait or run.
    room: Arc<Semaphore>,
}

impl Readers {
    pub(super) fn new() -> Result<Self, Error> {
        let pool = Builder::new_current_thread()
            .max_blocking_threads(THREADS)
            .thread_name("oncegate-read")
            .build()
            .map_err(|error| {
                Error::unavailable("cannot start the store's readers").because(error)
            })?;
        Ok(Self { pool: Some(pool), room: Arc::new(Semaphore::new(QUEUE_MAX)) })
    }

    /// Queues `read`. Fails if too many reads are waiting already.
    pub(super) fn spawn<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Result<JoinHandle<T>, Error> {
        let pool = self.pool.as_ref().ok_or_else(Error::closed)?;
        let permit = Arc::clone(&self.room)
            .try_acquire_owned()
            .map_err(|_| Error::unavailable("the store's queue of reads is full"))?;
        Ok(pool.spawn_blocking(move || {
            let _permit = permit;
            read()
        }))
    }
}

impl Drop for Readers {
    /// Dropping a runtime waits for its threads, which an asynchronous task must not do.
    fn drop(&mut self) {
        if let Some(pool) = self.pool.take() {
            pool.shutdown_background();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::thread;

    use futures::future::try_join_all;
    use parking_lot::RwLock;

    use super::*;

    #[tokio::test]
    async fn reads_of_a_hanging_disk_share_a_few_threads_and_a_limited_queue() {
        let readers = Readers::new().expect("a pool");
        let disk = Arc::new(RwLock::new(()));
        let read = || {
            let disk = Arc::clone(&disk);
            readers.spawn(move || {
                drop(disk.read());
                thread::current().id()
            })
        };

        let reads: Vec<_> = {
            let _hanging = disk.write();
            let reads = (0..QUEUE_MAX).map(|_| read().expect("queued")).collect();
            read().expect_err("the queue is full");
            reads
        };
        let threads: HashSet<_> = try_join_all(reads).await.expect("read").into_iter().collect();
        assert!(threads.len() <= THREADS, "{threads:?}");
        read().expect("there is room again");
    }
}
