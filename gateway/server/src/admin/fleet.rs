//! `GET /fleet`: the gateways that use the store, and how they differ.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use oncegate_admin_api as api;

use super::sorted_json::SortedJson;
use super::values;
use crate::base::clock::{YEAR_10000, from_seconds};
use crate::exchange::gateway::Gateway;

/// If the store takes longer, or is unavailable, the response shows the member list as it was last read.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn show(State(gateway): State<Arc<Gateway>>) -> SortedJson<api::Fleet> {
    let membership = &gateway.fleet.membership;
    drop(tokio::time::timeout(REFRESH_TIMEOUT, membership.refresh()).await);
    let snapshot = membership.snapshot.load_full();
    let mut members: Vec<_> = snapshot.member_list.listed().collect();
    members.sort_by_key(|&(_, member)| (member.state(), &member.name, member.since));
    let gateways = members.into_iter().map(|(id, member)| api::FleetMember {
        id: id.to_owned(),
        name: member.name.clone(),
        version: member.version.clone(),
        policy_digest: member.policy.clone(),
        since: time(member.since),
        last_seen: time(member.seen),
        state: member.state().as_str().to_owned(),
        is_this: *id == gateway.fleet.handle.id,
    });
    let differences = snapshot.differences.iter().map(|difference| api::FleetDifference {
        what: difference.what.clone(),
        since: time(difference.since),
        can_run_twice: difference.can_run_twice,
        detail: difference.detail.clone(),
    });
    SortedJson(api::Fleet {
        gateways: gateways.collect(),
        has_unlisted: snapshot.member_list.unlisted_since().is_some(),
        differences: differences.collect(),
    })
}

/// Converts seconds since 1970. The value comes from the store, so it is capped at the last time that can be
/// formatted.
fn time(seconds: u64) -> api::Time {
    values::time(from_seconds(seconds.min(YEAR_10000 - 1)))
}
