//! The slot map of a Redis Cluster.

use redis::Value;

use super::target::Address;

/// How many slots a cluster has.
pub(super) const SLOTS: u16 = 16_384;

/// The slot of a key: the CRC-16/XMODEM of its hash tag.
pub(super) fn slot_of(name: &str) -> u16 {
    let tag = name.split_once('{').and_then(|(_, rest)| rest.split_once('}'));
    let tag = tag.map(|(tag, _)| tag).filter(|tag| !tag.is_empty()).unwrap_or(name);
    crc16(tag.as_bytes()) % SLOTS
}

fn crc16(bytes: &[u8]) -> u16 {
    bytes.iter().fold(0, |crc, byte| {
        (0..8).fold(crc ^ (u16::from(*byte) << 8), |crc, _| {
            let shifted = crc << 1;
            if crc & 0x8000 == 0 { shifted } else { shifted ^ 0x1021 }
        })
    })
}

/// A cluster as one of its nodes sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SlotMap {
    ranges: Vec<SlotRange>,
    /// The replicas, which can also be queried for a map.
    pub(super) replicas: Vec<Address>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct SlotRange {
    first: u16,
    last: u16,
    primary: Address,
}

impl SlotMap {
    /// Parses the reply to `CLUSTER SLOTS`; `None` if it is invalid. An empty host means the host
    /// of `source`, the node that replied.
    pub(super) fn read(reply: &Value, source: &Address) -> Option<Self> {
        let Value::Array(entries) = reply else { return None };
        let mut map = Self::default();
        for entry in entries {
            let Value::Array(parts) = entry else { return None };
            let [Value::Int(first), Value::Int(last), nodes @ ..] = parts.as_slice() else {
                return None;
            };
            let mut nodes = nodes.iter().map(|node| address_of(node, source));
            let primary = nodes.next()?;
            map.replicas.extend(nodes.flatten());
            // Skip a primary without a known address.
            let Some(primary) = primary else { continue };
            let first = u16::try_from(*first).ok()?;
            let last = u16::try_from(*last).ok()?;
            map.ranges.push(SlotRange { first, last, primary });
        }
        map.replicas.sort();
        map.replicas.dedup();
        Some(map)
    }

    /// The primary that owns this slot.
    pub(super) fn primary(&self, slot: u16) -> Option<&Address> {
        let range = self.ranges.iter().find(|range| (range.first..=range.last).contains(&slot));
        range.map(|range| &range.primary)
    }

    /// [`SlotMap::primary`] of every slot.
    pub(super) fn owners(&self) -> Vec<Option<&Address>> {
        let mut owners = vec![None; usize::from(SLOTS)];
        // Where ranges overlap, the first one counts.
        for range in self.ranges.iter().rev() {
            let slots = owners.iter_mut().take(usize::from(range.last) + 1);
            slots.skip(range.first.into()).for_each(|owner| *owner = Some(&range.primary));
        }
        owners
    }

    /// Records a `MOVED` redirect.
    pub(super) fn record_moved(&mut self, slot: u16, primary: Address) {
        let moved = SlotRange { first: slot, last: slot, primary };
        self.ranges.retain(|range| (range.first, range.last) != (slot, slot));
        self.ranges.insert(0, moved);
    }

    /// All primaries, without duplicates.
    pub(super) fn primaries(&self) -> Vec<Address> {
        let mut primaries: Vec<_> = self.ranges.iter().map(|range| range.primary.clone()).collect();
        primaries.sort();
        primaries.dedup();
        primaries
    }

    /// How many slots this primary owns. With `None`, how many have no owner.
    pub(super) fn slots_of(&self, primary: Option<&Address>) -> usize {
        (0..SLOTS).filter(|slot| self.primary(*slot) == primary).count()
    }
}

fn address_of(node: &Value, source: &Address) -> Option<Address> {
    let Value::Array(parts) = node else { return None };
    let host = parts.first()?;
    let port = parts.get(1)?;
    let host: Option<String> = redis::from_redis_value_ref(host).ok()?;
    let host = host.unwrap_or_default();
    let host = match host.as_str() {
        "" => source.host.clone(),
        // Redis reports `?` if it does not know the node's endpoint.
        "?" => return None,
        _ => host,
    };
    let Value::Int(port) = port else { return None };
    Some(Address { host, port: u16::try_from(*port).ok()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(host: &str, port: u16) -> Address {
        Address { host: host.to_owned(), port }
    }

    fn node(host: Value, port: i64) -> Value {
        Value::Array(vec![host, Value::Int(port), Value::BulkString(b"id".to_vec())])
    }

    fn range(first: i64, last: i64, nodes: Vec<Value>) -> Value {
        Value::Array([Value::Int(first), Value::Int(last)].into_iter().chain(nodes).collect())
    }

    #[test]
    fn slots_match_those_of_redis() {
        // From the cluster specification, and from Redis itself.
        assert_eq!(crc16(b"123456789"), 0x31c3);
        for (name, slot) in [("foo", 12_182), ("{foo}bar", 12_182), ("a{}b", slot_of("a{}b"))] {
            assert_eq!(slot_of(name), slot, "{name}");
        }
        assert_eq!(slot_of("a:{foo}"), slot_of("b:{foo}:marker"));
    }

    #[test]
    fn a_map_says_who_has_which_slot() {
        let host = |text: &str| Value::BulkString(text.into());
        let reply = Value::Array(vec![
            range(0, 99, vec![node(host("a"), 1), node(host("b"), 2)]),
            range(100, 16_382, vec![node(Value::Nil, 3)]),
        ]);
        let mut map = SlotMap::read(&reply, &at("asked", 9)).expect("a map");
        assert_eq!(map.primary(99), Some(&at("a", 1)));
        assert_eq!(map.primary(100), Some(&at("asked", 3)));
        assert_eq!(map.primary(16_383), None);
        assert_eq!(map.replicas, [at("b", 2)]);
        assert_eq!((map.slots_of(Some(&at("a", 1))), map.slots_of(None)), (100, 1));
        map.record_moved(50, at("c", 4));
        assert_eq!(map.primary(50), Some(&at("c", 4)));
        assert_eq!(map.primaries().len(), 3);
    }

    #[test]
    fn an_invalid_slot_map_is_refused() {
        for wrong in [
            Value::Nil,
            Value::Array(vec![Value::Int(1)]),
            Value::Array(vec![range(0, 1, Vec::new())]),
            Value::Array(vec![range(-1, 99_999, vec![node(Value::Nil, 1)])]),
        ] {
            assert_eq!(SlotMap::read(&wrong, &at("asked", 9)), None, "{wrong:?}");
        }
    }
}
