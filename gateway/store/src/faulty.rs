//! A store wrapper for tests that injects network faults: lost calls, lost verdicts and delays.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use oncegate_core::{Identity, Reserve, ReserveVerdict};
use parking_lot::Mutex;

use crate::{
    Certainty, Error, ErrorKind, Label, Store, StoreFuture, TypedEvent, apply, event_methods,
    forward,
};

/// What happens to one call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The call succeeds.
    None,
    /// The call does not reach the store, and fails as not applied.
    Refused,
    /// The call does not reach the store, but fails as maybe applied.
    LostBefore,
    /// The call takes effect, but its verdict is lost.
    LostAfter,
    /// The call succeeds after this delay.
    Delayed(Duration),
}

/// The faults of the next calls, in order. After the last one, calls succeed.
#[derive(Clone, Debug, Default)]
pub struct FaultPlan(Arc<Mutex<VecDeque<Fault>>>);

impl FaultPlan {
    /// One fault for each event call. Other calls, such as `peek` and `list`, never get a fault.
    pub fn of(faults: impl IntoIterator<Item = Fault>) -> Self {
        let plan = Self::default();
        plan.then(faults);
        plan
    }

    /// Appends more faults.
    pub fn then(&self, faults: impl IntoIterator<Item = Fault>) {
        self.0.lock().extend(faults);
    }

    fn next(&self) -> Fault {
        let next = self.0.lock().pop_front();
        next.unwrap_or(Fault::None)
    }
}

/// A store wrapper that injects the faults of a [`FaultPlan`].
pub struct FaultyStore {
    inner: Arc<dyn Store>,
    plan: FaultPlan,
}

impl FaultyStore {
    /// Puts faults in front of a store.
    pub fn new(inner: Arc<dyn Store>, plan: FaultPlan) -> Self {
        Self { inner, plan }
    }

    async fn handle<E: TypedEvent>(&self, id: &Identity, event: E) -> Result<E::Verdict, Error> {
        self.with_fault(apply(&*self.inner, id, event.into_event())).await.map(E::verdict)
    }

    /// `call` must do nothing until it is polled.
    async fn with_fault<V>(
        &self,
        call: impl Future<Output = Result<V, Error>>,
    ) -> Result<V, Error> {
        let fault = self.plan.next();
        match fault {
            Fault::Refused => return Err(Error::unavailable("planned: refused")),
            Fault::LostBefore => return Err(lost("planned: lost before the store")),
            Fault::Delayed(span) => tokio::time::sleep(span).await,
            Fault::None | Fault::LostAfter => {}
        }
        let verdict = call.await?;
        match fault {
            Fault::LostAfter => Err(lost("planned: the answer was lost")),
            Fault::None | Fault::Refused | Fault::LostBefore | Fault::Delayed(_) => Ok(verdict),
        }
    }
}

fn lost(message: &str) -> Error {
    Error::new(ErrorKind::TimedOut, Certainty::MaybeApplied, message)
}

impl Store for FaultyStore {
    event_methods!();

    fn reserve<'a>(
        &'a self,
        id: &'a Identity,
        event: Reserve,
        label: Option<Label>,
    ) -> StoreFuture<'a, ReserveVerdict> {
        Box::pin(self.with_fault(async move { self.inner.reserve(id, event, label).await }))
    }

    forward! { self, &*self.inner =>
        label, erase, peek, list, watch, publish, subscribe, note, noted, metadata, put_metadata,
        swap_metadata, heartbeat, reconnects, health, close,
    }
}
