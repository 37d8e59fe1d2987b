//! Lets one `oncegate store` command at a time write to a store. A slow copy must not go on writing after
//! another command has opened its target.
//!
//! A command that has lost the lock stops. Its writes of records have a deadline by the store's clock, because
//! a process can be paused between a check and a write.

use std::time::{Duration, Instant};

use anyhow::Result;
use oncegate_core::Timestamp;
use oncegate_store::metadata_names::MOVE_LOCK;
use tokio::sync::Mutex;
use tokio::time::sleep;

use super::side::{Progress, Refused, Side, refuse};
use crate::records::lock::{self, while_renewing};

const HELD_FOR: Duration = Duration::from_secs(10);
/// How long after a renewal the store still accepts this command's writes. It is less than [`HELD_FOR`],
/// because the clocks of a cluster's nodes may differ.
const WRITES_FOR: Duration = Duration::from_secs(8);
const RENEW_EVERY: Duration = Duration::from_secs(1);
const RETRY_EVERY: Duration = Duration::from_millis(200);

pub(super) struct MoveLock<'a> {
    side: &'a Side,
    lock: lock::Lock<'a>,
    /// When the latest renewal began: by this process's clock, and by the store's.
    renewed: Mutex<(Instant, Timestamp)>,
}

impl<'a> MoveLock<'a> {
    pub(super) async fn take(side: &'a Side, progress: &dyn Fn(Progress)) -> Result<Self> {
        let lock = lock::Lock::new(&side.metered, MOVE_LOCK.to_owned(), HELD_FOR);
        let began = Instant::now();
        let mut is_announced = false;
        loop {
            let sent = Instant::now();
            let time = side.time().await?;
            // An embedded store is open in one process only, so its holder has ended.
            let holder = if side.is_shared { None } else { side.metadata(MOVE_LOCK).await? };
            if side.call(lock.take_from(holder)).await? {
                return Ok(Self { side, lock, renewed: Mutex::new((sent, time)) });
            }
            if sent > began + HELD_FOR {
                refuse!("another `oncegate store` command is writing to {side}");
            }
            if !std::mem::replace(&mut is_announced, true) {
                progress(Progress::Step("waiting for the lock of an earlier command", None));
            }
            sleep(RETRY_EVERY).await;
        }
    }

    /// Runs `work` and renews the lock meanwhile. Then releases it.
    pub(super) async fn hold<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let result = while_renewing(work, RENEW_EVERY, || async { self.keep().await.map(drop) });
        let result = result.await.flatten();
        // After a failure, writes may still be on their way. The lock then expires after their deadline.
        if result.as_ref().err().is_none_or(|error| error.is::<Refused>()) {
            self.lock.release().await;
        }
        result
    }

    /// Succeeds if the lock is held for several more seconds. Call it before a write: this process may
    /// have been paused. Returns the deadline for that write.
    pub(super) async fn keep(&self) -> Result<Timestamp> {
        let side = self.side;
        let (renewed, store_time) = &mut *self.renewed.lock().await;
        while side.is_shared && renewed.elapsed() >= RENEW_EVERY {
            let sent = Instant::now();
            let time = side.time().await?;
            if !side.call(self.lock.renew()).await? {
                refuse!("this command has lost its lock on {side}, after a pause. Run it again");
            }
            (*renewed, *store_time) = (sent, time);
            // After a slow renewal, much of the new term is already over, so renew again.
            if sent.elapsed() < HELD_FOR / 2 {
                break;
            }
        }
        Ok(store_time.after(WRITES_FOR))
    }

    /// Whether `other` has this lock too, and so is the same store under another address.
    pub(super) async fn is_in(&self, other: &Side) -> Result<bool> {
        Ok(other.metadata(MOVE_LOCK).await? == self.lock.token())
    }
}
