//! A rate limit for the requests that one gateway sends again on routes with `receipts = true`, so that a
//! failing upstream gets no retry storm. It works like a token bucket for each operation.

use std::collections::HashMap;
use std::time::Duration;

use oncegate_core::Operation;
use parking_lot::Mutex;
use tokio::time::Instant;

/// How many resends of one operation may go at once, as after a crash of the upstream.
const BURST: u32 = 200;
/// After the burst, one resend is allowed in each such interval.
const INTERVAL: Duration = Duration::from_millis(50);

/// For each operation, the time at which its budget is full again. Each resend adds `INTERVAL` to that time.
#[derive(Default)]
pub(crate) struct ResendBudget(Mutex<HashMap<Operation, Instant>>);

impl ResendBudget {
    /// Whether one more resend is allowed.
    pub(crate) fn take(&self, operation: &Operation) -> bool {
        let mut budgets = self.0.lock();
        let now = Instant::now();
        let full_at = budgets.entry(operation.clone()).or_insert(now);
        let next = now.max(*full_at) + INTERVAL;
        let is_allowed = next <= now + INTERVAL * BURST;
        if is_allowed {
            *full_at = next;
        }
        is_allowed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn after_a_burst_an_operation_gets_twenty_resends_a_second() {
        let budget = ResendBudget::default();
        let [pay, refund] = ["pay", "refund"].map(|name| Operation::parse(name).expect("a name"));
        let allowed = |operation| (0..1000).filter(|_| budget.take(operation)).count();
        assert_eq!([allowed(&pay), allowed(&pay), allowed(&refund)], [200, 0, 200]);
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(allowed(&pay), 20);
    }
}
