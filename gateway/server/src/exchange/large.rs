//! Records from before large bodies had a fingerprint of their own kind (see [`crate::fingerprint`]).
//!
//! To make both fingerprints of each large request would cost more than the new one saves. So the earlier
//! one is made when the record says that another request came with this key.

use std::sync::Arc;

use super::derive::filed;
use super::stage::{Buffered, Keyed};
use crate::fingerprint::{LargeValues, is_of_large};

/// Files a refused request with the fingerprints of earlier versions. `false` if they are the same.
pub(super) async fn refile(keyed: &mut Keyed) -> bool {
    if !keyed.filings.in_order().any(|filing| is_of_large(&filing.fingerprint)) {
        return false;
    }
    let Buffered { context, view, .. } = &keyed.buffered;
    let context = context.comparing(LargeValues::Whole);
    // A view of its own: what is parsed into a shared one would be freed on the thread that serves.
    let view = Arc::new(view.with_route(&view.route));
    let (_, filed) = filed(keyed.buffered.again(context, view)).await;
    let Ok(other) = filed else { return false };
    keyed.filings = other.filings;
    true
}
