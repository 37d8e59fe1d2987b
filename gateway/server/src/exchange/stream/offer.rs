//! Registers a response that is still arriving, so that the retries which wait for it can join and read along,
//! here and at other gateways.

use std::sync::Arc;

use http::response::Parts;
use oncegate_core::{Identity, StoredResponse};
use oncegate_policy::routes::InFlight;

use super::live::{Buffer, Joinable};
use crate::base::outcome::Outcome;
use crate::exchange::execution::permit::Dispatched;
use crate::exchange::request::context::Context;
use crate::exchange::response::settle;

/// Whether retries may get this response before it is stored. `outcome` is the outcome that its head implies.
pub(super) fn may_join(context: &Context, head: &Parts, outcome: Outcome) -> bool {
    let guard = context.guard();
    guard.in_flight != InFlight::Conflict
        && outcome == Outcome::Fresh
        && settle::may_keep(guard, &head.headers)
}

/// Retries can join until this is dropped.
pub(super) struct Offer {
    context: Context,
    identities: Vec<Identity>,
    buffer: Arc<Buffer>,
}

impl Offer {
    /// Offers `buffer` under all records of the permit, and wakes their waiters. `head` has no body.
    pub(super) fn new(
        context: &Context,
        permit: &Dispatched,
        head: &StoredResponse,
        buffer: Arc<Buffer>,
    ) -> Self {
        let mut identities = Vec::new();
        for claimed in &permit.reservation().records {
            let joinable = Joinable {
                fingerprint: claimed.fingerprint,
                fence: claimed.claim.fence,
                head: head.clone(),
                buffer: Arc::clone(&buffer),
            };
            context.gateway.streams.joinable.lock().insert(claimed.identity, Arc::new(joinable));
            context.gateway.waiters.wake(&claimed.identity);
            identities.push(claimed.identity);
        }
        Self { context: context.clone(), identities, buffer }
    }
}

impl Drop for Offer {
    /// Removes only this offer's own entries: a later execution of the same key may have replaced them already.
    fn drop(&mut self) {
        let mut joinable = self.context.gateway.streams.joinable.lock();
        for identity in &self.identities {
            if joinable
                .get(identity)
                .is_some_and(|offered| Arc::ptr_eq(&offered.buffer, &self.buffer))
            {
                joinable.remove(identity);
            }
        }
    }
}
