//! Remembers that Redis has denied a Pub/Sub command.
//!
//! The rights for Pub/Sub are optional. Redis counts and logs each denied command, and operators alert on
//! that. So after a denial, calls fail for a while without sending a command. Lua scripts avoid denials by checking
//! their rights first: see `scripts/notify.lua`.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::reply::pubsub_denied;
use crate::{Error, ErrorKind};

/// Rights that are granted later take effect within this time.
const REMEMBERED_FOR: Duration = Duration::from_secs(60);

/// When one kind of call was last denied.
#[derive(Debug, Default)]
pub(super) struct Denial(Mutex<Option<Instant>>);

impl Denial {
    /// Makes the call, unless one was denied recently.
    pub(super) async fn unless_recent<T>(
        &self,
        call: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let denied_at = || self.0.lock();
        if denied_at().is_some_and(|at| at.elapsed() < REMEMBERED_FOR) {
            return Err(pubsub_denied());
        }
        let result = call.await;
        if result.as_ref().is_err_and(|error| error.kind() == ErrorKind::Denied) {
            *denied_at() = Some(Instant::now());
        }
        result
    }
}
