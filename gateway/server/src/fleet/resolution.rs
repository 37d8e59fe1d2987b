//! Resolves keys with an unknown outcome: stores that the request was executed, or frees the key so that a
//! retry runs. Operators and probes (requests that ask the upstream) both use this.
//!
//! A resolution is checked, audited, applied and counted, in this order. The caller supplies the outcome, or
//! the evidence for freeing the key.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use oncegate_core::evidence::{self, CheckedResolve, Doubt, Evidence, Execution, Rules};
use oncegate_core::{
    Fence, Identity, OnUnknown, Record, Resolution, ResolveVerdict, State, StateName,
    StoredResponse, Timestamp, UnknownReason,
};
use oncegate_store::{Certainty, Error, ScanFilter};
use serde_json::{Value, json};

use super::handle::Handle;
use crate::base::clock::{self, now, rfc3339};
use crate::base::owner;
use crate::generation::Generation;
use crate::records::label::{Label, sent_key};
use crate::records::resolvers::{self, Resolved};
use crate::records::{intervention, label};
use crate::telemetry::audit::Author;

/// How many resolutions are sent to the store at a time.
const RESOLUTIONS_AT_ONCE: usize = 64;

/// The stable name: metric label, audit field and admin API value.
pub(crate) fn outcome_of(resolution: &Resolution) -> &'static str {
    match resolution {
        Resolution::Done(_) | Resolution::DoneNotKept { .. } => "completed",
        Resolution::NeverHappened => "never-happened",
        Resolution::Forgotten => "forgotten",
    }
}

/// The response as the audit log shows it, never with its body.
fn summary_of(resolution: &Resolution) -> Value {
    match resolution {
        Resolution::Done(response) => {
            json!({ "status": response.status, "body_bytes": response.body.len() })
        }
        Resolution::DoneNotKept { .. } => json!({ "kept": false }),
        Resolution::NeverHappened | Resolution::Forgotten => Value::Null,
    }
}

/// What an operator or a probe has found out about a record.
#[derive(Clone, Debug)]
pub(crate) enum Found {
    /// The request was executed.
    Completed { status: u16, response: Option<StoredResponse> },
    /// The reservation with this fence may be removed, if the evidence holds.
    Free(Evidence, Option<Fence>),
}

impl Found {
    /// What an operator has decided about `record`.
    pub(crate) fn by_operator(resolution: Resolution, record: &Record) -> Self {
        match resolution {
            Resolution::Done(response) => {
                Self::Completed { status: response.status, response: Some(response) }
            }
            Resolution::DoneNotKept { status } => Self::Completed { status, response: None },
            Resolution::NeverHappened => Self::Free(Evidence::Operator, fence_of(record)),
            Resolution::Forgotten => Self::Free(Evidence::OperatorForgets, fence_of(record)),
        }
    }

    /// See [`outcome_of`].
    pub(crate) fn outcome(&self) -> &'static str {
        outcome_of(&match self {
            Self::Completed { status, .. } => Resolution::DoneNotKept { status: *status },
            Self::Free(Evidence::OperatorForgets, _) => Resolution::Forgotten,
            Self::Free(..) => Resolution::NeverHappened,
        })
    }
}

/// The policy's settings for the unknown outcomes of an operation. Several routes can share an operation,
/// and a record does not name its route. So the most cautious value of each setting is used.
pub(crate) fn rules_of(generation: &Generation, operation: &str) -> Rules {
    let mut rules = Rules { generation: generation.number, ..Rules::default() };
    for route in
        generation.policy.routes.iter().filter(|route| route.operation.as_str() == operation)
    {
        let Some(guard) = &route.guard else { continue };
        rules.upstream_timeout = rules.upstream_timeout.max(Some(route.upstream_timeout));
        rules.probe_after = rules.probe_after.max(guard.probe.as_ref().map(|probe| probe.after));
        rules.forwards_keys |= guard.forward_as.is_some();
        rules.repeats_unknown |= guard.on_unknown == OnUnknown::Retry || guard.receipts;
    }
    rules
}

#[derive(Clone, Debug)]
pub(crate) enum Resolver {
    /// A person, by the admin API: `Proof::Operator`.
    Operator { author: Author, remote: SocketAddr },
    /// The status probe of the route with this operation: `Proof::Probe`.
    Probe { operation: String },
}

impl Resolver {
    /// The stable name: metric label and audit field.
    pub(crate) fn source(&self) -> &'static str {
        match self {
            Self::Operator { .. } => "operator",
            Self::Probe { .. } => "probe",
        }
    }

    /// Name, note and address for the audit log.
    fn author(&self) -> (&str, Option<&str>, Option<SocketAddr>) {
        match self {
            Self::Operator { author: Author { by, note }, remote } => {
                (by, note.as_deref(), Some(*remote))
            }
            Self::Probe { .. } => ("probe", None, None),
        }
    }
}

#[derive(Debug)]
pub(crate) enum NotResolved {
    /// The record has changed to this state.
    MovedOn(StateName),
    NoRecord,
    /// The evidence does not free the record, which has this state.
    Doubt(Doubt, StateName),
    Store(Error),
    /// The audit log could not be written.
    Audit(std::io::Error),
}

/// Whether a record looks resolvable at `now`. The store has the final decision.
pub(crate) fn is_unsettled(record: &Record, now: Timestamp) -> bool {
    ScanFilter::Unknown.admits(record, now)
}

pub(crate) fn is_unreadable(record: &Record) -> bool {
    reason_of(record) == Some(UnknownReason::Unreadable)
}

/// Why the outcome is unknown. For a dispatched record, assumes that its lease has expired.
pub(crate) fn reason_of(record: &Record) -> Option<UnknownReason> {
    match record.state {
        State::Unknown { reason, .. } => Some(reason),
        State::Dispatched { .. } => Some(UnknownReason::LeaseOver),
        State::Claimed { .. }
        | State::Completed { .. }
        | State::Tombstone { .. }
        | State::Expired { .. } => None,
    }
}

/// The retention for a resolved record, which is the same as for a finished one.
///
/// A record has no field for its retention. Usually it is the time from the moment when the outcome
/// became unknown until the record expires. But if that time equals the route's `keep_unknown`, the
/// setting may have prolonged it. The retention then comes from the record's label.
fn retention_of(handle: &Handle, record: &Record, label: Option<&Label>) -> Duration {
    let from = match record.state {
        State::Unknown { at, .. } => at,
        State::Dispatched { lease_until } => lease_until,
        State::Claimed { .. }
        | State::Completed { .. }
        | State::Tombstone { .. }
        | State::Expired { .. } => record.reserved_at,
    };
    let kept = record.expires_at.since(from);
    let is_prolonged = handle.generation.load().policy.routes.iter().any(|route| {
        route.guard.as_ref().is_some_and(|guard| guard.keep_unknown == kept)
            && owner::is_of(&record.claim.owner, &route.operation)
    });
    label.filter(|_| is_prolonged).map_or(kept, |label| label.retention)
}

/// Resolves `record`, but not a later reservation of its key. The caller must read `record` from the
/// store after it has obtained `found`, because the checks need the record's current state.
pub(crate) async fn resolve(
    handle: &Arc<Handle>,
    identity: Identity,
    record: Record,
    found: Found,
    resolver: Resolver,
) -> Result<(), NotResolved> {
    let results = resolve_many(handle, vec![(identity, record, found)], resolver).await;
    results.map_err(NotResolved::Audit)?.pop().expect("one result for each record")
}

/// Returns the results of the records in order. The error means that the audit log could not be written. Runs
/// in its own task, so that it finishes even if the caller is cancelled.
pub(crate) async fn resolve_many(
    handle: &Arc<Handle>,
    records: Vec<(Identity, Record, Found)>,
    resolver: Resolver,
) -> std::io::Result<Vec<Result<(), NotResolved>>> {
    let task_handle = Arc::clone(handle);
    let work = async move { audit_and_resolve(&task_handle, &records, &resolver).await };
    let ended = handle.tasks.spawn(work).await;
    ended.unwrap_or_else(|_panicked| Err(std::io::Error::other("the gateway failed")))
}

/// Checks all records, writes their audit lines with one sync of the file, and then resolves them. A record
/// that fails its check is not tried, and has no line.
async fn audit_and_resolve(
    handle: &Handle,
    records: &[(Identity, Record, Found)],
    resolver: &Resolver,
) -> std::io::Result<Vec<Result<(), NotResolved>>> {
    let checks: Vec<_> = records
        .iter()
        .map(|(id, record, found)| check(handle, id, record, found, resolver))
        .collect();
    let checked: Vec<_> = stream::iter(checks).buffered(RESOLUTIONS_AT_ONCE).collect().await;
    let is_tried: Vec<bool> = checked.iter().map(Result::is_ok).collect();
    let mut lines = Vec::new();
    let mut calls = Vec::new();
    for ((identity, record, _), event) in records.iter().zip(checked) {
        let operation = operation_of(handle, record, resolver);
        if let Ok(event) = &event {
            let found = event.resolution();
            lines.push(audit_line(identity, operation.as_deref(), record, found, resolver));
        }
        // This only creates the future. It runs below, after the audit lines have been written.
        calls.push(apply(handle, identity, record, event, operation, resolver));
    }
    match resolver {
        Resolver::Operator { .. } => handle.audit.announce(&lines).await?,
        Resolver::Probe { .. } => handle.audit.announce_for_probe(&lines).await?,
    }
    let results: Vec<_> = stream::iter(calls).buffered(RESOLUTIONS_AT_ONCE).collect().await;
    remember_resolver(handle, records, &results, resolver).await;
    // The audit log already lists each tried record as resolved. Correct that for those that failed.
    lines.clear();
    for (((identity, record, _), result), is_tried) in records.iter().zip(&results).zip(is_tried) {
        let why = result.as_ref().err().filter(|_| is_tried);
        lines.extend(why.map(|why| failure_line(identity, record, why)));
    }
    if let Err(error) = handle.audit.append_all(&lines).await {
        for line in &lines {
            tracing::error!(
                target: "oncegate_audit",
                identity = line["identity"].as_str(),
                result = line["result"].as_str(),
                %error,
                "a key was not resolved, although the audit log says so"
            );
        }
    }
    Ok(results)
}

async fn remember_resolver(
    handle: &Handle,
    records: &[(Identity, Record, Found)],
    results: &[Result<(), NotResolved>],
    resolver: &Resolver,
) {
    let mut resolutions = Vec::new();
    for ((identity, record, found), _) in
        records.iter().zip(results).filter(|(_, result)| result.is_ok())
    {
        let resolved = Resolved {
            outcome: found.outcome().to_owned(),
            source: resolver.source().to_owned(),
            by: resolver.author().0.to_owned(),
            at: now().0,
            fence: fence_of(record).map(|fence| fence.0),
        };
        resolutions.push((*identity, resolved));
    }
    resolvers::remember(&handle.store, resolutions).await;
}

/// Makes the event for the store. Evidence for freeing a key is first checked against the record, its
/// label (the details stored beside it) and the current policy.
async fn check(
    handle: &Handle,
    identity: &Identity,
    record: &Record,
    found: &Found,
    resolver: &Resolver,
) -> Result<CheckedResolve, NotResolved> {
    let label = match found {
        Found::Free(Evidence::Operator | Evidence::OperatorForgets, _) => None,
        Found::Free(..) | Found::Completed { .. } => {
            label::of(&handle.store, identity, record).await.map_err(NotResolved::Store)?
        }
    };
    match found.clone() {
        Found::Completed { status, mut response } => {
            if let (Some(response), Some(label)) = (&mut response, &label) {
                label.add_to(response);
            }
            let retention = retention_of(handle, record, label.as_ref());
            Ok(CheckedResolve::completed(fence_of(record), status, response, retention))
        }
        Found::Free(evidence, fence) => {
            let operation = operation_of(handle, record, resolver).unwrap_or_default();
            let rules = rules_of(&handle.generation.load(), &operation);
            let execution = Execution::of(record, sent_key(label.as_ref()));
            let freed = evidence::free(&evidence, fence, &execution, &rules);
            freed.map_err(|doubt| NotResolved::Doubt(doubt, record.state_name()))
        }
    }
}

async fn apply(
    handle: &Handle,
    identity: &Identity,
    record: &Record,
    checked: Result<CheckedResolve, NotResolved>,
    operation: Option<String>,
    resolver: &Resolver,
) -> Result<(), NotResolved> {
    let event = checked?;
    let outcome = outcome_of(event.resolution());
    let removes = event.proof().is_some();
    match handle.store.resolve(identity, event).await.map_err(NotResolved::Store)? {
        ResolveVerdict::Resolved => {
            if removes {
                intervention::note_removal(&handle.store, identity, record, now()).await;
            }
            handle.metrics.resolved(outcome, resolver.source());
            log_resolution(identity, operation.as_deref(), record, outcome, resolver);
            handle.waiters.wake(identity);
            Ok(())
        }
        ResolveVerdict::MovedOn(state) => Err(NotResolved::MovedOn(state)),
        ResolveVerdict::NoRecord => Err(NotResolved::NoRecord),
    }
}

/// For an operator, the operation comes from the owner token, if its route still exists.
fn operation_of(handle: &Handle, record: &Record, resolver: &Resolver) -> Option<String> {
    if let Resolver::Probe { operation } = resolver {
        return Some(operation.clone());
    }
    let generation = handle.generation.load();
    let operation = owner::operation_of(&record.claim.owner, &generation.policy)?;
    Some(operation.as_str().to_owned())
}

fn audit_line(
    identity: &Identity,
    operation: Option<&str>,
    record: &Record,
    found: &Resolution,
    resolver: &Resolver,
) -> Value {
    let (by, note, remote) = resolver.author();
    json!({
        "at": rfc3339(clock::wall()),
        "event": "resolve",
        "identity": identity.to_hex(),
        "operation": operation,
        "fence": record.claim.fence.0,
        "state": record.state_name().as_str(),
        "reason": reason_of(record).map(UnknownReason::as_str),
        "outcome": outcome_of(found),
        "answer": summary_of(found),
        "source": resolver.source(),
        "by": by,
        "note": note,
        "remote": remote.map(|remote| remote.to_string()),
    })
}

/// The second audit line of a resolution that failed.
fn failure_line(identity: &Identity, record: &Record, why: &NotResolved) -> Value {
    let (result, state) = match why {
        NotResolved::MovedOn(state) | NotResolved::Doubt(_, state) => {
            ("moved-on", Some(state.as_str()))
        }
        NotResolved::NoRecord => ("no-record", None),
        NotResolved::Store(error) if error.certainty() == Certainty::MaybeApplied => {
            ("maybe-applied", None)
        }
        NotResolved::Store(_) | NotResolved::Audit(_) => ("not-applied", None),
    };
    json!({
        "at": rfc3339(clock::wall()),
        "event": "not-resolved",
        "identity": identity.to_hex(),
        "fence": record.claim.fence.0,
        "result": result,
        "state": state,
    })
}

/// Free text is escaped, so that the log event stays on one line.
fn log_resolution(
    identity: &Identity,
    operation: Option<&str>,
    record: &Record,
    outcome: &'static str,
    resolver: &Resolver,
) {
    let (by, note, remote) = resolver.author();
    tracing::info!(
        target: "oncegate_audit",
        identity = identity.to_hex(),
        operation,
        fence = record.claim.fence.0,
        state = record.state_name().as_str(),
        reason = reason_of(record).map(UnknownReason::as_str),
        outcome,
        source = resolver.source(),
        by = ?by,
        note = note.map(tracing::field::debug),
        remote = remote.map(tracing::field::display),
        "a key was resolved"
    );
}

/// `None` for a record that cannot be read.
pub(crate) fn fence_of(record: &Record) -> Option<Fence> {
    (!is_unreadable(record)).then_some(record.claim.fence)
}
