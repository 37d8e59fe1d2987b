//! `POST /keys/erase`: removes stored responses and raw keys (those of `keep_key`) from records, for example
//! all of one caller. The records remain, so a retry still does not run again.
//!
//! Each call handles one page of a scan of the store. Without `apply` it only counts. A record is in the audit
//! log before it is erased. The caller's credential is hashed, and written nowhere.
//!
//! A response may still arrive late, at the gateway that owns the record. For such a record, a *note* in the
//! store tells that gateway not to store the response: see [`crate::records::intervention`].

mod selection;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Extension, State};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::HeaderMap;
use oncegate_admin_api::{EraseCounts, ErasePage, EraseRequest, Whose};
use oncegate_core::{
    Fence, Identity, Record, State as RecordState, TombstoneReason, UnknownReason,
};
use oncegate_http::Peer;
use oncegate_policy::routes::PolicySet;
use oncegate_store::{Certainty, Error, ScanFilter};
use serde_json::{Value, json};

use self::selection::{NO_ROUTE, Selection};
use super::rejection::{Rejection, failed, log_failure, read};
use super::sorted_json::SortedJson;
use super::walk::{COMMANDS_AT_ONCE, OperationNames, Walk, with_labels};
use crate::base::clock::{format_timestamp, now};
use crate::exchange::gateway::Gateway;
use crate::fleet::resolution::is_unreadable;
use crate::records::intervention;
use crate::records::label::Label;
use crate::telemetry::audit::Author;

/// Room for the longest credential.
const REQUEST_BYTES_MAX: usize = 256 << 10;

/// A record to erase.
struct EraseTarget {
    identity: Identity,
    fence: Fence,
    operation: Option<String>,
    /// The status of the stored response, if there is one.
    status: Option<u16>,
    label: Option<Label>,
}

pub(super) async fn erase(
    State(gateway): State<Arc<Gateway>>,
    Extension(peer): Extension<Arc<Peer>>,
    headers: HeaderMap,
    body: Body,
) -> Result<SortedJson<ErasePage>, Rejection> {
    let request: EraseRequest = read(&headers, body, REQUEST_BYTES_MAX).await?;
    // In its own task, so that what the audit log announces is tried even if the client leaves.
    let task_gateway = Arc::clone(&gateway);
    let remote = peer.address;
    let page = gateway.tasks.spawn(async move { erase_page(&task_gateway, request, remote).await });
    page.await.unwrap_or(Err(Rejection::Store(Certainty::MaybeApplied))).map(SortedJson)
}

/// Erases or counts the selected records of one page.
async fn erase_page(
    gateway: &Gateway,
    request: EraseRequest,
    remote: SocketAddr,
) -> Result<ErasePage, Rejection> {
    let EraseRequest { whose, operation, apply, by, note, from } = request;
    // `author` is `None` for a call that only counts.
    let author = apply.then(|| Author { by: by.unwrap_or_default(), note });
    author.as_ref().map(Author::check).transpose()?;
    let generation = gateway.generation.load_full();
    let names = OperationNames::of(&generation.policy);
    let operation = operation.as_deref();
    names.check(operation)?;
    let (selection, mut coverage) = Selection::of(gateway, &generation, &whose, operation).await?;
    if author.is_some() && from.is_none() {
        let noted = gateway.audit.note("erase-began", author.as_ref(), remote).await;
        noted.map_err(Rejection::audit)?;
    }

    let mut walk = Walk::new(gateway, ScanFilter::All, from);
    let mut counts = EraseCounts { applied: apply, ..EraseCounts::default() };
    while let Some(mut part) = walk.part().await? {
        coverage.add(gateway, &selection, &names, &part).await?;
        counts.unreadable += part.iter().filter(|(_, record)| is_unreadable(record)).count() as u64;
        part.retain(|(_, record)| {
            (may_hold_data(record) || may_be_erased(record))
                && (operation.is_none() || names.name(record) == operation)
        });
        let mut selected = Vec::new();
        for (identity, record, label) in with_labels(gateway, part).await? {
            match selection.admits(&record, label.as_ref()) {
                true => selected.push((identity, record, label)),
                false => {
                    counts.unlabelled +=
                        u64::from(label.is_none() && response_status(&record).is_some());
                }
            }
        }
        if apply {
            let notes =
                selected.iter_mut().map(|(id, record, _)| forbid_response(gateway, id, record));
            let notes = stream::iter(notes.collect::<Vec<_>>()).buffered(COMMANDS_AT_ONCE);
            notes.try_collect::<()>().await.map_err(failed)?;
        }
        // `targets` have something to erase. `repeats` look erased already.
        let mut targets = Vec::new();
        let mut repeats = Vec::new();
        for (identity, record, label) in selected {
            let record = &record;
            let status = response_status(record);
            let is_running = is_running(record);
            let policy = &generation.policy;
            let room_timeout = gateway.overload.room_timeout();
            let may_end_late = may_end_late(record, names.name(record), policy, room_timeout);
            counts.running += u64::from(is_running || may_end_late);
            let operation = names.name(record).map(str::to_owned);
            let fence = record.claim.fence;
            let target = EraseTarget { identity, fence, operation, status, label };
            if !is_running && (status.is_some() || has_kept_key(target.label.as_ref())) {
                targets.push(target);
            } else if apply && may_be_erased(record) {
                repeats.push(target);
            }
        }
        // Erase `repeats` again, because an earlier erasure may have reached only the primary and not its
        // replicas. The store confirms it now, or fails.
        let calls: Vec<_> = repeats.iter().map(|target| erase_one(gateway, target)).collect();
        let calls = stream::iter(calls).buffered(COMMANDS_AT_ONCE);
        calls.try_collect::<Vec<bool>>().await.map_err(failed)?;
        match &author {
            Some(author) => {
                audit_and_erase(gateway, &targets, author, remote, &whose, &mut counts).await?;
            }
            None => targets.iter().for_each(|target| target.add_to(&mut counts)),
        }
    }
    coverage.write_to(&mut counts);
    counts.scanned = walk.scanned as u64;
    Ok(ErasePage { counts, next: walk.next })
}

/// Whether a record has a response or a kept key, or may get one.
fn may_hold_data(record: &Record) -> bool {
    match record.state {
        RecordState::Claimed { .. }
        | RecordState::Dispatched { .. }
        | RecordState::Completed { .. }
        | RecordState::Tombstone { reason: TombstoneReason::Resolved, .. } => true,
        RecordState::Unknown { .. } => !is_unreadable(record),
        RecordState::Tombstone { .. } | RecordState::Expired { .. } => false,
    }
}

/// Whether a record may have been erased already: it is in a state that an erasure leaves behind.
fn may_be_erased(record: &Record) -> bool {
    matches!(
        record.state,
        RecordState::Tombstone { reason: TombstoneReason::ToldNotTo, .. }
            | RecordState::Unknown { response: None, .. }
    ) && !is_unreadable(record)
}

fn is_running(record: &Record) -> bool {
    matches!(record.state,
        RecordState::Claimed { lease_until } | RecordState::Dispatched { lease_until }
            if now() < lease_until)
}

/// Leaves a note that keeps a late response out of the record. Then it reads `record` again, because a response
/// may have been stored just before the note.
async fn forbid_response(
    gateway: &Gateway,
    identity: &Identity,
    record: &mut Record,
) -> Result<(), Error> {
    if is_running(record) || !intervention::may_get_response(record, now()) {
        return Ok(());
    }
    intervention::note_erasure(&gateway.store, identity, record.claim.fence).await?;
    let current = gateway.store.peek(identity).await?;
    if let Some(current) = current.filter(|current| current.claim == record.claim) {
        *record = current;
    }
    Ok(())
}

/// Whether the record's request may still end, although its lease has expired. Its gateway may be alive, and
/// still wait for the upstream, or for up to `room_timeout` for memory. A gateway of an earlier release reads
/// no note, and would store the response.
fn may_end_late(
    record: &Record,
    operation: Option<&str>,
    policy: &PolicySet,
    room_timeout: Duration,
) -> bool {
    let (RecordState::Dispatched { lease_until: since }
    | RecordState::Unknown { at: since, reason: UnknownReason::LeaseOver, .. }) = record.state
    else {
        return false;
    };
    let mut routes = policy.routes.iter();
    routes.any(|route| {
        operation.is_none_or(|name| name == route.operation.as_str())
            && now() < since.after(route.upstream_timeout + room_timeout)
    })
}

fn response_status(record: &Record) -> Option<u16> {
    match &record.state {
        RecordState::Completed { response, .. } => Some(response.status),
        RecordState::Unknown { response, .. } => response.as_ref().map(|response| response.status),
        RecordState::Claimed { .. }
        | RecordState::Dispatched { .. }
        | RecordState::Tombstone { .. }
        | RecordState::Expired { .. } => None,
    }
}

fn has_kept_key(label: Option<&Label>) -> bool {
    label.is_some_and(|label| label.kept.is_some())
}

impl EraseTarget {
    fn add_to(&self, counts: &mut EraseCounts) {
        counts.responses += u64::from(self.status.is_some());
        counts.kept_keys += u64::from(has_kept_key(self.label.as_ref()));
        let operation = self.operation.as_deref().unwrap_or(NO_ROUTE);
        *counts.operations.entry(operation.to_owned()).or_default() += 1;
    }
}

/// Writes the targets to the audit log, and then erases them. Each one that was not erased gets a second line
/// there.
async fn audit_and_erase(
    gateway: &Gateway,
    targets: &[EraseTarget],
    author: &Author,
    remote: SocketAddr,
    whose: &Whose,
    counts: &mut EraseCounts,
) -> Result<(), Rejection> {
    let selected_by = match whose {
        Whose::Scope(_) => "scope",
        Whose::Like(_) => "like",
        Whose::Record(_) => "record",
        Whose::Unlabelled => "unlabelled",
    };
    let line = |event: &str, target: &EraseTarget| {
        json!({
            "at": format_timestamp(now()),
            "event": event,
            "identity": target.identity.to_hex(),
            "operation": target.operation,
            "fence": target.fence.0,
            "selected_by": selected_by,
            "by": author.by,
            "note": author.note,
            "remote": remote.to_string(),
        })
    };
    let lines: Vec<Value> = targets.iter().map(|target| line("erase", target)).collect();
    gateway.audit.announce(&lines).await.map_err(Rejection::audit)?;

    let calls: Vec<_> = targets.iter().map(|target| erase_one(gateway, target)).collect();
    let results: Vec<_> = stream::iter(calls).buffered(COMMANDS_AT_ONCE).collect().await;
    let mut not_erased = Vec::new();
    let mut failure = None;
    for (target, result) in targets.iter().zip(results) {
        match result {
            Ok(true) => {
                target.add_to(counts);
                tracing::info!(
                    target: "oncegate_audit",
                    identity = target.identity.to_hex(),
                    operation = target.operation.as_deref(),
                    fence = target.fence.0,
                    by = ?author.by,
                    "a record was erased"
                );
                continue;
            }
            // The record has expired or was erased by somebody else, or it runs again.
            Ok(false) => {
                let found = gateway.store.peek(&target.identity).await;
                let is_taken =
                    |record: Record| record.claim.fence != target.fence || is_running(&record);
                match found {
                    Ok(record) => counts.running += u64::from(record.is_some_and(is_taken)),
                    Err(error) => failure = Some(error),
                }
            }
            Err(error) => failure = Some(error),
        }
        not_erased.push(line("not-erased", target));
    }
    if let Err(error) = gateway.audit.append_all(&not_erased).await {
        tracing::error!(
            target: "oncegate_audit",
            records = not_erased.len(),
            %error,
            "records were not erased, although the audit log says so"
        );
    }
    match failure {
        // Other records of the page may be erased already.
        Some(error) => {
            log_failure(&error);
            Err(Rejection::Store(Certainty::MaybeApplied))
        }
        None => Ok(()),
    }
}

async fn erase_one(gateway: &Gateway, target: &EraseTarget) -> Result<bool, Error> {
    let digests = target.label.as_ref().map(Label::digests).unwrap_or_default();
    // The status matters only for a completed record, which always has one.
    let status = target.status.unwrap_or(200);
    gateway.store.erase(&target.identity, target.fence, status, digests).await
}
