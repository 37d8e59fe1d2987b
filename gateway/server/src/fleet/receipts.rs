//! Tracks whether the gateways can trust a route's setting `receipts = true`.
//!
//! The setting promises that the upstream writes a *receipt* with each execution, and so recognises a request
//! that is sent again. The gateways trust that promise for each [handler](handlers) from its first confirmed
//! receipt on. A request that was reserved earlier is never sent again, because the handler may have been corrected
//! in between. Its owner token shows that (see [`owner::with_receipt`]).
//!
//! The trust ends when the upstream returns a success without a receipt. The route then *falls back* to the usual
//! rules, until a gateway loads it without the setting. That is a *reset*: neither the requests nor the
//! confirmations from before it count, because their receipts may not exist.
//!
//! The *finding* for an operation is two times, which only rise, and gateways keep the later ones. So the order
//! of their writes does not matter, and a store that has lost a finding gets it back.

mod budget;
mod handlers;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use oncegate_core::{Fence, Operation, Timestamp};
use oncegate_policy::routes::{PolicySet, Route};
use oncegate_store::metadata_names::{RECEIPT_HANDLERS, RECEIPTS};
use oncegate_store::{Error, ErrorKind};
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use self::budget::ResendBudget;
pub(crate) use self::handlers::Handler;
use self::handlers::KnownHandlers;
use super::handle::Handle;
use crate::base::owner::{self, OperationMark};
use crate::base::{clock, periodic};
use crate::records::metadata::Update;

/// How often a gateway whose policy has receipts looks for the findings and handlers of others.
const READ_EVERY: Duration = Duration::from_secs(2);
/// How long the store keeps the findings and handlers. No record is kept longer.
const KEPT: Duration = Duration::from_secs(400 * 86_400);

/// The times of one operation, in microseconds since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct FailureTimes {
    /// When a success came without a receipt.
    failed: u64,
    /// When the route was loaded without `receipts`, after a failure or a confirmation.
    reset: u64,
}

impl FailureTimes {
    /// `None` while the route has fallen back.
    fn trusted_since(self) -> Option<Timestamp> {
        (self.failed <= self.reset).then_some(Timestamp(self.reset))
    }
}

type Findings = BTreeMap<String, FailureTimes>;

/// This gateway's copy of the findings and of the known handlers.
pub(crate) struct ReceiptTrust {
    handle: Arc<Handle>,
    findings: Mutex<Findings>,
    handlers: Mutex<KnownHandlers>,
    /// Starts a round early, so that a crash of this gateway does not lose a new handler.
    has_new_handler: Notify,
    /// Whether the store's handlers have been read at least once.
    is_loaded: AtomicBool,
    pub(crate) budget: ResendBudget,
}

/// Selects the unknown records that a retry sends again. They are no work for an operator.
pub(crate) struct Resendable(HashMap<OperationMark, Option<Timestamp>>);

impl Resendable {
    pub(crate) fn has(&self, mark: &OperationMark, fence: Fence) -> bool {
        self.0.get(mark).is_some_and(|since| is_after(fence, *since))
    }
}

impl ReceiptTrust {
    pub(super) fn new(handle: Arc<Handle>) -> Self {
        Self {
            handle,
            findings: Mutex::default(),
            handlers: Mutex::default(),
            has_new_handler: Notify::new(),
            is_loaded: AtomicBool::new(false),
            budget: ResendBudget::default(),
        }
    }

    /// Reads the known handlers if the store was unavailable at startup, so that they count from the first
    /// request after its return. It does not ask for the store's health, which shows that return later.
    ///
    /// Fails if the store did not respond. A request must not begin then, because it could never be sent again.
    pub(crate) async fn load(&self) -> Result<(), Error> {
        let is_loaded = || self.is_loaded.load(Ordering::Relaxed);
        if is_loaded() {
            return Ok(());
        }
        match Box::pin(self.share_all()).await {
            // Waiting would not repair a corrupt value, so requests go on, at most once.
            Err(error) if !is_loaded() && error.kind() != ErrorKind::Corrupt => Err(error),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Whether the handler is known to keep receipts, so that a request that begins now may be sent again.
    pub(crate) fn knows(&self, operation: &Operation, handler: Handler) -> bool {
        let since = self.trusted_since(operation);
        since.is_some_and(|since| self.handlers.lock().has(operation, handler, since))
    }

    /// Whether any handler of the operation is known to keep receipts.
    pub(crate) fn knows_any(&self, operation: &Operation) -> bool {
        let since = self.trusted_since(operation);
        since.is_some_and(|since| self.handlers.lock().has_any(operation, since))
    }

    /// Notes that the handler has confirmed a receipt. That counts for nothing while its route has fallen back.
    pub(crate) fn confirmed(&self, operation: &Operation, handler: Handler) {
        let Some(since) = self.trusted_since(operation) else { return };
        // The gateway that made the reset may have a clock that is ahead.
        let now = clock::now().max(Timestamp(since.0.saturating_add(1)));
        if self.handlers.lock().add(operation, handler, now) {
            self.has_new_handler.notify_one();
        }
    }

    /// Whether the route has fallen back, as far as this gateway has heard.
    pub(crate) fn is_distrusted(&self, operation: &Operation) -> bool {
        self.trusted_since(operation).is_none()
    }

    /// Whether the current `route` may send a request again that was first sent to a known handler, under the
    /// operation `sent_as` and with this fence.
    pub(crate) fn may_resend(&self, route: &Route, sent_as: &Operation, fence: Fence) -> bool {
        is_after(fence, self.resends_since(route, sent_as))
    }

    /// As `may_resend`, but for stored records. A record does not name its route, so all routes that may find
    /// it must agree.
    pub(crate) fn resendable(&self) -> Resendable {
        let generation = self.handle.generation.load_full();
        let mut marks = HashMap::new();
        if with_receipts(&generation.policy).next().is_some() {
            for route in guarded(&generation.policy) {
                for sent_as in operations_of(route) {
                    let since = self.resends_since(route, sent_as);
                    let agreed = marks.entry(owner::receipt_mark_of(sent_as)).or_insert(since);
                    *agreed = since.and(*agreed);
                }
            }
        }
        Resendable(marks)
    }

    /// **The one rule for sending a request again:** the current route has receipts, it makes the same receipt,
    /// and receipts have been trusted since before the request was reserved. Returns since when they are
    /// trusted.
    fn resends_since(&self, route: &Route, sent_as: &Operation) -> Option<Timestamp> {
        let is_covered = route.has_receipts()
            && operations_of(route).any(|operation| operation == sent_as)
            && !self.is_distrusted(&route.operation);
        self.trusted_since(sent_as).filter(|_| is_covered)
    }

    /// Makes the route fall back, after a success without a receipt. If the store cannot be written now, the
    /// next round writes the finding.
    pub(crate) async fn distrust(&self, operation: &Operation) {
        {
            let mut findings = self.lock();
            let finding = findings.entry(operation.to_string()).or_default();
            if finding.trusted_since().is_none() {
                return;
            }
            finding.failed = clock::now().0.max(finding.reset.saturating_add(1));
        }
        tracing::error!(
            %operation,
            "the upstream returned a success without `Idempotency-Receipt`, so it keeps no receipt \
             for this request; the route falls back to at most once, and requests that were sent \
             again may have run twice"
        );
        let _counted = self.share().await;
    }

    /// Resets the operations that no longer have `receipts` in the current policy. That ends their fallback. It
    /// also forgets their handlers, because the upstream may now be rolled back to a version without receipts.
    pub(crate) async fn policy_changed(&self) {
        let generation = self.handle.generation.load_full();
        let policy = &generation.policy;
        let keeps = |operation: &Operation| {
            with_receipts(policy).any(|route| route.operation == *operation)
        };
        let mut has_changed = false;
        for route in without_receipts(policy) {
            let operation = &route.operation;
            if (self.is_distrusted(operation) || self.knows_any(operation)) && !keeps(operation) {
                let mut findings = self.lock();
                let finding = findings.entry(operation.to_string()).or_default();
                finding.reset = clock::now().0.max(finding.failed).max(finding.reset);
                has_changed = true;
            }
        }
        if has_changed || with_receipts(policy).next().is_some() {
            let _counted = self.share_all().await;
        }
    }

    /// Reads the findings and handlers, and keeps doing so until `stop` fires.
    pub(super) async fn start(self: &Arc<Self>, stop: &CancellationToken) {
        if self.handle.store.health().ready {
            let _counted = self.share_all().await;
            self.policy_changed().await;
        }
        periodic::spawn_waking(stop, self, READ_EVERY, |trust| &trust.has_new_handler, Self::round);
    }

    async fn round(self: Arc<Self>) -> Duration {
        self.flush().await;
        READ_EVERY
    }

    /// Brings this gateway and the store in step, if the policy has receipts.
    pub(super) async fn flush(&self) {
        let has_receipts = with_receipts(&self.handle.generation.load().policy).next().is_some();
        if has_receipts && self.handle.store.health().ready {
            let _counted = self.share_all().await;
        }
    }

    /// As [`Self::share`], and then the same for the known handlers. If those cannot be parsed, they are replaced.
    async fn share_all(&self) -> Result<(), Error> {
        self.share().await?;

        let mut update = Update::new(&self.handle.store, RECEIPT_HANDLERS);
        loop {
            let stored = update.read().await?.and_then(|text| serde_json::from_slice(text).ok());
            let merged = self.merge_handlers(&stored.unwrap_or_default());
            self.is_loaded.store(true, Ordering::Relaxed);
            if merged.is_none() || update.write(merged, KEPT).await? {
                return Ok(());
            }
        }
    }

    /// Returns the value to store, or `None` if `stored` lacks nothing.
    fn merge_handlers(&self, stored: &KnownHandlers) -> Option<Vec<u8>> {
        let findings = self.lock().clone();
        let mut handlers = self.handlers.lock();
        let has_news = handlers.merge(stored, |name| findings.get(name).map_or(0, |it| it.reset));
        has_news.then(|| serde_json::to_vec(&*handlers).ok()).flatten()
    }

    /// Merges the store's findings with this gateway's, and writes those that the store lacks. Call it before
    /// a resend: another gateway may have just found that the upstream keeps no receipts.
    pub(crate) async fn share(&self) -> Result<(), Error> {
        let mut update = Update::new(&self.handle.store, RECEIPTS);
        loop {
            let stored: Findings = match update.read().await?.map(serde_json::from_slice) {
                None => Findings::new(),
                Some(Ok(stored)) => stored,
                Some(Err(_)) => self.all_failed(),
            };
            let merged = {
                let mut findings = self.lock();
                merge(&mut findings, &stored);
                (*findings != stored).then(|| serde_json::to_vec(&*findings).ok()).flatten()
            };
            if merged.is_none() || update.write(merged, KEPT).await? {
                return Ok(());
            }
        }
    }

    /// Handles stored findings that cannot be parsed. They may have listed any operation, so this gateway marks
    /// all operations with receipts as failed. Returns empty findings, so that the caller overwrites the value.
    fn all_failed(&self) -> Findings {
        let generation = self.handle.generation.load();
        let failed = FailureTimes { failed: clock::now().0, reset: 0 };
        let all =
            with_receipts(&generation.policy).map(|route| (route.operation.to_string(), failed));
        merge(&mut self.lock(), &all.collect());
        Findings::new()
    }

    fn trusted_since(&self, operation: &Operation) -> Option<Timestamp> {
        self.lock().get(operation.as_str()).copied().unwrap_or_default().trusted_since()
    }

    fn lock(&self) -> MutexGuard<'_, Findings> {
        self.findings.lock()
    }
}

/// The operations whose records a route finds: its own, and those of its overlaps.
pub(crate) fn operations_of(route: &Route) -> impl Iterator<Item = &Operation> {
    let former = route.old_keys(clock::wall).map(|(old, _)| &old.operation);
    [&route.operation].into_iter().chain(former)
}

/// A fence is the time of its reservation, in microseconds.
fn is_after(fence: Fence, time: Option<Timestamp>) -> bool {
    time.is_some_and(|time| fence.0 > time.0)
}

fn merge(into: &mut Findings, other: &Findings) {
    for (operation, theirs) in other {
        let ours = into.entry(operation.clone()).or_default();
        *ours = FailureTimes {
            failed: ours.failed.max(theirs.failed),
            reset: ours.reset.max(theirs.reset),
        };
    }
}

fn with_receipts(policy: &PolicySet) -> impl Iterator<Item = &Route> {
    guarded(policy).filter(|route| route.has_receipts())
}

fn without_receipts(policy: &PolicySet) -> impl Iterator<Item = &Route> {
    guarded(policy).filter(|route| !route.has_receipts())
}

fn guarded(policy: &PolicySet) -> impl Iterator<Item = &Route> {
    policy.routes.iter().map(|route| &**route).filter(|route| route.guard.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_later_of_a_failure_and_a_reset_counts_in_any_order() {
        let of =
            |failed, reset| Findings::from([("pay".to_owned(), FailureTimes { failed, reset })]);
        for (one, other, trusted) in [
            (of(5, 0), Findings::new(), None),
            (of(5, 0), of(5, 7), Some(Timestamp(7))),
            (of(9, 0), of(5, 7), None),
        ] {
            for (mut ours, theirs) in [(one.clone(), &other), (other.clone(), &one)] {
                merge(&mut ours, theirs);
                assert_eq!(ours["pay"].trusted_since(), trusted);
            }
        }
    }
}
