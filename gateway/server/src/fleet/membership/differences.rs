//! Keeps the list of differences between the gateways that share a store, and logs those that last.
//!
//! A gateway stores a summary of its policy's settings, its *profile*. Profiles are read from the store only
//! while running gateways have different ones, and compared only when these change.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use oncegate_store::metadata_names::PROFILE_PREFIX;

use super::compare::{self, FleetDifference, Group};
use super::member_list::{Member, MemberList};
use super::profile::Profile;
use super::sealing;
use crate::fleet::handle::Handle;

/// How many different profiles are read. Further ones count as policies that cannot be compared.
const PROFILES_MAX: usize = 16;
/// A shorter difference is usual during a reload, and is not logged.
const LOG_AFTER: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Differences {
    profiles: HashMap<String, Arc<Profile>>,
    /// What `of_policies` was made from: each policy's digest and gateways, and whether it was read.
    compared: Vec<(String, Group, bool)>,
    of_policies: Vec<FleetDifference>,
    /// The current differences, by their `what`.
    known: HashMap<String, Known>,
}

struct Known {
    since: u64,
    /// When it was first seen. `None` once it is in the log.
    unlogged_since: Option<Instant>,
}

/// The name of a profile's metadata value.
pub(super) fn profile_name(digest: &str) -> String {
    format!("{PROFILE_PREFIX}{digest}")
}

impl Differences {
    pub(super) async fn of(
        &mut self,
        handle: &Handle,
        member_list: &MemberList,
    ) -> Vec<FleetDifference> {
        let running: Vec<&Member> = member_list.running().collect();
        self.compare_policies(handle, &running).await;
        let mut found = self.of_policies.clone();
        found.extend(sealing::differences(&running, member_list.may_have_unlisted()));
        found.extend(compare::versions(&running, member_list.unlisted_since()));
        self.remember(&mut found);
        found
    }

    async fn compare_policies(&mut self, handle: &Handle, running: &[&Member]) {
        let mut groups = compare::groups(running, |member| &member.policy);
        if groups.len() == 1 {
            groups.clear();
        }
        self.profiles.retain(|name, _| groups.contains_key(name));
        for name in groups.keys().take(PROFILES_MAX) {
            if !self.profiles.contains_key(name)
                && let Some(profile) = read(handle, name).await
            {
                self.profiles.insert(name.clone(), Arc::new(profile));
            }
        }
        let input = groups.into_iter().map(|(name, group)| {
            let is_read = self.profiles.contains_key(&name);
            (name, group, is_read)
        });
        let input: Vec<(String, Group, bool)> = input.collect();
        if input != self.compared {
            let policies = input.iter();
            let policies =
                policies.map(|(name, group, _)| (group.clone(), self.profiles.get(name).cloned()));
            let policies: Vec<_> = policies.collect();
            self.of_policies =
                handle.blocking_pool.run(async move { compare::policies(&policies) }).await;
            self.compared = input;
        }
    }

    /// Gives each difference the `since` that it had when it was first found, because restarting one of the
    /// gateways would move that time. Logs a difference once it has lasted for `LOG_AFTER`.
    fn remember(&mut self, found: &mut [FleetDifference]) {
        let mut before = std::mem::take(&mut self.known);
        for FleetDifference { what, since, can_run_twice, detail } in found {
            let new = || Known { since: *since, unlogged_since: Some(Instant::now()) };
            let mut known = before.remove(what.as_str()).unwrap_or_else(new);
            *since = known.since;
            if known.unlogged_since.take_if(|at| at.elapsed() >= LOG_AFTER).is_some() {
                match can_run_twice {
                    true => {
                        tracing::error!(%what, %detail, "gateways differ, and a key can run twice")
                    }
                    false => tracing::warn!(%what, %detail, "gateways differ"),
                }
            }
            self.known.insert(what.clone(), known);
        }
    }
}

async fn read(handle: &Handle, name: &str) -> Option<Profile> {
    let text = handle.store.metadata(&profile_name(name)).await.ok()??;
    handle.blocking_pool.run(async move { serde_json::from_slice(&text).ok() }).await
}
