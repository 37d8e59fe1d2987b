//! Links each event type to its verdict type, for code that is generic over events.
//!
//! An *event* is a request to change a record, such as `Reserve`. Its *verdict* is the store's reply.

use oncegate_core::{
    Dispatch, DispatchVerdict, Event, Finish, FinishVerdict, Identity, Reassert, ReassertVerdict,
    Release, ReleaseVerdict, Renew, RenewVerdict, Reserve, ReserveVerdict, Resolve, ResolveVerdict,
    Verdict,
};

use crate::{Error, Store};

/// An event type, with the type of its verdict.
pub trait TypedEvent: Clone + Send + 'static {
    /// The verdict of this event.
    type Verdict: Send + 'static;

    /// Wraps the event in [`Event`].
    fn into_event(self) -> Event;

    /// Unwraps the verdict. Panics if it belongs to another event.
    fn verdict(verdict: Verdict) -> Self::Verdict;
}

macro_rules! typed_events {
    ($($event:ident => $verdict:ident),* $(,)?) => {$(
        impl TypedEvent for $event {
            type Verdict = $verdict;

            fn into_event(self) -> Event {
                Event::$event(self)
            }

            fn verdict(verdict: Verdict) -> $verdict {
                let Verdict::$event(verdict) = verdict else {
                    unreachable!("the protocol answers each event with its own verdict");
                };
                verdict
            }
        }
    )*};
}

typed_events! {
    Reserve => ReserveVerdict,
    Dispatch => DispatchVerdict,
    Renew => RenewVerdict,
    Reassert => ReassertVerdict,
    Finish => FinishVerdict,
    Release => ReleaseVerdict,
    Resolve => ResolveVerdict,
}

/// Calls the store method that matches `event`.
pub async fn apply(store: &dyn Store, id: &Identity, event: Event) -> Result<Verdict, Error> {
    Ok(match event {
        Event::Reserve(event) => Verdict::Reserve(store.reserve(id, event, None).await?),
        Event::Dispatch(event) => Verdict::Dispatch(store.dispatch(id, event).await?),
        Event::Renew(event) => Verdict::Renew(store.renew(id, event).await?),
        Event::Reassert(event) => Verdict::Reassert(store.reassert(id, event).await?),
        Event::Finish(event) => Verdict::Finish(store.finish(id, event).await?),
        Event::Release(event) => Verdict::Release(store.release(id, event).await?),
        Event::Resolve(event) => Verdict::Resolve(store.resolve(id, event).await?),
    })
}
