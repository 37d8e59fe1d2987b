//! Waits for gates and conditions, for at most [`PATIENCE`].

use std::time::Duration;

use tokio::sync::watch;

/// The default timeout of every wait. It is long because only a failing test reaches it.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// The longest pause of [`until`]. Each is a quarter longer than the last: most waits are short, and in a long
/// one, frequent questions to a debug build would take much of a processor.
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// A one-time latch: it starts closed, and stays open once opened. Clones share the state.
#[derive(Clone, Debug)]
pub struct Gate(watch::Sender<bool>);

impl Gate {
    /// A closed gate.
    pub fn new() -> Self {
        Self(watch::Sender::new(false))
    }

    /// Wakes all current and future waiters.
    pub fn open(&self) {
        self.0.send_replace(true);
    }

    /// Waits until the gate is open.
    pub async fn passed(&self) {
        // This handle is a sender itself, so the channel cannot close under us.
        let _ = self.0.subscribe().wait_for(|open| *open).await;
    }
}

impl Default for Gate {
    fn default() -> Self {
        Self::new()
    }
}

/// Awaits `work` for at most [`PATIENCE`]. On timeout, panics and names what was awaited.
#[track_caller]
pub fn patiently<T, F: Future<Output = T>>(
    what: &str,
    work: F,
) -> impl Future<Output = T> + use<T, F> {
    within(PATIENCE, what, work)
}

/// As [`patiently`], with another timeout.
#[track_caller]
pub fn within<T, F: Future<Output = T>>(
    patience: Duration,
    what: &str,
    work: F,
) -> impl Future<Output = T> + use<T, F> {
    let caller = std::panic::Location::caller();
    let what = what.to_owned();
    async move {
        match tokio::time::timeout(patience, work).await {
            Ok(value) => value,
            Err(_) => panic!("{caller}: waited {patience:?} in vain for {what}"),
        }
    }
}

/// Polls `probe` until it returns a value. For external events without a signal, such as the start
/// of a server or the end of a lease.
#[track_caller]
pub fn until<T, P: AsyncFnMut() -> Option<T>>(
    what: &str,
    mut probe: P,
) -> impl Future<Output = T> + use<T, P> {
    patiently(what, async move {
        let mut pause = Duration::from_millis(4);
        loop {
            if let Some(value) = probe().await {
                return value;
            }
            tokio::time::sleep(pause).await;
            pause = PAUSE_MAX.min(pause + pause / 4);
        }
    })
}
