//! Runs background work that repeats, such as heartbeats. A round returns the pause before the next one.
//! When `stop` fires, a round that has begun still ends, so that it never loses the reply to a write.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

/// Runs the first round after `pause`.
pub(crate) fn spawn<T: Send + Sync + 'static, F: Future<Output = Duration> + Send>(
    stop: &CancellationToken,
    job: &Arc<T>,
    pause: Duration,
    round: impl Fn(Arc<T>) -> F + Send + 'static,
) {
    static NEVER: Notify = Notify::const_new();
    spawn_waking(stop, job, pause, |_| &NEVER, round);
}

/// As [`spawn`], but a notification ends a pause early. `wake` returns the job's `Notify` for that.
pub(crate) fn spawn_waking<T: Send + Sync + 'static, F: Future<Output = Duration> + Send>(
    stop: &CancellationToken,
    job: &Arc<T>,
    mut pause: Duration,
    wake: fn(&T) -> &Notify,
    round: impl Fn(Arc<T>) -> F + Send + 'static,
) {
    let stop = stop.clone();
    let job = Arc::clone(job);
    tokio::spawn(async move {
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                _ = tokio::time::timeout(pause, wake(&job).notified()) => {}
            }
            pause = round(Arc::clone(&job)).await;
        }
    });
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn rounds_follow_their_pauses_and_wakes_and_the_last_one_ends() {
        let stop = CancellationToken::new();
        let second = Duration::from_secs(1);
        let job = Arc::new((AtomicU32::new(0), Notify::new()));
        let round = move |job: Arc<(AtomicU32, Notify)>| async move {
            sleep(second).await;
            job.0.fetch_add(1, Ordering::Relaxed);
            10 * second
        };
        spawn_waking(&stop, &job, second, |job| &job.1, round);
        let rounds_after = async |seconds: f32| {
            sleep(second.mul_f32(seconds)).await;
            job.0.load(Ordering::Relaxed)
        };
        assert_eq!([rounds_after(1.5).await, rounds_after(9.0).await], [0, 1]);
        assert_eq!(rounds_after(3.0).await, 2);
        job.1.notify_one();
        assert_eq!(rounds_after(0.5).await, 2);
        stop.cancel();
        assert_eq!(rounds_after(60.0).await, 3);
    }
}
