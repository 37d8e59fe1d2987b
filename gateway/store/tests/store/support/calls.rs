//! Helpers for ordinary store calls.
use std::sync::Arc;
use std::time::Duration;

use oncegate_core::*;
use oncegate_store::{Label, Store};

pub(crate) const LEASE: Duration = Duration::from_secs(30);
pub(crate) const RETENTION: Duration = Duration::from_secs(3600);

/// A distinct identity for each number.
pub(crate) fn id(n: u64) -> Identity {
    let mut bytes = [0x5a; 32];
    bytes[..8].copy_from_slice(&n.to_be_bytes());
    Identity(bytes)
}

pub(crate) fn reserve(owner: u8) -> Reserve {
    Reserve {
        owner: OwnerToken([owner; 16]),
        fingerprint: Fingerprint { version: 1, digest: [1; 32] },
        phases: Phases::One,
        lease: LEASE,
        retention: RETENTION,
        refuse_for: Duration::ZERO,
        on_unknown: OnUnknown::Hold,
    }
}

pub(crate) fn finish(claim: Claim, body: &[u8]) -> Finish {
    Finish {
        claim,
        fingerprint: Fingerprint { version: 1, digest: [1; 32] },
        ending: Ending::Completed(Arc::new(StoredResponse {
            status: 200,
            headers: vec![("content-type".into(), b"text/plain".to_vec())],
            body: body.to_vec(),
        })),
        retention: RETENTION,
        refuse_for: Duration::ZERO,
    }
}

/// Reserves, and panics unless the verdict is `Proceed`.
pub(crate) async fn proceed(store: &dyn Store, id: &Identity, owner: u8) -> Claim {
    match store.reserve(id, reserve(owner), None).await {
        Ok(ReserveVerdict::Proceed { fence, .. }) => {
            Claim { owner: OwnerToken([owner; 16]), fence }
        }
        other => panic!("expected to proceed: {other:?}"),
    }
}

/// The body that another caller gets replayed.
pub(crate) async fn replayed(store: &dyn Store, id: &Identity) -> Vec<u8> {
    match store.reserve(id, reserve(200), None).await {
        Ok(ReserveVerdict::Replay { response, .. }) => response.body,
        other => panic!("expected a replay: {other:?}"),
    }
}

pub(crate) fn label() -> Label {
    Label { digests: b"the-digests".to_vec(), secret: b"the-secret".to_vec() }
}

/// Reserves with [`label`].
pub(crate) async fn labelled(store: &dyn Store, id: &Identity, event: Reserve) -> Claim {
    let owner = event.owner;
    let verdict = store.reserve(id, event, Some(label())).await;
    let Ok(ReserveVerdict::Proceed { fence, .. }) = verdict else { panic!("{verdict:?}") };
    Claim { owner, fence }
}
