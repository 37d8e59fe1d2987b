//! Step 3: which intent is this, whose is it, and what exactly was asked.

mod asking;
mod by_head;
mod compared;
mod credential;
mod derivation;
pub(super) mod moved;
mod named;
mod scope;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use http::header::CONTENT_ENCODING;

pub(crate) use self::asking::{Heard, NoKey, ask_in_turn};
pub(super) use self::asking::{apply, apply_under, ask_plugins};
pub(super) use self::by_head::by_head;
pub(super) use self::derivation::retention_of;
pub(crate) use self::derivation::{Derivation, Ground, Said, derivation_of};
pub(crate) use self::named::identities_of_named;
use super::earlier;
use super::filed::Filed;
use super::overlap;
use super::stage::{Buffered, Context, Exit, Filing, Keyed};
use crate::aside::is_large;
use crate::metrics::KeyMisuse;

/// Asks the route's plugins in order; the first that yields a key wins. While a key overlap
/// lasts, what the route said before is asked as well.
pub(crate) async fn derive(buffered: Buffered) -> Result<Box<Keyed>, Exit> {
    let (buffered, filed) = filed(buffered).await;
    let found = match filed {
        Ok(filed) => earlier::found(&buffered.context, filed).await,
        no_key => no_key,
    };
    match found {
        Ok(Filed { key, filings, is_derived, .. }) => {
            buffered.context.trail.identified(filings.current.identity);
            if let Some(draft) = &buffered.draft {
                draft.found(&key);
            }
            if !is_derived {
                watch_keys(&buffered.context, &filings.current);
            }
            Ok(Box::new(Keyed { buffered, key, is_derived, filings }))
        }
        Err(NoKey::Refused(problem) | NoKey::Failed(problem)) => {
            Err(buffered.context.problem(&problem).into())
        }
        Err(NoKey::Unprotected(why)) => Err(Exit::Unprotected(Box::new(buffered), why)),
    }
}

/// How a request is filed, and the request.
pub(super) async fn filed(mut buffered: Buffered) -> (Buffered, Result<Filed, NoKey>) {
    if !takes_long(&buffered) {
        let filed = overlap::filed(&buffered).await;
        return (buffered, filed);
    }
    let gateway = Arc::clone(&buffered.context.gateway);
    let filing = async move {
        let filed = overlap::filed(&buffered).await;
        buffered.forget_parsed();
        (buffered, filed)
    };
    Box::pin(gateway.aside.run(filing)).await
}

/// Of a compressed body nobody knows how much is in it.
fn takes_long(buffered: &Buffered) -> bool {
    let Buffered { view, .. } = buffered;
    is_large(&view.body) || view.headers.contains_key(CONTENT_ENCODING)
}

/// A client that makes a key for every attempt has no protection, and nothing else tells.
fn watch_keys(context: &Context, filing: &Filing) {
    let asked = (context.operation(), filing.scope, filing.fingerprint);
    if context.gateway.sightings.under_another_key(asked, &filing.identity) {
        context.trail.key_misused(KeyMisuse::NewKey);
    }
}
