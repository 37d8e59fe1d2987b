//! `POST /keys/labels`: lists records with their *labels*, which hold a digest of each record's key.
//! `oncegate keys reconcile` uses it to compare records with an export of the keys that the upstream has
//! executed.
//!
//! The client hashes the upstream's keys and compares the digests, so it never sends those keys. The call scans
//! the store and does not use the index of unknown outcomes, which may be incomplete. It changes nothing.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use http::HeaderMap;
use oncegate_admin_api::{self as api, LabelsFilter, LabelsRequest, Progress};
use oncegate_core::{
    Identity, Record, State as RecordState, Timestamp, TombstoneReason, hex, unhex,
};
use oncegate_store::ScanFilter;
use sha2::{Digest, Sha256};

use super::rejection::{Rejection, read};
use super::sorted_json::SortedJson;
use super::unknown::parse_time;
use super::values::{by_name, timestamp};
use super::walk::{OperationNames, Walk, with_labels};
use crate::base::clock::now;
use crate::base::owner;
use crate::exchange::gateway::Gateway;
use crate::fleet::resolution::{fence_of, is_unsettled, reason_of, rules_of};
use crate::records::label::{KeyDigest, Label, has_several_kinds};

/// Room for 100,000 digests.
const REQUEST_BYTES_MAX: usize = 4 << 20;

pub(super) async fn list(
    State(gateway): State<Arc<Gateway>>,
    headers: HeaderMap,
    body: Body,
) -> Result<SortedJson<api::LabelsPage>, Rejection> {
    let LabelsRequest { state, key_digests, operation, began, from } =
        read(&headers, body, REQUEST_BYTES_MAX).await?;
    let generation = gateway.generation.load_full();
    let names = OperationNames::of(&generation.policy);
    let operation = operation.as_deref();
    names.check(operation)?;
    let wanted = key_digests.as_deref().map(parse_digests).transpose()?;
    let time = |text: &str| parse_time(text).map_err(|rule| Rejection::field("began", rule));
    let began = match began {
        Some((since, until)) => Some(time(&since)?..=time(&until)?),
        None => None,
    };
    let filter = match state {
        LabelsFilter::Unknown => ScanFilter::Unknown,
        LabelsFilter::All => ScanFilter::All,
    };

    let mut walk = Walk::new(&gateway, filter, from);
    let mut records = Vec::new();
    let mut unlabelled = BTreeMap::<&str, u64>::new();
    while let Some(part) = walk.part().await? {
        for (identity, record, label) in &with_labels(&gateway, part).await? {
            let name = names.name(record);
            // The marker of an expired record never has a label.
            if label.is_none() && !matches!(record.state, RecordState::Expired { .. }) {
                *unlabelled.entry(name.unwrap_or("-")).or_default() += 1;
            }
            let is_in_range = name == operation
                && began.as_ref().is_some_and(|began| began.contains(&record.reserved_at));
            let is_wanted = wanted.as_ref().is_none_or(|wanted| {
                label.as_ref().is_some_and(|label| is_in_range || wanted.contains(&label.key))
            });
            if is_wanted {
                records.push(labelled_record(identity, record, name, label.as_ref()));
            }
        }
    }
    let rules = operation.map(|operation| rules_of(&generation, operation)).unwrap_or_default();
    let several_kinds = generation.policy.routes.iter().any(|route| {
        route.guard.is_some()
            && operation == Some(route.operation.as_str())
            && has_several_kinds(&route.matcher)
    });
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    Ok(SortedJson(api::LabelsPage {
        namespace: gateway.namespace.clone(),
        at: timestamp(now()),
        after_ms: rules.upstream_timeout.map(|_| millis(rules.export_after())),
        upstream_timeout_ms: rules.upstream_timeout.map(millis),
        repeats_unknown: rules.repeats_unknown,
        several_kinds,
        scanned: walk.scanned as u64,
        unlabelled: by_name(unlabelled),
        records,
        next: walk.next,
    }))
}

fn parse_digests(texts: &[String]) -> Result<HashSet<KeyDigest>, Rejection> {
    let parse = |(index, text): (usize, &String)| {
        parse_digest(text).map_err(|rule| Rejection::field(format!("key_digests[{index}]"), rule))
    };
    texts.iter().enumerate().map(parse).collect()
}

/// Parses the digest of a key. The error is a message for the operator.
pub(super) fn parse_digest(text: &str) -> Result<KeyDigest, &'static str> {
    let digest = unhex(text).and_then(|bytes| KeyDigest::try_from(bytes).ok());
    digest.ok_or("must be 32 hexadecimal digits")
}

fn labelled_record(
    identity: &Identity,
    record: &Record,
    operation: Option<&str>,
    label: Option<&Label>,
) -> api::LabelledRecord {
    let (outcome, since) = outcome_of(record);
    let token = &record.claim.owner;
    // A superseded record is kept only for gateways of an earlier release, which may have forwarded another key
    // to the upstream. So its key does not count as forwarded. Probes follow the same rule.
    let is_forwarded =
        label.is_some_and(|label| label.is_forwarded) && !owner::is_superseded(token);
    let reason = reason_of(record).filter(|_| outcome == Progress::Unknown);
    api::LabelledRecord {
        identity: identity.to_hex(),
        operation: operation.map(str::to_owned),
        fence: fence_of(record).map(|fence| fence.0),
        // A digest, because the token is the right to change the record.
        execution: hex(&Sha256::digest(owner::execution_of(token))[..12]),
        outcome,
        reason: reason.map(|reason| reason.as_str().to_owned()),
        reserved_at: timestamp(record.reserved_at),
        since: timestamp(since),
        key_digest: label.map(|label| hex(&label.key)),
        kind_digest: label.and_then(|label| label.kind).map(|kind| hex(&kind)),
        request: label.and_then(|label| label.request.clone()),
        forwarded: is_forwarded,
        key: label.and_then(|label| label.kept.as_ref()).map(|kept| kept.key.expose().to_owned()),
    }
}

/// What is known about the execution, and since when.
fn outcome_of(record: &Record) -> (Progress, Timestamp) {
    let by_status = |status: u16| {
        if (200..300).contains(&status) { Progress::Succeeded } else { Progress::Ended }
    };
    match &record.state {
        RecordState::Unknown { at, .. } => (Progress::Unknown, *at),
        RecordState::Dispatched { lease_until } if is_unsettled(record, now()) => {
            (Progress::Unknown, *lease_until)
        }
        RecordState::Claimed { .. } | RecordState::Dispatched { .. } => {
            (Progress::Running, record.reserved_at)
        }
        RecordState::Completed { at, response } => (by_status(response.status), *at),
        RecordState::Tombstone { at, status, reason } if *reason != TombstoneReason::Resolved => {
            (by_status(*status), *at)
        }
        RecordState::Tombstone { at, .. } | RecordState::Expired { at } => (Progress::Ended, *at),
    }
}
