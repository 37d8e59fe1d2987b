//! Places a gateway's heartbeats in a Redis Cluster: one on each primary, because each primary can lose
//! its data independently. A *heartbeat* is a number that the gateway writes regularly to detect lost writes.
//! Each of these keys is called a *shard* here, and its hash tag is chosen so that it lands on the wanted primary.
//!
//! A heartbeat is an ordinary key, so it moves with its slot. After a resharding, a primary without
//! a heartbeat gets one, and a primary with several keeps one.

use std::collections::HashSet;

use super::slots::{SlotMap, slot_of};
use super::target::Address;
use crate::Heartbeat;

/// The prefix of a heartbeat's hash tag. It cannot collide with a record's, which is hexadecimal.
pub(super) const TAG_PREFIX: &str = "sign-";
/// How many tags are tried. Together they cover every slot.
const TAGS_MAX: u32 = 1 << 20;

/// The heartbeat keys of one gateway, in the order of the result of [`crate::Store::heartbeat`].
#[derive(Debug, Default)]
pub(super) struct HeartbeatShards(Vec<Shard>);

#[derive(Debug)]
struct Shard {
    /// The hash tag of the key.
    tag: String,
    slot: u16,
    /// Whether an earlier shard is on the same primary, so that this one can be dropped.
    is_spare: bool,
    /// Whether it has not replied at this position of the list yet. The caller compares heartbeats by position, so
    /// until then it would compare this shard with the number of another one.
    is_new: bool,
}

impl HeartbeatShards {
    /// Adds a shard for each primary that has none. Returns the tags of all shards.
    pub(super) fn cover(&mut self, map: &SlotMap) -> Vec<String> {
        let owners = map.owners();
        let mut ranges = owners.clone();
        ranges.dedup();
        let mut uncovered: HashSet<&Address> = ranges.into_iter().flatten().collect();
        for shard in &mut self.0 {
            let owner = owners[usize::from(shard.slot)];
            shard.is_spare = owner.is_some_and(|owner| !uncovered.remove(owner));
        }
        let mut tags = tags();
        while !uncovered.is_empty()
            && let Some((tag, slot)) = tags.next()
        {
            if owners[usize::from(slot)].is_some_and(|owner| uncovered.remove(owner)) {
                self.0.push(Shard { tag, slot, is_spare: false, is_new: true });
            }
        }
        self.0.iter().map(|shard| shard.tag.clone()).collect()
    }

    /// Takes the values that writing `number` replaced, and returns the result for the caller.
    ///
    /// A spare shard is dropped only here, after one read on its new primary. That read detects a
    /// slot that was reassigned without its keys.
    pub(super) fn update(&mut self, mut found: Vec<Heartbeat>, number: u64) -> Vec<Heartbeat> {
        for (position, heartbeat) in found.iter_mut().enumerate().rev() {
            let Some(shard) = self.0.get_mut(position).filter(|_| *heartbeat != Heartbeat::Away)
            else {
                continue;
            };
            if std::mem::take(&mut shard.is_new) {
                // There is no earlier number to compare with, so report one that does not look like a loss.
                *heartbeat = match heartbeat {
                    Heartbeat::Unconfirmed(_) => Heartbeat::Unconfirmed(Some(number)),
                    Heartbeat::Number(_) | Heartbeat::Nothing | Heartbeat::Away => {
                        Heartbeat::Number(number)
                    }
                };
            }
            if shard.is_spare {
                self.0.swap_remove(position);
                if let Some(moved) = self.0.get_mut(position) {
                    moved.is_new = true;
                }
            }
        }
        found
    }
}

/// Candidate hash tags, each with its slot.
fn tags() -> impl Iterator<Item = (String, u16)> {
    (0..TAGS_MAX).map(|number| {
        let tag = format!("{TAG_PREFIX}{number}");
        let slot = slot_of(&tag);
        (tag, slot)
    })
}

#[cfg(test)]
mod tests {
    use super::super::slots::SLOTS;
    use super::*;

    /// A map from pairs of first slot and port.
    fn map(firsts: &[(u16, u16)]) -> SlotMap {
        let ends = firsts.iter().skip(1).map(|(first, _)| *first).chain([SLOTS]);
        let range = |(&(first, port), end): (&(u16, u16), u16)| {
            let node = vec![redis::Value::Nil, redis::Value::Int(port.into())];
            let ends = [first, end - 1].map(|slot| redis::Value::Int(slot.into()));
            redis::Value::Array(ends.into_iter().chain([redis::Value::Array(node)]).collect())
        };
        let reply = redis::Value::Array(firsts.iter().zip(ends).map(range).collect());
        SlotMap::read(&reply, &Address { host: "redis".to_owned(), port: 0 }).expect("a map")
    }

    /// The sorted ports of the primaries that get a heartbeat.
    fn covered_ports(shards: &mut HeartbeatShards, map: &SlotMap) -> Vec<u16> {
        let port = |tag: &String| map.primary(slot_of(tag)).expect("an owner").port;
        let mut ports: Vec<u16> = shards.cover(map).iter().map(port).collect();
        ports.sort_unstable();
        ports
    }

    #[test]
    fn every_slot_has_a_tag() {
        let mut slots = HashSet::new();
        assert!(tags().any(|(_, slot)| slots.insert(slot) && slots.len() == usize::from(SLOTS)));
    }

    #[test]
    fn each_primary_gets_one_heartbeat_whatever_its_slots() {
        let many: Vec<(u16, u16)> = (0..200).map(|port| (port * 80, port)).collect();
        assert_eq!(
            covered_ports(&mut HeartbeatShards::default(), &map(&many)),
            Vec::from_iter(0..200)
        );
        let uneven = map(&[(0, 1), (7, 2), (8, 1), (9_000, 3), (9_001, 1)]);
        assert_eq!(covered_ports(&mut HeartbeatShards::default(), &uneven), [1, 2, 3]);
    }

    #[test]
    fn a_spare_heartbeat_is_read_once_more_and_then_dropped() {
        let mut shards = HeartbeatShards::default();
        let tags = shards.cover(&map(&[(0, 1), (5_000, 2), (10_000, 3)]));
        assert_eq!(shards.update(vec![Heartbeat::Nothing; 3], 1), [Heartbeat::Number(1); 3]);
        // The primary of the first shard takes over all slots of the second, without their keys.
        let third = slot_of(&tags[2]);
        let merged = map(&[(0, 1), (third, 3), (third + 1, 1)]);
        assert_eq!(shards.cover(&merged), tags);
        let away = vec![Heartbeat::Number(1), Heartbeat::Away, Heartbeat::Number(1)];
        assert_eq!(shards.update(away.clone(), 2), away);
        assert_eq!(shards.cover(&merged), tags);
        let lost = vec![Heartbeat::Number(2), Heartbeat::Nothing, Heartbeat::Away];
        assert_eq!(shards.update(lost.clone(), 3), lost);
        // The third shard is the second now. Its last number is lower than that of this position.
        assert_eq!(shards.cover(&merged), [tags[0].clone(), tags[2].clone()]);
        let found = vec![Heartbeat::Number(3), Heartbeat::Number(2)];
        assert_eq!(shards.update(found, 4), [Heartbeat::Number(3), Heartbeat::Number(4)]);
    }
}
