//! Decides when a gateway begins to *seal* (encrypt) stored responses with its key `sealing.current`. It waits
//! until all running gateways have that key, because a gateway without it would answer *unknown* for every
//! record that is sealed with it.
//!
//! A gateway that has begun never goes back. Otherwise one gateway that starts without keys would make all
//! gateways store responses unencrypted.

use oncegate_policy::process::Sealing;
use oncegate_store::SealingSwitch;

use super::compare::{FleetDifference, Group};
use super::member_list::{Member, MemberList};

/// This gateway's keys, and the one that it waits for.
#[derive(Debug, Default)]
pub(crate) struct SealingGate {
    switch: SealingSwitch,
    /// The id of `sealing.current`, until the fleet is ready for it.
    wanted: Option<String>,
    accepts_unsealed: bool,
    /// Whether a key was chosen from a member list. Until then `sealing.current` seals.
    has_chosen: bool,
}

impl SealingGate {
    pub(crate) fn new(switch: SealingSwitch, settings: &Sealing) -> Self {
        let wanted = switch.current().filter(|_| settings.wait_for_fleet).cloned();
        Self { switch, wanted, accepts_unsealed: settings.accept_unsealed, has_chosen: false }
    }

    /// Chooses the key for this member list, and writes the result into this gateway's entry.
    pub(crate) fn decide(&mut self, member_list: &MemberList, own_id: &str, own: &mut Member) {
        if let Some(wanted) = self.wanted.clone() {
            let others =
                member_list.listed().filter(|(id, member)| *id != own_id && member.ended.is_none());
            let others: Vec<&Member> = others.map(|(_, member)| member).collect();
            let chosen = self.choose(&wanted, &others, member_list.may_have_unlisted()).cloned();
            if chosen.as_ref() == Some(&wanted) {
                self.wanted = None;
            }
            if self.has_chosen && self.wanted.is_none() {
                tracing::info!("sealing: `sealing.current` is in use now");
            } else if !self.has_chosen && self.wanted.is_some() {
                let meanwhile = chosen.as_deref().map_or("none", name_of);
                tracing::warn!(
                    meanwhile,
                    "sealing: `sealing.current` is not used until every running gateway has that key"
                );
            }
            self.switch.select(chosen.as_ref());
            self.has_chosen = true;
        }
        own.opens = self.switch.ids().to_vec();
        (own.seals, own.waits_for) = (self.switch.current().cloned(), self.wanted.clone());
    }

    /// The key to seal with: `wanted` if that is safe, otherwise the best fallback. `None` means no sealing.
    fn choose<'a>(
        &'a self,
        wanted: &'a String,
        others: &[&Member],
        has_unlisted: bool,
    ) -> Option<&'a String> {
        // A key that another gateway already uses causes no new harm.
        let is_used = |key: &&String| others.iter().any(|other| other.seals.as_ref() == Some(*key));
        let is_shared =
            |key: &&String| !has_unlisted && others.iter().all(|other| other.opens.contains(*key));
        let keys = || self.switch.ids().iter();
        Some(wanted)
            .filter(|key| is_shared(key) || is_used(key))
            .or_else(|| keys().find(is_used))
            .or_else(|| keys().find(is_shared))
            .or_else(|| self.switch.current().filter(|_| self.has_chosen))
            // A gateway that refuses unsealed records must seal, or it would answer *unknown* for its own records.
            .or_else(|| (!self.accepts_unsealed).then_some(wanted))
    }
}

/// Keys that some gateways use or wait for, and others lack.
pub(crate) fn differences(running: &[&Member], may_have_unlisted: bool) -> Vec<FleetDifference> {
    let mut keys: Vec<&String> =
        running.iter().flat_map(|member| [&member.seals, &member.waits_for]).flatten().collect();
    keys.sort_unstable();
    keys.dedup();
    let difference = |key: &String| {
        let group_where = |fits: &dyn Fn(&Member) -> bool| {
            let found: Vec<&Member> =
                running.iter().copied().filter(|member| fits(member)).collect();
            (!found.is_empty()).then(|| Group::of(&found))
        };
        let lacking = group_where(&|member| !member.opens.contains(key));
        let using = group_where(&|member| member.seals.as_ref() == Some(key));
        let waiting = group_where(&|member| member.waits_for.as_ref() == Some(key));
        let (since, detail) = match (using, waiting, lacking) {
            (Some(using), _, Some(Group { names, since })) => (
                using.since.max(since),
                format!(
                    "in use at {}; missing at {names}, where its records are unknown",
                    using.names
                ),
            ),
            (None, Some(waiting), Some(Group { names, since })) => (
                waiting.since.max(since),
                format!("not in use yet at {}, because it is missing at {names}", waiting.names),
            ),
            (None, Some(Group { names, since }), None) if may_have_unlisted => {
                (since, format!("not in use yet at {names}, because unlisted gateways may lack it"))
            }
            (_, _, _) => return None,
        };
        let what = format!("sealing key `{}`", name_of(key));
        Some(FleetDifference { what, since, can_run_twice: false, detail })
    };
    keys.into_iter().filter_map(difference).collect()
}

fn name_of(id: &str) -> &str {
    id.split(':').next().unwrap_or(id)
}

#[cfg(test)]
mod tests {
    use oncegate_store::{Keyring, SealingKey};

    use super::*;

    /// A gateway with these keys that waits for the first one.
    fn gate(keys: &[&str], accepts_unsealed: bool) -> SealingGate {
        let key = |name: &&str| SealingKey::new(name, &[name.as_bytes()[0]; 32]).expect("a key");
        let ring = Keyring::new(keys.iter().map(key).collect(), keys.first().copied());
        let switch = ring.expect("a keyring").switch();
        SealingGate {
            wanted: switch.current().cloned(),
            switch,
            accepts_unsealed,
            has_chosen: false,
        }
    }

    /// A member list with one gateway, which has started alone with these keys.
    fn member_list_with(keys: &[&str]) -> MemberList {
        let mut member_list = MemberList::default();
        let mut other = Member::default();
        gate(keys, true).decide(&member_list, "other", &mut other);
        member_list.enter("other", other);
        member_list
    }

    fn key_for(gate: &mut SealingGate, member_list: &MemberList) -> String {
        let mut own = Member::default();
        gate.decide(member_list, "own", &mut own);
        own.seals.as_deref().map_or("none", name_of).to_owned()
    }

    #[test]
    fn a_gateway_waits_with_the_former_key_and_never_goes_back() {
        let mut own = gate(&["new", "old"], true);
        for (others, expected) in [
            (&[][..], "none"),
            (&["old"], "old"),
            (&[], "old"),
            (&["old", "new"], "new"),
            (&["old"], "new"),
            (&[], "new"),
        ] {
            assert_eq!(key_for(&mut own, &member_list_with(others)), expected, "{others:?}");
        }
    }

    #[test]
    fn unlisted_gateways_delay_only_a_key_that_nobody_uses() {
        for (others, expected) in [(&["old", "new"], "old"), (&["new", "old"], "new")] {
            let mut member_list = member_list_with(others);
            member_list.note_unlisted(0);
            assert_eq!(key_for(&mut gate(&["new", "old"], true), &member_list), expected);
        }
    }

    #[test]
    fn a_gateway_that_refuses_unsealed_records_writes_none() {
        assert_eq!(key_for(&mut gate(&["new"], false), &member_list_with(&[])), "new");
    }
}
