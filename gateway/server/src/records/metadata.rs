//! Changes a value in the store's metadata that other gateways write too, by compare-and-set: read it, replace
//! it if it is still the same, and otherwise try again.

use std::time::Duration;

use oncegate_core::backoff::Backoff;
use oncegate_store::{Certainty, Error, ErrorKind};

use super::metered::MeteredStore;

/// The lifetime of metadata that must not expire.
pub(crate) const FOR_GOOD: Duration = Duration::from_secs(50 * 365 * 24 * 60 * 60);

/// The limit of attempts, while others keep replacing the value.
const ATTEMPTS_MAX: u32 = 12;
/// The upper bound of the random pause between two attempts.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(128));

/// A metadata value. `None` if it is not in the store.
pub(crate) type Value = Option<Vec<u8>>;

/// Replaces a value with what `change` makes of it.
pub(crate) async fn update(
    store: &MeteredStore,
    name: &str,
    kept: Duration,
    change: impl Fn(Option<&[u8]>) -> Value,
) -> Result<(), Error> {
    let mut update = Update::new(store, name);
    loop {
        let after = change(update.read().await?);
        if update.write(after, kept).await? {
            return Ok(());
        }
    }
}

/// The steps of [`update`], for a caller that has more to do between them.
pub(crate) struct Update<'a> {
    store: &'a MeteredStore,
    name: &'a str,
    before: Value,
    attempts: u32,
}

impl<'a> Update<'a> {
    pub(crate) fn new(store: &'a MeteredStore, name: &'a str) -> Self {
        Self { store, name, before: None, attempts: 0 }
    }

    /// Begins an attempt. Each but the first waits for a random time, and too many are an error.
    pub(crate) async fn read(&mut self) -> Result<Option<&[u8]>, Error> {
        if self.attempts == ATTEMPTS_MAX {
            let message = format!("others keep changing the metadata value `{}`", self.name);
            return Err(Error::new(ErrorKind::Unavailable, Certainty::NotApplied, message));
        }
        if self.attempts > 0 {
            tokio::time::sleep(BACKOFF.delay_after(self.attempts - 1).mul_f64(rand::random()))
                .await;
        }
        self.attempts += 1;
        self.before = self.store.metadata(self.name).await?;
        Ok(self.before.as_deref())
    }

    /// Returns `false` if the value has changed since it was read.
    pub(crate) async fn write(&mut self, after: Value, kept: Duration) -> Result<bool, Error> {
        self.store.swap_metadata(self.name, self.before.take(), after, kept).await
    }
}
