//! A lock in the store's metadata. It expires, so that others can take it after a crash of its holder. A holder
//! that was paused may have lost it without knowing.

use std::time::Duration;

use oncegate_store::{Error, MetadataKind};

use super::metadata::Value;
use super::metered::MeteredStore;

pub(crate) struct Lock<'a> {
    store: &'a MeteredStore,
    name: String,
    token: [u8; 16],
    held_for: Duration,
}

impl<'a> Lock<'a> {
    /// The lock is not taken yet.
    pub(crate) fn new(store: &'a MeteredStore, name: String, held_for: Duration) -> Self {
        debug_assert_ne!(
            MetadataKind::of(&name),
            MetadataKind::OfRecords,
            "a move would copy this lock"
        );
        Self { store, name, token: rand::random(), held_for }
    }

    /// The value of the lock while it is held.
    pub(crate) fn token(&self) -> Value {
        Some(self.token.to_vec())
    }

    /// Takes the lock if it has this holder. `None` takes a free one.
    pub(crate) async fn take_from(&self, holder: Value) -> Result<bool, Error> {
        self.store.swap_metadata(&self.name, holder, self.token(), self.held_for).await
    }

    /// Returns `false` if the lock was lost.
    pub(crate) async fn renew(&self) -> Result<bool, Error> {
        self.take_from(self.token()).await
    }

    /// Releases the lock. An error is ignored, because the lock then expires by itself.
    pub(crate) async fn release(&self) {
        drop(self.store.swap_metadata(&self.name, self.token(), None, self.held_for).await);
    }
}

/// Runs `work`, and `renew` after each `pause`. An error of `renew` cancels the work.
pub(crate) async fn while_renewing<T, E, F: Future<Output = Result<(), E>>>(
    work: impl Future<Output = T>,
    pause: Duration,
    renew: impl Fn() -> F,
) -> Result<T, E> {
    let renewing = async {
        loop {
            tokio::time::sleep(pause).await;
            renew().await?;
        }
    };
    tokio::select! {
        done = work => Ok(done),
        lost = renewing => lost,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use oncegate_store::{Clock, MemoryStore};

    use super::*;
    use crate::telemetry::metrics::Metrics;

    #[tokio::test]
    async fn only_the_holder_renews_or_releases_a_lock() {
        let store = MeteredStore::new(Arc::new(MemoryStore::new(Clock::wall())), &Metrics::new());
        let new = || Lock::new(&store, "move-lock".to_owned(), Duration::from_secs(60));
        let first = new();
        let second = new();
        assert!(first.take_from(None).await.expect("an answer"));
        assert!(!second.take_from(None).await.expect("an answer"));
        assert!(!second.renew().await.expect("an answer"));
        second.release().await;
        assert!(first.renew().await.expect("an answer"));

        first.release().await;
        assert!(second.take_from(None).await.expect("an answer"));
        assert!(!first.renew().await.expect("an answer"));
    }
}
