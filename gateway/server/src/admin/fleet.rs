//! `GET /fleet`: the gateways that use the store, and how they differ.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use serde_json::{Value, json};

use crate::base::clock::{YEAR_10000, from_seconds};
use crate::exchange::gateway::Gateway;
use crate::rules::epoch::format_time;

/// If the store takes longer, or is unavailable, the answer shows the member list as it was last read.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn show(State(gateway): State<Arc<Gateway>>) -> Json<Value> {
    let membership = &gateway.fleet.membership;
    drop(tokio::time::timeout(REFRESH_TIMEOUT, membership.refresh()).await);
    let snapshot = membership.snapshot.load_full();
    let mut members: Vec<_> = snapshot.member_list.listed().collect();
    members.sort_by_key(|&(_, member)| (member.state(), &member.name, member.since));
    let gateways = members.into_iter().map(|(id, member)| {
        json!({
            "id": id,
            "name": member.name,
            "version": member.version,
            "policy_digest": member.policy,
            "since": time(member.since),
            "last_seen": time(member.seen),
            "state": member.state().as_str(),
            "is_this": *id == gateway.fleet.handle.id,
        })
    });
    let differences = snapshot.differences.iter().map(|difference| {
        json!({
            "what": difference.what,
            "since": time(difference.since),
            "can_run_twice": difference.can_run_twice,
            "detail": difference.detail,
        })
    });
    Json(json!({
        "gateways": gateways.collect::<Vec<_>>(),
        "has_unlisted": snapshot.member_list.unlisted_since().is_some(),
        "differences": differences.collect::<Vec<_>>(),
    }))
}

fn time(seconds: u64) -> String {
    format_time(from_seconds(seconds.min(YEAR_10000 - 1)))
}
